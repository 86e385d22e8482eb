"""The cost of a task in graphs of several shapes, beside the process pool, Ray and dask.distributed.

    python -m tests.bench.task_shapes [--scale 0.1] [--beside NAME=PYTHON] [--plot FILE]

Each engine has its own client process and two workers of one thread; swarm's are two real nodes with TLS and
journals. The engines take turns in each round, so that a change of the machine's speed hits all alike.
"""

import argparse
import contextlib
import importlib.util
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import NamedTuple

from tests.bench.idle_nodes import measure_idle
from tests.bench.real_ray import HAS_RAY, RAY_PYTHON, ray_environment
from tests.mesh_processes import cpu_seconds, descendants

PEERS = {
    "pool": sys.executable,
    "ray": RAY_PYTHON if HAS_RAY else "",
    "dask": sys.executable if importlib.util.find_spec("distributed") else "",
}
"""The Python of each, "" if it is not installed."""
SLOW_PEER_TASKS_MAX = 10_000
"""Ray and dask would take many minutes for more."""
START = "start"


class Shape(NamedTuple):
    """A workload, and the most that swarm's time may be of a peer's."""

    title: str
    function: str
    count: int
    peer: str
    required: float


SHAPES = {
    "bag": Shape("bag of 10,000", "bag", 10_000, "pool", 0.5),
    "big-bag": Shape("bag of 100,000", "bag", 100_000, "pool", 0.5),
    "map": Shape("map over 1,000,000", "mapped", 1_000_000, "pool", 0.1),
    "tree": Shape("tree of 4,096 leaves", "tree", 8191, "pool", 0.6),
    "chain": Shape("chain of 1,000", "chain", 1000, "pool", 1.0),
    "layers": Shape("10 layers of 50, all to all", "layers", 500, "pool", 1.5),
    "awaited": Shape("one awaited task", "awaited", 300, "ray", 0.75),
    "words": Shape("word count of 24 MB", "words", 1435, "pool", 1.25),
    START: Shape("start to first result", "", 1, "dask", 0.6),
}


