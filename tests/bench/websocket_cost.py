"""Processor time of tasks in two source trees, summed over client, nodes and executors.

    python -m tests.bench.websocket_cost TREE TREE

Both meshes run at once and take turns, so that other load on the machine falls on both. SWARM_BENCH_TASKS
(10,000) and SWARM_BENCH_ROUNDS (5) set the sizes.
"""

import json
import os
import statistics
import sys
from pathlib import Path

from tests.mesh_processes import Host, agreed_leader, cpu_seconds, descendants, free_port, wait_for

TASKS = int(os.environ.get("SWARM_BENCH_TASKS", "10000"))
ROUNDS = int(os.environ.get("SWARM_BENCH_ROUNDS", "5"))
CASES = {"awaited": TASKS // 100, "bag": TASKS}
CLIENT = """
import sys, swarm
with swarm.connect() as mesh:
    for line in sys.stdin:
        case, count = line.split()
        if case == "bag":
            mesh.gather([mesh.submit(abs, number) for number in range(int(count))])
        else:  # on the other node, so that each crosses the link between the two
            for number in range(int(count)):
                mesh.submit_task(swarm.task(abs, number, tags=["node=b"])).result()
        print(flush=True)
"""


class Side:
    """Two nodes and a client of one source tree."""

    def __init__(self, host, tree):
        environment = {"PYTHONPATH": str(Path(tree).resolve())}
        self.nodes, words = [], ["--new"]
        for name in "ab":
            node = host.node(
                name, *f"--no-multicast --listen 127.0.0.1 --port {free_port()} --cores 1".split()
            )
            node.begin(*words, environment=environment)
            words = [node.wait_ready().get("invitation")]
            self.nodes.append(node)
        wait_for(lambda: agreed_leader(self.nodes).replace("None", ""))
        status = Path(f"/proc/{self.nodes[0].pid}/status").read_text()
        self.idle_kb = int(status.partition("RssAnon:")[2].split()[0])
        environment["SWARM_HOME"] = str(self.nodes[0].home.root)
        self.client = host.spawn(host.python, "-c", CLIENT, environment=environment, takes_input=True)
        self.microseconds("bag", 200)

    def used(self):
        daemons = [node.pid for node in self.nodes]
        executors = [pid for daemon in daemons for pid in descendants(daemon)]
        return sum(map(cpu_seconds, [self.client.pid, *daemons, *executors]))

    def microseconds(self, case, count):
        before = self.used()
        print(case, count, file=self.client.stdin, flush=True)
        assert self.client.stdout.readline(), self.client.stderr.read()
        return round((self.used() - before) / count * 1e6)


def main(trees):
    hosts = [Host() for _ in trees]
    try:
        sides = {tree: Side(host, tree) for host, tree in zip(hosts, trees, strict=True)}
        print("idle kB", json.dumps({tree: side.idle_kb for tree, side in sides.items()}))
        for case, count in CASES.items():
            rounds = [[side.microseconds(case, count) for side in sides.values()] for _ in range(ROUNDS)]
            for tree, figures in zip(trees, zip(*rounds, strict=True), strict=True):
                print(case, tree, statistics.median(figures), "microseconds a task", figures, flush=True)
    finally:
        for host in hosts:
            host.close()


if __name__ == "__main__":
    main(sys.argv[1:])
