"""Printed output that a node tells: once to each leader, the newest of it again to the next one."""

from __future__ import annotations

from swarm.exec.worker.output_buffer import CUT, ROWS_MAX, PrintedRows
from swarm.exec.worker.output_quota import REFILL_S
from swarm.exec.worker.states import Run
from swarm.scheduler.leader.lifecycle.reports import take_output
from swarm.scheduler.leader.status.subscriptions import UNKNOWN_LOGS_MAX, Watches
from swarm.wire.codec import Body
from swarm.wire.live import PROGRESS_SIZE_MAX, STREAM_PROGRESS, pack_progress
from tests.unit.exec.exec_harness import assignment
from tests.unit.scheduler.scheduler_builder import JOB, ONE, JobBuilder, bag

FIRST, SECOND = (1, ONE), (2, ONE)


def row(data: bytes, offset: int = 0) -> list[object]:
    return [JOB, 0, 1, 1, offset, data]


def test_what_is_new_is_told_once() -> None:
    printed = PrintedRows(100)
    printed.tell_again(FIRST)
    printed.add(row(b"one"))
    assert printed.take() == [row(b"one")]
    printed.tell_again(FIRST)
    assert printed.take() == []


def test_the_next_leader_is_told_all_that_is_kept_in_its_order() -> None:
    printed = PrintedRows(100)
    printed.add(row(b"one"))
    assert printed.take() == [row(b"one")]
    printed.add(row(b"two", 3))
    printed.tell_again(SECOND)
    assert printed.take() == [row(b"one"), row(b"two", 3)]
    printed.tell_again((3, ONE))
    assert printed.take() == [row(b"one"), row(b"two", 3)], "and the one after that"


def test_a_new_leader_hears_nothing_before_it_asks() -> None:
    """What is new would come before what is old, and then once more."""
    printed = PrintedRows(100)
    printed.tell_again(FIRST)
    printed.add(row(b"one"))
    assert printed.take() == [row(b"one")]
    printed.add(row(b"two", 3))
    printed.follow(SECOND)
    assert printed.take() == []
    assert printed.is_held_back()
    printed.tell_again(SECOND)
    printed.follow(SECOND)
    assert printed.take() == [row(b"one"), row(b"two", 3)]
    assert not printed.is_held_back()


def test_only_the_newest_is_kept() -> None:
    printed = PrintedRows(5)
    for number in range(3):
        printed.add(row(b"%d.." % number, 3 * number))
    assert len(printed.take()) == 3, "what is new is told, however much it is"
    printed.tell_again(FIRST)
    assert printed.take() == [row(b"2..", 6)]
    nothing = PrintedRows(0)
    nothing.add(row(b"one"))
    assert nothing.take() == [row(b"one")]
    nothing.tell_again(FIRST)
    assert nothing.take() == []


def test_many_short_rows_are_bounded_too():
    printed = PrintedRows(2**20)
    for number in range(ROWS_MAX + 5):
        printed.add(row(b".", number))
    printed.take()
    printed.tell_again(FIRST)
    assert printed.take() == [row(b".", number) for number in range(5, ROWS_MAX + 5)]


def test_progress_is_a_short_line() -> None:
    run = Run(1, assignment(1), 1)
    printed = PrintedRows(100)
    line = pack_progress(0.5, "\U0001f680" * 500)
    assert printed.add_output(run, STREAM_PROGRESS, line, 0, 0.0) == len(line)
    assert printed.add_output(run, STREAM_PROGRESS, bytes(PROGRESS_SIZE_MAX + 1), 10**9, 0.0) == 0
    assert len(printed.take()) == 1


def said(printed: PrintedRows) -> list[tuple[object, object, object]]:
    return [(row[3], row[4], row[5]) for row in printed.take()]


def test_a_task_that_prints_for_weeks_is_never_silent() -> None:
    run, printed, now = Run(1, assignment(1), 1), PrintedRows(100), 5.0
    for number in range(1000):
        assert printed.add_output(run, 1, b"0123456789", 160, now) == 10
        assert said(printed) == [(1, 10 * number, b"0123456789")]
        now += REFILL_S


def test_a_task_that_floods_is_cut_with_a_notice_each_time() -> None:
    run, printed = Run(1, assignment(1), 1), PrintedRows(100)
    assert printed.add_output(run, 1, bytes(200), 160, 5.0) == 160
    assert printed.add_output(run, 2, b"lost", 160, 5.0 + REFILL_S / 2) == 0
    assert said(printed) == [(1, 0, bytes(160)), (2, 0, b"\n" + CUT)]
    assert printed.add_output(run, 2, b"line\n", 160, 5.0 + REFILL_S) == 5
    assert printed.add_output(run, 2, b"line\nline\n", 160, 5.0 + REFILL_S) == 5
    after = len(CUT) + 1
    assert said(printed) == [(2, after, b"line\n"), (2, after + 5, b"line\n"), (2, after + 10, CUT)]
    assert printed.add_output(run, 1, bytes(200), 160, 5.0 + 100 * REFILL_S) == 160, "and not more"


def test_a_new_leader_hears_of_output_before_it_knows_the_job() -> None:
    watches = Watches(1000)
    take_output({}, watches, ONE, Body([[row(b"early")]]))
    assert watches.output_rows(JOB) == [[0, 1, 1, 0, b"early", ONE]]
    others = [number.to_bytes(10, "big") for number in range(UNKNOWN_LOGS_MAX + 9)]
    for other in others:
        take_output({}, watches, ONE, Body([[[other, 0, 1, 1, 0, b"x"]]]))
    kept = [other for other in others if watches.output_rows(other)]
    assert len(kept) == UNKNOWN_LOGS_MAX - 1, "a bounded number of jobs that may never come"
    jobs = {JOB: JobBuilder(bag(1)).job}
    take_output(jobs, watches, ONE, Body([[[others[-1], 0, 1, 1, 0, b"x"]]]))
    assert watches.output_rows(others[-1]) == [[0, 1, 1, 0, b"x", ONE]]
