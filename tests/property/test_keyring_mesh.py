"""Keyrings of a whole mesh: whatever happens in a rotation, nobody is lost; who is thrown out stays out."""

from __future__ import annotations

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from sims.keys.invariants import check_keyring
from sims.keys.mesh import FOUNDING, KeyringMesh, fingerprint_of
from swarm.core.errors import LocalProtocolError
from swarm.gossip.keyring.config import KNOWN_COUNT_MAX, KeyringConfig
from swarm.gossip.keyring.effects import ExchangeKeys, SendBeacon
from swarm.gossip.table.members import Member

OLD = fingerprint_of(FOUNDING)


def test_everybody_goes_over_and_is_heard_all_the_time() -> None:
    mesh = KeyringMesh(20)
    new = mesh.rotate(0)
    while not mesh.is_done():
        mesh.run(0.5)
        assert mesh.is_whole()
        assert mesh.now < 1100
    assert mesh.seals() == [new] * 20
    assert all(host.returning() == [OLD] for host in mesh.hosts)


def test_who_slept_through_it_comes_back() -> None:
    mesh = KeyringMesh(5)
    mesh.hosts[3].is_asleep = True
    mesh.run(10)
    new = mesh.rotate(0)
    mesh.run(3600)
    assert mesh.seals() == [new, new, new, OLD, new]
    mesh.hosts[3].is_asleep = False
    assert mesh.run_until_done() < 30
    assert mesh.seals() == [new] * 5


def test_who_slept_through_two_rotations_comes_back() -> None:
    mesh = KeyringMesh(4)
    mesh.hosts[3].is_asleep = True
    mesh.run(10)
    mesh.rotate(0)
    mesh.run(100)
    new = mesh.rotate(1)
    mesh.run(100)
    mesh.hosts[3].is_asleep = False
    mesh.run_until_done()
    assert mesh.seals() == [new] * 4


def test_who_slept_longer_than_old_keys_are_kept_stays_out() -> None:
    mesh = KeyringMesh(4, config=KeyringConfig(return_s=500.0))
    mesh.hosts[3].is_asleep = True
    mesh.run(10)
    new = mesh.rotate(0)
    mesh.run(700)
    mesh.hosts[3].is_asleep = False
    mesh.run(200)
    assert mesh.seals() == [new, new, new, OLD]
    assert all(host.returning() == [] for host in mesh.hosts[:3])


def test_old_keys_do_not_grow_old_while_everybody_sleeps() -> None:
    mesh = KeyringMesh(3, config=KeyringConfig(return_s=300.0))
    mesh.hosts[2].is_asleep = True
    mesh.run(5)
    new = mesh.rotate(0)
    mesh.run(20)
    for host in mesh.hosts:
        host.is_asleep = True
    mesh.run(400)
    for host in mesh.hosts:
        host.is_asleep = False
    mesh.run_until_done(120.0)
    assert mesh.seals() == [new] * 3


def test_the_rotation_goes_on_when_its_starter_dies() -> None:
    mesh = KeyringMesh(6)
    new = mesh.rotate(0)
    while sum(host.ring.orders()[-1][1] != OLD for host in mesh.hosts) < 3:
        mesh.run(0.5)
    mesh.hosts[0].is_asleep = True
    mesh.run(100)
    assert mesh.seals()[1:] == [new] * 5
    mesh.hosts[0].is_asleep = False
    mesh.run_until_done()


def test_a_starter_that_dies_before_it_told_anybody_brings_the_key_back() -> None:
    mesh = KeyringMesh(3)
    mesh.hosts[0].side = 1
    new = mesh.rotate(0)
    mesh.hosts[0].is_asleep = True
    mesh.run(100)
    assert mesh.seals()[1:] == [OLD, OLD]
    mesh.hosts[0].is_asleep = False
    mesh.hosts[0].side = 0
    mesh.hosts[0].start()
    mesh.run_until_done()
    assert mesh.seals() == [new] * 3


def test_of_two_rotations_at_once_one_wins_everywhere() -> None:
    mesh = KeyringMesh(8)
    made = [mesh.rotate(0), mesh.rotate(5)]
    mesh.run_until_done()
    assert mesh.seals() == [max(made)] * 8


def test_both_sides_of_a_cut_rotate_and_find_each_other_again() -> None:
    mesh = KeyringMesh(6)
    for host in mesh.hosts[3:]:
        host.side = 1
    mesh.run(20)
    made = [mesh.rotate(0), mesh.rotate(5)]
    mesh.run(100)
    assert mesh.seals() == [made[0]] * 3 + [made[1]] * 3
    assert all(host.ring.is_settled for host in mesh.hosts)
    for host in mesh.hosts:
        host.side = 0
    assert mesh.run_until_done() < 120
    assert mesh.seals() == [max(made)] * 6


