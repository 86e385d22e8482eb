"""Work that grows with the size of a job, done in slices between the leader's other steps.

A piece of work is a generator that yields how many tasks it has just handled, or `WAIT`. Jobs take turns, so
a small one never waits for a large one. Deferred work runs when there is no other, one job after the other.

A core cannot read the clock, but the time of its next step tells how long a slice took. The leader then rests
for a share of that time, which leaves a slow processor to heartbeats, clients and tasks.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, final

from swarm.core.ids import JobId, short
from swarm.core.rounding import to_ms
from swarm.scheduler.term import Part, Term

WAIT: Final = -1
"""The work cannot go on until `Background.wake` is called."""
STEP_S: Final = 0.001
IDLE_REST: Final = 0.25
BUSY_REST: Final = 2.0
"""The rest after a slice over its duration: while no job runs, and while some do."""
REST_MAX_S: Final = 1.0


@final
class Background(Part):
    """At most one piece of work for each job; see the module's text.

    Attributes:
        now: the time of the current slice.
    """

    def __init__(self, term: Term) -> None:
        super().__init__(term)
        self.now = 0.0
        self._work: Final[dict[JobId, Iterator[int]]] = {}
        self._is_deferred: Final[dict[JobId, bool]] = {}
        self._urgent: Final[dict[JobId, bool]] = {}
        self._deferred: Final[dict[JobId, bool]] = {}
        self._has_worked = False

    def add(self, job: JobId, work: Iterator[int], now: float) -> None:
        """Start work for a job, in place of any that it has."""
        self.forget_job(job)
        self._work[job] = work
        self.wake(job, now)

    def has(self, job: JobId) -> bool:
        """Return whether a job has unfinished work."""
        return job in self._work

    def defer(self, job: JobId, is_deferred: bool, now: float) -> None:
        """Let the work of a job go on, behind that of all others or in turn with them."""
        if job in self._work:
            self._is_deferred[job] = is_deferred
            (self._urgent if is_deferred else self._deferred).pop(job, None)
            self.wake(job, now)

    def wake(self, job: JobId, now: float) -> None:
        """Let the work of a job go on, if it has any."""
        if job in self._work:
            if not self._urgent and not self._deferred:
                self.wake_at(now)
            (self._deferred if self._is_deferred.get(job) else self._urgent)[job] = True

    def forget_job(self, job: JobId) -> None:
        """Drop the work of a job."""
        self._work.pop(job, None)
        for known in (self._is_deferred, self._urgent, self._deferred):
            known.pop(job, None)

    def clear(self) -> None:
        """Drop all work: it holds its jobs, and refers to the leader that holds it."""
        self._work.clear()

    def handle_deadline(self, now: float) -> None:
        """Do a slice, or begin the rest behind one; nothing while the leader collects."""
        if self.term.is_collecting:
            return
        if self._has_worked:
            self._has_worked = False
            rest_s = (now - self.now) * (BUSY_REST if self._is_busy() else IDLE_REST)
            self.due_at = now + to_ms(min(rest_s, REST_MAX_S))
            return
        self.now, room = now, self.term.config.slice_tasks
        while room > 0 and (self._urgent or self._deferred):
            room -= self._step(next(iter(self._urgent or self._deferred)))
        if room <= 0:
            self._has_worked, self.due_at = True, now + STEP_S

    def _is_busy(self) -> bool:
        """Return whether a job runs, other than a script that waits for one of its graphs to be loaded."""
        jobs = self.term.jobs.values()
        waiting = [job.meta.script_name for job in jobs if job.pause.is_loading]
        running = (job for job in jobs if not (job.end.verdict or job.pause.is_loading))
        return any(not job.meta.has_script or short(job.job) not in waiting for job in running)

    def _step(self, job: JobId) -> int:
        work = self._work[job]
        if self._urgent.pop(job, False):
            self._urgent[job] = True
        cost = next(work, None)
        if cost is None and self._work.get(job) is work:
            self.forget_job(job)
        elif cost == WAIT:
            self._urgent.pop(job, None)
            self._deferred.pop(job, None)
        config = self.term.config
        # However few tasks a job has, only so many jobs fit into a slice.
        return max(config.slice_tasks // config.slice_jobs if cost is None else cost, 1)
