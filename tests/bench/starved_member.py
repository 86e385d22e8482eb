"""Five real nodes, one of them starved: ``python -m tests.bench.starved_member [PYTHON]``, as root.

Prints how often healthy nodes were declared dead, and how long the healthy ones then take to find a death.
"""

from __future__ import annotations

import json
import sys
import time
from collections import Counter

from tests.mesh_processes import events
from tests.netns.boards import Board, Boards

STARVED_S = 60


def logged(board: Board, event: str) -> Counter[str]:
    """Return about whom a node has logged an event, and how often."""
    return Counter(row["name"] for row in events(board.node, event))


def main(python: str = sys.executable) -> None:
    """Give a follower 1 ms of CPU time in every 0.5 s."""
    with Boards(5, cpu=None, mbit=None, python=python) as boards:
        boards.start()
        leader = boards.leader()
        starved, victim, *others = [boards[at] for at in range(5) if boards[at] is not leader]
        starved.group.limit_cpu(0.002, period_us=500_000)
        time.sleep(STARVED_S)
        boards.power_off(victim)
        begin = time.monotonic()
        while not all(logged(one, "member_dead")[victim.name] for one in (leader, *others)):
            assert time.monotonic() < begin + 60, "the death was missed"
            time.sleep(0.1)
        found = {"detection_s": round(time.monotonic() - begin, 1)}
        starved.throttle(None)
        boards.leader()  # the starved node has caught up with its log by then
        for event in ("member_suspect", "member_dead"):
            counts = sum([logged(one, event) for one in (leader, starved, *others)], Counter[str]())
            found[f"{event} of healthy"] = sum(counts[one.name] for one in (leader, *others))
            found[f"{event} of starved"] = counts[starved.name]
        print(json.dumps(found))


if __name__ == "__main__":
    main(*sys.argv[1:])
