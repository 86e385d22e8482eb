"""Calls that have a large argument in common have its bytes in common, so that those are sent once."""

import os
import pickle

import numpy as np
import pytest

from swarm.adapter.workers import dump_named


@pytest.mark.parametrize(
    "make", [lambda: os.urandom(10**6), lambda: "é" * 10**6, lambda: np.arange(1e5).reshape(-1, 100)[:, :-1]]
)
def test_a_common_argument_is_a_segment_of_its_own(make):
    common = make()
    first, second = [
        dump_named(("x" * count, common, np, count)[::step]) for count, step in [(1, 1), (99, -1)]
    ]
    assert sum(map(len, set(second.segments()) - set(first.segments()))) < 2000
    assert np.array_equal(pickle.loads(b"".join(first.segments()), buffers=first.buffers)[1], common)


def test_many_small_values_stay_together():
    assert len(dump_named([os.urandom(60_000) for _ in range(50)]).segments()) == 1
