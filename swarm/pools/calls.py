"""Running calls, in a real worker or on a node. Every worker imports this, so it loads little."""

from __future__ import annotations

import itertools
import os
import pickle
import time
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeAlias

from swarm.pools.sharing import digest_of
from swarm.pools.usage import Usage, begin_sample, end_sample
from swarm.state.global_watch import LocalWatch

MAP, STARMAP, ARGUMENTS, KEYWORDS = range(4)
"""What an item is: the argument of `Pool.map`, those of `starmap` or of an executor, or (args, kwargs)."""
PieceResult: TypeAlias = tuple[list[Any], int, float, float, float, Usage | None, Any, Any]
"""The values, the calls that they stand for, wall and CPU seconds, `Chunk.piece_min_s`, a sample of
their usage, the `Sample` of a check, and what `LocalWatch.take_changes` gives."""
COMPARES_GLOBALS, IS_CHECK = 1, 2
"""Flags of a local piece."""

_PICKLING_SHARE: Final = 0.005
_SHORT_CHUNK_S: Final = 0.5
_watches: Final[dict[int, LocalWatch]] = {}
"""By process, since a fork must not use its parent's."""
initializer_errors: Final[list[Exception]] = []
"""In a real worker: the package or program that its initializer has lacked."""


class NeedsClient(BaseException):
    """A pool works only on the user's computer; the message says why. No `except Exception` catches it."""

    outside = ""
    """As that of `Refused`."""


class UnfitNode(NeedsClient):
    """One node cannot run a function, or cannot vouch for it. Others may."""


class Conflict(NeedsClient):
    """What a batch has observed is no longer true. It may run again, on a newer version of the workspace."""


class NeedsRerun(NeedsClient):
    """A batch must start again, with the settings of the packages that the argument lists."""


def is_lack(error: BaseException) -> bool:
    """Return whether an error, perhaps from a worker, is for lack of a package or a program."""
    if isinstance(error, FileNotFoundError):
        import traceback

        return ", in _execute_child\n" in "".join(traceback.format_exception(error))
    return isinstance(error, ModuleNotFoundError) or vars(error).get("returncode") == 127


def load_calls(data: bytes, start: int, end: int) -> tuple[Any, Sequence[Any]]:
    """Return the function of a pickled chunk, and some of its items."""
    function, items = pickle.loads(data)
    return function, items[start:end]


def run_calls(style: int, function: Callable[..., Any], items: Sequence[Any]) -> list[Any]:
    """Return the value of each call. As in the standard `Pool`, a StopIteration ends the list early."""
    if style == KEYWORDS:
        return [function(*args, **kwargs) for args, kwargs in items]
    if style == ARGUMENTS:
        return [function(*args) for args in items]
    return list(map(function, items) if style == MAP else itertools.starmap(function, items))


def run_until(
    style: int, function: Callable[..., Any], items: Sequence[Any], deadline: float
) -> tuple[list[Any], int]:
    """Run calls until a time of `time.perf_counter`; return their values, and how many items were taken."""
    values, count = list[Any](), 0
    while len(values) == count < len(items) and not (count and time.perf_counter() > deadline):
        run = items[count : count + 1 + count // 8]
        values += run_calls(style, function, run)
        count += len(run)
    return values, count


def run_piece(
    style: int, calls: tuple[Any, Sequence[Any]], count: int, budget_s: float, name: str, flags: int
) -> PieceResult:
    """Run so many calls of a function and its items in a real worker.

    Further items are the rest of a chunk whose calls may share objects. They run too if those have changed,
    or if this is the chunk's first call and the others are quick. Without them, calls end after `budget_s`,
    unless that is 0. `name` is the function's.
    """
    if initializer_errors:
        raise initializer_errors[0]
    (function, items), piece_min_s, before = calls, 0.0, None
    watch = _watches.get(pid := os.getpid()) or _watches.setdefault(pid, LocalWatch())
    is_first, sample = watch.begin(name), None
    if rest := items[count:]:
        began_cpu_s, before = time.thread_time(), digest_of((function, rest))
        piece_min_s = (time.thread_time() - began_cpu_s) / _PICKLING_SHARE
    counters = None if flags & IS_CHECK else begin_sample()
    began_cpu_s, began_s = time.thread_time(), time.perf_counter()
    if flags & IS_CHECK:
        from swarm.pools.acceptance.sample import sampling  # most workers never need it

        with sampling(is_first) as sample:
            began_cpu_s, began_s = time.thread_time(), time.perf_counter()
            values, ended_s = run_calls(style, function, items[:count]), time.perf_counter()
        began_s += time.perf_counter() - ended_s
    elif budget_s and not rest:
        values, count = run_until(style, function, items, began_s + budget_s)
    else:
        values = run_calls(style, function, items[:count])
    if rest and len(values) == count:
        is_quick = budget_s and (time.perf_counter() - began_s) * len(rest) < max(_SHORT_CHUNK_S, piece_min_s)
        if is_quick or before is None or before != digest_of((function, rest)):
            values, count = values + run_calls(style, function, rest), len(items)
    run_s, cpu_s = time.perf_counter() - began_s, time.thread_time() - began_cpu_s
    usage = end_sample(counters) if counters else None
    changes = watch.take_changes() if flags & COMPARES_GLOBALS else None
    return values, count, run_s, cpu_s, piece_min_s, usage, sample, changes
