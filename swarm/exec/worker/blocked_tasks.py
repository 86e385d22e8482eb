"""Tasks that wait for other tasks: they give their cores back, and run *beside* others from then on.

A task that submits tasks and waits for them would keep the core that these need. So its executor tells when
it first waits (BESIDE). The cores are free from that moment until the task ends, and another executor may
start: the two lanes of `swarm.exec.worker.slots` change places with each other. Its memory stays reserved.

Tasks beside others are processes, and a recursion without an end makes ever more of them. The places of the
lane of tasks that ask for no core bound them, and so does the memory that the machine has left. The leader
keeps places free for depth (`swarm.scheduler.placement.nesting`). A task for which there is no room all the
same is stopped as by a fault of the node: it runs again, elsewhere if it can, without using a retry.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import AttemptKey
from swarm.exec.worker.dispatch import Dispatcher
from swarm.exec.worker.states import Run, RunState
from swarm.wire.facts import NO_ROOM_TO_WAIT, Failure
from swarm.wire.messages import ERROR_NODE


@final
class Beside:
    """Which tasks of a node run beside others."""

    def __init__(self, dispatcher: Dispatcher) -> None:
        self._dispatcher: Final = dispatcher
        self._fresh: list[AttemptKey] = []

    def take(self, number: int, handle: int, is_short: bool) -> Failure | None:
        """Take that a task waits for others; return why it cannot, None when it can.

        Args:
            number: of its executor.
            handle: its name there; one that does not run there, or is beside others already, is ignored.
            is_short: whether the memory of the machine is nearly used up.
        """
        run = self._dispatcher.sent.get(handle)
        if run is None or run.executor != number or run.state is not RunState.RUNNING or self.has(run):
            return None
        if run.is_process:
            return None  # it holds no slot
        slots = self._dispatcher.slots
        executor = slots.executors[number]
        if (is_short and self.attempts()) or not slots.step_aside(executor):
            return _refusal(run.assignment.name, len(self.attempts()))
        executor.beside = handle
        self._dispatcher.recall_followers(executor)
        self._fresh.append(run.key())
        return None

    def has(self, run: Run) -> bool:
        """Return whether a run that an executor has is beside others."""
        return self._dispatcher.slots.executors[run.executor].beside == run.handle

    def attempts(self) -> dict[AttemptKey, bool]:
        """Return the attempts that are beside others."""
        found: dict[AttemptKey, bool] = {}
        for executor in self._dispatcher.slots.all():
            run = self._dispatcher.sent.get(executor.beside)
            if run is not None:
                found[run.key()] = True
        return found

    def take_fresh(self) -> list[AttemptKey]:
        """Return the attempts that have stepped aside since the last call."""
        fresh, self._fresh = self._fresh, []
        return fresh


def _refusal(name: str, count: int) -> Failure:
    message = (
        f"{name!r} waits for other tasks, and this node has no memory for more than the {count} that wait "
        "already: end the recursion earlier, or pass futures on as arguments instead of waiting for them"
    )
    return Failure(ERROR_NODE, NO_ROOM_TO_WAIT, message)
