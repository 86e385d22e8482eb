"""Looking at a graph's functions, as a mesh with a Mac needs, does not change how they travel."""

from __future__ import annotations

import dataclasses
import types

from swarm.client.reuse.graph_pickling import GraphPickling
from swarm.client.steps.foresight import may_need_trace
from swarm.serialization.bare_classes import key_of_class


def test_a_class_keeps_the_key_that_follows_from_its_definition():
    @dataclasses.dataclass
    class Point:
        x: int

    pickling = GraphPickling()
    with pickling.active():
        may_need_trace([types.SimpleNamespace(attributes={"task": lambda: Point(1)})])
        digest = pickling.digest_of_class(Point)
    assert digest
    assert key_of_class(Point).startswith(digest)
