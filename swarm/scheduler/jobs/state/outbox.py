"""What the changes of a job leave for the other components of the leader to do."""

from __future__ import annotations

from typing import final

from swarm.core.ids import NodeId
from swarm.wire.facts import Completion


@final
class Outbox:
    """Lists that `Job` appends to. Each has one reader, which empties it.

    Attributes:
        won: tasks that became DONE by a completion; the leader checks that their outputs can be had.
        stopped: (task, attempt, node) of attempts that are of no use any more; the dispatcher cancels them.
        released: tasks whose outputs nobody needs any more; the dispatcher tells their holders.
        updates: completions that watchers have not been told yet.
        has_changed: whether there is anything else that they may not know.
    """

    def __init__(self) -> None:
        self.won: list[int] = []
        self.stopped: list[tuple[int, int, NodeId]] = []
        self.released: list[int] = []
        self.updates: list[Completion] = []
        self.has_changed = True

    def note_change(self) -> None:
        """Have watchers told of the job's state."""
        self.has_changed = True

    def drop_updates(self) -> None:
        """Forget the completions, since watchers are to be told the whole state."""
        self.updates = []
