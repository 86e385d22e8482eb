"""A library that has been changed is made again from its differences to a fresh import."""

from __future__ import annotations

import importlib
import pickle
import sys
from types import MappingProxyType

import pytest

from swarm.state import library_changes as changes
from swarm.state.object_graph import Graph, label_of

SOURCE = """
import abc, collections, contextvars, enum, operator, random, threading
class Level:
    __slots__ = ("number", "unset")
    def __init__(self, number): self.number = number
class Mode(enum.Enum): FAST, EXACT = 1, 2
class Options:
    limit = 1
    def method(self): return 1
class Hostile:
    def __getattribute__(self, name): raise SystemExit(name)
class Checked(dict):
    def __setitem__(self, key, value): raise SystemExit(key)
def counter():
    count = 0
    def step():
        nonlocal count
        count += 1
        return count
    return step
current = None
LOW, HIGH = Level(1), Level(2)
current, mode, options, step, hostile = LOW, Mode.FAST, Options(), counter(), Hostile()
table, names, order = {"a": 1, int: [1]}, {"a", "b"}, collections.OrderedDict(a=1, b=2)
rows, pair, checked, alias = list(range(12)), (1, []), Checked(a=1), table
local, variable, generator = threading.local(), contextvars.ContextVar("v"), random.Random(1)
lock, pick, add = threading.Lock(), operator.itemgetter("0xff0000"), rows.append
def read(size=1, *, mode=1): return size, mode
class Base(abc.ABC): pass
"""
EDITS = {
    "current = HIGH": "current is HIGH, LOW.number, HIGH.number",
    "LOW.unset = HIGH; del LOW.number": "LOW.unset.number, hasattr(LOW, 'number')",
    "mode = Mode.EXACT": "mode is Mode.EXACT, Mode.FAST.value",
    "Options.limit = 2; options.own = 3; del Options.method": "options.limit, options.own, dir(Options)",
    "step(); step()": "step()",
    "del table['a']; table[int].append(2); table[2.5] = None": "alias, alias is table",
    "table = {'b': 1}": "alias, table",
    "names ^= {'a', 'c'}": "sorted(names)",
    "del order['a']; order['c'] = 3": "list(order.items())",
    "del rows[1:]; rows[0] = True": "rows",
    "rows.insert(0, 5)": "rows",
    "pair[1].append(1)": "pair",
    "pair = (2, pair[1])": "pair",
    "dict.update(checked, a=2)": "checked",
    "local.name = 'a'; variable.set([1])": "local.name, variable.get()",
    "generator.seed(7)": "generator.random()",
    "read.__kwdefaults__['mode'] = 2; read.__defaults__ = (3,)": "read()",
    "Base.register(int)": "isinstance(1, Base)",
    "pick = operator.itemgetter('0x00ff00')": "pick",
    "del lock": "'lock' in dir()",
}


@pytest.fixture
def fresh(tmp_path, monkeypatch):
    (tmp_path / "some_library.py").write_text(SOURCE)
    monkeypatch.syspath_prepend(tmp_path)

    def load():
        sys.modules.pop("some_library", None)
        return vars(importlib.import_module("some_library"))

    yield load
    del sys.modules["some_library"]


def differences(fresh, edit):
    fresh()
    reference = Graph(["some_library"]).nodes
    exec(edit, variables := fresh())
    return variables, *changes.compare(Graph(["some_library"]), reference)


def test_a_short_number_in_an_object_that_cannot_be_pickled_is_no_address():
    assert label_of(MappingProxyType({"mask": "0x1"})) != label_of(MappingProxyType({"mask": "0x2"}))


def test_an_untouched_library_has_no_changes(fresh):
    assert differences(fresh, "pass")[1] == []


@pytest.mark.parametrize(("edit", "view"), EDITS.items(), ids=list(EDITS))
def test_a_change_is_made_again(fresh, edit, view, tmp_path):
    variables, found, paths = differences(fresh, edit)

    class Writer(pickle.Pickler):
        def reducer_override(self, item):
            return (changes.find, (paths[id(item)],)) if id(item) in paths else NotImplemented

    with (tmp_path / "pickle").open("wb") as file:
        Writer(file).dump(found)
    right, copy = repr(eval(view, variables)), fresh()
    found = pickle.loads((tmp_path / "pickle").read_bytes())
    for change, target in [(one, changes.find(one.path)) for one in found]:
        changes.apply(change, target)
    assert repr(eval(view, copy)) == right
