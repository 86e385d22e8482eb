"""The outcomes of tasks that have no futures, as those of `swarm map`: a byte for each, once it is read."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final, final

from swarm.client.jobs.futures import replaces
from swarm.core.errors import SwarmError
from swarm.wire.facts import Output

_OTHER, _OPEN, _DONE, _WITH_FILES, _FAILED = range(5)


@final
class Outcomes(Collection[int]):
    """Tasks whose results the mesh keeps as long as their job. The session settles; one other thread reads.

    Attributes:
        error: of all tasks that have not ended, once their job has.
        have_files: whether any has returned files.
    """

    def __init__(self) -> None:
        self.error: SwarmError | None = None
        self._states: Final = bytearray()  # by task
        self.have_files = False
        self._count = 0
        self._unread: Final[dict[int, Output | SwarmError]] = {}

    def __contains__(self, task: object) -> bool:
        return isinstance(task, int) and 0 <= task < len(self._states) and self._states[task] != _OTHER

    def __iter__(self) -> Iterator[int]:
        return (task for task, state in enumerate(self._states) if state != _OTHER)

    def __len__(self) -> int:
        return self._count

    def add(self, task: int) -> None:
        """Take up a task that comes after all others here."""
        self._states.extend([_OTHER] * (task - len(self._states)) + [_OPEN])
        self._count += 1

    def settle(self, task: int, outcome: Output | SwarmError, has_files: bool = False) -> None:
        """Give a task its error or its first output; see `Future.settle` for later ones."""
        self.have_files |= has_files
        done = _WITH_FILES if has_files else _DONE
        if self._states[task] == _OPEN and self.error is None:
            self._unread[task] = outcome
            self._states[task] = done if isinstance(outcome, Output) else _FAILED
        elif (known := self._unread.get(task)) is not None and replaces(outcome, known):
            self._unread[task] = outcome

    def has_failed(self, task: int) -> bool | None:
        """Return whether a task has ended badly; None while it has not ended, or if it is not here."""
        if task not in self or (self.error is None and self._states[task] == _OPEN):
            return None
        return self._states[task] not in (_DONE, _WITH_FILES)

    def has_files(self, task: int) -> bool:
        """Return whether a task has succeeded, and has returned files."""
        return self._states[task] == _WITH_FILES

    def peek(self, task: int) -> bytes | None:
        """Return the latest output of a task that has not been taken; None if it is large or absent."""
        outcome = self._unread.get(task)
        return outcome.data if isinstance(outcome, Output) else None

    def take(self, task: int) -> Output | SwarmError:
        """Return the outcome of a task that has ended, and forget it."""
        outcome = self._unread.pop(task, self.error)
        assert outcome is not None, "an outcome is taken once, after its task has ended"
        return outcome
