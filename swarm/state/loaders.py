"""Recognizes variables that are loaded at their first use, as in ``if model is None: model = load()``."""

from __future__ import annotations

import dis
import functools
from collections.abc import Collection, Iterable
from types import CodeType
from typing import Final, NamedTuple

from swarm.state.contents import contents_of, is_installed_class

_NEUTRAL: Final = ("EXTENDED_ARG", "TO_BOOL")
_ENDS: Final = ("RETURN_VALUE", "RETURN_CONST", "RAISE_VARARGS", "RERAISE")
_JUMPS: Final = frozenset([*dis.hasjrel, *dis.hasjabs])


class _Names(NamedTuple):
    """Those that some code may read and set once the variables are loaded, and whether it tests them."""

    read: set[str]
    stored: set[str]
    has_test: bool


def is_model(value: object, own: Collection[str]) -> bool:
    """Return whether a value is, or is a tuple of, what a library has made. Plain data may be a tally."""
    if type(value) is tuple:
        return bool(value) and all([is_model(part, own) for part in value])
    if any([is_installed_class(base, own) for base in type(value).__mro__]):
        return True
    return not isinstance(value, Collection) and bool(contents_of(value, own).handles)


def are_set_once(names: frozenset[str], codes: Iterable[CodeType], entry: str) -> bool:
    """Return whether some functions set variables only while those are None; `entry` names the first."""
    waiting = [code for code in codes if code.co_name != "__init__"]
    for code in waiting:  # it grows meanwhile
        waiting += [inner for inner in code.co_consts if type(inner) is CodeType]
    found = {code: _names_once_loaded(code, names) for code in waiting}
    read = {entry}.union(*[one.read for one in found.values()])
    skipped = {name for code in found for name in code.co_names} - read
    setters = [code for code, one in found.items() if one.stored & names and code.co_name not in skipped]
    return not setters and any([one.has_test for one in found.values()])


@functools.lru_cache(4096)
def _names_once_loaded(code: CodeType, names: frozenset[str]) -> _Names:
    bytecode = dis.Bytecode(code)
    steps = list(bytecode)
    places = {step.offset: at for at, step in enumerate(steps)}
    handlers = vars(bytecode)["exception_entries"]
    read, stored, has_test = set[str](), set[str](), False
    reached, waiting = set[int](), [0]
    while waiting:
        if (at := waiting.pop()) in reached or at >= len(steps):
            continue
        reached.add(at)
        step = steps[at]
        if isinstance(step.argval, str) and "FAST" not in step.opname:
            (stored if step.opname.startswith(("STORE_", "DELETE_")) else read).add(step.argval)
        waiting += [places[one.target] for one in handlers if one.start <= step.offset < one.end]
        may_jump = step.opcode in _JUMPS
        may_go_on = step.opname not in _ENDS and not (
            step.opname.startswith("JUMP") and "IF" not in step.opname
        )
        if may_jump and "_IF_" in step.opname and _is_test_of(names, steps[:at]):
            has_test = True
            may_jump = step.opname.endswith(("IF_NOT_NONE", "IF_TRUE"))
            may_go_on = not may_jump
        waiting += [places[step.argval]] if may_jump else []
        waiting += [at + 1] if may_go_on else []
    return _Names(read, stored, has_test)


def _is_test_of(names: frozenset[str], before: list[dis.Instruction]) -> bool:
    last = next(step for step in reversed(before) if step.opname not in _NEUTRAL)
    return last.opname in ("LOAD_GLOBAL", "LOAD_ATTR", "LOAD_DEREF") and last.argval in names
