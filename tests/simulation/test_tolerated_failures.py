"""A report and a clean-up outlive failed predecessors, whenever the leader is lost."""

from collections import Counter

import pytest

from sims.client import SimulatedClient, simulated_task
from sims.cluster import simple_cluster
from sims.mesh.observer import Observer
from swarm.wire.job_part import JobPart, TaskOptions
from tests.audit import check_scheduler

NODES = 4
BRANCHES = 4
REPORT = 2 * BRANCHES
CLEAN_UP = REPORT + 1


class Successes(Observer):
    def __init__(self):
        self.counts = Counter()

    def on_task(self, host, task, begin_s, end_s, how):
        self.counts[task.task] += how == "done"


def branches(size):
    """Every other branch fails in its first task."""
    tasks = [simulated_task("parse", 1.0, [size], [], fails=at % 2 == 1) for at in range(BRANCHES)]
    tasks += [simulated_task("double", 1.0, [size], [at, 0]) for at in range(BRANCHES)]
    inputs = [number for at in range(BRANCHES) for number in (BRANCHES + at, 0)]
    tasks.append(simulated_task("report", 1.0, [size], inputs, True, TaskOptions(tolerated=(0, 1, 2, 3))))
    return [*tasks, simulated_task("clean", 2.0, [8], [REPORT, 0], True, TaskOptions(tolerated=(0,)))]


def started(seed, size):
    cluster = simple_cluster(NODES, seed)
    for index in range(NODES):
        cluster.start(index)
    assert cluster.wait_converged(20.0) >= 0
    successes = Successes()
    cluster.observers.append(successes)
    (leader,) = cluster.leaders()
    job = JobPart(0, {"name": "job", "on_error": "continue"}, branches(size))
    return cluster, leader, SimulatedClient(cluster, "job", job, (leader + 1) % NODES), successes


def check_end(cluster, client):
    assert client.wait_final(100.0)
    assert (client.state, client.counts[:3]) == ("failed", [10, 6, 4])
    assert client.results[REPORT].outputs
    assert client.results[CLEAN_UP].outputs
    for leader in cluster.leaders():
        check_scheduler(cluster.hosts[leader].node.scheduler)


@pytest.mark.parametrize("size", [8, 200_000])
@pytest.mark.parametrize("after_s", [0.5, 1.2, 1.8, 2.4, 3.1, 3.7, 4.5])
def test_the_leader_is_lost_at_any_stage(after_s, size):
    cluster, leader, client, _ = started(f"lost {after_s}", size)
    assert not client.wait_final(after_s)
    cluster.kill(leader, power=True)
    check_end(cluster, client)


def test_a_new_leader_of_the_ended_job_runs_nothing_again():
    cluster, leader, client, successes = started("ended", 8)
    check_end(cluster, client)
    cluster.kill(leader, power=True)
    cluster.run_until(cluster.engine.now + 30.0)
    (leader,) = cluster.leaders()
    job = cluster.hosts[leader].node.scheduler.jobs[client.job]
    client.poll()
    assert (job.end.state(), job.counts()[:3]) == ("failed", [10, 6, 4])
    assert (successes.counts[REPORT], successes.counts[CLEAN_UP]) == (1, 1)
