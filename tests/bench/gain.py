"""Times whole programs under `swarm python` and its peers, in the houses of `tests.bench.houses`.

Each pair gets a new house, so that a first run finds nothing prepared by an earlier run of its program. Short
programs run beside plain `python`. Long ones are sized by the house's limit: the rate of their calls under
plain Python on all machines at once, sampled before and after. Unless `python` is a peer, their time on the
laptop alone is extrapolated from its part of those samples.
"""

from __future__ import annotations

import argparse
import contextlib
import hashlib
import json
import re
import shlex
import shutil
import signal
import statistics
import subprocess
import sys
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.bench.gain_programs import DATA, FOLDERS, LONG, MULTIPLES, ON_DASK, SAMPLE, SHORT
from tests.bench.houses import HOUSES, House
from tests.mesh_processes import finished_well
from tests.netns.household_cache import cached

PROGRAMS = SHORT | LONG
TABLE = {
    "drawer": [*SHORT],
    "hobby": [*SHORT, "long_bag", "grid", "evolution", "filter"],
    "family": [*LONG],
    "rack": ["long_bag"],
    "away": [*SHORT],
}
"""The programs that a house runs by default."""
RUNS = ("first", "second")


def say(text: str) -> None:
    """Print a line at once."""
    print(text, flush=True)


@contextlib.contextmanager
def furnished(
    name: str, programs: list[str], options: argparse.Namespace, release: str = ""
) -> Iterator[House]:
    """Give a running house with the programs and their data."""

    def make_data(folder: Path) -> None:
        folder.mkdir()
        subprocess.run([house.client.python, "-c", DATA], cwd=folder, check=True)

    began = time.monotonic()
    packages = ["pillow", "scikit-learn", *["distributed"] * ("dask" in options.peer)]
    with House(name, packages, release, options.round_trip_ms) as house:
        data = cached(f"gain-{hashlib.sha256(DATA.encode()).hexdigest()[:16]}", make_data)
        for program in programs:
            house.write(f"{program}.py", PROGRAMS[program])
            if program in FOLDERS:
                shutil.copytree(data / FOLDERS[program], house.work / FOLDERS[program])
        (house.work / "out").mkdir()
        house.start()
        say(f"{name}: {house.command('--version')}; ready after {time.monotonic() - began:.0f} s")
        yield house


def sample(house: House, program: str, seconds: float) -> list[float]:
    """Return the calls per second of each machine while all work at once, the laptop's last."""
    house.lend_python(f"{program}.py", *filter(None, [FOLDERS.get(program)]))
    words = ["venv/bin/python", "-c", SAMPLE, f"{program}.py", str(seconds)]
    with house.full_speed():
        processes = [host.spawn(*words, takes_input=True) for host in house.lab.hosts]
        for process in processes:
            assert process.stdout.readline(), process.stderr.read()
    for process in processes:
        print(file=process.stdin, flush=True)
    return [float(finished_well(process)) for process in processes]


def count_for(program: str, rates: list[float], seconds: float) -> int:
    """Return the argument of a long program. For a minute, each call of `eight` takes 10 CPU seconds."""
    rate, multiple = 800 / 60 if program == "eight" else sum(rates), MULTIPLES.get(program, 1)
    return multiple * max(1, round(rate * seconds / multiple))


@contextlib.contextmanager
def dask_cluster(house: House) -> Iterator[str]:
    """Give the command for joblib on a running Dask cluster, whose workers have the packages already."""
    address, python = f"tcp://{house.client.address}:8786", ["venv/bin/python", "-m"]
    quiet = {"DASK_LOGGING__DISTRIBUTED": "error"}
    commands = [(house.client, ["distributed.cli.dask_scheduler"])]
    worker = ["distributed.cli.dask_worker", address, "--nthreads=1", "--no-nanny", "--memory-limit=0"]
    commands += [(host, worker) for host in house.lab.hosts]
    with contextlib.ExitStack() as stack:
        with house.full_speed():
            for host, words in commands:
                process = host.spawn(
                    *python, *words, "--no-dashboard", f"--host={host.address}", environment=quiet
                )
                stack.callback(process.kill)
            wait = (
                f"import distributed; distributed.Client({address!r}).wait_for_workers({len(house) + 1}, 60)"
            )
            house.sh(shlex.join(["python", "-c", wait]))
        yield shlex.join(["python", "-c", ON_DASK, address])


