"""Divides test files among lanes by their recorded durations; run as a script, it updates the record.

Every run by `make` leaves its measurements in its folder. `durations.json` has, for each file and target, the
seconds on the clock and the CPU seconds. They decide in which lane a file runs, never whether it runs.
"""

import json
import sys
from collections import Counter
from pathlib import Path

DURATIONS = Path(__file__).with_name("durations.json")
MEASURED = "measured.json"
WHOLE_TARGETS = ("pure", "cores", "sockets", "e2e", "netns", "household")
GATE_TARGETS = ("gate-compiled", "gate-household")
TARGETS = WHOLE_TARGETS + GATE_TARGETS
COLLECTION_S = 0.2
GATE_PATHS = (
    "tests/property/",
    "tests/simulation/test_scenarios.py",
    "tests/test_repository.py",
    "tests/unit/core/",
    "tests/unit/election/",
    "tests/unit/exec/",
    "tests/unit/gossip/",
    "tests/unit/node/",
    "tests/unit/scheduler/",
    "tests/unit/wire/",
)
"""All of these have the mark `gate`: they test compiled modules, whose annotations hold at run time."""


def has_gate_tests(folder, file):
    """Return whether a test file is worth collecting for the gate."""
    return file.startswith(GATE_PATHS) or "mark.gate" in (folder / file).read_text(encoding="utf-8")


def lanes_of(files, durations, count):
    """Return the lane of each file: the longest file first, always to the lane with the least work."""
    loads, lanes = [0.0] * count, {}
    for file in sorted(files, key=lambda file: (-durations.get(file, 0), file)):
        lanes[file] = loads.index(min(loads))
        loads[lanes[file]] += durations.get(file, 0) + COLLECTION_S
    return lanes


def duration(row, target):
    """Return the expected seconds of a file in a target, given its row of the record."""
    return max(row.get(name, [0])[0] for name in ([target] if target in TARGETS else TARGETS))


def record(runs, durations=DURATIONS):
    """Update the record from the folders of runs, and return the CPU seconds of each target."""
    rows = json.loads(durations.read_text())
    for path in sorted(runs.glob(f"*/{MEASURED}"), key=lambda path: path.stat().st_mtime):
        for file, row in json.loads(path.read_text()).items():
            rows.setdefault(file, {}).update(row)
    lines, totals = [], Counter()
    for file, row in sorted(rows.items()):
        kept = {target: seconds for target, seconds in sorted(row.items()) if seconds != [0, 0]}
        if kept and (durations.parents[1] / file).exists():
            lines.append(f"{json.dumps(file)}: {json.dumps(kept)}")
            totals.update({target: cpu_s for target, (_, cpu_s) in kept.items()})
    durations.write_text("{\n" + ",\n".join(lines) + "\n}\n")
    return dict(totals)


if __name__ == "__main__":
    seconds = record(Path(sys.argv[1]))
    print("CPU seconds:", seconds, "all tests:", sum(seconds.get(target, 0) for target in WHOLE_TARGETS))
