"""The `sum` that a node uses for a client with another Python. The household compares it across versions."""

import random
import sys
from fractions import Fraction

import pytest

from swarm.pools.worker.summation import Sum


def test_it_equals_this_pythons_sum_to_the_last_bit():
    draw, ours = random.Random(1), Sum(sys.version_info.minor)
    makers = [
        draw.random,
        lambda: draw.gauss(0, 1e9),
        lambda: draw.randrange(99),
        lambda: complex(draw.random(), draw.random()),
        lambda: draw.choice([True, Fraction(1, 3), -0.0, float("inf")]),
    ]
    for _ in range(2000):
        items = [1] * draw.choice([0, 1, 1100])
        items += [make() for make in draw.choices(draw.choices(makers, k=2), k=draw.randrange(20))]
        start = draw.choice([0, 0, -0.0, 0.1, 1j])
        assert repr(ours(iter(items), start)) == repr(sum(items, start)), items


@pytest.mark.parametrize(("minor", "total"), [(11, 0.9999999999999999), (12, 1.0), (14, 1.0)])
def test_each_version_rounds_in_its_own_way_and_adds_other_things_alike(minor, total):
    assert Sum(minor)([0.1] * 10) == total
    assert Sum(minor)([[1], [2]], start=(empty := [])) == [1, 2]
    assert empty == []
    with pytest.raises(TypeError):
        Sum(minor)(["a"], "")
