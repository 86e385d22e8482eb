"""What lets a script that runs again find the tasks of its earlier attempt."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

from swarm.client.errors import Diverged
from swarm.client.jobs.building.task_keys import BROUGHT
from swarm.client.jobs.future_source import FutureSource
from swarm.wire.messages import KIND_DATA


@final
class Recording:
    """Whether the tasks of a job are to be found again, or are being found.

    Attributes:
        is_on: whether they are to be: all results are kept, and equal data is one task.
        older: jobs whose futures may be arguments here; their results are brought as data.
        found: the keys of the tasks of an earlier attempt; None unless the job is that attempt's.
        found_runs: those of its tasks that were asked for again, apart from data.
    """

    def __init__(self) -> None:
        self.is_on = False
        self.older: Sequence[FutureSource] = ()
        self.found: list[bytes] | None = None
        self.found_runs: Final[list[int]] = []

    def begin(self, older: Sequence[FutureSource]) -> None:
        """Let a later attempt find the tasks."""
        self.is_on = True
        self.older = older

    def follow(self, keys: list[bytes]) -> None:
        """Expect the tasks with these keys, in their order, instead of new ones."""
        self.found = keys

    def match(self, index: int, key: bytes, kind: int) -> None:
        """Take that a task is asked for again.

        Raises:
            Diverged: the earlier attempt had another in its place, or none.
        """
        assert self.found is not None, "only a job that follows an earlier attempt matches tasks"
        expected = self.found[index] if index < len(self.found) else b""
        if expected != key:
            raise Diverged
        if key != BROUGHT and kind != KIND_DATA:
            self.found_runs.append(index)
