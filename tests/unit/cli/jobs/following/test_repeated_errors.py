"""A map prints a repeated error once, and loses no other output."""

import math
import time

import pytest

from swarm.cli.jobs.following.repeated_errors import GATHER_S, REPEAT_S, RepeatedErrors


def printing(texts, fates):
    shown = []
    errors = RepeatedErrors(lambda task, *_: shown.append(task), "{}.jpg".format, fates.get)
    for task, text in enumerate(texts):
        errors.take(task, 1, 2, text[:2])
        errors.take(task, 1, 2, text[2:])
    return errors, shown


@pytest.mark.parametrize(
    ("texts", "fates", "expected"),
    [
        ([b"bad\n"] * 3, [True] * 3, [0]),
        ([b"bad 0.jpg\n", b"bad 1.jpg\n", b"worse 2.jpg\n"], [True] * 3, [0, 2]),
        ([b"  f(1.jpg)\nbad 0.jpg", b"  f(1.jpg)\nbad 1.jpg"], [True] * 2, [0]),
        ([b"note\n"] * 4, [False, True, False, None], [0, 1, 2, 3]),
    ],
)
def test_only_a_failed_task_that_repeats_a_failed_one_is_left_out(texts, fates, expected):
    errors, shown = printing(texts, dict(enumerate(fates)))
    errors.release(math.inf)
    assert (shown, errors.omitted.total()) == (expected, len(texts) - len(expected))


def test_running_tasks_are_heard_and_a_late_failure_still_counts(monkeypatch):
    monkeypatch.setattr(time, "monotonic", lambda: 0.0)
    errors, shown = printing([b"hmm\n"] * 3, fates := {})
    errors.release(GATHER_S)
    assert shown == [0]
    fates.update({0: True, 1: True})
    errors.release(REPEAT_S)
    assert (shown, errors.omitted) == ([0, 2], {0: 1})
