"""Errors of tasks at the client: what they keep, and what they cost when there are many."""

from __future__ import annotations

import contextlib
import gc
import weakref

import pytest

from swarm.client.jobs.job import ClientJob
from swarm.core.errors import TaskCancelled, TaskFailed
from tests.unit.client.client_harness import FakeOwner, call, failure, take, tell


@pytest.fixture
def job() -> ClientJob:
    return ClientJob(b"j" * 10, {}, FakeOwner())


def test_errors_keep_nothing_of_whoever_was_told(job: ClientJob) -> None:
    class Large:
        pass

    def analyse() -> None:
        large = Large()
        left.append(weakref.ref(large))
        future = call(job, max, 1, 2)
        part = take(job)
        tell(job, failure(part.first_task + len(part.tasks) - 1))
        future.result()

    left: list[weakref.ref[Large]] = []
    for _ in range(2):
        with contextlib.suppress(TaskFailed):
            analyse()
    gc.collect()
    assert [reference() for reference in left] == [None, None]
    assert len(job.failures) == 2


def test_an_error_is_as_long_the_second_time(job: ClientJob) -> None:
    futures = [call(job, max, 1, 2), call(job, max, 1, 2)]
    job.end(TaskCancelled("over"))
    lengths = []
    for future in (*futures, *futures):
        with pytest.raises(TaskCancelled) as caught:
            future.result()
        lengths.append(len(caught.traceback))
    assert len(set(lengths)) == 1


def test_news_of_a_running_job_cost_no_look_at_all_futures(
    job: ClientJob, monkeypatch: pytest.MonkeyPatch
) -> None:
    looks: list[ClientJob] = []

    def look() -> int:
        looks.append(job)
        return len(looks)

    held = call(job, max, 1, 2)
    monkeypatch.setattr(job.table, "unsettled_count", look)
    assert not job.needs_whole()
    assert not looks
    job.state = "done"
    assert job.needs_whole()
    assert not held.done()
