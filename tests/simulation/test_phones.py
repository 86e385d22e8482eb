"""Phones are good guests: their sleep unseats no leader that stays, and mobile data carries no work."""

from __future__ import annotations

import pytest

from sims.client import SimulatedClient, simulated_task
from sims.cluster import Cluster
from sims.mesh.host import Host
from sims.mesh.observer import MESSAGE, Observer
from sims.mesh.settings import HostSpec, NodeSettings
from sims.mesh.trace import Trace
from sims.network import Network, NetworkConfig
from swarm.core.rng import Rng
from swarm.wire.job_part import JobPart
from tests.simulation.tree_job import tree_job

ON_MOBILE_DATA = {"metered": True, "no_copies": True}
ON_WIFI = dict.fromkeys(ON_MOBILE_DATA)
ARGUMENT_BYTES = 2000


def mesh(fitnesses, seed="guests"):
    """Return a formed mesh that host 0 leads."""
    specs = [HostSpec(name=f"n{index}", cores=1.0, fitness=one) for index, one in enumerate(fitnesses)]
    network = Network(NetworkConfig(), len(specs), Rng(f"{seed}:network"))
    cluster = Cluster(specs, seed, network, Trace(), NodeSettings())
    cluster.start(0)
    wait(cluster, 3.0)
    for index in range(1, len(specs)):
        cluster.start(index)
    assert cluster.wait_converged(20.0) >= 0
    wait(cluster, 3.0)
    assert cluster.leaders() == [0]
    return cluster


def wait(cluster, seconds):
    cluster.run_until(cluster.engine.now + seconds)


def ballots(cluster):
    return {node.election.ballot() for node in cluster.running()}


def sleep(cluster, hosts, seconds):
    for index in hosts:
        cluster.suspend(index, seconds)
    wait(cluster, seconds + 15.0)


def told_fitness(cluster, index):
    return cluster.hosts[0].node.gossip.member(cluster.hosts[index].node_id).facts["fitness"]


@pytest.mark.parametrize("seconds", [2.5, 5.0, 60.0])
@pytest.mark.parametrize(("boards", "phones"), [(1, 1), (1, 4), (2, 3), (2, 7)])
def test_phones_that_sleep_and_wake_together_unseat_no_board(boards, phones, seconds):
    cluster = mesh([116] * boards + [74] * phones)
    for index in range(boards, boards + phones):
        cluster.describe(index, {"platform": "android"})
    wait(cluster, 3.0)
    before = ballots(cluster)
    for _ in range(2):
        sleep(cluster, range(boards, boards + phones), seconds)
    assert (cluster.leaders(), ballots(cluster)) == ([0], before)


def test_laptops_that_have_slept_are_not_relied_on_until_they_have_stayed():
    cluster = mesh([108] + [202] * 4)
    for index in range(1, 5):
        sleep(cluster, [index], 20.0)
    before = ballots(cluster)
    sleep(cluster, range(1, 5), 20.0)
    assert (cluster.leaders(), ballots(cluster), told_fitness(cluster, 1)) == ([0], before, 50)
    wait(cluster, 2200.0)
    assert (cluster.leaders(), ballots(cluster), told_fitness(cluster, 1)) == ([0], before, 202)


def test_a_leader_that_most_of_its_equals_do_not_answer_still_steps_down():
    cluster = mesh([100] * 3 + [10] * 2)
    cluster.network.partition([[0], [1, 2, 3, 4]])
    wait(cluster, 4.2)
    assert cluster.leaders() in ([1], [2])


def test_phones_that_are_awake_keep_a_leader_whose_only_equal_is_lost():
    cluster = mesh([100] * 2 + [10] * 3)
    before = ballots(cluster)
    cluster.kill(1, power=True)
    wait(cluster, 30.0)
    assert (cluster.leaders(), ballots(cluster)) == ([0], before)


def test_phones_alone_elect_one_that_has_stayed():
    cluster = mesh([70] * 5)
    for index in (1, 2, 4):
        sleep(cluster, [index], 20.0)
    cluster.kill(0, power=True)
    wait(cluster, 2.0)
    assert cluster.leaders() == [3]


def test_a_sleeper_that_comes_back_as_a_leader_hands_over():
    cluster = mesh([100, 100, 100])
    sleep(cluster, [2], 20.0)
    cluster.network.partition([[0, 1], [2]])
    wait(cluster, 60.0)
    assert cluster.leaders() == [0, 2]
    cluster.network.heal()
    wait(cluster, 30.0)
    assert cluster.leaders() in ([0], [1])


class Bill(Observer):
    """Counts the bytes of messages to and from one host."""

    def __init__(self, index):
        self.index = index
        self.size = 0

    def on_input(self, host: Host, kind, source, payload, now):
        if kind == MESSAGE and self.index in (host.index, source):
            self.size += len(payload)


def switch(cluster, index, is_metered):
    cluster.describe(index, ON_MOBILE_DATA if is_metered else ON_WIFI)
    cluster.hold_back(index, "on mobile data" if is_metered else "", 60.0)


def bag(count):
    task = simulated_task("t", 0.2, [2000], [], True, is_random=True, argument_bytes=ARGUMENT_BYTES)
    return JobPart(0, {"name": "bag"}, [task] * count)


@pytest.mark.parametrize("phone", [0, 2], ids=["leader", "follower"])
def test_jobs_go_on_without_a_node_that_changes_to_mobile_data(phone):
    cluster = mesh([100] * 3)
    begun = SimulatedClient(cluster, "begun", bag(200), 1)
    assert not begun.wait_final(2.0)
    switch(cluster, phone, True)
    assert not begun.wait_final(2.0)
    cluster.observers.append(bill := Bill(phone))
    later = SimulatedClient(cluster, "later", bag(50), 1)
    assert begun.wait_final(50.0)
    assert later.wait_final(50.0)
    assert (len(begun.results), len(later.results)) == (200, 50)
    assert phone not in cluster.leaders()
    assert bill.size < 2 * ARGUMENT_BYTES
    switch(cluster, phone, False)
    again = SimulatedClient(cluster, "again", bag(50), 1)
    assert again.wait_final(50.0)
    assert cluster.hosts[phone].node_id in {one.node for one in again.results.values()}


def test_the_owner_of_a_node_on_mobile_data_can_submit_there():
    cluster = mesh([100] * 3)
    switch(cluster, 2, True)
    wait(cluster, 2.0)
    client = SimulatedClient(cluster, "own", tree_job(3, 1000), 2)
    assert client.wait_final(30.0)
    assert client.state == "done"
