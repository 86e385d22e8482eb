"""A removed device stays out (K1 to K7 of `sims.keys`), also beside the keyring of release 0.8.0."""

import importlib
import sys
from pathlib import Path

import pytest

from sims.keys import nodes
from sims.keys.mesh import KeyringMesh
from sims.keys.trial import run_trial
from swarm.gossip.keyring import effects
from swarm.gossip.keyring.core import Keyring
from tests.release.recorded import environment_of


@pytest.fixture(scope="module")
def earlier(tmp_path_factory):
    """Return a class that is the keyring of 0.8.0 behind the present methods."""
    folder = tmp_path_factory.mktemp("keyring")
    release = Path(environment_of("0.8.0", folder)["PYTHONPATH"])
    (folder / "keyring_0_8").mkdir()
    for source in (release / "swarm/gossip/keyring").glob("*.py"):
        text = source.read_text().replace("swarm.gossip.keyring", "keyring_0_8")
        (folder / "keyring_0_8" / source.name).write_text(
            text.replace("keyring_0_8.effects", effects.__name__)
        )
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder)
        core = importlib.import_module("keyring_0_8.core")

    class Earlier(core.Keyring):
        def __init__(self, me, secret, number, fingerprint_of, new_secret, *rest):
            super().__init__(me, secret, number, fingerprint_of, *rest)
            self.new_secret = new_secret

        def rotate(self, excluded, now):
            return super().rotate(self.new_secret(), excluded, now)

        def on_members(self, members, now, wall_s):
            there = {member.node_id: member.addresses for member in members if member.state == "alive"}
            gone = {member.node_id: member.addresses for member in members if member.state != "alive"}
            super().on_members(there, gone, now)

    yield Earlier
    for name in [name for name in sys.modules if name.startswith("keyring_0_8")]:
        del sys.modules[name]


def failures(seeds, earlier):
    """Run half of the seeds in meshes that are half upgraded; return what each that fails says."""
    found = {}
    for seed in seeds:
        try:
            assert run_trial(seed, earlier if seed % 2 else None).removed, "nothing was removed"
        except AssertionError as error:
            found[seed] = str(error)
    return found


def test_a_removed_device_stays_out(earlier):
    assert failures(range(40), earlier) == {}


@pytest.mark.slow
def test_a_removed_device_stays_out_in_a_thousand_trials(earlier):
    assert failures(range(1000), earlier) == {}


def test_a_removed_node_gets_nothing_new():
    assert nodes.failures(range(5)) == {}


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_a_removed_node_gets_nothing_new_in_a_thousand_trials():
    assert nodes.failures(range(1000)) == {}


@pytest.mark.slow
@pytest.mark.parametrize(("part", "broken"), [("tell_node", {"K4", "K6"}), ("tell_server", {"K5"})])
def test_the_invariants_notice_a_part_that_is_not_told(monkeypatch, part, broken):
    monkeypatch.setattr(nodes.NodeMesh, part, lambda *_: None)
    assert {text[:2] for text in nodes.failures(range(30)).values()} == broken


def test_a_key_that_a_removed_device_has_serves_only_members_and_their_clients():
    mesh = KeyringMesh(3)
    owner, member, lost = mesh.hosts
    old, new, client = owner.seals(), mesh.rotate(0, 2), b"c" * 16
    assert old in owner.opens()
    serves = owner.ring.may_serve
    assert [serves(member.node_id, old, False), serves(client, old, True), serves(client, new, False)] == [
        True
    ] * 3
    assert [serves(lost.node_id, old, True), serves(client, old, False)] == [False] * 2


def test_the_trials_notice_a_key_that_is_not_replaced(monkeypatch):
    monkeypatch.setattr(Keyring, "_is_safe", lambda self, key: True)
    assert any(text.startswith("K3") for text in failures(range(40), None).values())


def test_the_trials_notice_a_key_that_is_given_away(monkeypatch):
    rotate = Keyring.rotate
    monkeypatch.setattr(Keyring, "rotate", lambda self, excluded, now: rotate(self, [], now))
    assert any(text.startswith("K1") for text in failures(range(10), None).values())


def old_mesh(earlier, count):
    mesh = KeyringMesh(0)
    for _ in range(count):
        mesh.add(earlier)
    mesh.run(700)  # 0.8.0 writes whom it has met every ten minutes
    return mesh


def upgrade(*hosts):
    for host in hosts:
        host.release = None
        host.start()


def test_an_upgraded_home_lists_whoever_could_get_a_key_and_starts_no_rotation(earlier):
    mesh = old_mesh(earlier, 4)
    mesh.hosts[2].is_asleep = mesh.hosts[3].is_asleep = True
    mesh.run(10)
    key = mesh.rotate(0, 3)
    mesh.run(60)
    upgrade(*mesh.hosts[:2])
    mesh.hosts[3].is_asleep = False
    mesh.run(120)
    for host in mesh.hosts[:2]:
        assert mesh.hosts[2].node_id in host.ring.devices.listed()
        assert host.ring.devices.removed() == [mesh.hosts[3].node_id]
        assert host.seals() == key


def test_the_earlier_release_reads_what_this_one_keeps(earlier):
    mesh = KeyringMesh(3)
    mesh.rotate(0, 2)
    mesh.run(60)
    mesh.hosts[1].release = earlier
    mesh.hosts[1].start()
    key = mesh.rotate(0)
    mesh.run(60)
    assert mesh.seals()[:2] == [key, key]


def test_a_rotation_by_the_earlier_release_is_repeated_without_the_removed(earlier):
    mesh = KeyringMesh(2)
    mesh.add(earlier)
    mesh.run(5)
    mesh.rotate(0, 1)
    mesh.run(60)
    unsafe = mesh.rotate(2)
    mesh.run(60)
    assert mesh.seals()[0] == mesh.seals()[2] not in (unsafe, *mesh.hosts[1].held())


def test_a_device_of_the_earlier_release_can_be_invited_again(earlier):
    mesh = KeyringMesh(2)
    mesh.add(earlier)
    mesh.run(5)
    mesh.rotate(0, 2)
    mesh.run(60)
    mesh.invite_again(2, 0)
    mesh.run(60)
    key = mesh.rotate(1)
    mesh.run_until_done()
    assert mesh.seals() == [key] * 3
