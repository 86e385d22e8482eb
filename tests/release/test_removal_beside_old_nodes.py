"""A device that release 0.8.0 has lost sight of can be removed after an upgrade, while old nodes stay."""

import contextlib

import pytest

from tests.mesh_processes import Host, agreed_leader, finished_json, free_port, wait_for
from tests.release.recorded import environment_of

pytestmark = [pytest.mark.e2e, pytest.mark.slow]


@pytest.fixture
def host():
    with contextlib.closing(Host()) as made:
        yield made


def test_an_upgraded_home_lists_a_lost_device_and_removes_it(host, tmp_path):
    release = environment_of("0.8.0", tmp_path)
    nodes, invitation = [], "--new"
    for name in ("upgraded", "old", "lost"):
        node = host.node(name, "--no-multicast", "--listen", "127.0.0.1", "--port", str(free_port()))
        node.begin(invitation, environment=release)
        invitation = node.wait_ready().get("invitation", invitation)
        nodes.append(node)
    upgraded, old, lost = nodes
    agreed_leader(nodes)
    lost.kill()
    for node in (upgraded, old):
        finished_json(host.swarm("stop", "--json", "--home", str(node.home.root)))
    upgraded.join()
    old.begin(environment=release)
    old.wait_ready()
    agreed_leader([upgraded, old])

    here = ("--json", "--home", str(upgraded.home.root))
    rows = finished_json(host.swarm("nodes", *here))
    assert {row["name"]: row["state"] for row in rows} == {
        "upgraded": "alive",
        "old": "alive",
        "lost": "dead",
    }
    assert finished_json(host.swarm("key", "rotate", "--without", "lost", *here))["absent"] == []
    lost.begin(environment=release)
    lost.wait_ready()

    # The old node knows of the removal only as part of one key, so its own rotation is repeated.
    wait_for(lambda: not old.ask("key_list")["rotating"], 60, "the end of the rotation")
    old.ask("key_rotate")
    wait_for(
        lambda: [key["state"] for key in old.ask("key_list")["keys"] if key["number"] == 3] == ["primary"], 60
    )
    assert upgraded.count("keys", "repeated") == 1
    assert [key["number"] for key in lost.ask("key_list")["keys"]] == [0]
    assert agreed_leader([upgraded, old])
