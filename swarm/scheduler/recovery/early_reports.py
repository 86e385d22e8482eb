"""What the leader was told before it can use it: completions, rows of inventories, unwanted results.

They wait here while it reads their job, and later when they are about a part that has not come yet. Successes
are taken before failures, so that the outcome does not depend on the order in which they came.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import AttemptKey, JobId, NodeId
from swarm.core.released import Released
from swarm.scheduler.recovery.inventory import Found
from swarm.wire.facts import Completion

FOUND_MAX: Final = 1_000_000


@final
class Pending:
    """Completions and finds that wait, by job.

    Completions are facts that the records hold anyhow, so as many wait as there are: one that was left out
    would never come again, and its task, given out under the same number to the same node, would never end.

    Attributes:
        dropped: how many finds did not fit.
    """

    def __init__(self) -> None:
        self._held: dict[JobId, list[Completion]] = {}
        self._found: dict[JobId, list[Found]] = {}
        self._found_count = 0
        self._released: dict[JobId, Released] = {}
        self.dropped = 0

    def hold(self, job: JobId, completion: Completion) -> None:
        """Let a completion wait."""
        self._held.setdefault(job, []).append(completion)

    def note(self, found: Found) -> None:
        """Let a row of an inventory wait."""
        if self._found_count >= FOUND_MAX:
            self.dropped += 1
            return
        self._found_count += 1
        self._found.setdefault(found.job, []).append(found)

    def note_outputs(self, job: JobId, completion: Completion) -> None:
        """Note who has the outputs of a success that waits, as an inventory would tell."""
        for number, output in enumerate(completion.outputs or []):
            self.note(Found(completion.node, job, completion.task, 0, number, output.digest))

    def note_released(self, job: JobId, tasks: list[object], parts: int) -> None:
        """Let the word that results are not wanted wait for the parts that may need them."""
        self._released.setdefault(job, Released()).add_untrusted(tasks, parts)

    def take_released(self, job: JobId, parts: int) -> list[int]:
        """Remove and return the unwanted results of a job, unless more than these parts may need them."""
        released = self._released.get(job)
        if released is None or released.parts > parts:
            return []
        del self._released[job]
        return [task for tasks in released.tasks.lists() for task in tasks]

    def has(self, job: JobId) -> bool:
        """Return whether anything waits for a job."""
        return job in self._held or job in self._found

    def jobs(self) -> list[JobId]:
        """Return the jobs for which something waits, oldest first."""
        return list(dict.fromkeys([*self._held, *self._found]))

    def take_held(self, job: JobId) -> list[Completion]:
        """Remove and return the completions that wait for a job, successes first."""
        held = self._held.pop(job, [])
        successes = [completion for completion in held if completion.failure is None]
        successes.extend([completion for completion in held if completion.failure is not None])
        return successes

    def found(self, job: JobId) -> list[Found]:
        """Return the rows that wait for a job; the caller does not change the list."""
        return self._found.get(job, [])

    def take_found(self, job: JobId) -> list[Found]:
        """Remove and return the rows that wait for a job."""
        found = self._found.pop(job, [])
        self._found_count -= len(found)
        return found

    def slice_copies(self, job: JobId, size: int) -> list[int]:
        """Return the first task of each slice of about `size` waiting copies.

        The copies of one task stay together, or the replicator would replace those that it has not seen yet.
        """
        return sorted([row.task for row in self.found(job) if not row.attempt])[::size]

    def take_copies(self, job: JobId, first: int, end: int) -> list[Found]:
        """Remove and return the waiting copies of the tasks from `first` up to, but without, `end`."""
        taken: list[Found] = []
        left: list[Found] = []
        for row in self._found.pop(job, []):
            (taken if first <= row.task < end and not row.attempt else left).append(row)
        if left:
            self._found[job] = left
        self._found_count -= len(taken)
        return taken

    def drop_job(self, job: JobId) -> None:
        """Forget what waits for a job."""
        self.take_held(job)
        self.take_found(job)
        self._released.pop(job, None)

    def drop_attempts(self, node: NodeId, attempts: dict[AttemptKey, bool] | None = None) -> None:
        """Forget that a node was found to run these attempts, or any: it gave them back, or tells anew."""
        jobs = list(self._found) if attempts is None else list(dict.fromkeys([key[0] for key in attempts]))
        for job in jobs:
            for row in self.take_found(job):
                is_run_there = row.attempt > 0 and row.node == node
                if not is_run_there or (attempts is not None and row.key() not in attempts):
                    self.note(row)

    def drop_node(self, node: NodeId) -> None:
        """Forget what a node that is gone was found to have or to run."""
        for job in list(self._found):
            for row in self.take_found(job):
                if row.node != node:
                    self.note(row)
