"""When a node takes that no executor starts on it."""

from __future__ import annotations

import pytest

from swarm.daemon.executor_starts import FAILING_S, FORGET_S, NO_EXECUTOR, PAUSE_S, ExecutorStarts


class Bench:
    """The starts of a node, under a clock of its own, and what was passed on."""

    def __init__(self) -> None:
        self.now = 1000.0
        self.heard: list[tuple[object, ...]] = []
        self.starts = ExecutorStarts(self._hear, self._hear, lambda: self.now)

    def _hear(self, *said: object) -> None:
        self.heard.append(said)

    def fail(self, *pauses_s: float) -> None:
        """Have a start fail after each of these pauses."""
        for pause_s in pauses_s:
            self.now += pause_s
            self.starts.on_exit(0, "exited with 1", "", "")


def test_starts_that_go_on_failing_hold_the_node_back_for_a_while() -> None:
    bench = Bench()
    bench.fail(0.0, 0.1, 0.2)
    assert bench.starts.why_none() == ""
    bench.fail(FAILING_S)
    assert bench.starts.why_none() == NO_EXECUTOR
    bench.now += PAUSE_S
    assert bench.starts.why_none() == ""
    bench.fail(1.0)  # the first task that came showed that it is as before
    assert bench.starts.why_none() == NO_EXECUTOR
    assert bench.heard == [(0, "exited with 1", "", "")] * 5


def test_one_executor_that_starts_is_enough() -> None:
    bench = Bench()
    bench.fail(0.0, FAILING_S)
    bench.starts.on_ready(1, 4711)
    assert bench.starts.why_none() == ""
    assert bench.heard[-1] == (1, 4711)


@pytest.mark.parametrize("count", [1, 2])
def test_the_end_of_one_that_had_started_is_no_failure(count: int) -> None:
    bench = Bench()
    bench.starts.on_ready(0, 4711)
    bench.fail(*[FAILING_S] * count)
    assert bench.starts.why_none() == ""


def test_failures_far_apart_are_no_row() -> None:
    bench = Bench()
    bench.fail(0.0, FORGET_S, 0.1)
    assert bench.starts.why_none() == ""
