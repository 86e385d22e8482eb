"""Waiting for some of several futures.

The rules are those that users of object stores know: futures are given in a list, each once; what is ready
comes back in the order in which it was given, never more of it than was asked for, and the rest beside it.
"""

from __future__ import annotations

import concurrent.futures
import contextlib
from collections.abc import Iterable
from typing import Any, TypeVar

from swarm.client.jobs.futures import Future, as_completed
from swarm.client.progress import Progress
from swarm.core.errors import LocalProtocolError

F = TypeVar("F", bound=Any)


def futures_in(given: Any, what: str, kind: type = Future) -> list[Any]:
    """Return futures as a list.

    Args:
        given: one future, or several.
        what: the name of the call, for the message.
        kind: what counts as a future.

    Raises:
        LocalProtocolError: something in it is no future.
    """
    everything = [given] if isinstance(given, kind) else list(given)
    for item in everything:
        if not isinstance(item, kind):
            raise LocalProtocolError(
                f"{what}() takes futures, not a {type(item).__name__}; submit() and put() return some"
            )
    return everything


def checked_count(everything: list[F], count: int) -> int:
    """Return how many futures are to be waited for.

    Raises:
        LocalProtocolError: a future is there twice, or the count is none for so many.
    """
    if len(set(everything)) < len(everything):
        raise LocalProtocolError("wait() takes each future once; make the list unique, for example by a set")
    if count < 1:
        raise LocalProtocolError(f"num_returns is a whole number, at least 1, not {count!r}")
    if everything and count > len(everything):
        raise LocalProtocolError(f"num_returns is {count}, and there are {len(everything)} futures")
    return min(count, len(everything))


def split_ready(everything: list[F], count: int) -> tuple[list[F], list[F]]:
    """Return the first `count` futures that are done, and all others, both in their order."""
    ready = [future for future in everything if future.done()][:count]
    chosen = set(ready)
    return ready, [future for future in everything if future not in chosen]


def wait_for_some(
    given: Iterable[Future[Any]], timeout: float | None, count: int
) -> tuple[list[Future[Any]], list[Future[Any]]]:
    """Wait until `count` futures are ready, at most `timeout` seconds; return (ready, others) as lists.

    Raises:
        LocalProtocolError: something is no future, or there twice, or `count` is none for so many.
    """
    everything = futures_in(given, "wait", concurrent.futures.Future)
    count = checked_count(everything, count)
    with Progress(everything), contextlib.suppress(TimeoutError):
        for _ in zip(range(count), as_completed(everything, timeout), strict=False):
            continue
    return split_ready(everything, count)
