"""The CPU time of an empty item over that of a task of a fixed graph, and what one more item runs.

All processes of two nodes and of the command count, so it needs root.

    python -m tests.bench.fan_outs --items 10000
"""

from __future__ import annotations

import argparse
import contextlib
import re
import statistics
import sys

from tests.bench import submitted_cpu
from tests.terminals import on_terminal

FAN_OUT = """
import sys, networkx, swarm
def empty(item):
    return 1
graph = networkx.DiGraph()
graph.add_node("items", task=swarm.task(range, int(sys.argv[1])))
graph.add_node("empty", task=empty)
graph.add_edge("items", "empty", each=True)
with swarm.connect() as mesh:
    print("answer", sum(mesh.run_graph(graph).result()))
"""
ONE_MORE = """
import sys, networkx, swarm
def items(more):
    return [*range(500), *more, *range(500, 1000)]
def fit(item):
    return item
graph = networkx.DiGraph([("items", "fit", {"each": True}), ("fit", "total")])
graph.add_node("items", task=swarm.task(items, list(map(int, sys.argv[1:]))))
graph.add_node("fit", task=fit)
graph.add_node("total", task=sum)
with swarm.connect() as mesh:
    run = mesh.run_graph(graph)
    run.result()
    rows = mesh.call("job", {"job": run.id})["tasks_detail"]
    print("ran:", len(rows), [row["name"] for row in rows if not row.get("is_reused")][:9])
"""


def task_s(mesh, shape, count):
    """Return the CPU seconds of one task, without what a program of a few takes."""
    few = submitted_cpu.FEW
    return (mesh.cpu_s(shape, 0, count) - mesh.cpu_s(shape, 0, few)) / (count - few)


def one_more(host):
    """Return the line that names the tasks which run for one more item among 1,000."""
    (folder := host.folder / "one-more").mkdir()
    (folder / "main.py").write_text(ONE_MORE)
    for more in ([], ["7777"]):
        command = [*host.prefix, host.python, "-m", "swarm", "submit", "--reuse", "main.py", "--", *more]
        code, shown = on_terminal(command, folder, host.nodes[0].home.root)
        assert code == 0, shown
    return re.search(r"ran: .*", shown)[0]


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.bench.fan_outs", description=__doc__)
    parser.add_argument("--items", type=int, default=10_000)
    parser.add_argument("--rounds", type=int, default=3)
    arguments = parser.parse_args()
    submitted_cpu.SHAPES["fan-out"] = (FAN_OUT, submitted_cpu.SUBMIT, arguments.items)
    with contextlib.ExitStack() as stack:
        mesh = submitted_cpu.Installation(stack, "fan-outs", sys.executable)
        print("one more item among 1,000,", one_more(mesh.host), flush=True)
        rounds = [
            [task_s(mesh, shape, arguments.items) for shape in ("fan-out", "graph")]
            for _ in range(arguments.rounds)
        ]
    item_s, fixed_s = map(statistics.median, zip(*rounds, strict=True))
    print(f"an item: {1e6 * item_s:.0f} µs, a task: {1e6 * fixed_s:.0f} µs, {item_s / fixed_s:.2f} times")


if __name__ == "__main__":
    main()
