"""Times three programs in every house for the README's plot: under `python`, then twice under `swarm python`.

Every time is that of a whole command. The programs share no package, so each first run has to send its own.
An interrupted benchmark goes on after its last finished program.
"""

from __future__ import annotations

import argparse
import contextlib
import hashlib
import json
import shutil
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from tests.bench.gain_programs import CALLS, DATA, FOLDERS, PROGRAMS
from tests.bench.houses import House, Run
from tests.netns.household_cache import cached

TITLES = {"walks": "Random walks", "forest": "Cross-validation", "filter": "Photo filter"}
SCALES = {"drawer": 1, "hobby": 1, "family": 0.5, "rack": 0.5}
"""Slow laptops get fewer calls. That saves time, and only lowers the gain, since the start weighs more."""
RUNS = ("first", "second")
SWARM = "swarm python --timeline"


def say(text: str) -> None:
    """Print a line at once."""
    print(text, flush=True)


@contextlib.contextmanager
def furnished(
    name: str, programs: Sequence[str], packages: Sequence[str] = (), **options: Any
) -> Iterator[House]:
    """Give a running house with some programs, their data, and further packages."""

    def make_data(folder: Path) -> None:
        folder.mkdir()
        subprocess.run([house.client.python, "-c", DATA], cwd=folder, check=True)

    began = time.monotonic()
    with House(name, ["pillow", "scikit-learn", *packages], **options) as house:
        for program in programs:
            house.write(f"{program}.py", PROGRAMS[program])
            if program in FOLDERS:
                data = cached(f"gain-{hashlib.sha256(DATA.encode()).hexdigest()[:16]}", make_data)
                shutil.copytree(data / FOLDERS[program], house.work / FOLDERS[program])
        (house.work / "out").mkdir()
        house.start()
        say(f"{name}: {house.command('--version')}; ready after {time.monotonic() - began:.0f} s")
        yield house


def timed(house: House, line: str) -> Run:
    """Run a line that has to succeed, without the files of earlier runs."""
    shutil.rmtree(house.work / "out")
    (house.work / "out").mkdir()
    run = house.timed(line, 3600)
    say(f"{house.name}, {line}: {run.seconds:.2f} s, {run.megabytes:.1f} MB\n{run.errors[-3000:]}".strip())
    assert run.code == 0, line
    return run


def race(house: House, words: str, commands: dict[str, str]) -> dict[str, float]:
    """Return the seconds of a program under some commands, which must all give the same output and files."""
    seconds, outcomes = {}, set()
    for name, command in commands.items():
        run = timed(house, f"{command} {words}")
        files = [(one.name, hashlib.sha256(one.read_bytes()).digest()) for one in house.work.glob("out/*")]
        outcomes.add((run.output, *sorted(files)))
        assert len(outcomes) == 1, f"{command} {words} gives another output or other files"
        seconds[name] = round(run.seconds, 2)
        if name != "python" and "python" in seconds:
            say(f"{house.name}, {words}, {name}: {run.gain_error(seconds['python'])}")
    return seconds


class Progress:
    """The `samples` of a benchmark by their titles, kept in a file so that it can be resumed."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self.samples: dict[str, list[Any]] = json.loads(path.read_text()) if path.exists() else {}
        if self.samples:
            say(f"resuming from {path}; delete it to start over")

    def count(self, title: str) -> int:
        """Return how many samples there are of something."""
        return len(self.samples.get(title, []))

    def add(self, title: str, sample: object) -> None:
        """Store a sample."""
        self.samples.setdefault(title, []).append(sample)
        self._path.parent.mkdir(parents=True, exist_ok=True)
        (draft := self._path.with_suffix(".part")).write_text(json.dumps(self.samples))
        draft.replace(self._path)


def row_of(program: str, pairs: list[dict[str, float]]) -> dict[str, Any]:
    """Return what `tools/plot_gain.py` draws of a program in a house."""
    medians = {
        run: {
            "seconds": statistics.median([one[run] for one in pairs]),
            "over python": round(statistics.median([one[run] / one["python"] for one in pairs]), 3),
        }
        for run in RUNS
    }
    return {"title": TITLES[program], "medians": medians, "pairs": pairs}


def main() -> None:
    """Run the benchmark."""
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--house", nargs="+", choices=SCALES, default=[*SCALES])
    add("--program", nargs="+", choices=TITLES, default=[*TITLES])
    add("--pairs", type=int, default=1, help="each gets a new house")
    add("--scale", type=float, default=1, help="multiplies the calls")
    add("--release", default="", metavar="PYTHON", help="measure the swarm that this Python has")
    add("--round-trip-ms", type=float, default=0)
    add("--progress", type=Path, default=Path(".build/gain.json"), help="the runs so far")
    add("--json", type=Path, help="gets the plot's data once every house has run every program")
    given = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    progress = Progress(given.progress)
    commands = {"python": "python", **dict.fromkeys(RUNS, "swarm python" if given.release else SWARM)}
    options = {"release": given.release, "round_trip_ms": given.round_trip_ms}
    for number, name in [(number, name) for number in range(given.pairs) for name in given.house]:
        if programs := [one for one in given.program if progress.count(f"{name} {one}") <= number]:
            with furnished(name, programs, **options) as house:
                for program in programs:
                    count = max(round(CALLS[program] * SCALES[name] * given.scale), 1)
                    seconds = race(house, f"{program}.py {count}", commands)
                    progress.add(f"{name} {program}", {"calls": count, **options, **seconds})
    titles = [f"{name} {program}" for name in SCALES for program in TITLES]
    rows = {one: row_of(one.split()[1], progress.samples[one]) for one in titles if progress.count(one)}
    for title, row in rows.items():
        say(f"= {title}, over python: {[row['medians'][run]['over python'] for run in RUNS]}")
    if given.json and len(rows) == len(titles):
        given.json.write_text(json.dumps({"results": rows}, indent=1) + "\n")


if __name__ == "__main__":
    main()
