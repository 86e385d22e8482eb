"""A task that was added with all checks, and after which others of its form are made (`call_forms`)."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from swarm.client.specs.parts import Arguments, PendingTask

if TYPE_CHECKING:
    from swarm.client.jobs.building.task_keys import SimilarCalls
    from swarm.client.specs.pickling.capture import Captured


class Model(NamedTuple):
    """What the tasks of one form have in common.

    Attributes:
        task: the one that was checked.
        source_count: how many of its inputs are arguments; the others belong to its environment.
        state: as it was pickled.
        calls: gives the digests for their keys, None in a job without keys.
    """

    task: PendingTask
    source_count: int
    state: Captured
    calls: SimilarCalls | None

    def inputs_for(self, sources: list[int]) -> list[int]:
        """Return the inputs of a task whose arguments are the first outputs of some others."""
        inputs = [0, 0] * len(sources)
        inputs[::2] = sources
        return inputs + self.task.inputs[2 * self.source_count :]

    def gives_itself(self, arguments: Arguments) -> bool:
        """Return whether a call that is made after this model equals the task that was checked."""
        if self.calls is not None and not self.calls.gives_call(arguments):
            return False
        return (
            arguments.payload == self.task.payload and self.inputs_for(arguments.sources) == self.task.inputs
        )
