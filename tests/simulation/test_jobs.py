"""Jobs on simulated meshes: they end with the right answer, whoever dies."""

from __future__ import annotations

import pytest

from sims.client import SimulatedClient, simulated_task
from sims.cluster import Cluster, simple_cluster
from sims.network import NetworkConfig
from swarm.exec.worker.pause import DRAINING, GOES_ON
from swarm.wire.job_part import JobPart, TaskOptions
from tests.audit import check_node
from tests.simulation.tree_job import LEVELS, result_digest, tree_job, undisturbed_digest

LIMIT_S = 120.0
SMALL, LARGE = 10, 200_000


def _mesh(count: int, seed: str = "jobs", cores: float = 1.0, loss: float = 0.0) -> Cluster:
    cluster = simple_cluster(count, seed, NetworkConfig(loss=loss), cores)
    for index in range(count):
        cluster.start(index)
    assert cluster.wait_converged(20.0) >= 0
    return cluster


def _run(cluster: Cluster, client: SimulatedClient) -> None:
    assert client.wait_final(LIMIT_S), f"{client.state} {client.counts} {client.reason} {client.refused}"
    for node in cluster.running():
        check_node(node)


def _bag(count: int, seconds: float = 0.0) -> JobPart:
    tasks = [simulated_task("same", seconds, [8], [], True) for _ in range(count)]
    return JobPart(0, {"name": "bag"}, tasks)


def test_ten_thousand_tasks_without_dependencies_each_run_once() -> None:
    cluster = _mesh(3)
    client = SimulatedClient(cluster, "bag", _bag(10_000, 0.001), 0)
    _run(cluster, client)
    assert client.state == "done"
    assert client.counts == [10_000, 10_000, 0, 0]
    assert len(client.results) == 10_000
    runs = [host.runs for host in cluster.hosts]
    assert sum(runs) == 10_000
    assert min(runs) > 2_000


def test_a_task_that_needs_a_whole_node_gets_one_on_a_busy_mesh() -> None:
    cluster = _mesh(2, cores=4.0)
    uneven = [simulated_task("same", 0.5 + index % 11 / 10, [8], [], True) for index in range(200)]
    SimulatedClient(cluster, "bag", JobPart(0, {"name": "bag"}, uneven), 0).attach(0)
    cluster.run_until(cluster.engine.now + 3.0)
    whole = simulated_task("whole", 1.0, [8], [], True, TaskOptions(cpus=4.0))
    client = SimulatedClient(cluster, "whole", JobPart(0, {"name": "whole"}, [whole]), 1)
    assert client.wait_final(6.0), "the bag alone takes 25 s"
    assert client.state == "done"


def test_what_follows_goes_to_the_large_input_that_is_finished() -> None:
    """Rain's scenario of a big object and a small one that is made meanwhile."""
    cluster = _mesh(2)
    here, there = TaskOptions(tags=("node=n0",)), TaskOptions(tags=("node=n1",))
    tasks = [
        simulated_task("join", 0.001, [8], []),
        simulated_task("big", 0.5, [500_000_000], [], options=here),
        simulated_task("early", 1.0, [8], [0, 0], options=there),
        simulated_task("small", 1.0, [8], [2, 0], options=there),
        simulated_task("join", 0.001, [8], [1, 0, 3, 0], True),
    ]
    client = SimulatedClient(cluster, "join", JobPart(0, {"name": "join"}, tasks), 0)
    begin = cluster.engine.now
    _run(cluster, client)
    assert client.state == "done"
    assert cluster.engine.now - begin < 10.0, "moving the large input takes 40 s"


def test_a_chain_of_a_thousand_stays_on_one_node() -> None:
    cluster = _mesh(3)
    links = [
        simulated_task("link", 0.001, [8], [index - 1, 0] if index else [], index == 999)
        for index in range(1000)
    ]
    client = SimulatedClient(cluster, "chain", JobPart(0, {"name": "chain"}, links), 1)
    _run(cluster, client)
    assert client.state == "done"
    assert sorted(host.runs for host in cluster.hosts) == [0, 0, 1000]


