"""Divides test files among lanes by their recorded durations; run as a script, it records them.

Every run by `make` leaves the seconds of its files in its folder. `durations.json` has them for each target,
and under "all" for all tests of a file.
"""

import json
import sys
from collections import Counter, defaultdict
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


def record(runs):
    """Rewrite `durations.json` from the folders of a complete run."""
    found = defaultdict(Counter)
    for target in TARGETS:
        for path in sorted(runs.glob(f"{target}-[0-9]*/{MEASURED}"), key=lambda path: path.stat().st_mtime):
            dict.update(found[target], json.loads(path.read_text()))
        if not found[target]:
            sys.exit(f"{runs} has no run of `make {target}`; run .ci/run first")
        if target != "pure":  # the others run its tests too, except the rules for the sources
            found["all"].update(found[target])
    found["all"] = {**found["pure"], **found["all"]}
    kept = {
        target: {file: round(s) for file, s in sorted(found[target].items()) if s >= 1 or target == "all"}
        for target in ("all", "cores", "e2e", "netns", "pure")
    }
    DURATIONS.write_text(json.dumps(kept, indent=0) + "\n")


if __name__ == "__main__":
    record(Path(sys.argv[1]))
