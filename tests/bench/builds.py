"""The CPU time of several builds of swarm in one run: ``python -m tests.bench.builds NAME=PYTHON ...``.

The workloads are the task shapes, counting all processes, and a simulated minute of 1,000 nodes.
"""

import argparse
import contextlib
import statistics
import subprocess
import tempfile
import time

WORKLOADS = ("bag", "map", "tree", "chain", "layers", "awaited", "words", "simulator")
NODES = 1000


def simulate(count):
    """Return the CPU seconds in which so many nodes join and run for a minute."""
    from sims.cluster import simple_cluster

    began_s = time.process_time()
    cluster = simple_cluster(count, "bench")
    for index in range(count):
        cluster.start(index)
    assert cluster.wait_converged(60.0) >= 0
    cluster.run_until(cluster.engine.now + 60.0)
    return time.process_time() - began_s


def measure_shapes(keys, builds, rounds):
    """Yield each shape with the median CPU seconds of each build."""
    from tests.bench.task_shapes import SHAPES, Running

    def cpu_s(mesh, shape):
        before = sum(mesh.cpu_s().values())
        mesh.ask(shape.function, shape.count)
        return sum(mesh.cpu_s().values()) - before

    with tempfile.TemporaryDirectory() as home, contextlib.ExitStack() as stack:
        meshes = [stack.enter_context(contextlib.closing(Running("swarm", one, 2, home))) for one in builds]
        for mesh in meshes:
            mesh.ask("bag", 300)
        for key in keys:
            samples = [[cpu_s(mesh, SHAPES[key]) for mesh in meshes] for _ in range(rounds)]
            yield key, [statistics.median(column) for column in zip(*samples, strict=True)]


def show(title, seconds):
    print(f"{title:12}", *[f"{one:9.2f} s ({one / seconds[0]:.2f})" for one in seconds], flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("builds", nargs="*", metavar="NAME=PYTHON")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", nargs="+", choices=WORKLOADS, default=WORKLOADS)
    parser.add_argument("--simulate", type=int, metavar="NODES", help="only simulate, with this Python")
    options = parser.parse_args()
    if options.simulate:
        print(simulate(options.simulate))
        return
    builds = dict(word.split("=", 1) for word in options.builds)
    print(f"{'':12}", *[f"{name:>18}" for name in builds])
    if shapes := [key for key in options.only if key != "simulator"]:
        for key, seconds in measure_shapes(shapes, builds.values(), options.rounds):
            show(key, seconds)
    if "simulator" in options.only:
        commands = [[python, "-I", __file__, f"--simulate={NODES}"] for python in builds.values()]
        show("simulator", [float(subprocess.check_output(command)) for command in commands])


if __name__ == "__main__":
    main()
