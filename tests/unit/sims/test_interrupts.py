"""Work over processes, and Ctrl-C held back; tests/integration/sims/test_interrupts.py presses a real one."""

from __future__ import annotations

import multiprocessing
import signal
import sys

import pytest

from sims.interrupts import AHEAD, HeldInterrupts, results_as_they_end, results_in_order

MARKS: list[int] = []
"""Of this process; one that imports this module anew has none."""


def marks_here(_item: int) -> int:
    """Return how many marks the process has that runs this."""
    return len(MARKS)


@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere processes do begin anew")
def test_a_script_of_a_user_is_not_imported_anew(monkeypatch: pytest.MonkeyPatch) -> None:
    before = multiprocessing.get_start_method()
    multiprocessing.set_start_method("forkserver", force=True)  # as Python 3.14 has it
    monkeypatch.setattr(f"{__name__}.MARKS", [1])
    try:
        assert list(results_in_order(marks_here, [1, 2], 2)) == [1, 1]
    finally:
        multiprocessing.set_start_method(before, force=True)


def test_every_item_has_its_result() -> None:
    items = range(-(2 * AHEAD * 2 + 3), 0)
    assert list(results_in_order(abs, items, 2)) == [-item for item in items]
    assert sorted(results_as_they_end(abs, items, 2)) == [(at, -item) for at, item in enumerate(items)]
    assert list(results_in_order(abs, [], 2)) == []


def test_of_several_errors_the_first_item_has_its_own_raised() -> None:
    results = results_in_order(int, ["1", "two", "three"], 2)
    assert next(results) == 1
    with pytest.raises(ValueError, match="two"):
        next(results)


def test_an_interrupt_is_raised_behind_what_it_must_not_interrupt() -> None:
    before = signal.getsignal(signal.SIGINT)
    interrupts = HeldInterrupts()
    with interrupts:
        signal.raise_signal(signal.SIGINT)
    assert signal.getsignal(signal.SIGINT) is before
    with pytest.raises(KeyboardInterrupt):
        interrupts.let_through()
    interrupts.let_through()
