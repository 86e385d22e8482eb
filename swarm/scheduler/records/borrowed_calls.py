"""What a node has in memory of the lent calls of a session (`swarm.wire.lent_calls`).

The entry node and the leader have their payloads. A node that begins to lead drops them, and neither runs
such a call nor uses a result of it until the client has lent it again, with the result that it was told. So
a result that was read wins over every other, whichever nodes were lost.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import NodeId
from swarm.wire.checkpoint import Scope
from swarm.wire.codec import body_of, list_of
from swarm.wire.facts import Completion, completion_untrusted, data_bytes, with_outputs
from swarm.wire.lent_calls import stub_of


@final
class BorrowedCall:
    """A row of CLIENT_LEND, and the entry node through which it came; raises DecodeError."""

    def __init__(self, row: object, entry: NodeId) -> None:
        body = body_of(row)
        self.task: Final = body.take_index()
        self.payload: Final = body.take_bytes()
        told = body.take_any()
        self.result = None if told is None else completion_untrusted(list_of(told))
        self.entry: Final = entry

    def size(self) -> int:
        """Return the bytes of its payload and its result."""
        return len(self.payload) + (0 if self.result is None else data_bytes(self.result))


@final
class BorrowedCalls:
    """The lent calls of one job.

    Attributes:
        sizes: of the payloads of all that are known to be lent, by task.
        held: those that are here.
        entry: the node through which the last one came. It is sent whole results, to pass them on.
    """

    def __init__(self) -> None:
        self.sizes: Final[dict[int, int]] = {}
        self.held: Final[dict[int, BorrowedCall]] = {}
        self.entry: NodeId = b""

    def add(self, call: BorrowedCall, facts: list[Completion]) -> None:
        """Hold a call. If its client has no result, one among the `facts` of its task will do."""
        if call.result is None or not data_bytes(call.result):
            told = None if call.result is None else call.result.outputs
            call.result = None
            for fact in facts:
                if (
                    fact.outputs
                    and data_bytes(fact)
                    and (not told or told[0].digest == fact.outputs[0].digest)
                ):
                    call.result = fact
        self.sizes[call.task], self.held[call.task] = len(call.payload), call

    def lacks(self, task: int) -> bool:
        """Return whether a task waits for its client."""
        return task in self.sizes and task not in self.held

    def stored(self, completion: Completion) -> Completion:
        """Return a completion as journals have it."""
        return stub_of(completion) if completion.task in self.sizes else completion

    def usable(self, success: Completion, is_live: bool) -> Completion:
        """Return a success as the leader may use it; `is_live`: its node has just reported it."""
        call = self.held.get(success.task)
        if call is None:
            return self.stored(success)
        result = None if is_live else call.result
        if result is None or result.outputs is None or result.inputs_digest != success.inputs_digest:
            return success
        return with_outputs(success, result.outputs)

    def memory_bytes(self) -> int:
        """Return about what the held calls take."""
        return sum([call.size() for call in self.held.values()])

    def trim(self, scope: Scope) -> None:
        """Forget the calls that a checkpoint settles or forgets."""
        for task in [task for task in self.sizes if not scope.may_run(task)]:
            del self.sizes[task]
            self.held.pop(task, None)
