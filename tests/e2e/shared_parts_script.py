"""Calls whose arguments are also in their function; exits 0 when the mesh gives what loky gives."""

import functools
import os
from os import environ

import numpy as np
from joblib.externals.loky import get_reusable_executor

import swarm


class Node:
    def __init__(self, name):
        self.name, self.visits = name, 0


class Graph:
    default = Node("default")

    def __init__(self, count):
        self.edges = {Node(number): [] for number in range(count)}

    def has(self, node):
        return node in self.edges

    def count(self, nodes, *_more):
        return sum([node in self.edges for node in nodes if isinstance(node, Node)])

    def visit(self, node):
        node.visits += 1
        return sum([one.visits for one in self.edges])

    def is_default(self, node):
        return node is self.default


def helper():
    return "helped"


SETTINGS = {"seen": []}
HANDLERS = {helper: "registered"}
TABLE = np.arange(20_000.0)


def note(seen, *_more):
    seen.append(1)
    return len(SETTINGS["seen"]), "PATH" in environ


def double(array):
    array *= 2
    return float(TABLE[1])


def closure():
    seen = []
    return (lambda given: given is seen), seen


def calls():
    graph = Graph(50)
    nodes = list(graph.edges)
    yield graph.has, nodes[3]
    yield graph.has, Node(3)
    yield from [(graph.visit, node) for node in (nodes[0], nodes[0], nodes[1])]
    yield graph.count, [*nodes, Node("other")]
    yield graph.count, [*nodes, os.urandom(200_000)], np.ones(100_000)
    yield graph.is_default, Graph.default
    yield functools.partial(Graph.has, graph), nodes[7]
    yield note, SETTINGS["seen"]
    yield note, SETTINGS["seen"], b"x" * 100_000
    yield note, []
    yield (lambda function: HANDLERS.get(function)), helper  # noqa: PLW0108 - a function of the script
    yield (lambda function: function is helper), helper
    yield double, TABLE
    yield double, TABLE
    yield double, TABLE.copy()
    yield closure()


def changed_between_items():
    for number in range(3):
        SETTINGS["seen"].append(number)
        yield SETTINGS["seen"]


if __name__ == "__main__":
    pool = get_reusable_executor(1)
    with swarm.local(nodes=1, cores=1) as mesh:
        for call in calls():
            ours, theirs = mesh.submit(*call).result(), pool.submit(*call).result()
            assert ours == theirs, (call[0], ours, theirs)
        graph = Graph(200)
        first = next(iter(graph.edges))
        before = mesh.submit(graph.has, first)
        futures = mesh.map(graph.has, graph.edges)
        assert mesh.gather(futures) == [True] * 200
        assert futures[-1].task == before.task + 200, "the function was sent once"
        assert mesh.submit(graph.count, [first, mesh.submit(abs, 1)]).result() == 1
        pair = mesh.submit(lambda node: {"in": graph.has(node), "out": 0}, first, outputs=["in", "out"])
        assert pair["in"].result() is True
        assert [count for count, _ in mesh.imap(note, changed_between_items())] == [2, 3, 4]
