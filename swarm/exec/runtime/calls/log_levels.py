"""Gives the loggers of an executor the levels that they have in the submitter, and prints their records."""

from __future__ import annotations

import logging
import sys
from collections.abc import Iterator
from typing import Final


class _Fallback(logging.Handler):
    """Prints on standard error the records for which the task has no handler of its own."""

    def emit(self, record: logging.LogRecord) -> None:
        logger: logging.Logger | None = logging.getLogger(record.name)
        while logger is not None and logger is not logging.root:
            if any([not isinstance(handler, logging.NullHandler) for handler in logger.handlers]):
                return
            logger = logger.parent
        try:
            sys.stderr.write(f"{self.format(record)}\n")
        except Exception:  # arguments that do not fit the message; logging reports that and goes on
            self.handleError(record)


class _RootHandlers(list[logging.Handler]):
    """Yields the fallback while it is empty.

    As an item, the fallback would make a task's own `logging.basicConfig` do nothing. As `logging.lastResort`
    it would miss the records of libraries, which have a `NullHandler`.
    """

    def __iter__(self) -> Iterator[logging.Handler]:
        return super().__iter__() if self else iter([_fallback])


_fallback: Final = _Fallback()
_fallback.setFormatter(logging.Formatter(logging.BASIC_FORMAT))
_before: Final[dict[str, int]] = {}


def set_levels(levels: dict[str, int]) -> None:
    """Set the levels of loggers by name, "" for the root, and undo those that were set before."""
    for name, level in _before.items():
        logging.getLogger(name).setLevel(level)
    _before.clear()
    for name, level in levels.items():
        logger = logging.getLogger(name)
        _before[name] = logger.level
        logger.setLevel(level)
    handlers = logging.root.handlers[:]
    logging.root.handlers = _RootHandlers(handlers) if levels else handlers
