"""What a graph costs when all of it is reused, and which tasks run again after three everyday edits.

On two nodes, a graph of 10,000 empty tasks is submitted with and without `--reuse` in turn. Exits with 1 if
the reused one takes over 0.7 times as many CPU seconds. Arguments: the number of tasks, and of rounds.
"""

from __future__ import annotations

import contextlib
import os
import re
import statistics
import sys
from collections import Counter
from pathlib import Path

from swarm.exec.isolation.usage import children_of
from swarm.home.directory import running_pid
from tests.bench.submitted_cpu import settled
from tests.bench.submitted_graph import SCRIPT
from tests.mesh_processes import Host, agreed_leader, finished, wait_for

HEAD = """
import time, networkx, swarm
from pathlib import Path
graph = networkx.DiGraph()
def logged(kind, function, *args):
    print("RUN", kind)
    return function(*args)
def add(name, function, *args, after=()):
    graph.add_node(name, task=swarm.task(logged, name[0], function, *args))
    graph.add_edges_from([(other, name) for other in after])
"""
TAIL = """
with swarm.connect() as mesh:
    print(mesh.run_graph(graph).result())
"""
SWEEP = """
add(("load",), lambda: bytes(1_000_000))
for rate in range(18 + EDIT):
    add(("fit", rate), lambda rate, data: rate + data[0], rate, after=[("load",)])
add(("best",), max, after=[name for name in graph if name[0] == "fit"])
"""
TILES = """
for number in range(4):
    add(("tile", number), lambda number: time.sleep(1) or bytes([number]) * 25_000_000, number)
    add(("bright", number), lambda data: data[0] > EDIT, after=[("tile", number)])
add(("count",), lambda *values: sum(values), after=[name for name in graph if name[0] == "bright"])
"""
FILES = """
for number in range(8):
    add(("clean", number), lambda number: Path(f"clean{number}").write_text("1" * 200_000), number)
    def measure(number, _): Path(f"size{number}").write_text(str(len(Path(f"clean{number}").read_text())))
    add(("measure", number), measure, number, after=[("clean", number)])
def report(*_): return EDIT + sum(int(Path(f"size{number}").read_text()) for number in range(8))
add(("report",), report, after=[name for name in graph if name[0] == "measure"])
"""
EDITS = {
    "one more value in a sweep of 18 over 1 MB": (SWEEP, "17", "18"),
    "a changed threshold after 4 tiles of 25 MB": (TILES, "3", "2"),
    "an edit of the last of 17 steps with files": (FILES, "1600000", "1600001"),
}
"""For each, a graph in which `EDIT` is 0 and then 1, and its two answers."""


def cpu_s(host: Host) -> float:
    """Return the CPU seconds of the processes that have ended, and of the nodes with their descendants."""
    ticks = 0
    waiting = [running_pid(node.home) for node in host.nodes]
    for pid in waiting:
        with contextlib.suppress(OSError):
            ticks += sum(map(int, Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:15]))
            waiting += children_of(pid)
    times = os.times()
    return ticks / os.sysconf("SC_CLK_TCK") + times.children_user + times.children_system


def main(task_count: int = 10_000, rounds: int = 3) -> bool:
    """Print the figures, and return whether the rerun is too slow."""
    with contextlib.closing(Host()) as host:
        invitation = "--new"
        for name in ("one", "two"):
            node = host.node(name, "--cores=1", "--listen", "127.0.0.1", "--no-multicast")
            invitation = node.join(invitation).get("invitation", "")
        wait_for(lambda: agreed_leader(host.nodes))
        (folder := host.folder / "project").mkdir()

        def submit(source: str, answer: str, *words: str) -> str:
            (folder / "dag.py").write_text(source)
            command = ["env", "-C", str(folder), host.python, "-m", "swarm", "submit", "dag.py", *words]
            code, out, err = finished(
                host.spawn(*command, environment={"SWARM_HOME": str(node.home.root)}), 600
            )
            assert (code, out.strip()) == (0, answer), err
            return err

        for edit, (body, before, after) in EDITS.items():
            submit(HEAD + body.replace("EDIT", "0") + TAIL, before)
            err = submit(HEAD + body.replace("EDIT", "1") + TAIL, after, "--reuse")
            print(f"after {edit}, these run:", dict(Counter(re.findall(r"RUN (\w+)", err))))
        seconds: dict[bool, list[float]] = {False: [], True: []}
        for _ in range(rounds):
            for is_reused, times in seconds.items():
                began = settled(lambda: cpu_s(host))
                options = ["--reuse"] if is_reused else []
                err = submit(SCRIPT, f"answer {task_count}", *options, "--", str(task_count))
                times.append(settled(lambda: cpu_s(host)) - began)
                assert (f"reused {task_count:,} of" in err) == is_reused, err
    first_s, rerun_s = map(statistics.median, seconds.values())
    print(f"first run {first_s:.2f} CPU s, rerun {rerun_s:.2f} CPU s: {rerun_s / first_s:.2f} times")
    return rerun_s > 0.7 * first_s


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
