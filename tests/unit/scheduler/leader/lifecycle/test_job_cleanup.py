"""Verdicts of complete jobs, and what is freed with them."""

from __future__ import annotations

import pytest

from swarm.core.effects import Message
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.state.end import VERDICTS
from swarm.scheduler.leader.lifecycle.job_cleanup import crowded_out, finish_job
from swarm.scheduler.leader.retention.periods import ttl_of
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.records.job_facts import Holding
from swarm.wire.messages import JOB_ENDED, RELEASE_OBJECTS
from tests.unit.scheduler.scheduler_builder import (
    JOB,
    ME,
    ONE,
    OTHER_JOB,
    TWO,
    JobBuilder,
    bag,
    call,
    data,
    part,
    task,
)
from tests.unit.scheduler.scheduler_env import facts_of


def finish(build: JobBuilder) -> list[object]:
    dispatcher = Dispatcher(SchedulerConfig())
    for node in (ME, ONE, TWO):
        dispatcher.update_worker(node, facts_of())
    records = JobRecords(SchedulerConfig(), ME)
    effects = finish_job(build.job, dispatcher, records, ME, [], 5.0)
    record = records.record(JOB)
    assert record is not None
    assert VERDICTS[record.ended - 1] == build.job.end.verdict
    return [*effects, *dispatcher.take_effects()]


def test_done() -> None:
    build = JobBuilder(bag(1))
    build.finish(0)
    build.job.replicas.holdings[ONE] = Holding({0: True}, 0, 0)
    assert finish(build) == [Message(TWO, JOB_ENDED, [[JOB]])]
    assert (build.job.end.verdict, build.job.end.at) == ("done", 5.0)


def test_failed() -> None:
    build = JobBuilder(bag(2))
    build.fail(0)
    finish(build)
    assert build.job.end.verdict == "failed"


def test_a_session_with_failures_is_done() -> None:
    build = JobBuilder(bag(1, session=True))
    build.fail(0)
    finish(build)
    assert build.job.end.verdict == "done"


@pytest.mark.parametrize("done", [0, 1, 2])
def test_cancelled(done: int) -> None:
    build = JobBuilder(bag(2, session=True), total=0)
    for index in range(done):
        build.finish(index)
    build.job.cancel("cancelled")
    finish(build)
    assert build.job.end.verdict == "cancelled"


def test_what_was_complete_before_it_was_cancelled_is_done() -> None:
    build = JobBuilder(bag(1))
    build.finish(0)
    build.job.cancel("cancelled")
    finish(build)
    assert build.job.end.verdict == "done"


def test_a_job_ends_when_complete_and_once() -> None:
    build = JobBuilder(bag(1))
    with pytest.raises(AssertionError, match="when all its tasks are final"):
        finish(build)
    build.finish(0)
    finish(build)
    with pytest.raises(AssertionError, match="ends once"):
        finish(build)


def test_the_bytes_of_the_client_stay_with_the_record_only() -> None:
    build = JobBuilder(part(data("small"), data("large", is_brought=True), call(0), task(1)))
    for index in (2, 3):
        build.finish(index)
    build.task(0).holders = {ONE: True, TWO: True}
    build.task(1).holders = {ONE: True, TWO: True}
    build.job.replicas.holdings[ONE] = Holding({0: True}, 0, 0)
    effects = finish(build)
    released = [
        effect for effect in effects if isinstance(effect, Message) and effect.kind == RELEASE_OBJECTS
    ]
    assert released == [
        Message(ONE, RELEASE_OBJECTS, [[[JOB, 0, 0]]]),
        Message(TWO, RELEASE_OBJECTS, [[[JOB, 0, 0], [JOB, 1, 0]]]),
    ]
    assert list(build.task(1).holders) == [ONE]


def test_there_is_memory_for_the_results_of_the_latest_jobs() -> None:
    config = SchedulerConfig(ended_bytes_max=5)
    build, other = JobBuilder(bag(1)), JobBuilder(bag(1))
    build.finish(0)
    finish(build)
    assert build.job.end.kept_bytes == len("0:0")
    jobs = {JOB: build.job, OTHER_JOB: other.job}
    assert crowded_out(jobs, config, 2**30) == []
    other.finish(0)
    finish(other)
    other.job.end.at += 1.0
    assert crowded_out(jobs, config, 2**30) == [build.job]
    assert crowded_out(jobs, SchedulerConfig(ended_bytes_max=6), 2**30) == []
    build.job.end.kept_bytes, other.job.end.kept_bytes = 5, 6
    assert crowded_out(jobs, config, 2**30) == [other.job], "what has no room at all takes none from others"


def test_there_is_memory_for_the_tasks_of_the_latest_jobs() -> None:
    """One that is cancelled and submitted again and again would fill the memory of the leader in an hour."""
    counts = (101, 1, 150, 101, 301)
    jobs = {bytes([number]) * 10: JobBuilder(bag(count)).job for number, count in enumerate(counts)}
    for number, job in enumerate(jobs.values()):
        job.end.verdict, job.end.at = "cancelled", float(number)
    config = SchedulerConfig(ended_tasks_max=300)
    first, few, second, third, last = jobs.values()
    assert crowded_out(jobs, config, 2**30) == [third, second, first], (
        "the last one has room, whatever it takes"
    )
    del jobs[next(job_id for job_id, job in jobs.items() if job is last)]
    assert crowded_out(jobs, config, 2**30) == [first]
    assert few in jobs.values()


def test_results_of_a_session_take_no_memory_from_others() -> None:
    build = JobBuilder(part(task(kept=True), session=True))
    build.finish(0)
    finish(build)
    config = SchedulerConfig(ended_bytes_max=2)
    assert crowded_out({JOB: build.job}, config, 2**30) == []
    assert ttl_of(build.job, config) == config.session_ttl_s, "its client is gone"
