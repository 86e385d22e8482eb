"""A node that nobody can dial follows every new leader and works for it; a translator may change its port."""

from __future__ import annotations

from tests.mesh_processes import Node, agreed_leader, events, finished_well, new_invitation, wait_for
from tests.netns.lab import Lab, needs_lab

pytestmark = needs_lab("nft")

NAMES = ("a", "b", "hidden")
AGREED_WITHIN_S = 20.0
WORKS_WITHIN_S = 30.0
PROBES_WATCHED = 10

# Four tasks are pinned to the hidden node: placement leaves it idle if its benchmark came out slow.
PROGRAM = """
import time
import swarm

def wait(number):
    time.sleep(0.3)  # taking so long is the task
    return number

with swarm.connect() as mesh:
    futures = mesh.map(wait, range(20)) + mesh.options(tags=["node=hidden"]).map(wait, range(20, 24))
    print(sum(future.result(timeout=100) for future in futures))
"""


def counts(nodes: list[Node], name: str) -> list[int]:
    """Return a counter of gossip of several nodes, zero where it has counted nothing yet."""
    return [int(node.ask("statistics")["node"]["gossip"].get(name, 0)) for node in nodes]


def all_more(now: list[int], before: list[int]) -> bool:
    """Return whether each count has risen."""
    return all(count > earlier for count, earlier in zip(now, before, strict=True))


def works(lab: Lab, invitation: str, hidden: Node) -> bool:
    """Run a job and return whether the hidden node did a part of it."""
    before = hidden.count("node", "exec", "done")
    client = lab.hosts[3]
    (client.folder / "program.py").write_text(PROGRAM)
    process = client.spawn(client.python, "program.py", environment={"SWARM_MESH": invitation})
    assert finished_well(process) == f"{sum(range(24))}\n"
    return hidden.count("node", "exec", "done") > before


def test_a_node_that_nobody_can_dial_takes_orders_of_every_new_leader(lab: Lab) -> None:
    nodes = lab.nodes(NAMES, "--cores", "1")
    lab.host()
    lab.hosts[2].hide()
    first, second, hidden = nodes
    first.join(new_invitation("hidden"))
    invitation = first.ask("invite")["invitation"]
    second.join(invitation)
    hidden.join(invitation)
    assert wait_for(lambda: agreed_leader(nodes), AGREED_WITHIN_S, "one mesh with one leader") == "a"
    wait_for(lambda: works(lab, invitation, hidden), WORKS_WITHIN_S, "work of the hidden node")
    first.kill()
    wait_for(lambda: agreed_leader([second, hidden]) in ("b", "hidden"), AGREED_WITHIN_S, "a new leader")
    invitation = second.ask("invite")["invitation"]
    wait_for(lambda: works(lab, invitation, hidden), WORKS_WITHIN_S, "work of the hidden node")


def test_a_node_stays_a_member_when_its_translator_gives_it_another_port(lab: Lab) -> None:
    nodes = lab.nodes(NAMES)
    router = lab.host()
    lab.put_behind(router, lab.hosts[2])
    others = nodes[:2]
    nodes[0].join(new_invitation("translated"))
    invitation = nodes[0].ask("invite")["invitation"]
    for node in nodes[1:]:
        node.join(invitation)
    wait_for(lambda: agreed_leader(nodes), AGREED_WITHIN_S, "one mesh with one leader")
    proven = counts(others, "paths_proven")
    router.translate("random")
    wait_for(lambda: all_more(counts(others, "paths_proven"), proven), AGREED_WITHIN_S, "the other port")
    answered = [count + PROBES_WATCHED for count in counts(others, "probes_answered")]
    wait_for(lambda: all_more(counts(others, "probes_answered"), answered), 2.0 * PROBES_WATCHED, "probes")
    assert [events(node, "member_dead") for node in others] == [[], []]
