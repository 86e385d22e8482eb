"""Running a chunk of calls, in a worker on the mesh or on this computer."""

from __future__ import annotations

import time
import traceback
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple


class NeedsClient(BaseException):
    """A pool works only on the user's computer; the message says why. No `except Exception` catches it."""


class UnfitNode(NeedsClient):
    """One node cannot run a function, or cannot vouch for it. Others may."""


class Conflict(NeedsClient):
    """What a batch has observed is no longer true. It may run again, on a newer version of the workspace."""


class NeedsRerun(NeedsClient):
    """A chunk must start again on the mesh.

    Its argument lists the packages whose settings it lacked. With none, it lacked a newer workspace.
    """


class Outcome(NamedTuple):
    """What the first calls of a chunk have given.

    Attributes:
        values: one for each call that ran.
        errors: the exception and the text of its traceback, by the position of each call that raised.
        seconds: their run time.
    """

    values: list[Any]
    errors: dict[int, tuple[BaseException, str]]
    seconds: float


def call(function: Callable[..., Any], args: Sequence[Any], kwargs: dict[str, Any]) -> Any:
    """Return ``function(*args, **kwargs)``."""
    return function(*args, **kwargs)


def run_calls(function: Callable[..., Any], is_star: bool, items: Sequence[Any], budget_s: float) -> Outcome:
    """Call a function with one item after the other, until the time is up; `is_star` unpacks each item."""
    values: list[Any] = []
    errors: dict[int, tuple[BaseException, str]] = {}
    clock = time.perf_counter
    began_s = clock()
    deadline_s = began_s + budget_s
    for item in items:
        try:
            values.append(function(*item) if is_star else function(item))
        except NeedsClient:
            raise
        except BaseException as error:
            frames = error.__traceback__
            while frames is not None and frames.tb_frame.f_globals is globals():
                frames = frames.tb_next
            errors[len(values)] = error, "".join(traceback.format_exception(type(error), error, frames))
            values.append(None)
        if clock() > deadline_s:
            break
    return Outcome(values, errors, clock() - began_s)
