"""The error of graph programs, and checks of their arguments."""

from __future__ import annotations

from swarm.errors import SwarmError


class PregelError(SwarmError, ValueError):
    """A graph, an argument or a message is wrong; the text names the line, the value or the vertex."""


def check_count(name: str, value: object, least: int) -> None:
    """Raise PregelError unless the value is a whole number from `least`."""
    if isinstance(value, bool) or not isinstance(value, int) or value < least:
        raise PregelError(f"{name} is a whole number from {least}, not {value!r}")


def check_optional_count(name: str, value: object, least: int) -> None:
    """Raise PregelError unless `value` is None or a whole number from `least`."""
    if value is not None:
        check_count(name, value, least)


def check_function(name: str, value: object) -> None:
    """Raise PregelError unless the value can be called."""
    if not callable(value):
        raise PregelError(f"{name} is a function, not {value!r:.80}")
