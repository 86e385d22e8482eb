"""A function as it is at the moment of submission: pickled, with all that it can reach."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any, Final, NamedTuple, TypeAlias, final

from swarm.client.specs.parts import Data
from swarm.client.specs.sendable import checked_text
from swarm.client.specs.tasks import Preset, numbered
from swarm.serialization.labels import Labelled
from swarm.serialization.serialize import (
    ReferenceInside,
    dump_function,
    function_fingerprint,
    function_name,
    with_log_levels,
)
from swarm.wire.messages import ENCODING_PICKLE

CACHE_BYTES_MAX: Final = 4 * 1024 * 1024
"""Of the pickles that are kept for functions which are submitted again unchanged."""
_ENTRY_BYTES: Final = 500


class Snapshot(NamedTuple):
    """A pickled function.

    Attributes:
        data: its bytes; None if it captures a future, and so has to travel among the arguments.
        sourceless: names a function in it that has no source text, "" for none.
    """

    data: Data | None
    sourceless: str


Batch: TypeAlias = dict[tuple[int, tuple[str, ...]], tuple[Snapshot, object]]
"""The snapshots of one submission of many calls, such as a map or a graph: each function is pickled once."""


@final
class Snapshots:
    """Pickles the functions of one job; safe in any thread.

    Attributes:
        with_log_levels: whether the levels of this program's loggers travel with them.
    """

    def __init__(self, with_log_levels: bool = False) -> None:
        self.with_log_levels = with_log_levels
        self._recent: dict[object, Snapshot] = {}
        self._size = 0

    def take(self, function: Callable[..., Any], outputs: tuple[str, ...], batch: Batch | None) -> Snapshot:
        """Return a function as it is now, or as it was when the batch first met it.

        Raises:
            SerializationError: it cannot travel.
            ConfigError: its name is no UTF-8 text.
        """
        if isinstance(function, Preset):
            function = function.function
        if batch is None:
            return self._take(function, outputs)
        key = (id(function), outputs)
        if key not in batch:  # the function is kept, so that no other gets its id
            batch[key] = self._take(function, outputs), function
        return batch[key][0]

    def _take(self, function: Callable[..., Any], outputs: tuple[str, ...]) -> Snapshot:
        levels = _log_levels() if self.with_log_levels else ()
        before = function_fingerprint(function)
        known = self._recent.get((before, outputs, levels))
        if known is not None:
            return known
        has_labels = outputs and outputs != numbered(len(outputs))
        name = checked_text(function_name(function), "the function's name")
        try:
            content, sourceless = dump_function(Labelled(function, outputs) if has_labels else function)
        except ReferenceInside:
            return Snapshot(None, "")
        snapshot = Snapshot(Data(with_log_levels(content, levels), ENCODING_PICKLE, name), sourceless)
        if before is not None and function_fingerprint(function) == before:  # no thread changed it meanwhile
            self._size += len(content) + _ENTRY_BYTES
            if self._size > CACHE_BYTES_MAX:
                self._recent, self._size = {}, 0
            else:
                self._recent[before, outputs, levels] = snapshot
        return snapshot


def _log_levels() -> tuple[tuple[str, int], ...]:
    """Return the loggers that have a level, and that level; the name of the root is ""."""
    logging = sys.modules.get("logging")
    if logging is None:
        return ()
    loggers = [("", logging.root), *list(logging.root.manager.loggerDict.items())]
    return tuple(
        [(name, logger.level) for name, logger in loggers if getattr(logger, "level", 0) or not name]
    )
