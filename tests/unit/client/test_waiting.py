"""`get` and `wait` with a number: the rules for lists of futures."""

from __future__ import annotations

import pickle
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from swarm.client.jobs.futures import FIRST_COMPLETED, Future, as_completed, gather, wait
from swarm.client.jobs.job import ClientJob
from swarm.client.waiting import futures_in, wait_for_some
from swarm.core.errors import LocalProtocolError
from swarm.wire.facts import Output, digest_of
from swarm.wire.messages import ENCODING_PICKLE, ENCODING_RAW
from tests.unit.client.client_harness import FakeOwner, call, success, tell


def made(count: int) -> list[Future[Any]]:
    job = ClientJob(b"j" * 10, {}, FakeOwner())
    return [Future(job, number) for number in range(count)]


def end(future: Future[Any]) -> None:
    future.settle(Output(digest_of(b"x"), 1, ENCODING_RAW, b"x"))


def test_as_many_as_asked_for_come_back_in_their_order() -> None:
    first, second, third = everything = made(3)
    end(third)
    end(first)
    assert wait_for_some(everything, None, 1) == ([first], [second, third])
    assert wait_for_some(everything, None, 2) == ([first, third], [second])
    assert wait_for_some(everything, 0.01, 3) == ([first, third], [second])


def test_nothing_is_fine_and_nonsense_is_refused() -> None:
    assert wait_for_some([], None, 1) == ([], [])
    (one,) = made(1)
    with pytest.raises(LocalProtocolError, match="each future once"):
        wait_for_some([one, one], None, 1)
    with pytest.raises(LocalProtocolError, match="there are 1"):
        wait_for_some([one], None, 2)
    with pytest.raises(LocalProtocolError, match="at least 1"):
        wait_for_some([one], None, 0)
    not_one: Any = 7
    with pytest.raises(LocalProtocolError, match="not a int"):
        futures_in([not_one], "get")


def test_a_done_callback_that_fails_is_told_and_keeps_nobody_waiting(
    capsys: pytest.CaptureFixture[str],
) -> None:
    (future,) = made(1)
    called: list[object] = []
    future.add_done_callback(lambda _: 1 // 0)
    future.add_done_callback(lambda _: sys.exit(1))
    future.add_done_callback(called.append)
    end(future)
    future.add_done_callback(lambda _: 1 // 0)
    assert called == [future]
    told = capsys.readouterr().err
    assert told.count("swarm: a done callback of <Future") == 3
    assert told.count("ZeroDivisionError") == 2
    assert told.count("SystemExit") == 1


def test_whoever_has_waited_leaves_no_callbacks() -> None:
    first, second, last = everything = made(3)
    end(first)
    assert wait_for_some(everything, None, 1) == ([first], [second, last])
    assert wait(everything, None, FIRST_COMPLETED) == ({first}, {second, last})
    assert wait_for_some([second, last], 0.0, 1) == ([], [second, last])
    assert not last._wakers


def test_futures_that_nobody_else_holds_are_waited_for() -> None:
    job = ClientJob(b"j" * 10, {}, FakeOwner())

    def calls() -> Iterator[Future[Any]]:
        yield from (call(job, str, number) for number in range(2))
        threading.Timer(0.01, tell, (job, success(1, "x"), success(2, "y"))).start()

    assert {future.result(0) for future in as_completed(calls(), 5)} == {"x", "y"}


def test_a_callback_fails_where_nobody_reads_errors(monkeypatch: pytest.MonkeyPatch) -> None:
    (future,) = made(1)
    future.add_done_callback(lambda _: 1 // 0)
    monkeypatch.setattr(sys, "stderr", None)
    end(future)
    assert future.done()


def test_no_end_of_time_is_too_far() -> None:
    (future,) = made(1)
    threading.Timer(0.01, end, [future]).start()
    assert list(as_completed([future], float("inf"))) == [future]


def test_a_result_that_the_mesh_replaces_changes_only_until_it_is_read() -> None:
    read, unread = both = made(2)
    for future in both:
        end(future)
    assert read.result() == b"x"
    for future in both:
        future.settle(Output(digest_of(b"y"), 1, ENCODING_RAW, b"y"))
    assert (read.fetched()[0], unread.result()) == (b"x", b"y")


loaded = threading.Semaphore(0)


def note_loading(value):
    loaded.release()
    return value.upper()


class Noted:
    def __init__(self, value):
        self.value = value

    def __reduce__(self):
        return note_loading, (self.value,)


def give(future, value):
    data = pickle.dumps(Noted(value))
    future.settle(Output(digest_of(data), len(data), ENCODING_PICKLE, data))


@pytest.mark.parametrize("value", ["a" * 2000, [0] * 2000], ids=["fine", "cannot be loaded"])
def test_gather_loads_results_early_and_still_takes_those_that_replace_them(value, monkeypatch):
    monkeypatch.setattr("swarm.client.jobs.futures._AHEAD_BYTES", len(pickle.dumps(Noted(value))))
    early, late = made(2)
    is_waiting = threading.Event()
    monkeypatch.setattr("swarm.client.jobs.futures.step_aside", is_waiting.set)
    while loaded.acquire(blocking=False):
        pass
    with ThreadPoolExecutor(1) as thread:
        gathered = thread.submit(gather, [early, late])
        try:
            assert is_waiting.wait(60)
            give(early, value)
            assert loaded.acquire(timeout=60)
            give(early, "b")
        finally:
            give(late, "c")
    assert gathered.result() == ["B", "C"]


def test_another_waker_of_a_future_does_not_copy_those_that_it_has():
    (future,) = made(1)
    woken: list[object] = []
    for _ in range(1000):
        future.add_waker(woken.append)
    before = future._wakers
    future.add_waker(woken.append)
    future.remove_waker(woken.append)
    assert future._wakers is before
    end(future)
    assert woken == [future] * 1000


def test_futures_that_are_awaited_together_keep_their_other_wakers_apart():
    first, second, third = everything = made(3)
    woken: list[object] = []
    end(third)
    completed = as_completed(everything, 60)
    assert next(completed) is third
    first.add_waker(woken.append)
    second.remove_waker(woken.append)
    end(second)
    end(first)
    assert (list(completed), woken) == ([second, first], [first])