def test_after_a_restart_those_who_are_away_are_still_called() -> None:
    mesh = KeyringMesh(2)
    host, other = mesh.hosts
    other.side = 1
    mesh.run(20)
    mesh.rotate(0)
    mesh.run(100)
    host.start()
    host.ring.handle_deadline(mesh.now)
    (beacon,) = [effect for effect in host.ring.take_effects() if isinstance(effect, SendBeacon)]
    assert (beacon.via, beacon.addresses) == (OLD, [other.address])


def test_who_is_excluded_stays_out_and_cannot_bring_a_key_of_its_own() -> None:
    mesh = KeyringMesh(5)
    new = mesh.rotate(0, 4)
    mesh.run(2.0)
    mesh.rotate(4)
    mesh.run(200)
    assert mesh.seals()[:4] == [new] * 4
    assert new not in mesh.hosts[4].opens()
    assert all(fingerprint_of(mesh.hosts[4].use.primary) not in host.opens() for host in mesh.hosts[:4])


def test_who_was_thrown_out_does_not_get_the_next_key_either() -> None:
    """It still has the old key, under which those return who slept."""
    mesh = KeyringMesh(3)
    mesh.rotate(0, 2)
    mesh.run(20)
    new = mesh.rotate(1)
    mesh.run(40)
    assert mesh.seals() == [new] * 2 + [OLD]


@pytest.mark.parametrize("starter", [1, 2])
def test_who_was_thrown_out_and_invited_again_takes_part_in_the_next_rotation(starter: int) -> None:
    mesh = KeyringMesh(3)
    mesh.rotate(0, 2)
    mesh.run(20)
    mesh.invite_again(2, 0)
    mesh.run(5)
    new = mesh.rotate(starter)
    mesh.run_until_done()
    assert mesh.seals() == [new] * 3


def test_who_one_side_of_a_cut_threw_out_stays_out_however_often_the_other_side_rotated() -> None:
    mesh = KeyringMesh(3)
    mesh.hosts[2].is_asleep = True
    mesh.hosts[1].side = 1
    mesh.run(5)
    mesh.rotate(1, 2)
    mesh.rotate(0)
    mesh.run(20)
    new = mesh.rotate(0)
    mesh.run(20)
    mesh.hosts[1].side = 0
    mesh.run(60)
    mesh.hosts[2].is_asleep = False
    mesh.run(60)
    assert mesh.seals()[0] == mesh.seals()[1] != new, "that key was made without knowing of the removal"
    assert mesh.seals()[2] == OLD


def test_members_that_are_there_get_the_key_however_many_came_and_went() -> None:
    mesh = KeyringMesh(3)
    ids = [(10_000 + number).to_bytes(4, "big") * 4 for number in range(KNOWN_COUNT_MAX)]
    visitors = [Member(node_id, "visitor", [], 1, "alive", {}, 0.0) for node_id in ids]
    for host in mesh.hosts:
        host.ring.on_members(visitors, mesh.now, mesh.now)
        host.start()
    mesh.run(1.0)
    new = mesh.rotate(0)
    mesh.run_until_done(60.0)
    assert mesh.seals() == [new] * 3


def test_somebody_unknown_with_the_old_secret_is_told_nothing_and_believed_nothing() -> None:
    """It holds the old key and an identity that no member ever met."""
    mesh = KeyringMesh(4)
    stranger = KeyringMesh(1, seed="stranger").hosts[0]
    stranger_id = b"s" * 16
    mesh.rotate(0)
    mesh.run_until_done()
    stranger.ring.rotate([], 2000.0)
    fake = stranger.ring.tell(b"q" * 16, stranger.ring.orders()[-1][1])
    for host in mesh.hosts:
        before = host.ring.orders()
        assert not host.ring.is_welcome(stranger_id, OLD)
        assert host.ring.tell(stranger_id, OLD) == b""
        assert not host.ring.receive_untrusted(stranger_id, OLD, fake, mesh.now)
        host.ring.on_hint(stranger_id[:8], ("elsewhere", 1), OLD, mesh.now)
        assert host.ring.orders() == before
        wanted = [effect for effect in host.ring.take_effects() if isinstance(effect, ExchangeKeys)]
        assert stranger_id not in [effect.peer for effect in wanted]


def listed(mesh: KeyringMesh, number: int) -> list[str]:
    devices = mesh.hosts[number].ring.devices
    return sorted(devices.by_id[node_id].name for node_id in devices.listed())


def test_a_device_stays_listed_through_restarts_and_years_and_a_newcomer_learns_of_it() -> None:
    mesh = KeyringMesh(3, step_s=2.0)
    mesh.run(3700)
    mesh.hosts[2].is_asleep = True
    lost_at = mesh.now
    mesh.run(3700)
    for host in mesh.hosts[:2]:
        host.start()
    mesh.now += 700 * 86400
    mesh.add(inviter=mesh.hosts[0])
    mesh.run(100)
    assert listed(mesh, 3) == ["host0", "host1", "host2"]
    assert 0 <= lost_at - mesh.hosts[3].ring.devices.by_id[mesh.hosts[2].node_id].seen_at <= 70


