"""The audit hook of a real worker. It cannot be removed and slows calls a little, so it comes on demand."""

from __future__ import annotations

import contextlib
import sys
import threading
from collections.abc import Callable, Iterable
from typing import Any, Final, TypeAlias

Listener: TypeAlias = Callable[[str, tuple[Any, ...], Any], object]
"""Takes an event, its arguments, and the frame that has raised it."""

_listeners: Final[dict[str, dict[Listener, None]]] = {}


def listen(events: Iterable[str], listener: Listener) -> None:
    """Have a function called for some audit events from now on, once for each."""
    if not _listeners:
        sys.addaudithook(_hook)
    for event in events:
        _listeners[event] = _listeners.get(event, {}) | {listener: None}


def other_threads() -> set[int | None]:
    """Return the ids of the threads that run now beside this one; their events are not those of a call."""
    return {thread.ident for thread in threading.enumerate()} - {threading.get_ident()}


def _hook(event: str, args: tuple[Any, ...], listeners: dict[str, dict[Listener, None]] = _listeners) -> None:
    if event in listeners:  # not a global, since those are cleared while Python exits
        for listener in listeners[event]:
            with contextlib.suppress(Exception):  # the call reports its bad arguments itself
                listener(event, args, sys._getframe(1))
