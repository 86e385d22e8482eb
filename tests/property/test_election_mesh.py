"""Whole meshes of elections under faults: safety all along, then one leader known to all."""

from __future__ import annotations

import statistics

import pytest

from swarm.core.ids import NO_NODE
from swarm.core.rng import Rng
from tests.property.election_mesh import (
    ElectionMesh,
    changes_after,
    cut_loose,
    new_mesh,
)

pytestmark = pytest.mark.slow

FAULTY_S = 40.0


def run_with_faults(seed: int) -> ElectionMesh:
    """Run a mesh of 1 to 7 nodes through random faults and then through their end."""
    rng = Rng(f"faults:{seed}")
    count = [1, 2, 3, 3, 4, 5, 5, 7][rng.below(8)]
    mesh = ElectionMesh(str(seed), count, loss=rng.choose([0.0, 0.05, 0.2, 0.4]))
    for index in range(count):
        mesh.run(rng.uniform(0.0, 1.0))
        mesh.start(index)
    while mesh.now < FAULTY_S:
        mesh.run(rng.uniform(0.2, 4.0))
        mesh.end_some_faults(rng)
        cut_loose(mesh, rng)
    mesh.recover()
    return mesh


@pytest.mark.parametrize("batch", range(12))
def test_faults_never_break_safety_and_heal_within_ten_seconds(batch: int) -> None:
    for seed in range(batch * 20, batch * 20 + 20):
        mesh = run_with_faults(seed)
        mesh.run(5.0)  # a lease that was about to end when all was healed may still end
        mesh.run_until_agreed(5.0)
        leader = mesh.agreed()
        settled_at = mesh.now
        mesh.run(10.0)
        assert mesh.agreed() == leader, f"seed {seed}"
        assert [change[2] for change in changes_after(mesh, settled_at)] == [], f"seed {seed}"


@pytest.mark.parametrize("count", [1, 2, 3, 5])
def test_nodes_started_together_have_a_leader_within_two_seconds(count: int) -> None:
    for seed in range(20):
        mesh = new_mesh(f"start:{seed}", count)
        assert mesh.now <= 2.0
        if count > 1:
            assert mesh.agreed() == 0, "the fittest leads"


@pytest.mark.parametrize("count", [2, 3, 5])
def test_quiet_minutes_at_twenty_percent_loss_change_nothing(count: int) -> None:
    for seed in range(4):
        mesh = new_mesh(f"quiet:{seed}", count, loss=0.2)
        mesh.run(10.0)
        settled_at = mesh.now
        mesh.run(150.0)
        assert changes_after(mesh, settled_at) == []


