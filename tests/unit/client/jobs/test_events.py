"""Items of generators and progress on the client's side: each item once, whatever is lost or runs again."""

from __future__ import annotations

import contextlib
import pickle
from typing import Any

import pytest
import trio

import swarm
import swarm.aio
from swarm.client.jobs.events import EARLY_BYTES_MAX
from swarm.client.jobs.futures import Future
from swarm.client.jobs.job import ClientJob
from swarm.core.errors import TaskFailed
from swarm.wire.live import STREAM_ITEMS, STREAM_PROGRESS, pack_item, pack_progress
from swarm.wire.messages import ENCODING_PICKLE
from tests.unit.client.client_harness import FakeOwner, call, failure, success, take, tell


@pytest.fixture
def owner() -> FakeOwner:
    return FakeOwner()


@pytest.fixture
def job(owner: FakeOwner) -> ClientJob:
    return ClientJob(b"j" * 10, {"name": "test", "session": True}, owner)


def made(job: ClientJob, future: Future[Any], number: int, value: object, attempt: int = 1) -> None:
    """Tell that an attempt made an item."""
    for data in pack_item(number, ENCODING_PICKLE, pickle.dumps(value)):
        job.on_output_rows([[future.task, attempt, STREAM_ITEMS, 0, data]])


def test_items_come_while_the_task_runs(job: ClientJob, owner: FakeOwner) -> None:
    future = call(job, range, 3)
    take(job)
    made(job, future, 0, "a")
    stream = future.stream()
    assert next(stream) == "a", "also one that came before anybody asked"
    assert owner.wanted == [job]
    made(job, future, 1, "b")
    assert next(stream) == "b"
    made(job, future, 0, "a", attempt=2)
    made(job, future, 1, "b", attempt=2)
    made(job, future, 2, "c", attempt=2)
    assert next(stream) == "c", "another attempt goes on where the first ended"
    made(job, future, 4, "e", attempt=2)
    tell(job, success(future.task, ["a", "b", "c", "d", "e"]))
    assert list(stream) == ["d", "e"], "what was missed comes with the result"
    assert list(future.stream()) == ["a", "b", "c", "d", "e"]
    assert future.result() == ["a", "b", "c", "d", "e"]


def test_items_under_trio() -> None:
    job = ClientJob(b"j" * 10, {"name": "test", "session": True}, FakeOwner())
    future = swarm.aio.Future(call(job, range, 3))
    take(job)

    async def main() -> None:
        async with contextlib.aclosing(future.stream()) as stream:
            made(job, future, 0, "a")
            assert await anext(stream) == "a"
            made(job, future, 1, "b")
            tell(job, success(future.task, ["a", "b", "c"]))
            assert [item async for item in stream] == ["b", "c"]

    trio.run(main)


def test_a_failure_comes_after_the_items(job: ClientJob) -> None:
    future = call(job, range, 3)
    take(job)
    made(job, future, 0, "a")
    stream = future.stream()
    assert next(stream) == "a"
    tell(job, failure(future.task))
    with pytest.raises(TaskFailed):
        next(stream)


def test_only_lists_have_items(job: ClientJob) -> None:
    future = call(job, max, 1, 2)
    take(job)
    with pytest.raises(TimeoutError, match="made no item in 0 s"):
        next(future.stream(timeout=0))
    tell(job, success(future.task, 2))
    with pytest.raises(TypeError, match="returned a int; only a generator has a stream"):
        next(future.stream())


def test_what_nobody_asks_for_is_bounded(job: ClientJob) -> None:
    future = call(job, range, 3)
    take(job)
    size = EARLY_BYTES_MAX // 100
    for number in range(200):
        made(job, future, number, b"x" * size)
    assert job.news._early_bytes <= EARLY_BYTES_MAX


def test_progress(job: ClientJob, owner: FakeOwner) -> None:
    future = call(job, max, 1, 2)
    printed: list[bytes] = []
    job.on_output.append(lambda _task, _attempt, _stream, data: printed.append(data))
    assert [future.progress] == [None]
    assert owner.wanted == [job]
    job.on_output_rows([[future.task, 1, STREAM_PROGRESS, 0, pack_progress(0.5, "half")]])
    assert future.progress == (0.5, "half")
    assert job.doing() == "max: 50% half"
    assert owner.wanted == [job], "news are asked for once"
    assert printed == [], "news are no text"
