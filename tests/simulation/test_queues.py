"""Short tasks with data are queued ahead on the nodes, which forward their values to each other."""

import pytest

from sims.client import SimulatedClient, simulated_task
from sims.cluster import simple_cluster
from sims.soak import run_seeds
from swarm.wire.job_part import JobPart
from tests.costs.nodes import Counting

WIDTH, ROUNDS, TASK_S = 12, 40, 0.02
COUNT = WIDTH * ROUNDS


def start_stencil(size_bytes=100_000, is_random=False):
    cluster = simple_cluster(3, "queues", cores=1.0)
    for index in range(3):
        cluster.start(index)
    cluster.run_until(5.0)
    tasks = []
    for at in range(COUNT):
        near = range(max(at % WIDTH - 1, 0), min(at % WIDTH + 2, WIDTH)) if at >= WIDTH else ()
        inputs = [number for column in near for number in ((at // WIDTH - 1) * WIDTH + column, 0)]
        is_last = at >= COUNT - WIDTH
        sizes = [8 if is_last else size_bytes]
        tasks.append(simulated_task("step", TASK_S, sizes, inputs, is_kept=is_last, is_random=is_random))
    cluster.observers.append(counting := Counting())
    client = SimulatedClient(cluster, "stencil", JobPart(0, {"name": "stencil"}, tasks), cluster.leaders()[0])
    client.poll()
    return cluster, client, counting.counts


def finish(cluster, client):
    """Return the counters of the nodes' workers, and the seconds since the job began."""
    client.wait_final(120.0, 0.01)
    assert client.state == "done"
    counters = [node.exec.statistics() for node in cluster.running()]
    return {name: sum(one[name] for one in counters) for name in counters[0]}, cluster.engine.now - 5.0


def test_nodes_follow_the_plan_with_few_messages():
    cluster, client, counts = start_stencil()
    totals, took_s = finish(cluster, client)
    assert (totals["done"], totals["returned"]) == (COUNT, 0)
    assert totals["fetches"] < COUNT / 20
    assert counts["messages"] < COUNT
    assert took_s < 1.35 * COUNT * TASK_S / 3


def test_large_values_are_fetched():
    totals, _ = finish(*start_stencil(size_bytes=20_000_000)[:2])
    assert (totals["done"], totals["returned"]) == (COUNT, 0)


@pytest.mark.parametrize("is_random", [False, True])
@pytest.mark.parametrize("is_leader", [False, True])
def test_the_job_survives_a_node_that_forwards(is_leader, is_random):
    cluster, client, _ = start_stencil(is_random=is_random)
    cluster.run_until(6.5)
    assert max(len(node.exec.attempts) for node in cluster.running()) > 10
    cluster.kill((cluster.leaders()[0] + (not is_leader)) % 3, power=True)
    totals, _ = finish(cluster, client)
    assert totals["attempts_now"] == 0


def test_a_reader_whose_value_does_not_come_is_given_back_and_fetches_it():
    cluster, client, _ = start_stencil()
    cluster.run_until(6.0)
    for host in cluster.hosts:
        host.is_full = True
    cluster.run_until(6.2)
    for host in cluster.hosts:
        host.is_full = False
    totals, _ = finish(cluster, client)
    assert totals["returned"] > 0
    assert totals["fetches"] > 0


@pytest.mark.parametrize("seed", [199, 273])
def test_a_second_job_beside_deep_queues_is_not_given_and_taken_back_without_end(seed):
    (verdict,) = run_seeds("queues", [seed])
    assert not verdict.checker, verdict.text