@pytest.mark.parametrize("size", [SMALL, LARGE])
def test_a_chain_of_tiny_tasks_ends_with_the_same_answer_whoever_dies(size: int) -> None:
    links = [
        simulated_task("link", 0.002, [size], [index - 1, 0] if index else [], index == 149)
        for index in range(150)
    ]
    digests = set()
    for victims in ([], [0], [1], [2]):
        cluster = _mesh(3)
        client = SimulatedClient(cluster, "chain", JobPart(0, {"name": "chain"}, links), 1)
        while sum(host.runs for host in cluster.hosts) < 50:
            client.poll()
            cluster.run_until(cluster.engine.now + 0.02)
        assert sum(node.exec.statistics()["given_ahead"] for node in cluster.running()) > 0
        for victim in victims:
            cluster.kill(victim, False)
        _run(cluster, client)
        assert client.state == "done"
        digests.add(result_digest(client))
    assert len(digests) == 1


def test_an_acknowledgement_names_the_three_nodes_that_keep_the_job() -> None:
    cluster = _mesh(5)
    client = SimulatedClient(cluster, "kept", tree_job(LEVELS, SMALL), 0)
    _run(cluster, client)
    assert len(client.accepted) == 3
    assert client.accepted[0] == "n0"
    keepers = [host for host in cluster.hosts if host.spec.name in client.accepted]
    for host in keepers:
        assert host.disk.row("parts", client.job + bytes(4)) is not None


@pytest.mark.gate
@pytest.mark.parametrize("size", [SMALL, LARGE])
@pytest.mark.parametrize("victim", ["worker", "leader", "attached"])
@pytest.mark.parametrize("power", [False, True])
def test_whoever_dies_the_job_ends_with_the_same_answer(victim: str, size: int, power: bool) -> None:
    cluster = _mesh(4)
    leader = cluster.leaders()[0]
    client = SimulatedClient(cluster, "job", tree_job(LEVELS, size), (leader + 1) % 4)
    client.poll()
    cluster.run_until(cluster.engine.now + 0.3)
    client.poll()
    assert client.accepted
    assert client.counts[1] < client.counts[0]
    cluster.kill({"worker": (leader + 2) % 4, "leader": leader, "attached": (leader + 1) % 4}[victim], power)
    _run(cluster, client)
    assert client.state == "done"
    assert result_digest(client) == undisturbed_digest(size)


def test_a_mesh_that_loses_its_power_goes_on_where_it_was() -> None:
    cluster = _mesh(3)
    client = SimulatedClient(cluster, "job", tree_job(LEVELS, SMALL), 0)
    for _ in range(6):
        client.poll()
        cluster.run_until(cluster.engine.now + 0.1)
    assert client.accepted
    assert not client.is_final()
    for index in range(3):
        cluster.kill(index, power=True)
    for index in (2, 0, 1):
        cluster.start(index)
        cluster.run_until(cluster.engine.now + 0.5)
    _run(cluster, client)
    assert result_digest(client) == undisturbed_digest(SMALL)


def test_one_of_the_keepers_is_enough_to_bring_a_job_back() -> None:
    cluster = _mesh(5)
    client = SimulatedClient(cluster, "job", tree_job(LEVELS, SMALL), 0)
    client.poll()
    cluster.run_until(cluster.engine.now + 0.3)
    client.poll()
    keepers = [host.index for host in cluster.hosts if host.spec.name in client.accepted]
    for index in range(5):
        cluster.kill(index, power=True)
    cluster.run_until(cluster.engine.now + 5.0)
    cluster.start(keepers[-1])
    _run(cluster, client)
    assert result_digest(client) == undisturbed_digest(SMALL)


def test_both_sides_of_a_cut_finish_and_agree_when_it_heals() -> None:
    cluster = _mesh(4, cores=2.0)
    client = SimulatedClient(cluster, "job", tree_job(LEVELS, LARGE), 0)
    client.poll()
    cluster.run_until(cluster.engine.now + 0.3)
    cluster.network.partition([[0, 1], [2, 3]])
    cluster.cut_links()
    cluster.run_until(cluster.engine.now + 20.0)
    cluster.network.heal()
    _run(cluster, client)
    assert cluster.wait_converged(20.0) >= 0
    assert result_digest(client) == undisturbed_digest(LARGE)


