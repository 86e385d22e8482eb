"""Parts and intents on their way from the records into the leader's view of a job."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import NodeId
from swarm.scheduler.jobs.compaction import apply_checkpoint
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.state.end import VERDICT_CANCELLED, VERDICT_DONE, VERDICT_FAILED, VERDICTS
from swarm.scheduler.jobs.task_pages import AWAITED
from swarm.scheduler.jobs.task_states import READY
from swarm.scheduler.leader.components import Components
from swarm.scheduler.leader.lifecycle.job_cleanup import bytes_in_memory, why_failed
from swarm.scheduler.leader.lifecycle.reports import drop_released
from swarm.scheduler.leader.suspension import take_suspension
from swarm.scheduler.leader.task_intents import heed_task_intents
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.records.job_facts import NEWS_PART, JobRecord, News
from swarm.scheduler.recovery.inventory import ask_for_ends
from swarm.wire.job_part import job_part_untrusted
from swarm.wire.lent_calls import lent_sizes
from swarm.wire.messages import INTENT_CANCEL, INTENT_CLOSE, INTENT_END, INTENT_SUSPEND, INTENT_TASKS


@final
class Intake:
    """Adds parts and intents to jobs, and updates the components that they concern."""

    def __init__(self, components: Components) -> None:
        self._config: Final = components.term.config
        self._me: Final = components.term.me
        self._records: Final = components.term.records
        self._jobs: Final = components.term.jobs
        self._touched: Final = components.term.touched
        self._effects: Final = components.effects
        self._counts: Final = components.counts
        self._dispatcher: Final = components.dispatcher
        self._pending: Final = components.pending
        self._background: Final = components.background
        self._custody: Final = components.custody
        self._results: Final = components.results
        self._loans: Final = components.loans
        self._lost_clients: Final = components.lost_clients
        self._directory: Final = components.directory

    def read_parts(self, job: Job, record: JobRecord, cost: int = 0) -> Iterator[int]:
        """Add the parts of a record that its job lacks, as background work; yield the cost of each step."""
        read: dict[int, bool] = {}
        while True:
            yield cost
            self._touched[job.job] = True
            size = job.counters.size()
            if job.parts.has_waiting():
                cost = take_waiting(job, self._dispatcher.estimates)
                continue
            number = job.parts.added
            if number not in record.parts or number in read:  # a checkpoint has replaced it, or it is to come
                number = min([one for one in record.parts if one >= number and one not in read], default=-1)
            if number < 0:
                return
            read[number] = True
            self.add_part(job, record, News(NEWS_PART, job.job, number), self._background.now)
            cost = job.counters.size() - size + len(record.parts[number]) // 256

    def add_part(self, job: Job, record: JobRecord, item: News, now: float) -> None:
        """Add one part of a record to its job."""
        if not job.parts.added and not record.is_kept:
            self._effects.extend(ask_for_ends([item.job], list(self._dispatcher.workers), self._me))
        self._custody.note_job(item.job, now)
        if not take_part(job, record, item, self._dispatcher.estimates):
            self._counts["malformed"] += 1
        job.replicas.passed_by = record.passed_by
        self._custody.note_receiving(item.job, job.replicas.passed_by.get(item.number, []))
        self._loans.renew(job, now)
        if apply_checkpoint(job, self._dispatcher.estimates):
            self._on_checkpoint(job, now)
        drop_released(job, self._pending)
        self._lost_clients.watch(item.job, now, is_found=True)

    def _on_checkpoint(self, job: Job, now: float) -> None:
        """Make the other components forget the tasks that a checkpoint has removed from a job."""
        self._dispatcher.cancel_stopped(job)
        self._dispatcher.planner.forget_job(job.job, now)
        self._results.note_job(job, now)
        for index in [index for index in job.early if job.tasks[index].state == READY]:
            for completion in job.early.pop(index):  # its inputs have winners now
                self._pending.hold(job.job, completion)

    def apply_intents(self, job: Job, now: float) -> None:
        """Apply a job's cancellation or suspension, or its end under an earlier leader."""
        if job.ancestry.parent:
            job.inherit(self._jobs)
        heed_task_intents(job, self._records, self._dispatcher)
        if take_end(job, self._records):
            self._custody.withhold(job, now)
        take_suspension(
            job, self._records, self._lost_clients.has_stopped(job.job), self._config.unpacked_tasks_max
        )
        if job.meta.is_process:
            may_return = self._lost_clients.is_any_lost() or not self._dispatcher.has_all_reports()
            self._directory.steer(job, may_return, now)


