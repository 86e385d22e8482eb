"""What the modules of a user's project define works in a process that has none of them."""

from __future__ import annotations

import os
import pickle
import random
import re
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from swarm.core.errors import SerializationError
from swarm.serialization.serialize import dump_function

ROOT = str(Path(__file__).resolve().parents[3])
SEND = """
import sys
from swarm.serialization.serialize import dump_function
data, sourceless = dump_function(f)
assert not sourceless
sys.stdout.buffer.write(data)
"""


def sent(folder: Path, script: str, files: dict[str, str]) -> bytes:
    """Return the bytes of the function `f` of a script, which has other files beside it."""
    for name, text in {**files, "job.py": script + SEND}.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    environment = {**os.environ, "PYTHONPATH": ROOT}
    command = [sys.executable, "job.py"]
    return subprocess.run(command, cwd=folder, env=environment, check=True, stdout=subprocess.PIPE).stdout


def answer_of(folder: Path, module: str) -> Any:
    """Return what the function `f` of a module returns here."""
    return pickle.loads(sent(folder, "from lab_model import f", {"lab_model.py": module}))()


DATACLASSES = """
from __future__ import annotations
from dataclasses import KW_ONLY, InitVar, dataclass, fields
from typing import ClassVar

@dataclass
class Sample:
    size: int
    unit: ClassVar[str] = "m"
    _: KW_ONLY
    scale: InitVar[int] = 1

    def __post_init__(self, scale): self.size *= scale

def f(): return repr(Sample(2, scale=3)), Sample.unit, [field.type for field in fields(Sample)]
"""


def test_dataclasses_whose_annotations_are_texts(tmp_path: Path) -> None:
    assert answer_of(tmp_path, DATACLASSES) == ("Sample(size=6)", "m", ["int"])


ENUMERATIONS = """
import enum

class Planet(enum.Enum):
    EARTH = (6.0, 2.0)
    MARS = (1.0, 4.0)
    HOME = EARTH

    def __init__(self, mass, radius): self.mass, self.radius = mass, radius

Planet.EARTH.next = Planet.MARS

class Right(enum.Flag):
    NONE = 0
    READ = 1
    WRITE = 2
    BOTH = 3

def f():
    return Planet["HOME"].mass, Planet.HOME.next.radius, len(Planet), Right(3).name, list(Right.__members__)
"""


def test_members_of_enumerations_keep_their_attributes_and_other_names(tmp_path: Path) -> None:
    assert answer_of(tmp_path, ENUMERATIONS) == (6.0, 4.0, 2, "BOTH", ["NONE", "READ", "WRITE", "BOTH"])


MOVED = """
from os.path import islink
from pathlib import Path
from re import error
from threading import Lock

def f(path: Path | None = None): return Path, Lock, error, islink
"""


def test_what_the_library_has_moved_travels_by_the_name_that_all_versions_know(tmp_path: Path) -> None:
    data = sent(tmp_path, MOVED, {})
    assert pickle.loads(data)() == (Path, threading.Lock, re.error, os.path.islink)
    for private in (b"pathlib._local", b"_thread", b"PatternError", b"genericpath"):
        assert private not in data


def test_a_method_of_a_path_travels_by_the_name_that_all_versions_know(tmp_path: Path) -> None:
    script = "from pathlib import Path\nUSED = Path.exists, Path('a').write_text\ndef f(): return USED"
    data = sent(tmp_path, script, {})
    assert pickle.loads(data)()[0] is Path.exists
    for qualified in (b"pathlib._", b"Path.exists", b"Path.write_text"):
        assert qualified not in data


def test_environ_is_that_of_the_node_also_when_it_was_imported_by_its_name(tmp_path: Path) -> None:
    script = "import lab_model\nfrom os import environ\ndef f(): return environ, lab_model.environ"
    own, of_module = pickle.loads(sent(tmp_path, script, {"lab_model.py": "from os import environ"}))()
    assert own is os.environ
    assert of_module is os.environ


TYPES = """
from typing import Callable, NewType, ParamSpec, TypeVarTuple

Metres = NewType("Metres", float)
P = ParamSpec("P")
Shape = TypeVarTuple("Shape")

def wrap(call: Callable[P, tuple[*Shape]], *args: P.args, **kwargs: P.kwargs): return call(*args, **kwargs)
def f(): return wrap(Metres, 2.0), Metres.__name__, Metres.__supertype__
"""


def test_new_types_and_variables_of_typing(tmp_path: Path) -> None:
    assert answer_of(tmp_path, TYPES) == (2.0, "Metres", float)


@pytest.mark.skipif(sys.version_info < (3, 12), reason="the statement `type` came with Python 3.12")
def test_aliases_arrive_as_their_names(tmp_path: Path) -> None:
    module = "type Tree[T] = list[Tree[T] | T]\ndef f(a: Tree | None = None, b: Tree[int] = ()): return 1"
    assert answer_of(tmp_path, module) == 1


