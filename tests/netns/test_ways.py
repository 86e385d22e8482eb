"""Every way to find each other is enough alone; one that dies while nodes run costs nothing and is told."""

from __future__ import annotations

import json
import os
import sys
from typing import Any

import pytest

from swarm.client.connection.locate import find_reach
from swarm.daemon.discovery.peer_scan import LOOK_INTERVAL_S
from swarm.daemon.discovery.statistics import QUIET_INTERVALS
from swarm.gossip.config import GossipConfig
from swarm.net.security.invitation import Invitation, new_secret
from tests.mesh_processes import (
    Node,
    agreed_leader,
    events,
    finished,
    finished_json,
    finished_well,
    new_invitation,
    wait_for,
)
from tests.netns.lab import CROWDED, Lab, needs_lab, start_together

pytestmark = needs_lab("nft")

FOUND_WITHIN_S = 3.0 * CROWDED
SCANNED_WITHIN_S = 8.0 * CROWDED
MERGED_WITHIN_S = 5.0 * CROWDED
NOTICED_WITHIN_S = QUIET_INTERVALS * GossipConfig().hello_interval_max_s + 2 * LOOK_INTERVAL_S + 4.0
EVERYBODY = ("multicast", "broadcast", "ipv6")


def notices(node: Node) -> list[str]:
    return [str(notice["code"]) for notice in node.ask("status")["notices"]]


def whole(nodes: list[Node]) -> None:
    """Check that nodes agree on exactly each other."""
    wait_for(lambda: agreed_leader(nodes), FOUND_WITHIN_S, "one mesh")


def submit_detached(node: Node, program: str) -> str:
    """Return the job of a shell program that was accepted through a node."""
    tasks = [{"id": "only", "command": program, "shell": True}]
    (node.host.folder / "work.json").write_text(json.dumps({"tasks": tasks}))
    words = ["submit", "--no-workspace", "work.json", "--detach", "--json", "--home", str(node.home.root)]
    return str(finished_json(node.host.swarm(*words))["job"])


def results_through(node: Node, job: str) -> list[object]:
    """Wait until a node knows a job as done, and return the results that it gives."""
    wait_for(lambda: node.ask("job", {"job": job})["state"] == "done", what=f"the end of job {job}")
    told = finished_json(node.host.swarm("results", job, "--json", "--home", str(node.home.root)))
    return [row["value"] for row in told["results"]]


@pytest.mark.parametrize("way", EVERYBODY)
def test_each_kind_of_hello_to_everybody_alone(lab: Lab, way: str, time_limit) -> None:
    nodes = lab.nodes(("a", "b"))
    for host in lab.hosts:
        host.block(*[other for other in EVERYBODY if other != way])
    timing = start_together(nodes, new_invitation())
    assert timing.from_ready_s < time_limit(FOUND_WITHIN_S)
    name = {"ipv6": "multicast6"}.get(way, way)
    heard = wait_for(lambda: nodes[0].ask("discovery")["ways"][name]["hosts"], 5.0, "it is known how")
    assert len(heard) == 1
    ways = nodes[0].ask("discovery")["ways"]
    assert [other for other in ways if ways[other]["hosts"]] == [name]


def test_an_address_in_the_invitation_alone(lab: Lab) -> None:
    nodes = lab.nodes(("a", "b"))
    for host in lab.hosts:
        host.block(*EVERYBODY)
    secret = new_secret()
    nodes[0].join(new_invitation(secret=secret))
    nodes[1].join(new_invitation(addresses=[nodes[0].address], secret=secret))
    whole(nodes)


def test_a_remembered_address_alone(lab: Lab) -> None:
    nodes = lab.nodes(("a", "b"))
    start_together(nodes, new_invitation())
    finished_well(lab.hosts[1].swarm("stop", "--home", str(nodes[1].home.root)))
    for host in lab.hosts:
        host.block(*EVERYBODY)
    nodes[1].join()
    whole(nodes)


def test_a_client_multicasts_only_if_its_node_does(lab: Lab) -> None:
    loud, quiet = lab.nodes(("loud", "quiet"))
    quiet.options += ["--no-multicast"]
    loud.join("--new")
    quiet.join(loud.ask("invite")["invitation"])
    client = lab.host()

    def finds_the_mesh(inviter, *variables):
        invitation = Invitation.from_text(inviter.ask("invite", {"client": True})["invitation"]).placed([])
        home = f"SWARM_HOME={client.folder / os.urandom(4).hex()}"
        command = [sys.executable, "-m", "swarm", "nodes", "--mesh", invitation.to_text()]
        return finished(client.spawn("env", home, *variables, *command))[0] == 0

    assert finds_the_mesh(loud)
    assert not finds_the_mesh(quiet)
    assert not finds_the_mesh(loud, "SWARM_NO_MULTICAST=1")
    assert not find_reach(home=quiet.home.root).uses_multicast