def take_part(job: Job, record: JobRecord, item: News, estimates: Estimates) -> bool:
    """Take a part of a job, decoded anew when the news does not bring it; return whether it is one."""
    part = item.part
    if part is None:
        try:
            part = job_part_untrusted(record.parts[item.number])
        except DecodeError:
            return False
    record.calls.sizes.update(lent_sizes(part))  # a part from the journal has not been decoded before
    job.inputs.calls = record.calls
    job.add_part(item.number, part, estimates, 2 * job.slice_tasks)
    _close(job, record.parts_total)
    return True


def take_waiting(job: Job, estimates: Estimates) -> int:
    """Add more tasks of parts that were too large for one step; return how many."""
    count = job.add_waiting(estimates, 2 * job.slice_tasks)
    _close(job, job.parts.total)
    return count


def _close(job: Job, parts_total: int) -> None:
    """Take how many parts a job has, 0 for not known; with the last one it is known what nobody needs."""
    job.parts.close(parts_total)
    if (parts_total > 1 or job.counters.tasks > 2 * job.slice_tasks) and job.parts.has_all():
        for task in job.tasks.unpacked():  # no node holds the outputs of the others
            job.release_if_idle(task)


def take_intent(
    job: Job, record: JobRecord, what: int, records: JobRecords, new_keepers: list[NodeId]
) -> None:
    """Take that a job was closed, ended or suspended, and tell the other keepers of its record what is news.

    What a cancel does to the job is left to :func:`take_end`, what a suspension does to `suspending`.

    Args:
        job: as the leader sees it.
        record: its facts.
        what: an INTENT_ of `swarm.wire.messages`; 0 when it is only read again.
        records: sends the intent.
        new_keepers: who is being sent the record, and may have been sent all intents before this one.
    """
    if job.parts.total < record.parts_total:
        _close(job, record.parts_total)
    job.outbox.note_change()
    holders: list[NodeId] = list(dict.fromkeys([*job.replicas.holdings, *new_keepers]))
    values = {
        INTENT_CANCEL: 0,
        INTENT_CLOSE: record.parts_total,
        INTENT_END: record.ended,
        INTENT_SUSPEND: record.suspensions,
    }
    if what in values:
        records.spread_intent(job.job, what, values[what], holders)
    elif what == INTENT_TASKS:
        records.send_task_intents(holders, job.job)


def take_end(job: Job, records: JobRecords) -> bool:
    """Take that a job was cancelled, or ended under an earlier leader, so that nothing of it runs again.

    Called when all that waited for the job was taken: a cancel ends only what has no result yet, waits for
    the first part and the results that come with it where somebody keeps one, and does nothing to a job that
    ended otherwise.

    The verdict may have come without the facts behind it, from a keeper that was cut off from the rest or
    whose other rows were lost. Then it does not count, and the job goes on: who waits gets the results.

    Returns:
        Whether the job has ended by that.
    """
    record = None if job.end.verdict else records.record(job.job)
    if record is None or (job.replicas.offered and not job.parts.added):
        return False
    verdict = VERDICTS[min(record.ended, len(VERDICTS)) - 1] if record.ended else ""
    if record.is_cancelled and not job.is_cancelled and verdict in ("", VERDICT_CANCELLED):
        job.cancel("cancelled")
    if not verdict or not job.parts.added:
        return False
    if verdict == VERDICT_FAILED and not job.counters.failed:
        return False
    if verdict == VERDICT_DONE and job.counters.failed and not job.meta.is_session:
        return False  # it is done on the other side of a cut; here it lacks results
    if verdict == VERDICT_DONE and not _has_all_results(job):
        return False
    if verdict == VERDICT_FAILED and not job.end.reason:
        job.end.explain(why_failed(job))
    job.end.reload(verdict, max(record.ended_at, job.started_at), bytes_in_memory(job))
    job.outbox.note_change()
    for task in job.tasks.unpacked():
        job.take_back(task)
    return True


def _has_all_results(job: Job) -> bool:
    return job.parts.has_all() and not job.tasks.find(AWAITED, 0, 1)
