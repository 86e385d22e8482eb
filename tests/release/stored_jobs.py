"""Submits the jobs of a recorded home; run by tools/record_release.py.

Tasks with the tag ``gate=open`` wait: the node gets that tag when a later release opens the home.
"""

import dataclasses
import enum
import functools
import json
import pathlib

import networkx as nx
from stored_module import Colour, double

import swarm

MISSING = object()


class Size(enum.IntEnum):
    SMALL = 1
    LARGE = 10


@dataclasses.dataclass
class Box:
    size: Size
    colour: Colour
    place: pathlib.PurePosixPath
    note: object = None


class Scale:
    factor = 2

    def weigh(self, box):
        return double(box.size) * self.factor


class Overweight(Exception):
    def __init__(self, *, grams):
        super().__init__(f"{grams} g")
        self.grams = grams


@functools.cache
def triangle(n):
    return n and n + triangle(n - 1)


@swarm.remote
def square(n):
    return n * n


def large():
    print("making the large result")
    return bytes(range(256)) * 8192


def pack():
    return Box(Size.LARGE, Colour.RED, pathlib.PurePosixPath("shelf/3"), MISSING)


def describe(box, scale, error):
    swarm.progress(1.0)
    facts = [box.size.name, box.colour.name, str(box.place), isinstance(box, Box), box.note is MISSING]
    return json.dumps([*facts, scale.weigh(box), error.grams, triangle(4), square.function(3)]).encode()


def main():
    finished, unfinished = nx.DiGraph(), nx.DiGraph()
    finished.add_node("large", task=swarm.task(large))
    unfinished.add_node("pack", task=swarm.task(pack))
    last = swarm.task(describe, swarm.result_of("pack"), Scale(), Overweight(grams=7), tags=["gate=open"])
    unfinished.add_node("describe", task=last)
    unfinished.add_edge("pack", "describe")
    with swarm.connect() as mesh:
        jobs = [mesh.run_graph(finished, name="finished")]
        jobs.append(mesh.run_graph(unfinished, name="unfinished", detach=True))
        jobs[0].wait()  # they stay referenced: a result is released with its last future


if __name__ == "__main__":
    main()
