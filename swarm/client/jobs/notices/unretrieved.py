"""Errors that nobody retrieves are printed, as asyncio and Ray print them."""

from __future__ import annotations

import weakref
from collections.abc import Callable
from typing import Final, final

from swarm.client import program_end
from swarm.client.console.stderr import say
from swarm.core.errors import SwarmError, TaskFailed
from swarm.exec.runtime.calls.unread import Unread, unread
from swarm.exec.runtime.current import current

PRINTED_MAX: Final = 20
"""Different errors of one job or actor."""


@final
class UnretrievedErrors:
    """The errors of one job or actor, from their arrival until they are retrieved or printed.

    Those whose futures are held to the end are printed when this is collected, or the program exits.

    Attributes:
        first_dropped: the first task whose error was printed since its last future is gone.
        fails_program: whether an unread error decides the exit code, although no close raises it.
    """

    def __init__(self, fails_program: bool = False) -> None:
        self.fails_program = fails_program
        self._attempt = current.attempt
        self._texts: dict[int, str] = {}  # by task; "" when its error is not to be printed
        self._printed: set[str] = set()
        self._finalizer: object = None
        self.first_dropped: int | None = None

    def add(self, task: int, error: SwarmError) -> None:
        """Record the error of a task, unless that was dismissed; a cancellation is none."""
        if isinstance(error, TaskFailed):
            cause = None if error.remote_traceback else error.__cause__  # that of a task that it needed
            self._texts.setdefault(task, f"{error}: {cause!r}" if cause is not None else str(error))
            if self._finalizer is None:
                self._finalizer = weakref.finalize(self, _print_all, self._texts, self._printed)
                if self.fails_program and not program_end.lenient.is_set():
                    self.fail_unless_read()

    def fail_unless_read(self) -> None:
        """Let the program or task that has submitted the work fail, if it ends with an unread error."""
        unread.failures.append(Unread(self._attempt, self.first_unread))

    def dismiss(self, task: int) -> None:
        """Never print the error of a task, present or future: somebody takes care of it."""
        self._texts[task] = ""

    def dismiss_all(self) -> None:
        """Print none of the errors so far."""
        self._texts.update(dict.fromkeys(self._texts.copy(), ""))

    def report(self, task: int) -> None:
        """Print the error of a task whose last future is gone."""
        if text := self._texts.get(task):
            self.dismiss(task)
            _print(text, self._printed)
            if self.first_dropped is None:
                self.first_dropped = task

    def is_dismissed(self, task: int) -> bool:
        """Return whether somebody has taken care of a task's error."""
        return self._texts.get(task) == ""

    def first_unread(self) -> str:
        """Return an error that was printed, or would be if the program ended now; "" if there is none."""
        text = next(filter(None, [*self._printed, *self._texts.copy().values()]), "")
        return text and f"an error was never retrieved: {text}"

    def forget(self, task: int) -> None:
        """Report a task of which no more news will come."""
        if text := self._texts.pop(task, ""):
            _print(text, self._printed)

    def keep_only(self, is_needed: Callable[[int], bool]) -> None:
        """Forget all other tasks."""
        for task in [task for task in self._texts.copy() if not is_needed(task)]:
            self.forget(task)


def _print_all(texts: dict[int, str], printed: set[str]) -> None:
    for text in texts.copy().values():
        _print(text, printed)


def _print(text: str, printed: set[str]) -> None:
    # All calls of an actor whose constructor has failed have its traceback.
    key = text.partition("\n\n")[2] or text
    if text and key not in printed and len(printed) < PRINTED_MAX:
        printed.add(key)
        last = "swarm: further such errors are not printed\n" * (len(printed) == PRINTED_MAX)
        say(f"swarm: an error was never retrieved: {text}\n{last}")
