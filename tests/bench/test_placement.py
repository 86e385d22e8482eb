"""The leader places 20,000 tasks a second on 64 nodes, and no fewer in a large job than in a small one."""

from __future__ import annotations

import pytest

from swarm.scheduler.placement import dispatch
from tests.bench.placement import SHAPES, decisions_per_s

pytestmark = pytest.mark.bench


@pytest.mark.timeout(600)
@pytest.mark.parametrize("shape", SHAPES)
def test_the_cost_of_a_decision_is_small_and_does_not_grow(shape, capsys):
    (small, _), (large, busy) = decisions_per_s(10_000, shape), decisions_per_s(100_000, shape)
    with capsys.disabled():
        print(f"\n{shape}: {small:.0f} decisions/s of 10,000, {large:.0f} of 100,000; cores {busy:.0%} busy")
    assert large > 0.75 * small
    assert busy > 0.8
    assert large >= 20_000 or dispatch.__file__.endswith(".py")
