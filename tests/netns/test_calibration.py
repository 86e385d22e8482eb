"""The simulator tells the truth about small meshes: the same scenario in namespaces comes out alike.

A few real runs (`SWARM_CALIBRATION_RUNS`, 2 by default, side by side; `make calibrate` takes 30, one after
the other, and draws) stand against 200 simulated ones. What is demanded has to hold on a machine that is busy
with other things, which can only make a real run later, never earlier:

* No real value lies below the simulated range by more than a tenth: nothing real is quicker than possible.
  Of `join` that is demanded of 20 runs or more only: it begins with the last node's word that it is ready,
  and on a busy machine that word comes late, after the others have long met it.
* The real median lies within a factor, and a slack for processes that wait for a processor, of the simulated
  one.
* With 20 runs or more, the two-sample Kolmogorov-Smirnov distance stays below a bound, for the quantities
  that timeouts of the protocol decide. Processor time decides the others: where simulated values are within
  10 ms of each other, no real machine is that exact.

`suspect` and `silence` depend on where in its round the probe is: their simulated range is wide, and so a
real run anywhere in it is right.
"""

from __future__ import annotations

import os
from typing import Final

import pytest

from tests.netns.calibration import (
    QUANTITIES,
    Sample,
    distance,
    quantile,
    real_samples,
    simulated_samples,
    table,
    values_of,
)
from tests.netns.lab import CROWDED, needs_lab

pytestmark = needs_lab()

RUNS: Final = int(os.environ.get("SWARM_CALIBRATION_RUNS", "2"))
SIMULATED_RUNS: Final = 200
FACTOR: Final = 1.5
SLACK_S: Final = {"join": 1.0, "leader": 0.5, "crash": 0.3, "suspect": 0.5, "silence": 0.5}
"""For a median: a busy machine lets processes wait for tenths of a second, and starts last longest."""
DISTANCE_MAX: Final = {"leader": 0.6, "suspect": 0.4, "silence": 0.4}
"""The distance of two samples of 30 and 200 of one distribution is above 0.32 once in a hundred times."""
RUNS_FOR_DISTANCE: Final = 20


@pytest.fixture(scope="module")
def samples() -> tuple[list[Sample], list[Sample]]:
    """Return what came of the real runs and of the simulated ones."""
    real = real_samples(RUNS, at_once=2)
    simulated = simulated_samples(SIMULATED_RUNS, real)
    print(table(real, simulated))
    return real, simulated


@pytest.mark.parametrize("quantity", QUANTITIES)
def test_real_runs_are_like_simulated_ones(
    samples: tuple[list[Sample], list[Sample]], quantity: str, record_property: object, time_limit
) -> None:
    real, simulated = (values_of(world, quantity) for world in samples)
    assert callable(record_property)
    record_property("real_median_s", round(quantile(real, 0.5), 3))
    record_property("simulated_median_s", round(quantile(simulated, 0.5), 3))
    typical = quantile(real, 0.5)
    assert typical <= time_limit(FACTOR * quantile(simulated, 0.9) + CROWDED * SLACK_S[quantity])
    if quantity != "join" or len(real) >= RUNS_FOR_DISTANCE:
        assert min(real) >= 0.9 * min(simulated), "quicker than possible"
        assert typical >= quantile(simulated, 0.1) / FACTOR
    if len(real) >= RUNS_FOR_DISTANCE and quantity in DISTANCE_MAX:
        assert distance(real, simulated) < DISTANCE_MAX[quantity]


def test_the_distance_of_samples_is_the_greatest_difference_of_their_shares() -> None:
    assert distance([1.0, 2.0, 3.0], [1.0, 2.0, 3.0]) == 0.0
    assert distance([1.0, 2.0], [3.0, 4.0]) == 1.0
    assert distance([1.0, 3.0], [2.0, 4.0]) == 0.5
    assert quantile([4.0, 1.0, 3.0, 2.0], 0.5) == 2.5
