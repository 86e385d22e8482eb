"""A lost node costs few finished tasks, and a mesh that loses none pays nothing for that."""

from collections import Counter

import pytest

from sims.client import SimulatedClient, simulated_task
from sims.cluster import simple_cluster
from sims.mesh.observer import Observer
from swarm.wire.job_part import JobPart, TaskOptions

NODES = 4
SIZE = 200_000


class Runs(Observer):
    def __init__(self):
        self.done, self.copies = Counter(), []

    def on_task(self, host, task, begin_s, end_s, how):
        self.done[task.task] += how == "done"

    def on_copied(self, host, name, failed, is_here, now):
        self.copies.append(name[1])


def formed(seed):
    cluster, runs = simple_cluster(NODES, seed), Runs()
    for index in range(NODES):
        cluster.start(index)
    assert cluster.wait_converged(20.0) >= 0
    cluster.observers.append(runs)
    return cluster, runs


def submit(cluster, tasks, host):
    return SimulatedClient(cluster, "job", JobPart(0, {"name": "job"}, tasks), host)


def run_until_done(cluster, client, runs, count):
    while runs.done.total() < count:
        assert cluster.engine.now < 500
        cluster.run_until(cluster.engine.now + 0.1)
        client.poll()


def chain(length, size, node):
    """A chain on one node; its last task has a small result."""
    pinned = TaskOptions(tags=(f"node=n{node}",))
    links = [
        simulated_task("link", 2.0, [size], [at - 1, 0] if at else [], False, pinned) for at in range(length)
    ]
    return [*links, simulated_task("end", 2.0, [8], [length - 1, 0], True, pinned)]


def ring(steps):
    """In each step, each of `NODES` chains of two tasks needs two results of the step before."""
    tasks = []
    for step in range(steps):
        first = len(tasks) - NODES
        for place in range(NODES):
            inputs = [first + place, 0, first + (place + 1) % NODES, 0] if step else []
            tasks.append(simulated_task("mix", 1.0, [SIZE], inputs))
        for place in range(NODES):
            tasks.append(simulated_task("refine", 1.0, [SIZE], [first + NODES + place, 0], step == steps - 1))
    return tasks


def lose_for_a_while(cluster, index):
    cluster.kill(index, power=True)
    cluster.run_until(cluster.engine.now + 20.0)
    cluster.start(index)
    cluster.run_until(cluster.engine.now + 5.0)


@pytest.mark.parametrize(
    ("has_lost", "size", "is_copied"), [(False, SIZE, False), (True, SIZE, True), (True, 10**9, False)]
)
def test_a_result_is_copied_only_where_that_is_cheaper_than_the_risk(has_lost, size, is_copied):
    cluster, runs = formed("copies")
    other = (cluster.leaders()[0] + 1) % NODES
    if has_lost:
        lose_for_a_while(cluster, other)
    assert submit(cluster, chain(12, size, other), 0).wait_final(100.0)
    assert (11 in runs.copies, bool(runs.copies)) == (is_copied, is_copied)


def test_under_the_next_leader_a_second_loss_costs_no_finished_task():
    cluster, runs = formed("heir")
    (leader,) = cluster.leaders()
    flaky, entry = (leader + 1) % NODES, (leader + 2) % NODES
    lose_for_a_while(cluster, flaky)
    cluster.kill(leader, power=True)
    client = submit(cluster, chain(16, SIZE, flaky), entry)
    run_until_done(cluster, client, runs, 12)
    cluster.run_until(cluster.engine.now + 1.5)
    lose_for_a_while(cluster, flaky)
    assert client.wait_final(100.0)
    assert (client.state, max(runs.done.values())) == ("done", 1)


@pytest.mark.parametrize("is_leader", [False, True])
def test_the_first_loss_repeats_only_tasks_whose_only_copy_was_there(is_leader):
    cluster, runs = formed("first")
    victim = (cluster.leaders()[0] + (not is_leader)) % NODES
    client = submit(cluster, ring(8), (victim + 2) % NODES)
    run_until_done(cluster, client, runs, 11 * NODES)
    cluster.kill(victim, power=True)
    surviving = {name[1] for host in cluster.hosts if host.node for name in host.store}
    assert client.wait_final(100.0)
    repeated = {task for task, count in runs.done.items() if count > 1}
    assert client.state == "done"
    assert 0 < len(repeated) <= NODES
    assert not repeated & surviving
    cluster.run_until(cluster.engine.now + 1.0)
    assert min([name[1] for host in cluster.hosts if host.node for name in host.store]) == 15 * NODES