@pytest.mark.parametrize("count", [3, 5, 7])
def test_a_constant_bridge_changes_nothing(count: int) -> None:
    for seed in range(6):
        mesh = new_mesh(f"bridge:{seed}", count)
        left = list(range((count - 1) // 2))
        mesh.split(left, bridge=count - 1)
        mesh.run(20.0)
        settled_at = mesh.now
        mesh.run(100.0)
        assert len(mesh.leaders()) == 1
        leader = mesh.nodes[mesh.leaders()[0]]
        told = [change[2:] for change in changes_after(mesh, settled_at) if change[2] != NO_NODE]
        assert [change for change in told if change != (leader.node_id, leader.fence)] == []


def failover_times(count: int, runs: int) -> list[float]:
    """Return how long all survivors of a killed leader took to agree on another, for each run."""
    times: list[float] = []
    for seed in range(runs):
        mesh = new_mesh(f"failover:{seed}", count)
        mesh.run(2.0 + mesh.rng.unit())
        mesh.crash(mesh.agreed())
        times.append(mesh.run_until_agreed(10.0))
    return times


@pytest.mark.parametrize("count", [3, 5])
def test_failover_takes_less_than_a_second_and_a_half(count: int) -> None:
    times = failover_times(count, 40)
    assert statistics.median(times) <= 1.5
    assert max(times) <= 4.0


def test_failover_under_loss_is_bounded() -> None:
    for seed in range(20):
        mesh = new_mesh(f"failover under loss:{seed}", 5, loss=0.2)
        mesh.run(2.0 + mesh.rng.unit())
        mesh.crash(mesh.agreed())
        assert mesh.run_until_agreed(10.0) <= 5.0


@pytest.mark.parametrize("count", [2, 3, 5])
def test_a_lone_survivor_leads(count: int) -> None:
    for seed in range(10):
        mesh = new_mesh(f"survivor:{seed}", count)
        survivor = mesh.rng.below(count)
        mesh.run(mesh.rng.unit())
        for index in range(count):
            if index != survivor:
                mesh.crash(index)
        before = len(mesh.leaderships)
        mesh.run(8.0)
        assert mesh.agreed() == survivor
        assert len(mesh.leaderships) > before, "who lost its electorate leads under a new ballot"


def test_an_incumbent_that_keeps_most_of_its_electorate_goes_on() -> None:
    for seed in range(10):
        mesh = new_mesh(f"incumbent:{seed}", 5)
        leader = mesh.agreed()
        settled_at = mesh.now
        for victim in [index for index in range(5) if index != leader][:3]:
            mesh.run(8.0)
            mesh.crash(victim)
        mesh.run(8.0)
        assert mesh.agreed() == leader
        assert changes_after(mesh, settled_at) == [], "a council that shrinks slowly keeps its leader"


def test_two_meshes_that_meet_end_with_one_leader() -> None:
    for seed in range(20):
        mesh = ElectionMesh(f"meet:{seed}", 6)
        mesh.split([0, 2, 4])
        for index in range(6):
            mesh.start(index)
        mesh.run(5.0)
        assert len(mesh.leaders()) == 2
        mesh.heal()
        assert mesh.run_until_agreed(5.0) <= 5.0
        settled_at = mesh.now
        mesh.run(20.0)
        assert changes_after(mesh, settled_at) == []


def test_both_sides_of_a_cut_go_on_and_become_one() -> None:
    for seed in range(20):
        mesh = new_mesh(f"cut:{seed}", 5)
        mesh.split([0, 1])
        mesh.run(12.0)
        assert len(mesh.leaders()) == 2
        mesh.heal()
        mesh.run_until_agreed(5.0)


def test_a_graceful_stop_hands_over_within_half_a_second() -> None:
    for seed in range(20):
        mesh = new_mesh(f"resign:{seed}", 3)
        mesh.run(1.0)
        leader = mesh.agreed()
        mesh.resign(leader)
        mesh.run_until_agreed(0.5)
        assert mesh.agreed() == (1 if leader == 0 else 0), "the fittest other leads"


def test_a_leader_that_restarts_faster_than_it_is_missed_does_not_leave_the_mesh_without() -> None:
    for seed in range(20):
        mesh = new_mesh(f"fast restart:{seed}", 3)
        mesh.run(1.0)
        leader = mesh.agreed()
        mesh.crash(leader)
        mesh.run(0.05)
        mesh.start(leader)
        assert mesh.agreed() == -1
        assert mesh.run_until_agreed(4.0) <= 4.0


def test_a_sleeper_that_wakes_does_not_lead_on() -> None:
    for seed in range(20):
        mesh = new_mesh(f"sleeper:{seed}", 3)
        mesh.run(1.0)
        leader = mesh.agreed()
        mesh.sleep(leader)
        mesh.run(30.0)
        awake = mesh.agreed()
        assert awake not in (-1, leader)
        mesh.wake(leader)
        assert mesh.leaders() == [awake]
        assert mesh.run_until_agreed(2.0) <= 2.0
        assert mesh.agreed() == awake


def test_members_outside_the_council_follow_and_never_stand() -> None:
    mesh = new_mesh("large", 12)
    mesh.run(5.0)
    for index in range(5, 12):
        election = mesh.nodes[index].election
        assert election is not None
        assert election.statistics()["rounds_started"] == 0
        assert election.leader() == mesh.nodes[mesh.agreed()].node_id


def test_a_leaderless_side_is_quiet() -> None:
    """Two of five cannot elect while the dead still count, and must not flood the network trying."""
    mesh = new_mesh("quiet side", 5)
    for index in range(3):
        mesh.crash(index)
    mesh.run(2.0)
    before = mesh.packet_count
    mesh.run(1.5)
    assert mesh.packet_count - before <= 120


def test_a_seed_reproduces_a_run() -> None:
    assert run_with_faults(5).history == run_with_faults(5).history
