"""Calls of an actor on another node, in swarm and in Ray: `python -m tests.bench.actor_calls [swarm] [ray]`.

Both run two nodes on the loopback interface, with the caller attached to the first and the actor on the
second. Their rounds are interleaved, and every value is checked. Prints seconds per call as JSON.

With `--beside PYTHON` it compares this swarm with the one that PYTHON has installed, in turns, and prints
medians and their ratio.
"""

from __future__ import annotations

import contextlib
import json
import os
import statistics
import subprocess
import sys
import time

ROUNDS = int(os.environ.get("ROUNDS", "5"))
LARGE_BYTES = 10_000_000


def make_class():
    class Counter:
        def __init__(self):
            self.count = 0

        def add(self):
            self.count += 1
            return self.count

        def size(self, data):
            return len(data)

    return Counter


@contextlib.contextmanager
def swarm_actor():
    import swarm  # Ray's Python has none

    with swarm.local(nodes=2, cores=1) as mesh:
        (other,) = [node["name"] for node in mesh.nodes() if node["name"] != mesh.status()["name"]]
        actor = mesh.options(tags=[f"node={other}"]).actor(make_class())
        yield timer_of(actor.add, actor.size, mesh.get)


@contextlib.contextmanager
def ray_actor():
    from tests.bench.real_ray import ray_cluster  # with --beside, this file runs without the other tests

    with ray_cluster({}, {"resources": {"other": 1}}) as ray:
        actor = ray.remote(resources={"other": 1})(make_class()).remote()
        yield timer_of(actor.add.remote, actor.size.remote, ray.get)


def ray_actor_apart():
    from tests.bench.real_ray import in_ray_python

    return in_ray_python("tests.bench.actor_calls:ray_actor")


def awaited(add, size, get, count=500):
    first = get(add())
    assert [get(add()) for _ in range(count - 1)][-1] == first + count - 1
    return count


def pipelined(add, size, get, count=10_000):
    values = get([add() for _ in range(count)])
    assert values == list(range(values[0], values[0] + count))
    return count


def large(add, size, get, count=5):
    data = os.urandom(1000) * (LARGE_BYTES // 1000)
    assert [get(size(data)) for _ in range(count)] == [LARGE_BYTES] * count
    return count


SHAPES = {"one awaited call": awaited, "10,000 pipelined calls": pipelined, "10 MB argument": large}


def timer_of(*actor):
    """Warm an actor up, and return a function that gives the seconds per call of a shape."""

    def call_s(shape):
        start = time.perf_counter()
        count = SHAPES[shape](*actor)
        return (time.perf_counter() - start) / count

    awaited(*actor, count=200)
    large(*actor, count=1)
    return call_s


def measure(names):
    figures = {shape: {name: [] for name in names} for shape in SHAPES}
    actors = {"swarm": swarm_actor, "ray": ray_actor_apart}
    with contextlib.ExitStack() as stack:
        timers = {name: stack.enter_context(actors[name]()) for name in names}
        for _ in range(ROUNDS):
            for shape in SHAPES:
                for name, call_s in timers.items():
                    figures[shape][name].append(call_s(shape))
    return figures


def compare(python):
    seconds = {shape: ([], []) for shape in SHAPES}
    for _ in range(ROUNDS):
        for side, program in enumerate([sys.executable, python]):
            variables = {**os.environ, "ROUNDS": "2", "PYTHONPATH": ""}
            printed = subprocess.check_output([program, "-P", __file__, "swarm"], env=variables)
            for shape, figures in json.loads(printed.splitlines()[-1]).items():
                seconds[shape][side].extend(figures["swarm"])
    for shape, sides in seconds.items():
        ours, theirs = map(statistics.median, sides)
        print(f"{shape:<24} {ours * 1e6:8.0f} µs  beside {theirs * 1e6:8.0f} µs  ratio {ours / theirs:.2f}")


if __name__ == "__main__":
    if sys.argv[1:2] == ["--beside"]:
        compare(sys.argv[2])
    else:
        print(json.dumps(measure(sys.argv[1:] or ["swarm", "ray"])))
