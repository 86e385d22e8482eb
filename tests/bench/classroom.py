"""The daemons' CPU time for each sleeping call of a pool and of a map, on real nodes of four slots.

python -m tests.bench.classroom --nodes 4 12 40 [--python PYTHON_OF_ANOTHER_RELEASE]
"""

from __future__ import annotations

import argparse
import contextlib
import os
import sys
import time
from pathlib import Path

from tests.mesh_processes import Host, Node, agreed_leader, finished_well, new_invitation, wait_for

SLOTS = 4
CALL_S = 2
POOL = f"""import multiprocessing, sys, time
def call(number):
    time.sleep({CALL_S})
    return number
if __name__ == "__main__":
    with multiprocessing.Pool() as pool:
        for count in map(int, sys.argv[1:]):
            assert pool.map(call, range(count)) == list(range(count))
            print(flush=True)
"""


def daemons_cpu_s(nodes: list[Node]) -> float:
    """Return their CPU time, with that of threads which have ended."""
    rows = [Path(f"/proc/{node.pid}/stat").read_text().rpartition(")")[2].split() for node in nodes]
    return sum([int(row[11]) + int(row[12]) for row in rows]) / 100


@contextlib.contextmanager
def measured(name: str, nodes: list[Node], rounds: int):
    began, before_s = time.monotonic(), daemons_cpu_s(nodes)
    yield
    cpu_ms = 1000 * (daemons_cpu_s(nodes) - before_s) / (rounds * SLOTS * len(nodes))
    busy = rounds * CALL_S / (time.monotonic() - began)
    print(f"{len(nodes)} nodes, {name}: {cpu_ms:.1f} ms per call, {busy:.2f} of the slots busy", flush=True)


def measure(host: Host, count: int, rounds: int) -> None:
    options = ("--no-multicast", "--listen", "127.0.0.1", "--cores", str(SLOTS))
    nodes, secret = [host.node(f"n{number}", *options) for number in range(count)], os.urandom(32)
    for number, node in enumerate(nodes):
        node.join(new_invitation("class", [one.address for one in nodes[: min(number, 1)]], secret))
    wait_for(lambda: agreed_leader(nodes), 120.0)
    (host.folder / "project").mkdir()
    (host.folder / "project/job.py").write_text(POOL)
    host.prefix += ["env", "-C", "project", f"SWARM_HOME={nodes[-1].home.root}"]
    calls = rounds * SLOTS * count
    program = host.swarm("python", "job.py", str(calls), str(calls))
    program.stdout.readline()
    with measured("warm pool", nodes, rounds):
        program.stdout.readline()
    finished_well(program)
    with measured("map", nodes, rounds):
        finished_well(host.swarm("map", "--range", f"1-{calls}", "--", "sh", "-c", f"sleep {CALL_S}"), 600)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", nargs="+", type=int, default=[4, 12])
    parser.add_argument("--rounds", type=int, default=10, help="calls for each slot")
    parser.add_argument("--python", default=sys.executable)
    given = parser.parse_args()
    for count in given.nodes:
        with contextlib.closing(Host(["env", "-u", "PYTHONPATH"], given.python)) as host:
            measure(host, count, given.rounds)


if __name__ == "__main__":
    main()
