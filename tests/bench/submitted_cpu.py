"""The CPU time for an empty task, beside another installation (as root).

Each installation has a mesh of two nodes, and they take turns. All processes count. The figure for a task
leaves out what a program of ten tasks takes, which is given as its start.

    python -m tests.bench.submitted_cpu OTHER_PYTHON --shapes futures map --files 0 5000
"""

from __future__ import annotations

import argparse
import contextlib
import os
import statistics
import sys
import time

from tests.bench.submitted_graph import SCRIPT
from tests.mesh_processes import Host, agreed_leader, wait_for
from tests.netns.groups import Group, parent_group
from tests.terminals import on_terminal

FEW = 10
QUIET_SHARE = 0.05
FUTURES = """
import sys, swarm
def empty(number):
    return 1
def nested(number):
    with swarm.connect() as mesh:
        return mesh.submit(empty, number).result()
numbers = range(int(sys.argv[1]))
with swarm.connect() as mesh:
    print("answer", sum(mesh.gather(%s)))
"""
SUBMIT = ["-m", "swarm", "submit", "main.py", "--"]
SHAPES = {
    "graph": (SCRIPT, SUBMIT, 10_000),
    "futures": (FUTURES % "[mesh.submit(empty, number) for number in numbers]", ["main.py"], 10_000),
    "map": (FUTURES % "mesh.map(empty, numbers)", ["main.py"], 100_000),
    "dependent": (
        FUTURES % "[mesh.submit(empty, mesh.submit(empty, n)) for n in numbers]",
        ["main.py"],
        3_000,
    ),
    "nested": (FUTURES % "[mesh.submit(nested, number) for number in numbers]", ["main.py"], 100),
    "submitted-futures": (FUTURES % "[mesh.submit(empty, number) for number in numbers]", SUBMIT, 10_000),
}
"""The program, the arguments of Python that run it, and the number of its tasks."""


def settled(read_cpu_s):
    """Return a count of CPU seconds once it has nearly stopped: nodes tidy up and prepare after a job."""
    before_s, now_s = -1.0, read_cpu_s()
    while now_s - before_s > QUIET_SHARE:
        time.sleep(1.0)
        before_s, now_s = now_s, read_cpu_s()
    return now_s


class Installation:
    """Two nodes and a project, whose processes share a control group."""

    def __init__(self, stack, name, python):
        group = stack.enter_context(contextlib.closing(Group(name, "cpuacct")))
        self._usage = parent_group("cpuacct") / f"swarm-{name}/cpuacct.usage"
        self.host = stack.enter_context(contextlib.closing(Host(group.prefix, python)))
        invitation = "--new"
        for node_name in ("one", "two"):
            node = self.host.node(node_name, "--cores=1", "--listen", "127.0.0.1", "--no-multicast")
            invitation = node.join(invitation).get("invitation", "")
        wait_for(lambda: agreed_leader(self.host.nodes))

    def cpu_s(self, shape, file_count, task_count):
        """Return the CPU seconds of a program with so many tasks, in a project with so many files."""
        host = self.host
        script, words, _ = SHAPES[shape]
        folder = host.folder / f"{shape}-{file_count}"
        if not folder.exists():
            folder.mkdir()
            (folder / "main.py").write_text(script)
            for number in range(file_count):
                (folder / f"part{number // 100}").mkdir(exist_ok=True)
                (folder / f"part{number // 100}/{number}.csv").write_text(f"{number}\n")
        before_s = self._used_s()
        command = [*host.prefix, host.python, *words, str(task_count)]
        code, shown = on_terminal(command, folder, host.nodes[0].home.root)
        assert (code, f"answer {task_count}" in shown) == (0, True), shown
        return settled(self._used_s) - before_s

    def _used_s(self):
        return int(self._usage.read_text()) / 1e9


def compare(meshes, shape, file_count, rounds):
    """Print the medians of both installations: of the first program, of a start, and of a task."""
    count = SHAPES[shape][2]
    figures = {"first start, ms": [[1e3 * mesh.cpu_s(shape, file_count, FEW)] for mesh in meshes]}
    starts = figures["start, ms"] = [[], []]
    tasks = figures["task, µs"] = [[], []]
    for _ in range(rounds):
        for number, mesh in enumerate(meshes):
            fixed_s = mesh.cpu_s(shape, file_count, FEW)
            whole_s = mesh.cpu_s(shape, file_count, count)
            starts[number].append(1e3 * fixed_s)
            tasks[number].append(1e6 * (whole_s - fixed_s) / (count - FEW))
    for name, runs in figures.items():
        other, this = map(statistics.median, runs)
        print(f"{shape}, {file_count} files, {name}: {this:.1f} for {other:.1f}, {this / other:.2f} times")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("other", help="the Python of the other installation")
    parser.add_argument("--shapes", nargs="+", choices=SHAPES, default=["graph"])
    parser.add_argument("--files", nargs="+", type=int, default=[0])
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    with contextlib.ExitStack() as stack:
        pythons = {"other": args.other, "this": sys.executable}
        meshes = [Installation(stack, f"{name}-{os.getpid()}", pythons[name]) for name in pythons]
        for file_count in args.files:
            for shape in args.shapes:
                compare(meshes, shape, file_count, args.rounds)


if __name__ == "__main__":
    main()
