"""How many ballots a pause of the leader costs, on three boards with many ended jobs in memory.

``python -m tests.bench.long_history --jobs 2500`` prints one JSON object. The jobs run at full speed, and
the boards get a tenth of a core before the pause.
"""

from __future__ import annotations

import argparse
import json
import signal
import sys
import time

from tests.netns.boards import Boards

PAUSE_S = 4.0
HISTORY = """
import sys, networkx
def graph(number):
    made = networkx.DiGraph()
    made.add_node(0, task=swarm.task(abs, number))
    return made
with swarm.connect() as mesh:
    for first in range(0, int(sys.argv[1]), 50):
        for job in [mesh.run_graph(graph(first + at)) for at in range(50)]:
            job.results()
"""


def ballots(boards):
    lines = [line for board in boards for line in board.node.home.log.read_text().splitlines()]
    return {json.loads(line)["counter"] for line in lines if '"leader_changed"' in line}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--jobs", type=int, default=2500)
    parser.add_argument("--seconds", type=float, default=70.0, help="how long ballots are counted")
    parser.add_argument("--python", default=sys.executable, help="that has swarm")
    given = parser.parse_args()
    with Boards(3, "--cores", "1", memory_mib=512, cpu=None, mbit=None, python=given.python) as boards:
        boards.start()
        boards.run(HISTORY, given.jobs, seconds=900)
        leader = boards.leader()
        in_memory = leader.node.ask("status")["jobs"]
        boards.throttle(0.1)
        before = ballots(boards)
        leader.group.signal(signal.SIGSTOP)
        time.sleep(PAUSE_S)
        leader.group.signal(signal.SIGCONT)
        time.sleep(given.seconds)
        print(json.dumps({"in_memory": in_memory, "ballots": len(ballots(boards) - before)}))


if __name__ == "__main__":
    main()
