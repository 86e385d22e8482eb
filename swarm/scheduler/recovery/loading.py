"""The order in which a new leader reads the record of a job: parts, plain successes by page, then the rest.

Inputs come before their users, so the pages can be read one after the other. Only what needs a view of the
whole job waits for the end: failures that affect other tasks, votes, and results that differ, with all that
was built on them.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.state.end import VERDICT_DONE, VERDICTS
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.records.fact_table import PAGE_BITS
from swarm.scheduler.records.job_facts import JobRecord
from swarm.scheduler.recovery.earlier_winners import chosen_first, digests_of
from swarm.wire.codec import unpack_body_untrusted
from swarm.wire.facts import REUSED, Completion
from swarm.wire.messages import ERROR_CANCELLED, ERROR_DEPENDENCY

READING: Final = "a new leader is reading its record"
COMPLETION_COST: Final = 3
"""Reading a completion takes about as long as adding so many tasks."""


@final
class Load:
    """How far the record of a job has been read.

    Attributes:
        is_asked: whether the job is needed even if it has ended.
        has_parts: whether the parts have been read; one that comes later is taken at once.
        unread: the pages of completions that are still to be read, last first.
    """

    def __init__(self) -> None:
        self.is_asked = False
        self.has_parts = False
        self.unread: dict[int, bool] = {}

    def will_read(self, completion: Completion) -> bool:
        """Return whether a completion that has just entered the record will be found there."""
        return not self.has_parts or completion.task >> PAGE_BITS in self.unread


def by_task(completions: list[Completion]) -> list[list[Completion]]:
    """Return the completions of each task, in the order of the tasks; a recorded winner comes first."""
    groups: dict[int, list[Completion]] = {}
    for completion in chosen_first(completions):
        groups.setdefault(completion.task, []).append(completion)
    return [groups[index] for index in sorted(groups)]


def split_plain(job: Job, completions: list[Completion]) -> tuple[list[Completion], list[Completion]]:
    """Return those of one task's completions that count at once, successes first, and those that wait."""
    task = job.tasks.get(completions[0].task)
    if task is None or task.spec.options.validation is not None or task.waiting_count:
        return ([], completions)
    successes = [one for one in completions if one.failure is None]
    if any([digests_of(one) != digests_of(successes[0]) for one in successes[1:]]):
        return ([], completions)
    failures = sorted([one for one in completions if one.failure is not None], key=failure_order)
    is_alone = not (task.dependents or job.fails_whole or task.runs_max() > 1)
    return (successes + failures, []) if is_alone else (successes, failures)


def failure_order(completion: Completion) -> tuple[float, int]:
    """Return the key that sorts failures as they happened; futures were cancelled from the last one on."""
    is_cancelled = completion.failure is not None and completion.failure.kind == ERROR_CANCELLED
    return (completion.ended_at, -completion.task if is_cancelled else 0)


def read_meta(job: Job, record: JobRecord) -> None:
    """Give a job the name and the settings in its first part, without reading its tasks."""
    try:
        body = unpack_body_untrusted(record.parts.get(0, b""))
        body.take_int()
        body.take_int()
        job.read_meta(body.take_map())
    except DecodeError:
        return  # a checkpoint has replaced that part


def verdict_of(record: JobRecord | None) -> str:
    """Return how a job has ended by its record, "" if it has not."""
    return VERDICTS[min(record.ended, len(VERDICTS)) - 1] if record is not None and record.ended else ""


def is_vote(task: Task, completion: Completion) -> bool:
    """Return whether a completion belongs into the tally of its task."""
    if completion.node == REUSED:  # it had its quorum in the earlier job
        return False
    failure = completion.failure
    return task.spec.options.validation is not None and (
        failure is None or failure.kind not in (ERROR_CANCELLED, ERROR_DEPENDENCY)
    )


def is_coming_back(job: Job, records: JobRecords) -> bool:
    """Return whether a job is done by its record, of which parts are still to come from its keepers.

    With the last one :func:`take_end` ends it. What its first parts seem to lack is not to be made again.
    """
    record = records.record(job.job)
    is_done = record is not None and record.ended == VERDICTS.index(VERDICT_DONE) + 1
    return is_done and not job.end.verdict and job.parts.total > 0 and not job.parts.has_all()
