"""A graph of 10,000 empty tasks under `swarm submit` and under `python`, each on a terminal with its bar.

The two take turns on one mesh of two nodes. Exits with 1 if the median of `swarm submit` is above 1.2 times
that of `python` plus 2 s. Arguments: the number of tasks, and of rounds.
"""

from __future__ import annotations

import contextlib
import statistics
import sys
import time

from tests.mesh_processes import Host, agreed_leader, wait_for
from tests.terminals import on_terminal

SCRIPT = """
import sys, networkx, swarm
def empty():
    return 1
graph = networkx.DiGraph()
graph.add_nodes_from(range(int(sys.argv[1])), task=empty)
with swarm.connect() as mesh:
    print("answer", sum(mesh.run_graph(graph).results().values()))
"""


def measure(task_count: int = 10_000, rounds: int = 5) -> dict[str, float]:
    """Return the median seconds of each way to run the script."""
    with contextlib.closing(Host()) as host:
        invitation = "--new"
        for name in ("one", "two"):
            node = host.node(name, "--cores=1", "--listen", "127.0.0.1", "--no-multicast")
            invitation = node.join(invitation).get("invitation", "")
        wait_for(lambda: agreed_leader(host.nodes))
        (folder := host.folder / "project").mkdir()
        (folder / "dag.py").write_text(SCRIPT)
        commands = {"python": ["dag.py"], "submit": ["-m", "swarm", "submit", "dag.py", "--"]}
        seconds: dict[str, list[float]] = {name: [] for name in commands}
        for count in [10, *[task_count] * rounds]:  # the first round starts the executors
            for name, words in commands.items():
                began = time.monotonic()
                code, shown = on_terminal([host.python, *words, str(count)], folder, host.nodes[0].home.root)
                seconds[name].append(time.monotonic() - began)
                assert (code, f"answer {count}" in shown) == (0, True), shown
                print(f"{name}, {count} tasks: {seconds[name][-1]:.2f} s", flush=True)
        return {name: statistics.median(times[1:]) for name, times in seconds.items()}


if __name__ == "__main__":
    python_s, submit_s = measure(*map(int, sys.argv[1:])).values()
    print(f"python {python_s:.2f} s, submit {submit_s:.2f} s: {submit_s / python_s:.2f} times")
    sys.exit(submit_s > 1.2 * python_s + 2)
