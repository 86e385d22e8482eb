"""The cost of leading, for several builds: ``python -m tests.bench.leader_cost NAME=PYTHON ...``.

`awaited` is the time of one task that the client waits for, on two nodes, and `beside-actor` the same while
each node runs an actor. `slots` is the number of slots that tasks of 100 ms keep busy while the leader's
daemon has a quarter of a core, like a Raspberry Pi 4; it needs control groups. The builds take turns.
"""

import argparse
import contextlib
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time

FIGURES = ("awaited", "beside-actor", "slots")
TASK_S = 0.1
LEADER_CORES = 0.25
AWAITED_COUNT = 200
TASKS_PER_SLOT = 40


class Idle:
    def ping(self):
        return True


def sleep(_):
    time.sleep(TASK_S)
    return time.monotonic()


def awaited_ms(mesh, count):
    """Return the median milliseconds from a submission to its result."""
    times_s = []
    for number in range(count):
        began_s = time.perf_counter()
        assert mesh.submit(abs, -number).result() == number
        times_s.append(time.perf_counter() - began_s)
    return 1000 * statistics.median(times_s)


def busy_slots(mesh, count):
    """Return the mean number of running tasks, without the first and the last tenth of them."""
    ends_s = sorted(mesh.gather([mesh.submit(sleep, number) for number in range(count)]))
    middle = ends_s[count // 10 : -count // 10]
    return TASK_S * (len(middle) - 1) / (middle[-1] - middle[0])


def serve(figure, nodes, cores):
    """Start a mesh, print its leader's pid, and measure once for each count of tasks on standard input."""
    import swarm

    with swarm.local(nodes=nodes, cores=cores) as mesh:
        count = nodes if figure == "beside-actor" else 0
        actors = [mesh.actor(Idle) for _ in range(count)]
        assert all([actor.ping().result() for actor in actors])
        measure = busy_slots if figure == "slots" else awaited_ms
        measure(mesh, 10 * nodes * cores)  # starts the executors
        leader = mesh.status()["leader"]
        print(next(node["pid"] for node in mesh.nodes_started.ready if node["name"] == leader), flush=True)
        for line in sys.stdin:
            value = measure(mesh, int(line))
            assert mesh.status()["leader"] == leader, "another node has taken over"
            print(value, flush=True)


@contextlib.contextmanager
def started(python, figure, nodes, cores):
    """Yield a function that measures a figure and the leader's CPU milliseconds per task."""
    from tests.mesh_processes import cpu_seconds
    from tests.netns.groups import Group

    def measure(count):
        before_s = cpu_seconds(leader)
        print(count, file=client.stdin, flush=True)
        return float(client.stdout.readline()), 1000 * (cpu_seconds(leader) - before_s) / count

    with tempfile.TemporaryDirectory() as home, contextlib.ExitStack() as stack:
        command = [python, "-P", __file__, "--serve", json.dumps([figure, nodes, cores])]
        variables, pipe = {**os.environ, "HOME": home, "SWARM_EXECUTOR_PRIORITY": "normal"}, subprocess.PIPE
        with subprocess.Popen(command, env=variables, cwd=home, stdin=pipe, stdout=pipe, text=True) as client:
            leader = int(client.stdout.readline())
            if figure == "slots":
                group = stack.enter_context(contextlib.closing(Group(f"leader-{leader}", "cpu")))
                group.limit_cpu(LEADER_CORES)
                group.add(leader)
            yield measure


def compare(figure, builds, nodes, cores, rounds):
    count = TASKS_PER_SLOT * nodes * cores if figure == "slots" else AWAITED_COUNT
    with contextlib.ExitStack() as stack:
        meshes = [stack.enter_context(started(python, figure, nodes, cores)) for python in builds.values()]
        samples = [[measure(count) for measure in meshes] for _ in range(rounds)]
    unit, first = f"of {nodes * cores}" if figure == "slots" else "ms", None
    for name, column in zip(builds, zip(*samples, strict=True), strict=True):
        value, cpu_ms = map(statistics.median, zip(*column, strict=True))
        first = first or value
        row = f"{figure:14}{name:12}{value:7.2f} {unit} ({value / first:.2f})"
        print(f"{row}, leader {cpu_ms:.2f} CPU ms per task", flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("builds", nargs="*", metavar="NAME=PYTHON", default=[f"this={sys.executable}"])
    parser.add_argument("--only", nargs="+", choices=FIGURES, default=FIGURES)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--nodes", type=int, default=12, help="for `slots`")
    parser.add_argument("--cores", type=int, default=4, help="of each of those nodes")
    parser.add_argument("--serve", type=json.loads, help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.serve:
        serve(*options.serve)
        return
    builds = dict(word.split("=", 1) for word in options.builds)
    for figure in options.only:
        size = (options.nodes, options.cores) if figure == "slots" else (2, 1)
        compare(figure, builds, *size, options.rounds)


if __name__ == "__main__":
    main()
