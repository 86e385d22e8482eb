"""Plant each fault of `tools/faults.toml` in a copy of the sources, and say which tests catch it.

The gate's tests among a fault's checkers run first, and the others only if those pass. In the end, the tests
that have failed run on an unchanged copy, since one that always fails catches nothing.

Exits with 1 if a fault escapes, if the gate catches too few, or if a test fails without a fault.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT))  # the faults go into the sources, and not into what is installed

from sims.planted.bugs import Bug, load_bugs, plant  # noqa: E402 - from there

TABLE = ROOT / "tools/faults.toml"
GATE_SHARE_MIN = 0.85
REGULAR = "not (bench or soak)"
IN_GATE = "gate or smoke or not (netns or e2e or simulation or slow)"
"""With `REGULAR`, what `make test` and `make gate` select."""
STAGES = {"gate": f"{REGULAR} and ({IN_GATE})", "test-all": f"{REGULAR} and not ({IN_GATE})"}


def planted_copy(fault: Bug, folder: Path) -> Path:
    """Return a new folder with the tests, and the sources with a fault."""
    place = plant(fault, folder)
    for name in ("tests", "examples"):
        shutil.copytree(ROOT / name, place / name)
    shutil.copy(ROOT / "pyproject.toml", place)
    return place


def first_failure(place: Path, tests: Sequence[str], marks: str, shows_output: bool = False) -> str:
    """Run those of some tests that have the marks; return the first that fails, "" if none does."""
    command = [sys.executable, "-m", "pytest", "-qx", "-rfE", "-p", "no:cacheprovider", "-m", marks, *tests]
    environment = {**os.environ, "PYTHONPATH": str(place), "SWARM_REPOSITORY": str(ROOT)}
    ended = subprocess.run(command, cwd=place, env=environment, capture_output=True, text=True, check=False)
    if ended.returncode in (0, 5):  # 5: no test has the marks
        return ""
    failed = re.search(r"^(?:FAILED|ERROR) (tests/\S+::\w+)", ended.stdout, re.MULTILINE)
    if ended.returncode != 1 or failed is None:
        raise SystemExit(f"pytest did not run in {place.name!r}:\n{ended.stdout}{ended.stderr}")
    if shows_output:
        print(ended.stdout)
    return failed[1]


def look_for(fault: Bug, folder: Path) -> tuple[str, str]:
    """Return the stage and the test that catch a fault; "MISSED" and "" if none does."""
    place = planted_copy(fault, folder)
    try:
        for stage, marks in STAGES.items():
            if test := first_failure(place, fault.checkers, marks):
                return stage, test
        return "MISSED", ""
    finally:
        shutil.rmtree(place)


def main() -> int:
    """Plant the faults that the command line names, or all; return the exit code."""
    faults = {fault.name: fault for fault in load_bugs(TABLE)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("names", nargs="*", help="of faults (default: all)")
    names = parser.parse_args().names or list(faults)
    for name in names:
        if name not in faults:
            parser.error(f"there is no fault {name!r}; see {TABLE}")
    stages: list[str] = []
    catchers: set[str] = set()
    with tempfile.TemporaryDirectory() as folder:
        for name in names:
            stage, test = look_for(faults[name], Path(folder))
            print(f"{name:28} {stage:9} {test}", flush=True)
            stages.append(stage)
            catchers.update(filter(None, [test]))
        unchanged = planted_copy(replace(faults[names[0]], name="unchanged", edits=()), Path(folder))
        if catchers and (test := first_failure(unchanged, sorted(catchers), REGULAR, shows_output=True)):
            raise SystemExit(f"{test} fails without a fault too")
    in_gate, missed = stages.count("gate"), stages.count("MISSED")
    print(f"of {len(names)} faults, the gate catches {in_gate}, and `make test-all` {len(names) - missed}")
    return 1 if missed or in_gate < GATE_SHARE_MIN * len(names) else 0


if __name__ == "__main__":
    sys.exit(main())
