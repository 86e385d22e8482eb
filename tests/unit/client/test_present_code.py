"""Loaded functions get the code that their file has now."""

from types import ModuleType

import pytest

from swarm.client.management.debugging.present_code import update_modules
from swarm.core.errors import SwarmError

SOURCE = """
import functools
RATE = 1
TABLE = {}
TABLE["a"] = 10
computed = len("xy")
def logged(function):
    @functools.wraps(function)
    def wrapper(*args):
        return function(*args)
    return wrapper
@logged
def price(count, extra=100):
    return count * RATE + TABLE["a"] + computed + extra
def adder(step):
    return lambda number: number + step
class Basket:
    def size(self):
        return 1
first = lambda: "first"
second = lambda: "second"
"""


def updated(tmp_path, *edits):
    """Return the variables of the module after edits, with an instance and a closure from before them."""
    module = ModuleType("dag")
    module.__file__ = str(tmp_path / "dag.py")
    exec(compile(SOURCE, module.__file__, "exec"), vars(module))
    module.basket, module.add = module.Basket(), module.adder(5)
    text = SOURCE + "raise SystemExit('the script itself has run')\n"
    for old, new in edits:
        text = text.replace(old, new)
    (tmp_path / "dag.py").write_text(text)
    update_modules([module], str, lambda _line: None)
    return module


def test_nothing_changes_without_an_edit(tmp_path):
    module = updated(tmp_path, ("import functools", "\n\nimport functools"))
    assert (module.price(3), module.first(), module.second()) == (115, "first", "second")


def test_decorated_functions_methods_closures_and_lambdas_change(tmp_path):
    edits = [
        ("count * RATE", "-count"),
        ("return 1", "return 2"),
        ("+ step", "- step"),
        ('"second"', '"2nd"'),
    ]
    module = updated(tmp_path, *edits)
    assert (module.price(3), module.basket.size(), module.add(1), module.second()) == (109, 2, -4, "2nd")


def test_constants_and_defaults_change_but_computed_variables_stay(tmp_path):
    module = updated(tmp_path, ("RATE = 1", "RATE = 4 / 2"), ("extra=100", "extra=0"), ('"xy"', '"xyz"'))
    assert module.price(3) == 18


def test_new_names_are_defined_with_what_they_need(tmp_path):
    helper = "import re\nDIGITS = re.compile('[0-9]+')\ndef digits(text):\n    return DIGITS.findall(text)\n"
    module = updated(tmp_path, ("class Basket", f"{helper}class Basket"), ("return 1", "return digits('a1')"))
    assert module.basket.size() == ["1"]


@pytest.mark.parametrize("edit", [("def size", "def length"), ("return 1", "return (")])
def test_a_missing_function_or_a_syntax_error_is_reported(tmp_path, edit):
    with pytest.raises(SwarmError, match="as it is now"):
        updated(tmp_path, edit)