def test_a_host_that_wakes_does_not_believe_that_it_has_just_seen_everybody() -> None:
    mesh = KeyringMesh(2)
    mesh.run(100)
    ring, other, evening = mesh.hosts[0].ring, mesh.hosts[1], mesh.now
    for later_s, is_there in [(0, True), (2, True), (30, False), (60, False)]:
        morning = evening + 30_000 + later_s
        ring.on_members([other.as_member(is_there)], morning, morning)
    assert ring.devices.by_id[other.node_id].seen_at <= evening


def test_the_time_of_a_loss_is_known_at_once_and_outlasts_a_restart() -> None:
    mesh = KeyringMesh(2)
    mesh.run(1009)
    own, other = mesh.hosts
    other.is_asleep = True
    lost_at = mesh.now
    mesh.run(30)
    own.start()
    assert abs(lost_at - own.ring.devices.by_id[other.node_id].seen_at) <= 20


def test_a_short_lived_node_drops_off_the_list_and_then_gets_no_key() -> None:
    mesh = KeyringMesh(3)
    mesh.run(60)
    mesh.hosts[2].is_asleep = True
    mesh.run(60)
    assert listed(mesh, 0) == ["host1", "host2"]
    new = mesh.rotate(0)
    mesh.run(200)
    mesh.now += 8 * 86400
    mesh.run(60)
    assert (listed(mesh, 0), listed(mesh, 1)) == (["host1"], ["host0"])
    mesh.hosts[2].is_asleep = False
    mesh.run(120)
    assert mesh.seals() == [new, new, OLD]


def test_who_was_met_just_before_a_power_cut_catches_up() -> None:
    mesh = KeyringMesh(3)
    mesh.hosts[2].is_asleep = True
    for host in mesh.hosts[:2]:
        host.start()
    mesh.run(5)
    new = mesh.rotate(0)
    mesh.run(60)
    mesh.hosts[2].is_asleep = False
    mesh.run_until_done()
    assert mesh.seals() == [new] * 3


def test_a_key_that_a_removed_device_got_beyond_a_cut_is_never_opened() -> None:
    mesh = KeyringMesh(3)
    mesh.hosts[0].side = 1
    mesh.run(5)
    mesh.rotate(0, 2)
    for _ in range(2):
        mesh.rotate(1)
        mesh.run(30)
    mesh.hosts[0].side = 0
    for _ in range(240):
        mesh.run(0.5)
        assert not set(mesh.hosts[0].opens()) & set(mesh.hosts[2].held())
    assert mesh.seals()[0] == mesh.seals()[1]


def test_a_second_rotation_waits_for_the_first() -> None:
    mesh = KeyringMesh(3)
    mesh.rotate(0)
    with pytest.raises(LocalProtocolError, match="under way"):
        mesh.rotate(0)
    with pytest.raises(LocalProtocolError, match="itself"):
        mesh.rotate(1, 1)


def test_garbage_is_refused_and_counted() -> None:
    mesh = KeyringMesh(2)
    ring, peer = mesh.hosts[0].ring, mesh.hosts[1].node_id
    told = mesh.hosts[1].ring.tell(mesh.hosts[0].node_id, OLD)
    for cut in range(len(told)):
        assert not ring.receive_untrusted(peer, OLD, told[:cut], mesh.now)
    assert ring.statistics()["garbage"] == len(told)
    assert ring.receive_untrusted(peer, OLD, told, mesh.now)


@given(st.binary(max_size=300))
def test_no_bytes_raise(payload: bytes) -> None:
    mesh = KeyringMesh(2)
    mesh.hosts[0].ring.receive_untrusted(mesh.hosts[1].node_id, OLD, payload, mesh.now)
    check_keyring(mesh.hosts[0].ring)


FAULTS = st.lists(
    st.tuples(
        st.sampled_from(["rotate", "restart", "sleep", "wake", "cut", "heal", "wait", "long"]),
        st.integers(0, 5),
    ),
    max_size=14,
)


@settings(deadline=None)
@given(FAULTS, st.integers(2, 6), st.integers(0, 1000), st.sampled_from([0.0, 0.3]))
def test_after_any_faults_all_nodes_are_one_mesh(
    faults: list[tuple[str, int]], count: int, seed: int, loss: float
) -> None:
    """At most two rotations happen while somebody is away, as often as a ring can bridge."""
    mesh = KeyringMesh(count, f"{seed}", loss)
    rotations = 0
    for what, number in faults:
        host = mesh.hosts[number % count]
        if what == "rotate" and rotations < 2 and host.ring.is_settled and not host.is_asleep:
            mesh.rotate(host.number)
            rotations += 1
        elif what == "restart":
            host.is_asleep = False
            host.start()
        elif what in ("sleep", "wake"):
            host.is_asleep = what == "sleep"
        elif what == "cut":
            host.side = 1
        elif what == "heal":
            for each in mesh.hosts:
                each.side = 0
        mesh.run(90.0 if what == "long" else 3.0)
    for host in mesh.hosts:
        host.side, host.is_asleep = 0, False
    mesh.run_until_done(2000.0)
