"""A disk that hangs holds up only its own node, and slow disks hold up only writes."""

from __future__ import annotations

import pytest

from sims.client import SimulatedClient
from sims.cluster import Cluster, simple_cluster
from sims.file_client import FileClient
from sims.mesh.observer import Observer
from sims.mesh.settings import NodeSettings
from sims.network import NetworkConfig
from swarm.core.effects import Notify
from tests.audit import check_node
from tests.simulation.tree_job import LEVELS, result_digest, tree_job, undisturbed_digest

STUCK_S = 30.0
DONE_WITHIN_S = 20.0
"""A job of these takes seconds; a mesh that waits for the disk takes longer than this."""


def mesh(count: int, seed: str) -> Cluster:
    cluster = simple_cluster(count, seed, NetworkConfig())
    for index in range(count):
        cluster.start(index)
    assert cluster.wait_converged(20.0) >= 0
    return cluster


@pytest.mark.parametrize("is_leader", [False, True])
def test_jobs_go_on_while_the_disk_of_one_council_member_is_stuck(is_leader: bool) -> None:
    count = 4
    cluster = mesh(count, f"stuck:{is_leader}")
    leader = cluster.leaders()[0]
    stuck = leader if is_leader else (leader + 1) % count
    entry = (leader + 2) % count
    before = SimulatedClient(cluster, "job", tree_job(LEVELS, 1000), entry)
    before.poll()
    cluster.run_until(cluster.engine.now + 0.2)
    cluster.hosts[stuck].stick_disk(cluster.engine.now + STUCK_S)
    began = cluster.engine.now
    during = SimulatedClient(cluster, "during", tree_job(LEVELS, 1000), entry)
    during.poll()
    for client in (before, during):
        assert client.wait_final(DONE_WITHIN_S), f"{client.state} {client.counts}"
    assert result_digest(before) == undisturbed_digest(1000)
    assert cluster.engine.now < began + STUCK_S, "the disk is stuck to the end"
    cluster.run_until(began + STUCK_S)
    assert cluster.wait_converged(20.0) >= 0, "it is one of them again"
    for node in cluster.running():
        check_node(node)


def slow_mesh(count, sync_s, quorum="available"):
    cluster = simple_cluster(count, "slow", settings=NodeSettings(quorum=quorum))
    for index in range(count):
        cluster.start(index)
    cluster.run_until(10.0)
    for host in cluster.hosts:
        host.slow_sync_s = sync_s
    return cluster


@pytest.mark.parametrize("count", [3, 5])
@pytest.mark.parametrize(
    ("quorum", "sync_s", "limit_s"),
    [("available", 1.0, 6.0), ("available", 3.0, 20.0), ("available", 6.0, 120.0), ("strict", 1.0, 20.0)],
)
def test_a_leader_is_elected_on_slow_disks(count, quorum, sync_s, limit_s):
    cluster = slow_mesh(count, (sync_s, sync_s), quorum)
    cluster.kill(cluster.leaders()[0])
    assert cluster.wait_converged(limit_s) >= 0


@pytest.mark.parametrize("quorum", ["available", "strict"])
def test_writes_to_slow_disks_cost_neither_the_leadership_nor_copies(quorum):
    cluster, events = slow_mesh(3, (0.05, 3.0), quorum), set()

    class Events(Observer):
        def on_effects(self, host, effects, now):
            events.update(one.event for one in effects if isinstance(one, Notify))

    cluster.observers.append(Events())
    writer, ballot = FileClient(cluster, "writer", 0), cluster.running()[0].election.ballot()
    for number in range(20):
        writer.write([f"/{number}"])
        writer.wait()
    assert len(writer.written) == 20
    assert {node.election.ballot() for node in cluster.running()} == {ballot}
    assert not events & {"few_copies", "member_suspect"}


@pytest.mark.parametrize("seed", ["a", "b"])
def test_overloaded_nodes_elect_a_leader_behind_a_cut_that_multicast_crosses(seed):
    cluster = simple_cluster(3, seed)
    for index in range(3):
        cluster.start(index)
    cluster.run_until(5.0)
    others = sorted({0, 1, 2} - set(cluster.leaders()))
    cluster.network.partition([cluster.leaders(), others], passes_multicast=True)
    for index in range(3):
        cluster.set_pace(index, 0.05)
    while not set(cluster.leaders()) & set(others):
        assert cluster.engine.now < 20.0
        cluster.run_until(cluster.engine.now + 0.5)