def test_folders_without_an_init_file_are_packages_of_the_project_too(tmp_path: Path) -> None:
    script = "import lab_tools.deep.more\ndef f(): return lab_tools.deep.more.seven()"
    data = sent(tmp_path, script, {"lab_tools/deep/more.py": "def seven(): return 7"})
    assert pickle.loads(data)() == 7


STATE = """
TABLE = None
SCALE = 1

def load():
    global TABLE
    TABLE = [1, 2]

def scaled(x): return x * SCALE
"""
USE_STATE = """
from lab_model import scaled
import lab_model

def f():
    lab_model.load()
    lab_model.SCALE = 10
    return lab_model.TABLE, scaled(1), lab_model.scaled(2)
"""


def test_a_module_and_its_functions_have_the_same_variables(tmp_path: Path) -> None:
    assert pickle.loads(sent(tmp_path, USE_STATE, {"lab_model.py": STATE}))() == ([1, 2], 10, 20)


OWN_NAME = """
class Node(dict):
    def __init__(self): super(Node, self).__init__(kind=Node.__name__)

def f(): return dict(Node())
"""


def test_methods_that_use_super_and_name_their_own_class_suit_every_python(tmp_path: Path) -> None:
    assert answer_of(tmp_path, OWN_NAME) == {"kind": "Node"}


HOOKS = """
class Counting(type):
    made = []
    def __init__(kind, name, bases, space, **keywords): Counting.made.append(name)

class Reader(metaclass=Counting):
    known = []
    def __init_subclass__(kind, suffix): Reader.known.append((suffix, kind.title))

class Table(Reader, suffix="csv"):
    title = "table"

def f():
    class Late(Table, suffix="x"): pass
    return Reader.known, Counting.made
"""


def test_what_a_class_statement_did_is_not_done_a_second_time(tmp_path: Path) -> None:
    known, made = answer_of(tmp_path, HOOKS)
    assert known == [("csv", "table"), ("x", "table")]
    assert made == ["Reader", "Table", "Late"]


CODED = """
import dataclasses, enum

class Step(bytes, enum.Enum):
    def __new__(kind, number, label):
        member = bytes.__new__(kind, [number])
        member._value_, member.label = number, label
        kind._value2member_map_[label] = member
        return member
    UP = (3, "up")

class Route(list, enum.Enum):
    HOME = [1, 2]

@dataclasses.dataclass
class Size:
    legs: int
    call: str

class Animal(Size, enum.Enum):
    DOG = 4, "dog"

def f():
    assert Step("up") is Step.UP and list(Route.HOME) == [1, 2]
    return Step.UP.value, bytes(Step.UP), Step(3).label, Animal.DOG.legs, Animal.DOG.value.call
"""


def test_members_of_enumerations_are_what_their_new_gave(tmp_path: Path) -> None:
    assert answer_of(tmp_path, CODED) == (3, b"\3", "up", 4, "dog")


PROTOCOLS = """
from typing import Protocol, runtime_checkable

@runtime_checkable
class Closing(Protocol):
    __firstlineno__ = 5  # as Python 3.13 has it, and older ones take for a member
    def close(self): ...

def f(): return Closing
"""


def test_protocols_ask_for_their_members_only(tmp_path: Path) -> None:
    data = sent(tmp_path, PROTOCOLS, {})
    closing = pickle.loads(data)()
    assert isinstance(sys.stdin, closing)
    assert not isinstance(1, closing)
    assert b"__protocol_attrs__" not in data


OUTLINES = """
import typing

class Empty: __slots__ = ()
class Weak(Empty): __slots__ = ("__weakref__",)

class Wrapper:
    class Inner: pass
    @property
    def __name__(self): return "wrapped"

class Row(typing.TypedDict): x: int
class Wide(Row, total=False): y: int

def f(): return hasattr(Weak(), "__dict__"), Wrapper.Inner.__qualname__, Wrapper().__name__, Wide
"""


def test_outlines_of_classes_have_empty_slots_whole_names_and_keys(tmp_path: Path) -> None:
    *answers, wide = answer_of(tmp_path, OUTLINES)
    assert answers == [False, "Wrapper.Inner", "wrapped"]
    assert (wide.__required_keys__, wide.__optional_keys__) == ({"x"}, {"y"})


BASES = """
class Fast:
    def solve(self): return "fast"
class Exact:
    def solve(self): return "exact"
class Both(Fast, Exact):
    solve = Exact.solve
class Plain(Exact): pass
class Chosen(Plain, Fast):
    solve = Fast.solve

def f(): return Both().solve(), Chosen().solve()
"""


def test_a_method_that_was_chosen_from_the_second_base_stays_chosen(tmp_path: Path) -> None:
    assert answer_of(tmp_path, BASES) == ("exact", "fast")


CIRCLES = """
from dataclasses import dataclass
from typing import NamedTuple

@dataclass(frozen=True)
class Unit:
    name: str
    def factor(self): return FACTORS.get(self)
    def scaled(self): return Scaled(self.name, 2)

@dataclass(frozen=True)
class Scaled(Unit):
    times: int

class Point(NamedTuple):
    x: int
    y: int
    def height(self): return self.y - ORIGIN.y

FACTORS = {Unit("km"): 1000}
ORIGIN = Point(1, 2)
Point.corners = [Point(3, 4)]

def f(): return Unit("km").factor(), repr(Unit("m").scaled()), Point.corners[0].height()
"""


