"""A job that fills a mesh is ordered and reported in pieces, at no cost to other jobs."""

from sims.client import SimulatedClient, simulated_task
from sims.cluster import simple_cluster
from swarm.wire.job_part import JobPart
from tests.costs.nodes import Counting

TASK_S = 0.09


def submit(cluster, name, count):
    tasks = [simulated_task(name, TASK_S, [8], [], is_kept=True) for _ in range(count)]
    client = SimulatedClient(cluster, name, JobPart(0, {"name": name}, tasks), follower(cluster))
    client.poll()
    return client


def follower(cluster):
    return (cluster.leaders()[0] + 1) % len(cluster.hosts)


def busy_mesh(cores):
    """Return three nodes in the middle of a job, and its client."""
    cluster = simple_cluster(3, "pieces", cores=cores)
    for index in range(3):
        cluster.start(index)
    cluster.run_until(5.0)
    client = submit(cluster, "large", 60 * int(cores))
    cluster.run_until(5.8)
    return cluster, client


def most_queued(cluster):
    return max([len(node.exec.attempts) for node in cluster.running()])


def test_a_small_mesh_queues_nothing_behind_tasks_as_long_as_its_window():
    cluster, _ = busy_mesh(4.0)
    assert most_queued(cluster) == 4


def test_a_slow_leader_keeps_a_large_mesh_busy():
    cluster, _ = busy_mesh(8.0)
    cluster.hosts[cluster.leaders()[0]].input_s = 0.004
    worker = cluster.hosts[follower(cluster)].node.exec
    before = worker.statistics()["done"]
    cluster.run_until(5.8 + 8 * TASK_S)
    assert worker.statistics()["done"] - before >= 0.95 * 8 * 8
    assert worker.batch_pause_s > TASK_S / 2


def test_another_job_does_not_wait_for_the_deep_queues():
    cluster, large = busy_mesh(8.0)
    assert most_queued(cluster) > 2 * 8
    small = submit(cluster, "small", 1)
    cluster.run_until(5.8 + 3 * TASK_S)
    assert cluster.hosts[cluster.leaders()[0]].node.scheduler.jobs[small.job].counters.done == 1
    large.wait_final(10.0)
    assert large.state == "done"


def test_delayed_reports_reach_the_next_leader():
    cluster, client = busy_mesh(8.0)
    leader = cluster.leaders()[0]
    cluster.kill(leader)
    client.wait_final(30.0)
    assert client.state == "done"
    assert sum([node.exec.statistics()["done"] for node in cluster.running()]) < 480


def run_wavefront(side, task_s):
    """Return the messages and seconds that a grid takes whose cells need their left and upper neighbours."""
    cluster = simple_cluster(3, "wavefront", cores=1.0)
    for index in range(3):
        cluster.start(index)
    cluster.run_until(5.0)
    tasks = []
    for index in range(side * side):
        inputs = [index - 1, 0] * (index % side > 0) + [index - side, 0] * (index >= side)
        tasks.append(simulated_task("cell", task_s, [20], inputs, is_kept=index == side * side - 1))
    cluster.observers.append(counting := Counting())
    client = SimulatedClient(cluster, "grid", JobPart(0, {"name": "grid"}, tasks), 0)
    client.wait_final(60.0, 0.005)
    assert client.state == "done"
    return counting.counts["messages"], cluster.engine.now - 5.0


def test_tiny_tasks_that_depend_on_each_other_share_pieces():
    messages, _ = run_wavefront(40, 0.0003)
    assert messages < 40 * 40 / 8


def test_longer_tasks_that_depend_on_each_other_use_all_nodes():
    _, took_s = run_wavefront(20, 0.01)
    assert took_s < 20 * 20 * 0.01 / 2
