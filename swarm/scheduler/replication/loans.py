"""Large arguments that a client has *lent*: it can send them again, so they have no replicas.

The client asks `LEND` every second. The answer names what has no holder any more, and the client uploads
that again. A session ends with its client. Any other job must go on without it: when the client hangs up, has
not been heard for `LEASE_S`, or the job has ended, the replicator copies what may still be needed to as many
nodes as keep a record (`swarm.scheduler.replication.result_durability`).
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import JobId
from swarm.core.timers import Timers
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.replication.result_durability import Results
from swarm.scheduler.term import Part, Term

LEASE_S: Final = 30.0
"""The questions of a client wait behind its uploads."""
LACKING_MAX: Final = 1000

_TIMER_LEASE: Final = 1


@final
class Loans(Part):
    """Which jobs have their lenders; see the module's text."""

    def __init__(self, term: Term, results: Results) -> None:
        super().__init__(term)
        self._results: Final = results
        self._timers: Final = Timers()

    def renew(self, job: Job, now: float) -> None:
        """Take a sign of a job's lender. A new leader takes the job's parts for one."""
        if job.lent and not job.is_session:
            job.has_lender = True
            self._timers.set(_TIMER_LEASE, job.job, now + LEASE_S)

    def note_unwatched(self, job: JobId, now: float) -> None:
        """Take that the last client of a job has hung up."""
        if self._timers.is_set(_TIMER_LEASE, job):
            self._timers.set(_TIMER_LEASE, job, now)

    def lacking(self, job: Job) -> list[int]:
        """Return the lent tasks that may be needed and that no node has."""
        found: list[int] = []
        for index in [index for index in job.lent if index < job.task_count]:
            task = job.tasks.get(index)
            if task is None:  # a checkpoint has forgotten it
                del job.lent[index]
            elif not task.holders and (task.consumers_left or task.is_kept) and len(found) < LACKING_MAX:
                found.append(index)
        return found

    def forget_job(self, job: JobId) -> None:
        """Forget a job."""
        self._timers.cancel(_TIMER_LEASE, job)

    def next_deadline(self) -> float:
        """Return when :meth:`handle_deadline` is wanted next."""
        return self._timers.next_deadline()

    def handle_deadline(self, now: float) -> None:
        """Have the arguments replicated whose lenders are gone."""
        while (due := self._timers.pop_due(now)) is not None:
            job = self.term.jobs[due[1]]
            job.has_lender = False
            self._results.note_job(job, now)