def test_a_scan_alone(lab: Lab) -> None:
    nodes = lab.nodes(("a", "b"))
    for host in lab.hosts:
        host.block(*EVERYBODY)
    nodes[1].options += ["--scan"]
    invitation = new_invitation()
    for node in nodes:
        node.join(invitation)
    wait_for(lambda: agreed_leader(nodes), SCANNED_WITHIN_S, "one mesh")
    asked = nodes[1].ask("statistics")["seeker"]
    assert (asked["scans"], asked["scanned"] <= 254) == (1, True)


def test_multicast_that_dies_is_told_and_loses_nothing(lab: Lab) -> None:
    """As under a switch that snoops and whose querier is gone; a new node joins by broadcast."""
    nodes = lab.nodes(("a", "b"))
    invitation = new_invitation()
    start_together(nodes, invitation)
    wait_for(lambda: all(node.ask("discovery")["ways"]["multicast"]["count"] for node in nodes), 8.0)
    assert [notices(node) for node in nodes] == [[], []]
    newcomer = lab.host()
    for host in lab.hosts:
        host.block("multicast", "ipv6")
    late = newcomer.node("c")
    late.join(invitation)
    nodes.append(late)
    whole(nodes)
    wait_for(
        lambda: all(notices(node) == ["multicast_not_heard"] for node in nodes), NOTICED_WITHIN_S, "notices"
    )
    shown = finished_well(newcomer.swarm("status", "--home", str(late.home.root)))
    assert "notice   IPv4 multicast of other hosts is not heard" in shown
    assert "new nodes are heard by IPv4 broadcast" in shown
    assert all(node.ask("status")["members"]["alive"] == 3 for node in nodes)
    for host in lab.hosts:
        host.block()
    wait_for(lambda: all(notices(node) == [] for node in nodes), 12.0, "multicast is heard again")
    assert [line["dead"] for line in events(late, "ways_heard")][-1] == []


def test_two_meshes_of_one_secret_that_meet_become_one(lab: Lab, record_property: Any) -> None:
    """No job is lost: each side brings one that is done and one that is not."""
    nodes = lab.nodes(("a", "b", "c", "d"))
    lab.separate(lab.hosts[2:])
    invitation = new_invitation()
    start_together(nodes[:2], invitation)
    start_together(nodes[2:], invitation)
    assert len({node.ask("status")["leader"] for node in nodes}) == 2
    met = lab.hosts[0].folder / "met"
    jobs: list[tuple[Node, str, str]] = []
    for here, there in ((nodes[0], nodes[3]), (nodes[2], nodes[1])):
        early = submit_detached(here, f"echo early {here.name}")
        assert results_through(here, early) == [f"early {here.name}\n"]
        late = submit_detached(here, f"until test -e {met}; do sleep 0.2; done; echo late {here.name}")
        jobs += [(there, early, f"early {here.name}\n"), (there, late, f"late {here.name}\n")]
    lab.reunite()
    began = wait_for(lambda: nodes[0].ask("status")["uptime_s"])
    wait_for(lambda: agreed_leader(nodes), MERGED_WITHIN_S, "one mesh of four")
    took_s = float(nodes[0].ask("status")["uptime_s"]) - float(began)
    record_property("merged_s", round(took_s, 3))
    met.touch()
    for there, job, printed in jobs:
        assert results_through(there, job) == [printed]


def test_meshes_of_other_secrets_are_told_of_once(lab: Lab) -> None:
    nodes = lab.nodes(("ours", "theirs", "lone"))
    nodes[1].join(new_invitation("theirs"))
    nodes[2].join(new_invitation("lone"))
    nodes[0].join(new_invitation("ours"))
    wait_for(lambda: nodes[0].count("seal", "refused_tag") > 8, 12.0, "many datagrams of other meshes")
    assert len(events(nodes[0], "other_mesh_heard")) == 2, "one line for each of them"
    assert [node.ask("status")["members"]["alive"] for node in nodes] == [1, 1, 1]
    assert notices(nodes[0]) == ["other_mesh_heard"]


def test_a_node_without_multicast_and_with_a_name_for_its_peer(lab: Lab) -> None:
    """The name means nothing at first."""
    nodes = lab.nodes(("a", "b"))
    nodes[1].options += ["--no-multicast", "--peer", "no-such-host.invalid:7117"]
    invitation = new_invitation()
    for node in nodes:
        node.join(invitation)
    wait_for(lambda: nodes[1].count("seeker", "names_unknown"), 20.0, "it has been looked for")
    assert nodes[1].ask("status")["members"]["alive"] == 1
    told = finished_json(lab.hosts[1].swarm("status", "--json", "--home", str(nodes[1].home.root)))
    assert told["name"] == "b"
