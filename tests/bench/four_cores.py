"""Measures where a pool's time goes when a laptop and three boards have four workers each.

By the quotas, the best ratio to plain `python` is 0.57. Each round gets a new house. The first also runs
joblib on a Dask cluster that is up already and has the packages. An interrupted benchmark goes on after its
last finished part. It needs root and two idle cores.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import shlex
import signal
import statistics
import sys
import threading
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import psutil

from tests.bench.gain import RUNS, SWARM, Progress, furnished, race, say, timed
from tests.bench.gain_programs import CALLS, SHORT
from tests.bench.houses import WORKERS, House

LONG = ["walks", "forest", "accounted", "joblib_walks", "on_dask"]
AT_MOST = {
    "walks: second over python": 0.72,
    "forest: second over python": 0.8,
    "forest: first over python": 1.05,
    "shares: second forest, a board's PSS in MiB": 320,
    **{f"home: {name}, less 0.2 s, over python": 1.05 for name in SHORT},
}
AT_LEAST = {"shares: loop, calls on the boards": 0.7, "shares: second forest, calls on the boards": 0.5}


def beside_python(program: str, house: House, scale: float) -> dict[str, float]:
    """Return the times of a first and a second run."""
    commands = {"python": "python", **dict.fromkeys(RUNS, SWARM)}
    seconds = race(house, f"{program}.py {round(CALLS[program] * scale)}", commands)
    return seconds | {f"{run} over python": seconds[run] / seconds["python"] for run in RUNS}


@contextlib.contextmanager
def weighing(pid: int) -> Iterator[list[int]]:
    """Give a list that gets the PSS of a process with its descendants, in MiB."""

    def weigh() -> None:
        while not has_ended.wait(5):
            with contextlib.suppress(psutil.Error):
                family = [psutil.Process(pid), *psutil.Process(pid).children(recursive=True)]
                sizes.append(sum([one.memory_full_info().pss for one in family]) >> 20)

    sizes, has_ended = [0], threading.Event()
    threading.Thread(target=weigh, daemon=True).start()
    try:
        yield sizes
    finally:
        has_ended.set()


def shares(house: House, scale: float) -> dict[str, float]:
    """Return how much of each side's CPU time goes into calls that count, once the packages are there."""
    figures, (own_core,) = (
        {},
        json.loads(house.sh("python -c 'import os; print([*os.sched_getaffinity(0)])'")[0]),
    )
    with house.full_speed():
        house.sh("cp accounted.py send.py; swarm python --remote send.py forest 48")
    for name in ("loop", "first forest", "second forest"):
        with weighing(house[0].node.ready["pid"]) as sizes:
            run = timed(house, f"{SWARM} accounted.py {name.split()[-1]} {round(200 * scale)}")
        for side, cores in (("laptop", house.layout.laptop), ("boards", sum(house.layout.boards))):
            used = [
                cpu_s
                for core, cpu_s in json.loads(run.output)
                if (int(core) == own_core) == (side == "laptop")
            ]
            figures[f"{name}, calls on the {side}"] = sum(used) / cores / run.seconds
        figures[f"{name}, a board's PSS in MiB"] = max(sizes)
    return figures


def at_home(house: House, _scale: float) -> dict[str, float]:
    """Return the times of the programs that are too short to gain."""
    figures = {}
    for name in SHORT:
        seconds = race(house, f"{name}.py", {"python": "python", "swarm": "swarm python"})
        figures[f"{name} over python"] = seconds["swarm"] / seconds["python"]
        figures[f"{name}, less 0.2 s, over python"] = (seconds["swarm"] - 0.2) / seconds["python"]
    return figures


def on_dask(house: House, scale: float) -> dict[str, float]:
    """Return the seconds of both programs with joblib on Dask, whose workers have imported the packages.

    Dask needs the same Python everywhere, so the boards borrow the laptop's.
    """
    address, figures = f"tcp://{house.client.address}:8786", {}
    worker = ["distributed.cli.dask_worker", address, "--nthreads=1", "--no-nanny", "--memory-limit=0"]
    commands = [(house.client, ["distributed.cli.dask_scheduler"])]
    commands += [(host, [*worker, "--preload=sklearn.ensemble"]) for host in house.lab.hosts] * WORKERS
    house.lend_python()
    with contextlib.ExitStack() as stack:
        with house.full_speed():
            for host, words in commands:
                line = shlex.join(
                    ["venv/bin/python", "-m", *words, "--no-dashboard", f"--host={host.address}"]
                )
                stack.callback(host.spawn("sh", "-c", f"exec {line} 2>> dask.log").kill)
            count = len(commands) - 1
            wait = f"import distributed; distributed.Client({address!r}).wait_for_workers({count}, 180)"
            house.sh(shlex.join(["python", "-c", wait]))
        for name, script in (("walks", "joblib_walks"), ("forest", "forest")):
            line = f"python on_dask.py {address} {script}.py {round(CALLS[name] * scale)}"
            figures[name] = timed(house, line).seconds
    return figures


PARTS = {
    "home": at_home,
    "walks": partial(beside_python, "walks"),
    "forest": partial(beside_python, "forest"),
    "shares": shares,
    "dask": on_dask,
}


def report(progress: Progress) -> bool:
    """Print the medians; return whether all are within their bounds."""
    figures = {
        f"{part}: {name}": [one[name] for one in samples]
        for part, samples in progress.samples.items()
        for name in samples[0]
    }
    for name in ("walks", "forest"):
        if progress.count(name) and progress.count("dask"):
            figures[f"{name}: second over Dask"] = [
                figures[f"{name}: second"][0] / figures[f"dask: {name}"][0]
            ]
    is_met = True
    for name, values in figures.items():
        median = statistics.median(values)
        is_within = AT_LEAST.get(name, median) <= median <= AT_MOST.get(name, median)
        verdict = "" if is_within else f" MISSES {(AT_LEAST | AT_MOST)[name]}"
        say(f"= {name} {median:.2f} {[round(one, 2) for one in values]}{verdict}")
        is_met &= is_within
    return is_met


def main() -> int:
    """Run the benchmark; return 1 if a figure misses its bound."""
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--part", nargs="+", choices=PARTS, default=[*PARTS])
    add("--rounds", type=int, default=3)
    add("--scale", type=float, default=1, help="multiplies the calls")
    add("--progress", type=Path, default=Path(".build/four_cores.json"), help="the figures so far")
    add("--keep", type=Path, metavar="FOLDER", help="only keep a house up, with scripts for it in FOLDER")
    given = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    if given.keep:
        with furnished("quarters", LONG) as house:
            given.keep.mkdir(parents=True, exist_ok=True)
            house.write_controls(given.keep.resolve())
            signal.pause()
    progress = Progress(given.progress)
    for number in range(given.rounds):
        due = [one for one in PARTS if one in given.part and progress.count(one) <= number * (one != "dask")]
        # The short programs get a house of their own, since they might send packages, and have large folders.
        for parts in filter(None, ([one for one in due if one != "home"], ["home"] * ("home" in due))):
            programs = [*SHORT] if "home" in parts else LONG
            with furnished("quarters", programs, ["distributed"] * ("dask" in parts)) as house:
                for part in parts:
                    progress.add(part, PARTS[part](house, given.scale))
    return int(not report(progress))


if __name__ == "__main__":
    sys.exit(main())
