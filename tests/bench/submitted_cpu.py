"""The CPU time for an empty task of a submitted graph, beside another installation (as root).

Each installation has a mesh of two nodes, and they take turns. All processes count, less what a graph of ten
tasks takes. Arguments: the other Python, and optionally the number of tasks and of rounds.
"""

from __future__ import annotations

import contextlib
import os
import statistics
import sys

from tests.bench.submitted_graph import SCRIPT
from tests.mesh_processes import Host, agreed_leader, wait_for
from tests.netns.groups import Group, parent_group
from tests.terminals import on_terminal

FEW = 10


class Installation:
    """Two nodes and a project, whose processes share a control group."""

    def __init__(self, stack, name, python):
        group = stack.enter_context(contextlib.closing(Group(name, "cpuacct")))
        self._usage = parent_group("cpuacct") / f"swarm-{name}/cpuacct.usage"
        self._host = stack.enter_context(contextlib.closing(Host(group.prefix, python)))
        invitation = "--new"
        for node_name in ("one", "two"):
            node = self._host.node(node_name, "--cores=1", "--listen", "127.0.0.1", "--no-multicast")
            invitation = node.join(invitation).get("invitation", "")
        wait_for(lambda: agreed_leader(self._host.nodes))
        self._folder = self._host.folder / "project"
        self._folder.mkdir()
        (self._folder / "dag.py").write_text(SCRIPT)

    def cpu_s(self, count):
        """Return the CPU seconds of a graph with so many tasks."""
        host = self._host
        before_ns = int(self._usage.read_text())
        command = [*host.prefix, host.python, "-m", "swarm", "submit", "dag.py", "--", str(count)]
        code, shown = on_terminal(command, self._folder, host.nodes[0].home.root)
        assert (code, f"answer {count}" in shown) == (0, True), shown
        return (int(self._usage.read_text()) - before_ns) / 1e9


def measure(other, count=10_000, rounds=5):
    """Return the median microseconds for a task, of the other installation and of this one."""
    with contextlib.ExitStack() as stack:
        pythons = {"other": other, "this": sys.executable}
        meshes = {name: Installation(stack, f"{name}-{os.getpid()}", pythons[name]) for name in pythons}
        costs = {name: [] for name in meshes}
        for mesh in meshes.values():
            mesh.cpu_s(FEW)
        for _ in range(rounds):
            for name, mesh in meshes.items():
                fixed_s, whole_s = mesh.cpu_s(FEW), mesh.cpu_s(count)
                costs[name].append(1e6 * (whole_s - fixed_s) / (count - FEW))
                print(f"{name}: {fixed_s:.2f} s, and {costs[name][-1]:.0f} µs for each task", flush=True)
        return [statistics.median(runs) for runs in costs.values()]


if __name__ == "__main__":
    other_us, this_us = measure(sys.argv[1], *map(int, sys.argv[2:]))
    print(f"{this_us:.0f} µs for {other_us:.0f}: {this_us / other_us:.2f} times")
