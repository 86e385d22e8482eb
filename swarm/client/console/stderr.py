"""Messages of the client on standard error."""

from __future__ import annotations

import contextlib
import sys
from typing import Final

from swarm.formats.terminal import printable_lines

_told: Final[set[str]] = set()


def say(text: str) -> None:
    """Write a message of swarm, with control characters escaped: it may quote names and errors of tasks."""
    relay(printable_lines(text))


def say_line(line: str) -> None:
    """Write a line that begins with the name of swarm."""
    say(f"swarm: {line}\n")


def relay(text: str) -> None:
    """Write to standard error, if there is one and somebody reads it; the session goes on in any case."""
    if sys.stderr is not None:
        with contextlib.suppress(OSError, ValueError):
            sys.stderr.write(text)


def say_once(text: str) -> None:
    """Write a line on standard error, unless this process has written it."""
    if text not in _told:
        _told.add(text)
        say_line(text)
