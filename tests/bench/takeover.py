"""How soon another user's task is answered when the leader of three boards is killed with a long history.

``python -m tests.bench.takeover --tasks 1000000 --state ended`` prints one JSON object. The history is made
at full speed, which gives the daemons' peak memory; the boards get a fifth of a core before the kill.
"""

from __future__ import annotations

import argparse
import json
import signal
import sys
import time

from tests.netns.boards import MIB, Boards

HISTORY = """
import sys, time, networkx
def square(x): return x * x
count, jobs, state = int(sys.argv[1]), int(sys.argv[2]), sys.argv[3]
with swarm.connect() as mesh:
    for _ in range(jobs):
        graph = networkx.DiGraph()
        graph.add_nodes_from((i, {"task": swarm.task(square, i), "name": "square"}) for i in range(count))
        job = mesh.run_graph(graph)
        if state == "ended":
            assert sum(job.results().values()) == sum(i * i for i in range(count))
            continue
        done = 0
        while done < count // 2:
            time.sleep(0.2)
            rows = [row["tasks"] for row in mesh.jobs() if row["job"] == job.id]
            done = rows[0]["done"] if rows and rows[0]["total"] == count else 0
        if state == "cancelled":
            job.cancel()
    print("ready", flush=True)
    sys.stdin.readline()
    if state == "running":
        print(sum(job.results().values()) == sum(i * i for i in range(count)), flush=True)
"""

OTHER_USER = """
import sys, time
print("ready", flush=True)
while sys.stdin.readline():
    began = time.monotonic()
    with swarm.connect() as mesh:
        assert mesh.submit(pow, 2, 10).result(timeout=120) == 1024
        print(round(time.monotonic() - began, 2), flush=True)
"""


def answer_of(program):
    """Send a line to a program, and return the line that it prints."""
    program.stdin.write("\n")
    program.stdin.flush()
    return next_line(program)


def next_line(program):
    line = program.stdout.readline()
    assert line, program.stderr.read()
    return line.strip()


def measure(tasks: int, jobs: int, state: str, python: str = sys.executable) -> dict[str, object]:
    """Return the seconds that a task takes before, at and after the kill, and the daemons' peaks in MiB."""
    with Boards(3, cpu=None, python=python) as boards:
        boards.start()
        other = boards.spawn(OTHER_USER)
        next_line(other)
        figures: dict[str, object] = {"tasks": tasks, "jobs": jobs, "state": state}
        began = time.monotonic()
        owner = boards.spawn(HISTORY, tasks // jobs, jobs, state)
        next_line(owner)
        boards.throttle(0.2)
        figures["history_s"] = round(time.monotonic() - began, 1)
        leader = boards.leader()
        others = [board for board in boards if board is not leader]
        figures["leader_peak_mib"] = leader.daemon_peak_bytes() // MIB
        figures["replica_peak_mib"] = max(board.daemon_peak_bytes() for board in others) // MIB
        if state != "running":
            figures["before_s"] = float(answer_of(other))
        began = time.monotonic()
        leader.kill()
        answer_of(other)
        figures["takeover_s"] = round(time.monotonic() - began, 2)
        print(json.dumps(figures), file=sys.stderr)
        began = time.monotonic()
        leader.restart()
        figures["restart_s"] = round(time.monotonic() - began, 1)
        figures["afterwards_s"] = [float(answer_of(other)) for _ in range(3)]
        figures["clock_gaps"] = sum(board.node.home.log.read_text().count("clock_gap") for board in boards)
        if state == "running":
            boards.throttle(None)
            assert answer_of(owner) == "True", "the job has the right results"
        figures["later_peak_mib"] = max(board.daemon_peak_bytes() for board in boards) // MIB
        return figures


def main() -> None:
    """Run it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--tasks", type=int, default=1_000_000, help="on record, in all jobs together")
    parser.add_argument("--jobs", type=int, default=1)
    parser.add_argument("--state", choices=["ended", "running", "cancelled"], default="ended")
    parser.add_argument("--python", default=sys.executable, help="the interpreter of another release")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the boards are removed then, too
    print(json.dumps(measure(options.tasks, options.jobs, options.state, options.python)))


if __name__ == "__main__":
    main()
