"""Where a call can leave state in its worker."""

import sys
from types import ModuleType

import pytest

from swarm.pools.worker.state import globals_digest

PROGRAM = """
import abc, dataclasses, enum, functools, typing
from random import Random

def sampler():
    rng = Random(1)
    return lambda: rng.random()
def logged(function): return functools.wraps(function)(lambda: function())
def keyword(*, rng=Random(1)): return rng.random()
@logged
def decorated(rng=Random(1)): return rng.random()
@functools.cache
def cached(rng=Random(1)): return rng.random()
TABLE, __private = {"a": sampler()}, Random(1)

class Model(abc.ABC):
    class Inner: rng = Random(1)
    def __call__(self, rng=Random(1)): return rng.random()
    @staticmethod
    def static(rng=Random(1)): return rng.random()
    @property
    def drawn(self, rng=Random(1)): return super() and rng.random()
class Child(type("Base", (), {"rng": Random(1)})): pass

class Colour(enum.Enum): RED = 1
class Pair(typing.NamedTuple):
    x: int = 0
@dataclasses.dataclass(frozen=True, slots=True)
class Point:
    x: list[int] = dataclasses.field(default_factory=list)
VALUES = Model(), Point(), Pair(), Colour.RED
"""


@pytest.mark.parametrize(
    "call",
    [
        *("keyword()", "decorated()", "cached()", "TABLE['a']()", "__private.random()", "Child.rng.random()"),
        *("Model.Inner.rng.random()", "Model()()", "Model.static()", "Model().drawn"),
    ],
)
def test_a_draw_changes_the_digest_wherever_the_generator_is_kept(call, monkeypatch):
    monkeypatch.setitem(sys.modules, "program", module := ModuleType("program"))
    exec(PROGRAM, vars(module))
    before = globals_digest([module], False)
    exec("repr((Point(), Pair(), Colour(1), isinstance(1, Model)))", vars(module))
    assert globals_digest([module], False) == before
    exec(call, vars(module))
    assert globals_digest([module], False) != before
