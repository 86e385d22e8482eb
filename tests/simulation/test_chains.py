"""Chains are finished before others are begun, so that few intermediate results exist at a time."""

import pytest

from sims.client import SimulatedClient, simulated_task
from sims.cluster import simple_cluster
from sims.mesh.observer import Observer
from swarm.wire.job_part import JobPart

NODES = 3


class Intermediates(Observer):
    """Counts the results that were made and not yet used."""

    def __init__(self):
        self.live, self.most, self.ended_s = 0, 0, 0.0

    def on_task(self, host, task, begin_s, end_s, how):
        if how == "done":
            self.live += (task.name != "reduce") - len(task.inputs)
            self.most, self.ended_s = max(self.most, self.live), end_s


def chains(count, seconds, size, width):
    """All tasks that make something come first, as in a graph that is sorted by generations."""
    makes = [simulated_task("make", seconds, [size], []) for _ in range(count * width)]
    inputs = [[at for one in range(width) for at in (one * count + index, 0)] for index in range(count)]
    return makes + [simulated_task("reduce", seconds, [8], one, True) for one in inputs]


def run(tasks):
    cluster, watch = simple_cluster(NODES, "chains"), Intermediates()
    for index in range(NODES):
        cluster.start(index)
    assert cluster.wait_converged(20.0) >= 0
    cluster.observers.append(watch)
    began_s = cluster.engine.now
    client = SimulatedClient(cluster, "job", JobPart(0, {"name": "job"}, tasks), 0)
    assert client.wait_final(3000.0)
    assert client.state == "done"
    return watch.most, watch.ended_s - began_s


@pytest.mark.parametrize(
    ("seconds", "size", "width"),
    [(0.02, 100_000, 1), (0.02, 100_000, 2), (0.02, 500_000, 1), (0.3, 500_000, 2)],
)
def test_intermediates_stay_near_the_number_of_slots(seconds, size, width):
    most, _ = run(chains(60, seconds, size, width))
    assert most <= 5 * NODES * width
