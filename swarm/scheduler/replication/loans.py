"""The leader's care for the inputs that clients have lent (`swarm.core.durability`).

The client asks `LEND` every second. The answer names what has no holder any more, and the client uploads that
again. An input that may still be needed gets replicas (`swarm.scheduler.replication.result_durability`)

* when a node that has it drains;
* unless its job is a session: when it has waited for `LOOK_S`, since the client's file may be moved or its
  machine may sleep. While the network is the bottleneck, inputs are used sooner, and cross it only once.

A job whose client runs a node may have its inputs there alone. Its first look comes sooner, and they are due
at once unless it should end before they could be copied. The last ones go first: the first are soon used.

The client counts as one of the replicas until it hangs up, is silent for `LEASE_S`, or the job ends.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import NODE_ID_SIZE, JobId
from swarm.core.timers import Timers
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.replication.result_durability import Results, is_needed_loan
from swarm.scheduler.term import Part, Term
from swarm.wire.codec import body_of, list_of
from swarm.wire.facts import Completion, Failure
from swarm.wire.messages import ERROR_DEPENDENCY

LEASE_S: Final = 30.0
"""The questions of a client wait behind its uploads."""
LOOK_S: Final = 3.0
HOME_LOOK_S: Final = 1.0
DEFERRED_S: Final = 15.0
"""Inputs stay on the client's node alone for at most so long, and only while their job should end as soon."""
SLOW_LINK_BYTES_S: Final = 2e6
"""That of poor Wi-Fi. The real rate is seldom known so early in a job."""
START_S: Final = 1.0
"""So much of a job's time goes into starting executors, and says nothing about its pace."""
LACKING_MAX: Final = 1000
CALL_BYTES_MAX: Final = 4 * 1024 * 1024
"""Of the payloads of lent calls that one answer asks for; their results come along."""

_TIMER_LEASE: Final = 1
_TIMER_LOOK: Final = 2


@final
class Loans(Part):
    """Which jobs have their lenders, and which inputs are due for replicas; see the module's text."""

    def __init__(self, term: Term, results: Results) -> None:
        super().__init__(term)
        self._results: Final = results
        self._timers: Final = Timers()
        self._seen: Final[dict[JobId, int]] = {}  # how many tasks a job had at the last look

    def renew(self, job: Job, now: float) -> None:
        """Take a sign of a job's lender. A new leader takes the job's parts for one."""
        if not job.inputs.lent:
            return
        if not self._timers.is_set(_TIMER_LOOK, job.job):
            self._seen[job.job] = job.counters.tasks
            self._look_later(job, now)
        if not job.meta.is_session:
            job.inputs.has_lender = True
            self._timers.set(_TIMER_LEASE, job.job, now + LEASE_S)

    def note_unwatched(self, job: JobId, now: float) -> None:
        """Take that the last client of a job has hung up."""
        if self._timers.is_set(_TIMER_LEASE, job):
            self._timers.set(_TIMER_LEASE, job, now)

    def lacking(self, job: Job) -> list[int]:
        """Return the lent inputs that may be needed and that no node has, and the calls that are not here."""
        found: list[int] = []
        for task in _lent_tasks(job):
            if not task.holders and len(found) < LACKING_MAX:
                if (
                    task.consumers_left
                    or task.is_kept
                    or (not job.meta.is_session and is_needed_loan(job, task))
                ):
                    found.append(task.index)
        room = CALL_BYTES_MAX
        for index, size in () if job.end.verdict else job.inputs.calls.sizes.items():
            if (
                room > 0
                and job.inputs.calls.lacks(index)
                and index < job.counters.tasks
                and not job.is_final_task(index)
            ):
                found.append(index)
                room -= size
        return found

    def forget_job(self, job: JobId) -> None:
        """Forget a job."""
        self._timers.cancel(_TIMER_LEASE, job)
        self._timers.cancel(_TIMER_LOOK, job)
        self._seen.pop(job, None)

    def next_deadline(self) -> float:
        """Return when :meth:`handle_deadline` is wanted next."""
        return self._timers.next_deadline()

    def handle_deadline(self, now: float) -> None:
        """Have the inputs replicated that are due, and those whose lenders are gone."""
        while (due := self._timers.pop_due(now)) is not None:
            job = self.term.jobs[due[1]]
            if due[0] == _TIMER_LEASE:
                job.inputs.has_lender = False
                self._results.note_job(job, now)
            elif job.inputs.lent and not job.end.verdict:
                self._look(job, now)
                self._look_later(job, now)

    def _look_later(self, job: Job, now: float) -> None:
        self._timers.set(_TIMER_LOOK, job.job, now + (HOME_LOOK_S if _may_defer(job, now) else LOOK_S))

    def _look(self, job: Job, now: float) -> None:
        draining = [one.node for one in self.term.workers.values() if one.is_draining]
        waited = 0 if job.meta.is_session else self._seen[job.job]
        self._seen[job.job] = job.counters.tasks
        tasks = _lent_tasks(job) if not job.pause.is_loading else []
        ends_soon = _may_defer(job, now) and _ends_before_copies(job, tasks, now)
        for task in tasks[::-1] if job.client.home else tasks:
            is_at_home = (
                not job.meta.is_session
                and bool(job.client.home)
                and not job.client.home.keys().isdisjoint(task.holders)
            )
            is_due = not ends_soon if is_at_home else task.index < waited
            is_due = is_due or any([node in task.holders for node in draining])
            is_due = is_due and is_needed_loan(job, task)
            if is_due != job.inputs.lent[task.index]:
                job.inputs.lent[task.index] = is_due
                self._results.note_task(job, task, now)


def _may_defer(job: Job, now: float) -> bool:
    return (
        bool(job.client.home)
        and not job.meta.is_session
        and 0 <= job.started_at <= now < job.started_at + DEFERRED_S
    )


def _ends_before_copies(job: Job, inputs: list[Task], now: float) -> bool:
    total, done, _, _ = job.counts()
    size = sum([one.size for task in inputs if task.consumers_left for one in task.outputs or []])
    copied_s = min(HOME_LOOK_S + size / SLOW_LINK_BYTES_S, DEFERRED_S)
    return (now - job.started_at - START_S) * (total - done) < copied_s * done


def lost_inputs_untrusted(value: object) -> list[tuple[int, str]]:
    """Return (task, why) of the inputs that a client says it cannot send again; raises DecodeError."""
    rows = [body_of(row) for row in list_of(value)]
    return [(row.take_int(), row.take_text()) for row in rows]


def failures_for(job: Job, lost: list[tuple[int, str]]) -> list[Completion]:
    """Return the failures of the tasks that wait for such inputs, unless a node has those after all."""
    found: dict[int, Completion] = {}
    for index, why in lost:
        failure = Failure(ERROR_DEPENDENCY, "", why)
        source = job.tasks.get(index) if index in job.inputs.lent else None
        waiting = [] if source is None or source.holders else list(source.dependents)
        while waiting:
            task = job.tasks[waiting.pop()]
            if task.index in job.groups.by_task:
                waiting.extend(task.dependents)
            elif not task.is_final():
                attempt, nobody = max(task.attempts, 1), bytes(NODE_ID_SIZE)
                found[task.index] = Completion(task.index, attempt, nobody, b"", 0.0, None, failure)
    return list(found.values())


def _lent_tasks(job: Job) -> list[Task]:
    found: list[Task] = []
    for index in [index for index in job.inputs.lent if index < job.counters.tasks]:
        task = job.tasks.get(index)
        if task is None:  # a checkpoint has forgotten it
            del job.inputs.lent[index]
        else:
            found.append(task)
    return found