class Race:
    """The runs of one program in one house.

    Attributes:
        pairs: for each, its runs by name, each with its `seconds`.
        outcomes: the digests of the output and files of all runs; more than one is a fault.
    """

    def __init__(self, house: str, program: str, options: argparse.Namespace) -> None:
        self.title, self.program, self._options = f"{house} {program}", program, options
        self.pairs: list[dict[str, Any]] = []
        self.outcomes: set[str] = set()
        self.count, self.has_failed = 0, False
        is_once = program in ("long_bag", "eight") or house == "away"
        self._runs = RUNS[: options.runs or (1 if is_once else 2)]

    def run_pair(self, house: House) -> None:
        """Run this build, and the peers that share its house."""
        options, pair = self._options, {}
        self.pairs.append(pair)
        if self.program in LONG:
            before = sample(house, self.program, options.sample_seconds)
            self.count = self.count or count_for(self.program, before, options.seconds)
            say(f"{self.title}: {self.count} calls; the limit is {self.count / sum(before):.1f} s")
        if self.program in SHORT or "python" in options.peer:
            self._run(house, "python", "python")
        self.run_all(house, f"swarm python {options.flags}")
        if self.program in LONG:
            after = sample(house, self.program, options.sample_seconds)
            pair["limit"] = {"seconds": 2 * self.count / sum(before + after), "rates": [before, after]}
            pair["extrapolated python"] = {"seconds": 2 * self.count / (before[-1] + after[-1])}
        if self.program == "grid" and "dask" in options.peer:
            with dask_cluster(house) as command:
                self._run(house, "dask", command)

    def run_all(self, house: House, command: str, peer: str = "") -> None:
        """Add a first and perhaps a second run to the present pair."""
        for name in self._runs:
            self._run(house, f"{peer} {name}".strip(), command)

    def _run(self, house: House, name: str, command: str) -> None:
        shutil.rmtree(out := house.work / "out")
        out.mkdir()
        run = house.timed(f"timeout -s INT -k 10 400 {command} {self.program}.py {self.count}")
        digest = hashlib.sha256(run.output.encode())
        for path in sorted(out.iterdir()):
            digest.update(path.name.encode() + path.read_bytes())
        self.outcomes.add(digest.hexdigest())
        self.pairs[-1][name] = run._asdict()
        fault = f"FAILED ({run.code}) " if run.code else "OTHER OUTPUT " * (len(self.outcomes) > 1)
        self.has_failed |= bool(fault)
        told = run.errors[-2000:] if fault else "".join(run.errors.splitlines()[-1:])
        say(f"{self.title}, {name}: {run.seconds:.2f} s, {run.megabytes:.1f} MB  {fault}{told}")

    def medians(self) -> dict[str, dict[str, float]]:
        """Return the figures of the first and second run, each the median over the pairs."""
        medians = {}
        for name in self._runs if self.pairs else ():
            values = defaultdict(list)
            for pair in self.pairs:
                for figure, value in figures_of(pair, name).items():
                    values[figure].append(value)
            medians[name] = {figure: round(statistics.median(found), 3) for figure, found in values.items()}
        return medians

    def report(self) -> None:
        """Print the medians so far."""
        for name, figures in self.medians().items():
            text = ", ".join([f"{figure} {value:.2f}" for figure, value in figures.items()])
            say(f"= {self.title}, {name} of {len(self.pairs)}: {text}{' FAULTY' * self.has_failed}")


def figures_of(pair: dict[str, Any], name: str) -> dict[str, float]:
    """Return how one run compares with the others of its pair."""
    times = {key: run["seconds"] for key, run in pair.items()}
    own_s, alone = times[name], "python" if "python" in pair else "extrapolated python"
    figures = {"seconds": own_s}
    figures |= {
        f"over {key}": own_s / times[key] for key in (alone, f"release {name}", "dask") if key in pair
    }
    if "limit" in pair:
        figures["share of the limit"] = times["limit"] / own_s
    else:
        figures["seconds more"] = own_s - times[alone]
    if printed := re.search(r"about ([\d.]+) times as fast", pair[name]["errors"]):
        figures["error of the gain"] = abs(float(printed[1]) * own_s / times[alone] - 1)
    return figures


def keep(name: str, programs: list[str], options: argparse.Namespace) -> None:
    """Keep a house running until this process is ended."""
    with furnished(name, programs, options, options.release) as house:
        for program in [one for one in programs if one in LONG]:
            rates = sample(house, program, options.sample_seconds)
            count = count_for(program, rates, options.seconds)
            say(f"{program}.py {count}: limit {count / sum(rates):.1f} s, alone {count / rates[-1]:.1f} s")
        options.keep.mkdir(parents=True, exist_ok=True)
        house.write_controls(options.keep.resolve())
        say(f"in {options.keep}: sh LINE (on the laptop), n0 LINE (on a board), sync CHECKOUT, restart, stop")
        signal.pause()


def parse() -> argparse.Namespace:
    """Return the options of the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--house", nargs="+", choices=HOUSES, default=[*HOUSES])
    add(
        "--program",
        nargs="+",
        choices=[*PROGRAMS, "short"],
        default=[],
        help="by default those of each house",
    )
    add(
        "--peer", nargs="+", choices=["python", "dask"], default=[], help="of long programs; Dask runs `grid`"
    )
    add("--release", default="", metavar="PYTHON", help="also run the swarm that this Python has")
    add("--pairs", type=int, default=3)
    add("--runs", type=int, choices=[1, 2], help="of swarm in each pair")
    add("--seconds", type=float, default=60, help="of a long program at the limit")
    add("--sample-seconds", type=float, default=3)
    add("--round-trip-ms", type=float, default=0)
    add("--flags", default="", help="of `swarm python`")
    add("--json", type=Path, help="write all runs and the medians here; its other rows are kept")
    add("--keep", type=Path, metavar="FOLDER", help="keep the first house up, with scripts for it in FOLDER")
    return parser.parse_args()


def main() -> int:
    """Run the benchmark; return 1 if a run failed or gave another output."""

    def record(race: Race) -> None:
        race.report()
        results[race.title] = {"calls": race.count, "medians": race.medians(), "pairs": race.pairs}
        if options.json:
            options.json.write_text(json.dumps({"results": results}, indent=1) + "\n")

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    options, results, everything = parse(), {}, []
    if options.json and options.json.exists():
        results.update(json.loads(options.json.read_text() or "{}").get("results", {}))
    chosen = [one for word in options.program for one in (SHORT if word == "short" else [word])]
    for name in options.house:
        programs = chosen or TABLE[name]
        if options.keep:
            keep(name, programs, options)
        races = [Race(name, program, options) for program in programs]
        everything += races
        for _ in range(options.pairs):
            with furnished(name, programs, options) as house:
                for race in races:
                    race.run_pair(house)
                    record(race)
            if options.release:
                with furnished(name, programs, options, options.release) as house:
                    for race in races:
                        race.run_all(house, "swarm python", "release")
                        record(race)
    say("\nMedians:")
    for race in everything:
        race.report()
    return int(any(race.has_failed for race in everything))


if __name__ == "__main__":
    sys.exit(main())
