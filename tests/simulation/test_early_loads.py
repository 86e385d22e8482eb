"""A running state takes large chunks one after another, and they do not all wait for it."""

import pytest

from sims.client import SimulatedClient, simulated_task
from sims.cluster import simple_cluster
from swarm.wire.job_part import JobPart

CHUNKS = 40


def run(nodes, load_s, step_s):
    """Return the most chunks that were waiting at once, and the job's time."""
    cluster = simple_cluster(nodes, "loads", cores=2.0)
    for index in range(nodes):
        cluster.start(index)
    cluster.run_until(5.0)
    tasks = [simulated_task("first", 0.01, [8], [])]
    for number in range(CHUNKS):
        tasks.append(simulated_task(f"load {number}", load_s, [1_000_000], []))
        inputs = [2 * number, 0, 2 * number + 1, 0]
        tasks.append(simulated_task(f"step {number}", step_s, [8], inputs, is_kept=number == CHUNKS - 1))
    client = SimulatedClient(cluster, "loads", JobPart(0, {"name": "loads"}, tasks), 0)
    most = 0
    while client.poll() or client.state != "done":
        assert cluster.engine.now < 100.0
        cluster.run_until(cluster.engine.now + 0.1)
        job = cluster.hosts[cluster.leaders()[0]].node.scheduler.jobs[client.job]
        ended = [job.is_final_task(index) for index in range(len(tasks))]
        most = max(most, sum(ended[1::2]) - sum(ended[2::2]))
    return most, cluster.engine.now - 5.0


@pytest.mark.parametrize("nodes", [1, 3])
def test_quick_loads_stay_near_their_readers(nodes):
    most, took_s = run(nodes, 0.01, 0.4)
    assert most <= 4 * nodes + 6
    assert took_s < 1.15 * CHUNKS * 0.4


@pytest.mark.parametrize("nodes", [1, 3])
def test_slow_loads_still_fill_all_slots(nodes):
    _, took_s = run(nodes, 1.0, 0.01)
    assert took_s < 1.15 * CHUNKS / (2 * nodes) + 2.0
