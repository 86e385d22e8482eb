"""A witness holds exactly as long as nothing has changed that a function reaches."""

import os

import pytest

from swarm.serialization.bare_classes import is_installed
from swarm.serialization.fingerprint import script_objects
from swarm.serialization.shared_parts import with_parts
from swarm.serialization.witness import witness_of

SCRIPT = """
from math import sqrt
FACTOR = 1
def make():
    step = 1
    def change(value):
        nonlocal step
        step = value
    def helper(x, y=1, *, z=2):
        return sqrt(x) * FACTOR + step + LATER
    return helper, change
helper, change = make()
def main(x: list[int] | None) -> float:
    return helper(x)
"""


def script():
    space = {"__name__": "__main__"}
    exec(SCRIPT, space)
    return space


@pytest.mark.parametrize(
    "change",
    [
        "FACTOR = 1.0",
        "FACTOR = True",
        "del FACTOR",
        "LATER = 1",
        "change(2)",
        "sqrt = abs",
        "helper = make()[0]",
        "helper.__defaults__ = (2,)",
        "helper.__kwdefaults__['z'] = 3",
        "helper.calls = 0",
        "helper.__code__ = helper.__code__.replace(co_name='other')",
        "main.__annotations__['x'] = int",
        "main.__doc__ = 'other'",
        "def main(x: list[int] | None) -> float:\n    return helper(x)",
    ],
)
def test_every_change_is_seen(change):
    space = script()
    witness = witness_of(space["main"], is_installed)
    assert witness.holds(space["main"])
    exec(change, space)
    assert not witness.holds(space["main"])


@pytest.mark.parametrize("value", ["[]", "(1, {})", "type('Own', (), {})", "[].append", "bytearray()"])
def test_what_can_change_in_place_has_no_witness(value):
    space = script()
    exec(f"FACTOR = {value}", space)
    assert witness_of(space["main"], is_installed) is None


def test_closures_over_the_same_constant_share_a_witness():
    first, second, third = map(lambda step: lambda x: x + step, (1, 1, 2))
    witness = witness_of(first, is_installed)
    assert (witness.holds(second), witness.holds(third)) == (True, False)


def test_the_parts_of_a_function_are_only_what_travels_anyway():
    space = script() | {"environ": os.environ, "SEEN": []}
    exec("def main(): return environ, SEEN", space)
    whole, _ = with_parts(space["main"], script_objects(space["main"]))
    assert [id(part) for part in whole.parts if part] == [id(space["main"])]
    assert any([part is space["SEEN"] for part in whole.parts])
