"""What a project's code does not need stays behind, and what it has set arrives."""

from __future__ import annotations

from pathlib import Path

import pytest

from swarm.serialization.serialize import load_value_file
from tests.unit.serialization.test_by_value_projects import answer_of

OWN_NAMES = """
import threading

class Guarded:
    lock = threading.Lock()

result: Guarded = Guarded()
RATE = 3

def f():
    class Settings:
        RATE: int = RATE
        @property
        def result(self): return self.RATE
        @result.setter
        def result(self, value): pass
    return Settings().result
"""


def test_the_own_names_of_a_class_in_a_function_are_no_global_variables(tmp_path: Path) -> None:
    assert answer_of(tmp_path, OWN_NAMES) == 3


EXTENDED = """
from typing_extensions import NoExtraItems, TypedDict

class Row(TypedDict):
    size: int

def f(): return Row(size=1), repr(NoExtraItems)
"""


def test_what_an_installed_module_has_by_name_travels_though_its_class_has_no_name(tmp_path: Path) -> None:
    extensions = pytest.importorskip("typing_extensions", reason="swarm does not need it")
    assert answer_of(tmp_path, EXTENDED) == ({"size": 1}, repr(extensions.NoExtraItems))


FIELDS = """
class Full(OSError):
    def __init__(self, message):
        super().__init__(message)
        self.errno = 28

class Done(SystemExit):
    def __init__(self, message):
        super().__init__(message)
        self.code = 3

class Unreadable(SyntaxError):
    def __init__(self, message, line): self.msg, self.lineno = message, line

ERRORS = Full("no room"), Done("enough"), Unreadable("no end", 7)
def f(): return ERRORS[0].errno, ERRORS[1].code, str(ERRORS[2])
"""


def test_errors_keep_what_their_init_put_into_the_fields_of_python(tmp_path: Path) -> None:
    assert answer_of(tmp_path, FIELDS) == (28, 3, "no end (line 7)")


CACHES = """
import enum, functools, struct

class Layout(enum.Enum):
    WORD = "<i"

    @functools.cached_property
    def packer(self): return struct.Struct(self.value)

Layout.WORD.packer
def f(): return Layout.WORD.packer.size
"""


def test_members_of_enumerations_leave_their_cached_properties_behind(tmp_path: Path) -> None:
    assert answer_of(tmp_path, CACHES) == 4


SCRATCH = """
import numpy as np
from swarm.serialization.serialize import dump_value

SCRATCH = np.zeros(100_000)
FIXED = np.ones(100_000)
FIXED.flags.writeable = False

class Solver:
    def __init__(self): self.grid = np.zeros(100_000)
    def step(self):
        SCRATCH[:] = self.grid + FIXED
        return SCRATCH.sum()

VALUE = dump_value(Solver())[:2]
def f(): return VALUE
"""


def test_arrays_that_belong_to_the_class_of_a_value_are_not_mapped(tmp_path: Path) -> None:
    data, encoding = answer_of(tmp_path, SCRATCH)
    (tmp_path / "value").write_bytes(data)
    solver = load_value_file(tmp_path / "value", encoding)
    assert not solver.grid.flags.owndata
    assert solver.step() == 100_000


SLOTS = """
class Refused(Exception):
    __slots__ = ("status",)
    def __init__(self, status):
        super().__init__(status)
        self.status = status

class Gone(Refused):
    __slots__ = ()

ERROR = Gone(410)
def f(): return ERROR.status
"""


def test_errors_keep_the_slots_of_their_bases(tmp_path: Path) -> None:
    assert answer_of(tmp_path, SLOTS) == 410
