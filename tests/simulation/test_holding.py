"""An owner takes a machine back in mid job: the job ends elsewhere, and the node does not count as lost."""

from __future__ import annotations

from sims.client import SimulatedClient, simulated_task
from sims.cluster import Cluster, simple_cluster
from sims.network import NetworkConfig
from swarm.wire.job_part import JobPart, TaskOptions

NODES = 3
FROZEN_S = 5.0


def mesh(seed: str) -> Cluster:
    cluster = simple_cluster(NODES, seed, NetworkConfig())
    for index in range(NODES):
        cluster.start(index)
    assert cluster.wait_converged(20.0) >= 0
    return cluster


def begin(cluster: Cluster, count: int, seconds: float, tag: str = "") -> SimulatedClient:
    options = TaskOptions(cpus=1.0, tags=(tag,) if tag else ())
    tasks = [simulated_task("t", seconds, [10], [], True, options) for _ in range(count)]
    client = SimulatedClient(cluster, "owned", JobPart(0, {"name": "owned"}, tasks), cluster.leaders()[0])
    client.poll()
    return client


def pass_time(cluster: Cluster, seconds: float) -> None:
    cluster.run_until(cluster.engine.now + seconds)


def row_of(cluster: Cluster, index: int) -> dict[str, object]:
    node = cluster.hosts[cluster.leaders()[0]].node
    assert node is not None
    rows = [row for row in node.node_rows() if isinstance(row, dict) and row["name"] == f"n{index}"]
    assert len(rows) == 1
    return rows[0]


def test_a_job_ends_elsewhere_when_a_node_is_held_back() -> None:
    for held_is_leader in (False, True):
        cluster = mesh(f"held-{held_is_leader}")
        (leader,) = cluster.leaders()
        held = leader if held_is_leader else (leader + 1) % NODES
        client = begin(cluster, 6, 10.0)
        pass_time(cluster, 2.0)
        assert [len(host.executors) for host in cluster.hosts] == [1] * NODES
        runs = cluster.hosts[held].runs
        cluster.hold_back(held, "on battery", FROZEN_S)
        pass_time(cluster, 1.0)
        assert (row_of(cluster, held)["state"], row_of(cluster, held)["reason"]) == ("alive", "on battery")
        assert client.wait_final(60.0)
        assert (client.state, client.counts[2]) == ("done", 0)
        assert cluster.hosts[held].runs == runs, "nothing ended there"
        assert cluster.leaders() == [leader]


def test_a_short_pause_costs_no_work() -> None:
    cluster = mesh("short")
    held = (cluster.leaders()[0] + 1) % NODES
    client = begin(cluster, 1, 10.0, f"node=n{held}")
    pass_time(cluster, 2.0)
    cluster.hold_back(held, "other programs are busy", 60.0)
    pass_time(cluster, 30.0)
    assert not client.is_final()
    cluster.hold_back(held, "", 60.0)
    pass_time(cluster, 7.0)
    assert not client.is_final(), "eight seconds of work were left"
    assert client.wait_final(3.0)
    assert (client.state, cluster.hosts[held].runs) == ("done", 1)


def test_who_waits_for_a_held_node_is_told_why_and_goes_on_after_it() -> None:
    cluster = mesh("waits")
    held = (cluster.leaders()[0] + 1) % NODES
    cluster.hold_back(held, "paused by its owner", 0.0)
    pass_time(cluster, 2.0)
    client = begin(cluster, 1, 1.0, f"node=n{held}")
    pass_time(cluster, 5.0)
    node = cluster.hosts[cluster.leaders()[0]].node
    assert node is not None
    (job,) = node.scheduler.jobs.values()
    assert job.pause.reason == "waiting: 1 of 3 nodes fit but are unavailable (paused by its owner)"
    assert not client.is_final()
    cluster.hold_back(held, "", 0.0)
    assert client.wait_final(10.0)
    assert client.state == "done"


def test_orders_for_a_held_node_do_not_go_back_and_forth() -> None:
    cluster = mesh("storm")
    (leader,) = cluster.leaders()
    client = begin(cluster, 40, 1.0)
    pass_time(cluster, 2.0)
    held = cluster.hosts[(leader + 1) % NODES]
    assert held.node is not None
    cluster.hold_back(held.index, "on battery", 0.0)
    assert client.wait_final(120.0)
    assert client.state == "done"
    assert held.node.exec.statistics()["returned"] < 100
