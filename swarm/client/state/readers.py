"""Whether a function would miss a change that another task has made to a variable."""

from __future__ import annotations

import functools
from types import CodeType, FunctionType
from typing import Final, NamedTuple, final

from swarm.state.global_uses import (
    Reach,
    aliases_of,
    definitions_in,
    names_in,
    objects_within,
    own_modules,
    steps_of,
)
from swarm.state.global_watch import ATOMS, CONTAINERS, Variable
from swarm.state.script_state import ENVIRON
from swarm.state.slots import HELD, held_by, value_of

_ADDING: Final = ("append", "add", "extend")
_RESETTING: Final = ("clear", "update")
_LOOKUPS: Final = ("get", "setdefault")
_OF_ANY_INSTANCE: Final = ("__init__", "__post_init__", "__repr__", "__eq__")
"""All code that has an instance reaches these, and seldom calls them."""


@final
class Caller:
    """What the function of some tasks can reach in this program."""

    def __init__(self, function: object) -> None:
        self.function: Final = function
        self.reach: Final = Reach(definitions_in(function), own_modules())
        self.functions: Final = {one for one in self.reach.functions if one.__name__ not in _OF_ANY_INSTANCE}
        self.held: Final = held_by(function)
        objects = [item for root in (*self.reach.values(), function) for item in objects_within(root)]
        self.at_hand: Final = {
            id(item): item for item in (*objects, *[cell for cell, _ in self.held.values()])
        }


@final
class Change:
    """A variable that a function has changed on a node."""

    def __init__(self, variable: Variable, changer: Caller) -> None:
        home, name, attribute = variable
        self._name = attribute or name
        self._changer = changer
        self._is_of_environment = (home, name) == ENVIRON
        self._value = value_of(variable, changer.function)
        self._owner = value_of((home, name, ""), changer.function) if attribute else None
        if home == HELD and not attribute:
            self._owner = changer.held.get(name, (None, None))[0]
        is_global = home != HELD and (not attribute or isinstance(self._owner, type | FunctionType))
        self._aliases = aliases_of(variable, own_modules()) if is_global else set()

    def is_missed_by(self, reader: Caller) -> bool:
        """Return whether a function needs the change.

        It does not if it only adds to the variable, or if that is a memo table or a model that it loads.
        """
        if self._is_of_environment:
            return self._is_looked_up_by(reader)
        uses = self._uses_by(reader)
        if not any([_reads(function.__code__, name) for function, name in uses]):
            return False
        return not any(
            [
                _keeps(function.__code__, name, self._value)
                for function, name in uses
                if function in self._changer.functions or name in names_in(function.__code__).stored
            ]
        )

    def is_continued_by(self, reader: Caller) -> bool:
        """Return whether a function needs the change in any order, as one that numbers its calls does.

        Unordered tasks often set a variable for themselves, or fit a library's model anew. Neither counts.
        """
        if self._is_of_environment or not (type(self._value) in ATOMS or isinstance(self._value, CONTAINERS)):
            return False
        names = {name for _, name in self._uses_by(reader)}
        is_reset = any([_resets(function.__code__, name) for function in reader.functions for name in names])
        return not is_reset and self.is_missed_by(reader)

    def _uses_by(self, reader: Caller) -> set[tuple[FunctionType, str]]:
        """Return the functions of a caller that use the variable, each with its name there."""
        uses = {
            (function, alias[2] or alias[1])
            for alias in self._aliases
            for function in reader.reach.readers(alias) & reader.functions
        }
        names = set[str]()
        if not self._aliases and self._owner is not None and id(self._owner) in reader.at_hand:
            names.add(self._name)
        if type(self._value) not in ATOMS:
            names |= {name for name, (_, value) in reader.held.items() if value is self._value}
        return uses | {(function, name) for function in reader.functions for name in names}

    def _is_looked_up_by(self, reader: Caller) -> bool:
        """Return whether one reads an entry of `os.environ` that the changer names, without setting it.

        One that only a library has set, as `load_dotenv` does, may be set by that library again.
        """
        setters = {function for function in self._changer.functions if _uses(function.__code__, self._name)}
        codes = [function.__code__ for function in reader.functions if _uses(function.__code__, self._name)]
        is_set = any([use.after == "STORE_SUBSCR" for code in codes for use in _uses(code, self._name)])
        names = {name for code in codes for name in code.co_names}
        if not setters or setters & reader.functions or is_set or names & {"setdefault", "update"}:
            return False
        return bool(names & {"environ", "getenv"})


class _Use(NamedTuple):
    """An instruction with the name of a variable, the one before it, and the two behind it."""

    before: str
    step: str
    after: str
    attribute: str
    last: str


@functools.lru_cache(4096)
def _uses(code: CodeType, name: str) -> list[_Use]:
    steps = [("", ""), *steps_of(code), ("", ""), ("", "")]
    return [
        _Use(steps[at - 1][0], step, *steps[at + 1], steps[at + 2][0])
        for at, (step, argument) in enumerate(steps)
        if argument == name and step.startswith(("LOAD_", "STORE_", "IMPORT_FROM"))
    ]


def _reads(code: CodeType, name: str) -> bool:
    """Return whether some code uses the value that it finds in a variable, other than to add to it."""
    uses = _uses(code, name)
    count = 0
    for use in uses:
        if use.step.startswith("STORE_"):
            count -= use.before == "BINARY_OP"
        elif use.step == "IMPORT_FROM":
            count += use.attribute != name  # else the uses follow
        else:
            sets_item = use.after.startswith("LOAD_") and use.last in ("COPY", "STORE_SUBSCR")
            count += not (sets_item or use.attribute in _ADDING)
    return count > 0 and not uses[0].step.startswith("STORE_")


def _resets(code: CodeType, name: str) -> bool:
    """Return whether the first thing that some code does with a variable is to set it, or a part of it."""
    for use in _uses(code, name)[:1]:
        sets_item = use.after.startswith("LOAD_") and use.last == "STORE_SUBSCR"
        return use.step.startswith("STORE_") or sets_item or use.attribute in _RESETTING
    return False


def _keeps(code: CodeType, name: str, value: object) -> bool:
    """Return whether some code finds out if a variable has what it needs, and else puts it there."""
    uses = _uses(code, name)
    is_empty = value is None or value is False or (isinstance(value, dict | list | set) and not value)
    is_tested = value is not None and any(["JUMP" in use.after for use in uses])
    if uses and is_empty and (is_tested or names_in(code).is_loader):
        return True
    is_probed = any([use.after == "CONTAINS_OP" or use.attribute in _LOOKUPS for use in uses])
    return bool(uses) and isinstance(value, dict) and (is_probed or "KeyError" in code.co_names)
