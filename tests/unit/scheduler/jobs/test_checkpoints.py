"""What a checkpoint keeps, and what a leader makes of it that knows the same, less, or something else."""

import pytest

from swarm.core.errors import DecodeError
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.checkpoints import propose
from swarm.scheduler.jobs.compaction import apply_checkpoint
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.job import Job
from swarm.wire.checkpoint import checkpoint_untrusted
from swarm.wire.codec import pack, unpack_untrusted
from tests.audit import check_job
from tests.unit.scheduler.scheduler_builder import JOB, JobBuilder, data, part, task

ESTIMATES = Estimates(1.0, 0.0)
COPYING = SchedulerConfig(checkpoint_bytes=0, checkpoint_copy_ratio=1e6)
NOT_COPYING = SchedulerConfig(checkpoint_bytes=0, checkpoint_copy_ratio=0.0)
GARBAGE = [task() for _ in range(10)]


def session(*tasks, done=(), large=(), text=""):
    """A session of these tasks and of ten that nobody needs; those, and the ones in `done`, have ended."""
    first = part(*tasks, *GARBAGE, session=True, name="long")
    build = JobBuilder(first, total=0)
    for index in [*done, *range(len(tasks), len(tasks) + len(GARBAGE))]:
        build.finish(index, text=f"{index}{text}", is_large=index in large)
    return first, build


def proposed(job, config=NOT_COPYING):
    return part(first=job.counters.tasks, checkpoint=propose(job, job.checkpoints.part, config)["checkpoint"])


def members(spans):
    return [number for numbers in spans.lists() for number in numbers]


def take(job, number, given):
    job.add_part(number, given, ESTIMATES)
    is_applied = apply_checkpoint(job, ESTIMATES)
    check_job(job)
    return is_applied


CHAIN = [task(), task(0), task(1, kept=True)]
FORK = [task(kept=True), task(0, kept=True)]
PLANS = {
    "a small result cuts its lineage": (CHAIN, [0, 1, 2], [], NOT_COPYING, [], [2], []),
    "also one built on large ones": (CHAIN, [0, 1, 2], [0, 1], NOT_COPYING, [], [2], []),
    "an unfinished task keeps its input": (CHAIN, [0, 1], [], NOT_COPYING, [2], [1], []),
    "a large result keeps its lineage": (CHAIN, [0, 1, 2], [0, 1, 2], NOT_COPYING, [0, 1, 2], [], []),
    "unless it is copied": (CHAIN, [0, 1, 2], [0, 1, 2], COPYING, [], [2], [(2, 0)]),
    "what follows a result that may change stays open": (FORK, [0, 1], [0], NOT_COPYING, [0, 1], [], []),
    "an argument goes": ([data(is_brought=True), task(0, kept=True)], [1], [], COPYING, [], [1], []),
    "and stays until then": ([data(is_brought=True), task(0)], [], [], COPYING, [0, 1], [], []),
}  # fmt: skip


@pytest.mark.parametrize("case", PLANS)
def test_what_stays(case):
    tasks, done, large, config, still_open, settled, brought = PLANS[case]
    first, build = session(*tasks, done=done, large=large)
    counts, numbers = build.job.counts(), {index: build.task(index).number for index in still_open + settled}
    given = proposed(build.job, config)
    scope = given.checkpoint.scope
    assert (members(scope.open), members(scope.settled)) == (still_open, settled)
    assert [row[:2] for row in given.checkpoint.brought()] == brought
    assert take(build.job, 1, given)
    assert build.job.counts() == counts

    newcomer = Job(JOB, 1, 0.0)
    assert take(newcomer, 1, given) == (not still_open)
    assert take(newcomer, 0, first) == bool(still_open)
    for job in (build.job, newcomer):
        assert {one.index: one.number for one in job.tasks.values()} == numbers
        assert (job.meta.name, job.parts.added, job.counts()[0]) == ("long", 2, counts[0])


def test_the_checkpoint_outranks_another_leaders_winner():
    tasks = [task(kept=True), task(0, kept=True)]
    _, planner = session(*tasks, done=[0])
    _, other = session(*tasks, done=[0, 1], text=" otherwise")
    assert take(other.job, 1, proposed(planner.job))
    assert other.task(0).outputs == planner.task(0).outputs
    assert other.states() == ["done", "ready"]


def test_a_task_that_needs_a_forgotten_one_fails_alone():
    _, build = session()
    take(build.job, 1, proposed(build.job))
    take(build.job, 2, part(task(3, kept=True), task(kept=True), first=10))
    assert "task 3" in build.task(10).failure.message
    assert build.ready() == [11]


def test_nothing_is_proposed_for_little_or_by_a_leader_that_lags():
    _, build = session()
    assert propose(build.job, -1, SchedulerConfig())["checkpoint"] is None
    assert propose(build.job, 5, COPYING)["checkpoint"] is None


@pytest.mark.parametrize("bounds", [[3], [4, 2], [0, 99], [-1, 2], ["a", "b"]])
def test_a_malformed_scope_is_refused(bounds):
    _, build = session()
    fields = unpack_untrusted(proposed(build.job).meta["checkpoint"])
    fields[0][3] = bounds
    with pytest.raises(DecodeError, match="bounds"):
        checkpoint_untrusted(pack(fields))
