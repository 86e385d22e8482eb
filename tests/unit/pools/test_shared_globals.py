"""Which changes of globals keep two functions of a pool together."""

import sys
from types import ModuleType

import pytest

from swarm.pools.acceptance.shared_globals import SharedGlobals
from swarm.state.global_watch import GlobalWatch

HEAD = "import collections, functools, io, logging, random, numpy\n"
SHARED = [
    "X = {}\ndef flush(): X.clear()\ndef work(n): X[n] = n > 9 and flush()\ndef other(): flush()",
    "X = []\ndef add(n): X.append(n) if n else X.clear()\ndef work(n): add(n)\ndef other(): add(0)",
    "X = []\ndef work(n): X.append(n)\ndef other(): return len(X)",
    "X = {'a': [0]}\ndef work(n): X['a'][0] += 1\ndef other(): return [X[key] for key in 'a']",
    "Y = X = []\ndef work(n): Y.append(n)\ndef other(): return X",
    "X = numpy.zeros(9999)\ndef work(n): X[n] += 1\ndef other(): return X.sum()",
    "X = io.StringIO()\ndef work(n): X.write('a')\ndef other(): return X.getvalue()",
    "def work(n):\n global X; X = 2\ndef other(): return X",
    "X = []\ndef get(): return X\ndef work(n): get().append(n)\ndef other(): return get()",
    "class X: count = 0\ndef work(n): X.count += 1\ndef other(): return X.count",
    "class A:\n def add(self, n): self.n = n\nX = A()\ndef work(n): X.add(n)\ndef other(): return X.n",
    "def pair(X): return (lambda n: X.append(n)), (lambda: X)\nwork, other = pair([])",
    "X = []\ndef work(n): X.append(n)\ndef other():\n import program; return program.X",
]
APART = [
    "X = {}\ndef work(n): X[n] = n\ndef other(): pass\ndef main(): work(1); print(X)",
    "class M(type): __hash__ = None\nX = M('A', (), {})()\ndef work(n): X\ndef other(): X",
    "X = {}\ndef memo(n): return X.setdefault(n, n)\ndef work(n): memo(n)\ndef other(): memo(0)",
    "X = None\ndef load():\n global X\n if X is None: X = [1]\ndef work(n): load()\ndef other(): load(); X",
    "X = random.Random(), numpy.random.default_rng()\ndef work(n): [x.random() for x in X]\ndef other(): X",
    "X = logging.Logger('a')\ndef work(n): X.addHandler(logging.NullHandler())\ndef other(): X.info('')",
    "class A:\n v = functools.cached_property(id)\nX = A()\ndef work(n): X.v\ndef other(): X.v",
    "X = [float('nan'), numpy.ones((3, 3)).T, {1}]\ndef work(n): X[1].sum()\ndef other(): return X",
]


def after_calls(source, monkeypatch):
    monkeypatch.setitem(sys.modules, "program", module := ModuleType("program"))
    module.__file__ = "program.py"
    exec(HEAD + source, vars(module))
    watch, shared, changes = GlobalWatch(), SharedGlobals(), {}
    shared.add(":work", module.work)
    watch.take_changes([module])
    for number in (1, 2):
        module.work(number)
        changes |= watch.take_changes([module])
        shared.note([":work"], changes)
    return module, shared, shared.obstacle(":work", changes)


@pytest.mark.parametrize("source", SHARED + APART)
def test_both_functions_stay_at_home_only_if_one_reads_what_the_other_changes(source, monkeypatch):
    module, shared, obstacle = after_calls(source, monkeypatch)
    assert shared.add(":other", module.other) == ""
    assert ["X" in one for one in (obstacle, shared.obstacle(":other"))] == [source in SHARED] * 2


def test_a_reader_that_was_not_foreseen_gets_an_error(monkeypatch):
    module, shared, obstacle = after_calls(APART[0], monkeypatch)
    assert (obstacle, "'program.X'" in shared.add(":main", module.main)) == ("", True)