class Running:
    """An engine in its process; `start_s` is the time from the start of that to the first result."""

    def __init__(self, engine, python, workers, home):
        environment = {
            **os.environ,
            "HOME": str(home),
            "SWARM_EXECUTOR_PRIORITY": "normal",  # as the workers of the others
        }
        if python != sys.executable:  # it has its own packages
            environment.pop("PYTHONPATH", None)
        if engine == "ray":
            environment |= ray_environment(home)
        command = [python, "-P", Path(__file__).with_name("task_engines.py"), engine, str(workers)]
        began_s, pipe = time.perf_counter(), subprocess.PIPE
        self.process = subprocess.Popen(
            command, env=environment, cwd=home, stdin=pipe, stdout=pipe, text=True
        )
        assert self.process.stdout.readline(), f"{engine} did not start"
        self.start_s = time.perf_counter() - began_s

    def ask(self, function, count=0):
        print(function, count, file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def cpu_s(self):
        """Return the processor time that a mesh has used so far, by kind of process."""
        leader, *others = self.ask("daemons")
        executors = [pid for daemon in (leader, *others) for pid in descendants(daemon)]
        kinds = {"client": [self.process.pid], "leader": [leader], "others": others, "executors": executors}
        return {kind: sum(map(cpu_seconds, pids)) for kind, pids in kinds.items()}

    def close(self):
        self.process.communicate()


def measure(shapes, engines, rounds, scale):
    """Return the median seconds per task, by shape and engine; `engines` maps names to (engine, python)."""
    samples = {key: {} for key in shapes}
    with tempfile.TemporaryDirectory() as home, contextlib.ExitStack() as stack:
        for _ in range(rounds if START in shapes else 0):
            for name, engine in engines.items():
                with contextlib.closing(Running(*engine, 2, home)) as one:
                    samples[START].setdefault(name, []).append(one.start_s)
        timed, running = [key for key in shapes if key != START], {}
        for name, engine in engines.items() if timed else ():
            running[name] = stack.enter_context(contextlib.closing(Running(*engine, 2, home)))
            running[name].ask("bag", 300)
        for number in range(rounds):
            for key in timed:
                count = max(100, round(SHAPES[key].count * scale))
                for name, one in running.items():
                    if count <= SLOW_PEER_TASKS_MAX or name not in ("ray", "dask"):
                        task_s = one.ask(SHAPES[key].function, count) / count
                        samples[key].setdefault(name, []).append(task_s)
                        told = f"round {number + 1} of {rounds}: {key}, {name}: {task_s * 1e6:,.0f} µs"
                        print(told, file=sys.stderr, flush=True)
    return {
        key: {name: statistics.median(some) for name, some in row.items()} for key, row in samples.items()
    }


def measure_nodes(node_counts, scale):
    """Return the seconds per task of a bag, elapsed and by kind of process, for meshes of several sizes."""
    count, rows = max(100, round(SHAPES["bag"].count * scale)), {}
    for nodes in node_counts:
        with (
            tempfile.TemporaryDirectory() as home,
            contextlib.closing(Running("swarm", sys.executable, nodes, home)) as one,
        ):
            one.ask("bag", 1000)
            before, elapsed_s, after = one.cpu_s(), one.ask("bag", count), one.cpu_s()
        used = {kind: after[kind] - before[kind] for kind in after}
        rows[nodes] = {kind: seconds / count for kind, seconds in {"elapsed": elapsed_s, **used}.items()}
    return rows


def ratios(figures):
    """Return swarm's time over that of the peer of each shape, where that peer ran."""
    return {
        key: row["swarm"] / row[SHAPES[key].peer] for key, row in figures.items() if SHAPES[key].peer in row
    }


def table(figures):
    names, found = list(dict.fromkeys([name for row in figures.values() for name in row])), ratios(figures)
    rows = [["µs per task", *names, "ratio", "required"], ["---"] * (len(names) + 3)]
    for key, row in figures.items():
        text = "{:.2f} s".format if key == START else lambda seconds: f"{seconds * 1e6:,.0f}"
        cells = [text(row[name]) if name in row else "" for name in names]
        ratio = f"{found[key]:.2f} of {SHAPES[key].peer}" if key in found else ""
        rows.append([SHAPES[key].title, *cells, ratio, f"{SHAPES[key].required:g}"])
    return "\n".join([f"| {' | '.join(row)} |" for row in rows])


def plot(figures, path):
    """Draw the time of each engine over swarm's."""
    from sims.plotting.canvas import COLOURS, new_figure

    figure = new_figure()
    axes = figure.add_subplot()
    names = [name for name in next(iter(figures.values())) if name != "swarm"]
    for name, colour, marker in zip(names, COLOURS, "osD^vP", strict=False):
        points = [(row[name] / row["swarm"], y) for y, row in enumerate(figures.values()) if name in row]
        axes.scatter(*zip(*points, strict=True), label=name, color=colour, marker=marker, zorder=3)
    axes.axvline(1, color="black", linewidth=1, label="swarm")
    axes.set_xscale("log")
    axes.xaxis.set_major_formatter("{x:g}")
    axes.set_xlabel("Time relative to swarm (right of the line: swarm is faster)")
    axes.set_yticks(range(len(figures)), [SHAPES[key].title for key in figures])
    axes.invert_yaxis()
    axes.grid(alpha=0.3)
    figure.legend(loc="outside upper center", ncols=len(names) + 1, frameon=False)
    figure.savefig(path)


def main(arguments=None):
    """Measure, print and plot; return the figures."""
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("--shapes", nargs="*", choices=SHAPES, default=list(SHAPES))
    parser.add_argument("--peers", nargs="*", choices=PEERS, default=list(PEERS))
    parser.add_argument(
        "--beside", nargs="*", default=[], metavar="NAME=PYTHON", help="other builds of swarm"
    )
    parser.add_argument("--nodes", nargs="*", type=int, default=[2, 4, 8], help="for the CPU time by process")
    parser.add_argument("--idle", type=float, default=60.0, metavar="SECONDS", help="to watch idle nodes")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--scale", type=float, default=float(os.environ.get("SWARM_BENCH_SCALE", "1")))
    parser.add_argument("--plot", type=Path)
    options = parser.parse_args(arguments)
    engines = {name: (name, PEERS[name]) for name in options.peers if PEERS[name]}
    engines["swarm"] = ("swarm", sys.executable)
    engines |= {name: ("swarm", python) for name, python in [word.split("=", 1) for word in options.beside]}
    figures = measure(options.shapes, engines, options.rounds, options.scale)
    print(f"\nMedians of {options.rounds} rounds at scale {options.scale:g}\n\n{table(figures)}\n")
    for nodes, row in measure_nodes(options.nodes, options.scale).items():
        print(
            f"{nodes} nodes, µs per task:", *[f"{kind} {seconds * 1e6:.0f}" for kind, seconds in row.items()]
        )
    builds = {name: python for name, (engine, python) in engines.items() if engine == "swarm"}
    for name, (megabytes, percent) in measure_idle(builds, options.idle).items() if options.idle else ():
        print(f"idle daemon of {name}: PSS {megabytes:.1f} MB, {percent:.2f} % of a core")
    if options.plot and figures:
        plot(figures, options.plot)
    return figures


if __name__ == "__main__":
    main()
