"""What a project's code does not need stays behind, and what it has set arrives."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.unit.test_by_value_projects import answer_of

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
    extensions = pytest.importorskip("typing_extensions")
    assert answer_of(tmp_path, EXTENDED) == ({"size": 1}, repr(extensions.NoExtraItems))
