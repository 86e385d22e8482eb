"""Which calls a session lends (`swarm.wire.lent_calls`)."""

from __future__ import annotations

from typing import Final, final

from swarm.client.specs.parts import PendingTask
from swarm.wire.checkpoint import Scope
from swarm.wire.messages import KIND_PYTHON

ALLOWANCE_BYTES: Final = 128 * 1024
"""Of payloads that are journalled first: a client that lends has to ask the leader every second."""


@final
class Lending:
    """The choice for one session.

    Attributes:
        data: its tasks that are data.
    """

    def __init__(self) -> None:
        self.data: set[int] = set()
        self._allowance = ALLOWANCE_BYTES

    def takes(self, task: PendingTask, sources: list[int]) -> bool:
        """Return whether a task with a large payload and these tasks as arguments may be lent.

        To restore a result that was made from other results, a leader would have to compute those again.
        """
        is_simple = task.kind == KIND_PYTHON and task.output_count == 1 and task.options.validation is None
        if not is_simple or not self.data.issuperset(sources):
            return False
        self._allowance -= len(task.payload)
        return self._allowance < 0

    def trim(self, scope: Scope) -> None:
        """Forget the tasks that a checkpoint forgets."""
        self.data = set(filter(scope.needs_task, self.data))
