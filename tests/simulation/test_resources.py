"""Counted resources in simulated meshes: one task at a time holds a unit, also when the leader changes."""

from __future__ import annotations

from sims.client import SimulatedClient, simulated_task
from sims.cluster import Cluster
from sims.mesh.settings import HostSpec, NodeSettings
from sims.mesh.trace import Trace
from sims.network import Network, NetworkConfig
from swarm.core.rng import Rng
from swarm.wire.job_part import JobPart, TaskOptions

GPU = TaskOptions(resources=(("gpu", 1),))


def mesh(*resources: tuple[str, ...]) -> Cluster:
    """Return a mesh that has not started, with hosts of four cores that have these resources."""
    specs = [
        HostSpec(name=f"n{index}", cores=4.0, resources=words, fitness=100 - index)
        for index, words in enumerate(resources)
    ]
    network = Network(NetworkConfig(), len(specs), Rng("resources"))
    return Cluster(specs, "resources", network, Trace(), NodeSettings())


def submitted(cluster: Cluster, name: str, count: int, host: int) -> SimulatedClient:
    """Return a client of a job of tasks of half a second that ask for a GPU each."""
    part = JobPart(0, {"name": name}, [simulated_task("t", 0.5, [8], [], True, GPU) for _ in range(count)])
    client = SimulatedClient(cluster, name, part, host)
    client.poll()
    return client


def holders(cluster: Cluster, host: int) -> int:
    """Return how many tasks run on a host."""
    return len([one for one in cluster.hosts[host].executors.values() if one.queue])


def test_two_jobs_and_two_leaders_give_a_unit_to_one_task_at_a_time() -> None:
    cluster = mesh((), (), (), ("gpu=2",))
    for index in range(4):
        cluster.start(index)
    assert cluster.wait_converged(20.0) >= 0
    (leader,) = cluster.leaders()
    assert leader != 3, "the one that computes stays"
    clients = [submitted(cluster, name, 8, 3) for name in ("one", "two")]
    most = 0
    for step in range(200):
        cluster.run_until(cluster.engine.now + 0.1)
        most = max(most, holders(cluster, 3))
        for client in clients:
            client.poll()
        if step == 12:
            cluster.kill(leader)
    assert most == 2, "as many as there are units, and no fewer"
    assert [client.state for client in clients] == ["done", "done"]
    assert cluster.hosts[3].runs == 16, "what ran when the leader died was adopted"


def test_a_job_says_what_it_waits_for_and_starts_when_a_node_has_it() -> None:
    cluster = mesh((), (), ("gpu=1",))
    for index in range(2):
        cluster.start(index)
    assert cluster.wait_converged(20.0) >= 0
    client = submitted(cluster, "one", 2, 0)
    cluster.run_until(cluster.engine.now + 2.0)
    client.poll()
    assert client.reason.endswith("it has 0 gpu of the 1 asked for")
    cluster.start(2)
    assert client.wait_final(20.0), client.reason
    assert cluster.hosts[2].runs == 2
