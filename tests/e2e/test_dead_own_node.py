"""A command whose own node is dead finds the members that this node remembered, also without multicast."""

from __future__ import annotations

from swarm.home.member_addresses import read_members_file
from tests.mesh_processes import Host, agreed_leader, finished, finished_json, wait_for

ALONE = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")


def test_the_home_of_a_killed_founder_still_leads_to_the_mesh(host: Host) -> None:
    founder, *others = [host.node(name, *ALONE) for name in ("one", "two", "three")]
    invitation = founder.join("--new")["invitation"]
    for node in others:
        node.join(invitation)
    wait_for(lambda: agreed_leader([founder, *others]), what="a mesh of three")
    home = ("--json", "--home", str(founder.home.root))
    job = finished_json(host.swarm("submit", *home, "--detach", "--command", "--", "true"))["job"]
    wait_for(lambda: len(read_members_file(founder.home.members)) == 2, what="remembered members")
    founder.kill()
    journal = {path: path.read_bytes() for path in founder.home.root.glob("journal*")}
    wait_for(lambda: agreed_leader(others) and others[0].ask("job", {"job": job}), what="a mesh of two")
    assert finished_json(host.swarm("job", job, *home))["job"] == job

    for node in others:
        node.kill()
    code, _, err = finished(host.swarm("job", job, *home))
    assert (code, err.count("\n")) == (3, 1)
    assert {path: path.read_bytes() for path in founder.home.root.glob("journal*")} == journal
