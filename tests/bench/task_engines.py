"""One engine of `tests.bench.task_shapes` in a process of its own: ``python task_engines.py ENGINE WORKERS``.

It prints a line after its first result. Then it runs the shape and size of each line of its input, and prints
the seconds from the first submission to the last value, which it has checked. It is a script, so that its
functions travel as those of a user's script do.
"""

import collections
import contextlib
import functools
import json
import logging
import random
import sys
import time


def same(value):
    return value


def add(*values):
    return sum(values)


def count_values(*values):
    return len(values)


def count_words(text):
    return collections.Counter(text.split())


class Engine:
    """What the shapes need. `submit` takes futures as arguments, and `map` returns values."""

    def __init__(self, submit, gather, map_all=None):
        self.submit, self.gather = submit, gather
        self.map = map_all or (lambda function, items: gather([submit(function, item) for item in items]))
        self.inputs = lambda futures: futures
        self.daemons = list


@contextlib.contextmanager
def pool(workers):
    from concurrent.futures import ProcessPoolExecutor

    with ProcessPoolExecutor(workers) as executor:
        engine = Engine(
            executor.submit,
            lambda futures: [future.result() for future in futures],
            lambda function, items: list(executor.map(function, items)),
        )
        engine.inputs = engine.gather  # it knows no dependencies, so the caller waits for them
        yield engine


@contextlib.contextmanager
def swarm(workers):
    import swarm

    with swarm.local(nodes=workers, cores=1) as mesh:

        def daemons():
            leader = mesh.status()["leader"]
            nodes = sorted(mesh.nodes_started.ready, key=lambda node: node["name"] != leader)
            return [node["pid"] for node in nodes]

        engine = Engine(mesh.submit, mesh.gather, lambda *call: mesh.gather(mesh.map(*call)))
        engine.daemons = daemons
        yield engine


@contextlib.contextmanager
def dask(workers):
    from distributed import Client, LocalCluster

    cluster = LocalCluster(
        host="127.0.0.1",
        n_workers=workers,
        threads_per_worker=1,
        dashboard_address=None,
        scheduler_kwargs={"dashboard_address": "127.0.0.1:0"},
        silence_logs=logging.ERROR,
    )
    with cluster, Client(cluster) as client:
        submit = functools.partial(client.submit, pure=False)
        yield Engine(submit, client.gather, lambda *call: client.gather(client.map(*call, pure=False)))


@contextlib.contextmanager
def ray(workers):
    import ray

    ray.init(
        address="local",
        num_cpus=workers,
        include_dashboard=False,
        object_store_memory=200_000_000,
        logging_level=logging.ERROR,
        log_to_driver=False,
        _node_ip_address="127.0.0.1",
    )
    try:
        remote = functools.cache(ray.remote)
        yield Engine(lambda function, *args: remote(function).remote(*args), ray.get)
    finally:
        ray.shutdown()


# Each shape returns whether the values were right.


def bag(engine, count):
    return engine.gather([engine.submit(same, number) for number in range(count)]) == list(range(count))


def mapped(engine, count):
    return engine.map(same, range(count)) == list(range(count))


def tree(engine, count):
    """`count` is that of all tasks, one less than twice the leaves."""
    leaves = (count + 1) // 2
    level = [engine.submit(same, number) for number in range(leaves)]
    while len(level) > 1:
        level = engine.inputs(level)
        level = [engine.submit(add, *level[first : first + 2]) for first in range(0, len(level), 2)]
    return engine.gather(level) == [sum(range(leaves))]


def chain(engine, count):
    last = []
    for _ in range(count):
        last = [engine.submit(add, 1, *engine.inputs(last))]
    return engine.gather(last) == [count]


def layers(engine, count):
    layer = []
    for _ in range(count // 50):
        inputs = engine.inputs(layer)
        layer = [engine.submit(count_values, *inputs) for _ in range(50)]
    return engine.gather(layer) == [len(inputs)] * 50


def awaited(engine, count):
    return all([engine.gather([engine.submit(same, number)]) == [number] for number in range(count)])


@functools.cache
def texts(count):
    """Return texts of 17 kB whose words follow Zipf's law."""
    rng = random.Random(1)
    vocabulary = ["".join(rng.choices("etaoinshrdlu", k=rng.randint(2, 8))) for _ in range(30_000)]
    stream = rng.choices(vocabulary, [1 / rank for rank in range(1, len(vocabulary) + 1)], k=200_000)
    starts = [rng.randrange(len(stream) - 2800) for _ in range(count)]
    return [" ".join(stream[start : start + 2800]) for start in starts]


def words(engine, count):
    total = collections.Counter()
    for counts in engine.gather([engine.submit(count_words, text) for text in texts(count)]):
        total.update(counts)
    return total.total() == 2800 * count


if __name__ == "__main__":
    with globals()[sys.argv[1]](int(sys.argv[2])) as running:
        assert awaited(running, 1)
        print(json.dumps("ready"), flush=True)
        for line in sys.stdin:
            shape, size = line.split()
            if shape == "daemons":
                print(json.dumps(running.daemons()), flush=True)
                continue
            if shape == "words":
                texts(int(size))
            began_s = time.perf_counter()
            assert globals()[shape](running, int(size)), f"wrong values in {shape}"
            print(time.perf_counter() - began_s, flush=True)
