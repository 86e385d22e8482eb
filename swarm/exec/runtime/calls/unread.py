"""Failures that no exception has told. They fail a program at its end, and a function when it returns."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple, final


class Unread(NamedTuple):
    """A failure of which the user's code may yet learn.

    Attributes:
        attempt: `current.attempt` when the failed work began, which is None outside an executor.
        text: returns it in words, or "" if it was retrieved since.
    """

    attempt: object
    text: Callable[[], str]


@final
class UnreadFailures:
    """Those of this process."""

    def __init__(self) -> None:
        self.failures: Final[list[Unread]] = []

    def take(self, attempt: object) -> str:
        """Forget all, and return the first that an attempt has not retrieved; "" if there is none."""
        texts = [failure.text() for failure in self.failures if failure.attempt is attempt]
        self.failures.clear()
        return next(filter(None, texts), "")


unread: Final = UnreadFailures()
