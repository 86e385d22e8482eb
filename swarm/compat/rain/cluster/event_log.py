"""The event log of a server: a file of JSON lines, to which it and the clients on its machine append."""

from __future__ import annotations

import contextlib
import datetime
import json
import operator
import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final, final

_MODES: Final[dict[str, Callable[[Any, Any], bool]]] = {
    "=": operator.eq,
    "<": operator.lt,
    ">": operator.gt,
    "<=": operator.le,
    ">=": operator.ge,
}


@final
class EventLog:
    """A log at a path; without one it records nothing."""

    def __init__(self, path: Path | None) -> None:
        self._path = path
        self.is_on: Final = path is not None

    def add(self, kind: str, session: int | None = None, at: float = 0.0, **fields: object) -> None:
        """Append an event of a session, or of none, that happened `at` seconds since 1970; by default now."""
        if self._path is None:
            return
        own = {"session": session} if kind.startswith("Session") else {}
        moment = datetime.datetime.fromtimestamp(at or time.time(), datetime.UTC)
        line = json.dumps([f"{moment:%Y-%m-%d %H:%M:%S.%f} UTC", session, {"type": kind, **own, **fields}])
        with contextlib.suppress(OSError):  # a full disk must not fail the computation
            descriptor = os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600)
            try:
                os.write(descriptor, f"{line}\n".encode())  # one write, so that lines of others do not mix in
            finally:
                os.close(descriptor)

    def search(self, criteria: object) -> list[dict[str, Any]]:
        """Return the events that match, as ``{"id", "time", "event"}``; the id is the line number.

        Args:
            criteria: a mapping with any of ``id``, ``session`` and ``event_types``. A condition is
                ``{"value": …, "mode": "="}``; `event_types` is a list of them, of which one must hold.

        Raises:
            ValueError: the criteria are invalid.
        """
        if not isinstance(criteria, dict) or not isinstance(criteria.get("event_types") or [], list):
            raise ValueError("the criteria are an object with `id`, `session` and a list `event_types`")  # noqa: TRY004
        has_id, has_session = _condition(criteria.get("id"), int), _condition(criteria.get("session"), int)
        types = [_condition(condition, str) for condition in criteria.get("event_types") or [None]]
        found = []
        with contextlib.suppress(FileNotFoundError), (self._path or Path(os.devnull)).open("rb") as file:
            for number, line in enumerate(file, 1):
                with contextlib.suppress(ValueError, TypeError, KeyError):  # a line that was cut short
                    if has_id(number):
                        moment, session, event = json.loads(line)
                        if has_session(session) and any([has_type(event["type"]) for has_type in types]):
                            found.append({"id": number, "time": moment, "event": event})
        return found


def _condition(given: Any, kind: type) -> Callable[[Any], bool]:
    if given is None:
        return lambda _value: True
    if (
        not isinstance(given, dict)
        or str(given.get("mode")) not in _MODES
        or type(given.get("value")) is not kind
    ):
        raise ValueError(
            f"{given!r} needs a `value` of type {kind.__name__} and a `mode` of {' '.join(_MODES)}"
        )
    return lambda value: value is not None and _MODES[given["mode"]](value, given["value"])
