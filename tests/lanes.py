"""Divides test files among lanes by their recorded durations; run as a script, it updates the record.

Every run by `make` leaves its measurements in its folder. `durations.json` has, for each file and target, the
seconds on the clock and the CPU seconds. The key `journeys` has those of a component's file when only its
journeys run, and `passed` the digest with which all its tests last passed.
"""

import json
import sys
from collections import Counter
from pathlib import Path

DURATIONS = Path(__file__).with_name("durations.json")
MEASURED = "measured.json"
TARGETS = ("pure", "cores", "sockets", "e2e", "netns", "household")
COLLECTION_S = 0.2


def lanes_of(files, durations, count):
    """Return the lane of each file: the longest file first, always to the lane with the least work."""
    loads, lanes = [0.0] * count, {}
    for file in sorted(files, key=lambda file: (-durations.get(file, 0), file)):
        lanes[file] = loads.index(min(loads))
        loads[lanes[file]] += durations.get(file, 0) + COLLECTION_S
    return lanes


def duration(row, target, only_journeys):
    """Return the expected seconds of a file in a target, given its row of the record."""
    whole = max(row.get(one, [0])[0] for one in ([target] if target in TARGETS else TARGETS))
    return min(whole, row.get("journeys", [whole / 4])[0]) if only_journeys else whole


def record(runs, durations=DURATIONS):
    """Update the record from the folders of runs, and return the CPU seconds of each target."""
    rows = json.loads(durations.read_text())
    for path in sorted(runs.glob(f"*/{MEASURED}"), key=lambda path: path.stat().st_mtime):
        for file, row in json.loads(path.read_text()).items():
            rows.setdefault(file, {}).update(row)
    lines, totals = [], Counter()
    for file, row in sorted(rows.items()):
        kept = {key: value for key, value in sorted(row.items()) if value not in ([0, 0], "")}
        if kept and (durations.parents[1] / file).exists():
            lines.append(f"{json.dumps(file)}: {json.dumps(kept)}")
            totals.update({target: row[target][1] for target in TARGETS if target in row})
    durations.write_text("{\n" + ",\n".join(lines) + "\n}\n")
    return dict(totals)


if __name__ == "__main__":
    print("CPU seconds:", record(Path(sys.argv[1])))