def test_a_fifth_of_the_datagrams_lost_changes_nothing() -> None:
    cluster = _mesh(4, loss=0.2)
    client = SimulatedClient(cluster, "job", tree_job(LEVELS, LARGE), 0)
    _run(cluster, client)
    assert result_digest(client) == undisturbed_digest(LARGE)


def test_a_leader_that_says_goodbye_hands_over() -> None:
    cluster = _mesh(4)
    leader = cluster.leaders()[0]
    client = SimulatedClient(cluster, "job", tree_job(LEVELS, SMALL), (leader + 1) % 4)
    client.poll()
    cluster.run_until(cluster.engine.now + 0.3)
    cluster.leave(leader)
    _run(cluster, client)
    assert result_digest(client) == undisturbed_digest(SMALL)


def test_a_failing_task_fails_its_job_and_names_itself() -> None:
    cluster = _mesh(2)
    tasks = [
        simulated_task("good", 0.01, [8], []),
        simulated_task("bad", 0.01, [8], [0, 0], fails=True),
        simulated_task("never", 0.01, [8], [1, 0], True),
    ]
    client = SimulatedClient(cluster, "fails", JobPart(0, {"name": "fails"}, tasks), 0)
    _run(cluster, client)
    assert client.state == "failed"
    assert "bad" in client.reason
    assert client.results[1].failure is not None


def test_retries_are_used_up_before_a_task_fails() -> None:
    cluster = _mesh(2)
    options = TaskOptions(retries=2)
    task = simulated_task("bad", 0.01, [8], [], True, options, fails=True)
    client = SimulatedClient(cluster, "retries", JobPart(0, {"name": "retries"}, [task]), 0)
    _run(cluster, client)
    assert client.state == "failed"
    assert client.attempts == 3
    assert sum(host.runs for host in cluster.hosts) == 3


def test_what_no_node_can_run_waits_and_says_why() -> None:
    cluster = _mesh(2)
    task = simulated_task("wide", 0.01, [8], [], True, TaskOptions(cpus=64.0))
    client = SimulatedClient(cluster, "wide", JobPart(0, {"name": "wide"}, [task]), 0)
    assert not client.wait_final(2.0)
    assert "64" in client.reason
    assert client.counts[3] == 0


def test_a_newcomer_starts_on_a_full_mesh() -> None:
    cluster = _mesh(2)
    first = SimulatedClient(cluster, "first", _bag(500, 0.2), 0)
    first.poll()
    cluster.run_until(cluster.engine.now + 2.0)
    second = SimulatedClient(cluster, "second", _bag(4, 0.2), 1)
    begin = cluster.engine.now
    _run(cluster, second)
    assert cluster.engine.now - begin < 10.0
    assert not first.is_final()


def test_who_drains_has_told_only_when_its_clients_know_the_end() -> None:
    """The leader died while the task ran, so nobody could be told when it ended."""
    cluster = _mesh(2)
    (leader,) = cluster.leaders()
    other = 1 - leader
    here = TaskOptions(cpus=1.0, tags=(f"node=n{other}",))
    job = JobPart(0, {"name": "one"}, [simulated_task("one", 0.6, [8], [], True, here)])
    client = SimulatedClient(cluster, "one", job, other)
    client.poll()
    cluster.run_until(cluster.engine.now + 0.3)
    cluster.kill(leader, power=True)
    node = cluster.hosts[other].node
    assert node is not None
    node.hold_back(DRAINING, GOES_ON, cluster.hosts[other].now(cluster.engine.now))
    while not node.status()["is_idle"]:
        cluster.run_until(cluster.engine.now + 0.01)
    assert not node.status()["has_told"]
    while not node.status()["has_told"]:
        cluster.run_until(cluster.engine.now + 0.01)
    client.poll()
    assert client.state == "done"


def test_who_is_about_to_leave_is_no_keeper_of_new_jobs() -> None:
    cluster = _mesh(5)
    (leader,) = cluster.leaders()
    leaving = [(leader + 1) % 5, (leader + 2) % 5]
    for index in leaving:
        cluster.hold_back(index, DRAINING, GOES_ON)
    cluster.run_until(cluster.engine.now + 3.0)
    for number in range(10):
        client = SimulatedClient(cluster, f"kept-{number}", _bag(1), leader)
        _run(cluster, client)
        assert len(client.accepted) == 3
        assert not {f"n{index}" for index in leaving} & set(client.accepted)