def test_a_class_is_whole_before_what_its_methods_use_of_itself(tmp_path: Path) -> None:
    assert answer_of(tmp_path, CIRCLES) == (1000, "Scaled(name='m', times=2)", 2)


def test_functions_of_random_numbers_draw_from_the_generator_of_the_node(tmp_path: Path) -> None:
    script = (
        "from random import gauss, random\nfrom numpy.random import rand\ndef f(): return gauss, random, rand"
    )
    assert pickle.loads(sent(tmp_path, script, {}))() == (random.gauss, random.random, np.random.rand)
    for function in (random.random, np.random.rand):
        assert pickle.loads(dump_function(function)[0]) == function


SENTINEL = """
import dataclasses, pickle, sys
from swarm.serialization.serialize import dump_plain_call, dump_value

UNSET = object()
assert dump_plain_call((UNSET,), {}) is None
assert pickle.loads(dump_value(UNSET)[0]) is UNSET
ARGUMENT = dump_value([UNSET, object()])[0]

def f(): return [item is UNSET for item in pickle.loads(ARGUMENT)], dataclasses.MISSING, MISSING
from dataclasses import MISSING
"""


def test_a_sentinel_is_itself_in_functions_arguments_and_results(tmp_path: Path) -> None:
    are_unset, missing, imported = answer_of(tmp_path, SENTINEL)
    assert are_unset == [True, False]
    assert imported is missing


CELLS = """
def counter():
    count = 0
    def up():
        nonlocal count
        count += 1
    return up, lambda: count

up, seen = counter()
def f(): return up() or seen()
"""


def test_functions_share_the_variables_of_their_enclosing_function(tmp_path: Path) -> None:
    assert answer_of(tmp_path, CELLS) == 1


ERRORS = """
class Diverged(ArithmeticError):
    def __init__(self, step):
        super().__init__(f"diverged at {step}")
        self.step = step

class Missing(FileNotFoundError):
    def __init__(self, *, path): super().__init__(2, "no table", path)

class Both(ValueError, OSError): pass

ERRORS = Diverged(3), Missing(path="t.csv"), Both(1, 2)
def f(): return [str(error) for error in ERRORS], ERRORS[0].step
"""


def test_errors_are_not_given_to_their_init_again(tmp_path: Path) -> None:
    both = str(type("Both", (ValueError, OSError), {})(1, 2))  # which depends on the version of Python
    assert answer_of(tmp_path, ERRORS) == (["diverged at 3", "[Errno 2] no table: 't.csv'", both], 3)


INSIDE = """
RATE = 3

def f():
    class Settings:
        rate = RATE
    return Settings.rate
"""


def test_a_class_inside_of_a_function_finds_global_variables(tmp_path: Path) -> None:
    assert answer_of(tmp_path, INSIDE) == 3


DISPATCH = """
import functools

class Shown:
    @functools.singledispatchmethod
    def text(self, value): return "something"
    @text.register
    def _(self, value: int): return "a number"

vars(Shown)["text"].of_this_version = True
def f(): return Shown().text(1), Shown().text(""), hasattr(vars(Shown)["text"], "of_this_version")
"""


def test_methods_that_dispatch_are_made_by_the_python_of_the_node(tmp_path: Path) -> None:
    assert answer_of(tmp_path, DISPATCH) == ("a number", "something", False)


SINGLE = """
class Settings:
    only = None
    named = {}
    def __new__(kind):
        kind.only = kind.named.setdefault("a", kind.only or super().__new__(kind))
        return kind.only

SETTINGS = Settings()
def f(): return Settings() is SETTINGS
"""


def test_a_class_that_keeps_its_only_instance(tmp_path: Path) -> None:
    assert answer_of(tmp_path, SINGLE)


PLUGINS = """
class Reader:
    @classmethod
    def names(kind): return [below.__name__ for below in kind.__subclasses__()]

class Table(Reader): pass
class Picture(Reader): pass
class Shape: pass
class Circle(Shape): pass

def f(): return Reader.names(), len(Shape.__subclasses__())
"""


def test_a_function_that_asks_for_the_subclasses_of_a_class_brings_them(tmp_path: Path) -> None:
    assert answer_of(tmp_path, PLUGINS) == (["Table", "Picture"], 1)


def test_what_would_be_looked_up_by_its_name_in_the_project_is_refused(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    class Named:
        def __reduce__(self) -> str:
            return "NOTHING"

    nothing = Named()
    Named.__module__ = "__main__"
    monkeypatch.setattr(sys.modules["__main__"], "NOTHING", nothing, raising=False)
    with pytest.raises(SerializationError, match=r"variable 'nothing'.*__main__.NOTHING, which nodes"):
        dump_function(lambda: nothing)
