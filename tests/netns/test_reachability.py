"""A client without a node gets into its mesh through any member, and leaves one that goes silent."""

from __future__ import annotations

import json
import signal
from collections.abc import Iterator

import pytest

from swarm.net.security.invitation import Invitation
from tests.mesh_processes import finished_well
from tests.netns.boards import Boards, needs_boards

pytestmark = [needs_boards(), pytest.mark.slow]

ACTOR = """
import sys
from swarm.client.processes import post
post.MUTE_S = 1000.0

class Counter:
    count = 0
    def add(self):
        self.count += 1
        return self.count

with swarm.connect(sys.argv[1]) as mesh:
    mesh.options(tags=["node=n1"]).actor(Counter).add().result()
    print("attached")
    sys.stdin.readline()
    print(mesh.options(tags=["node=n2"]).actor(Counter).add().result(timeout=60))
"""

# Without its questions for the status, only its pings can make it leave.
SESSION = """
import sys
from swarm.client.connection import engine
engine.ASK_AFTER_S = 1000.0
with swarm.connect() as mesh:
    for line in sys.stdin:
        assert mesh.submit(pow, 2, 10).result(timeout=60) == 1024
        print(mesh.engine.session.node_name, mesh.engine.session.counts["connections"])
"""


@pytest.fixture(scope="module")
def boards() -> Iterator[Boards]:
    with Boards(3, cpu=None, mbit=None) as made:
        made.start()
        yield made


def test_a_client_gets_in_while_its_inviter_is_off(boards: Boards) -> None:
    login = boards.client.folder / "none/login"
    invitation = Invitation.from_text(login.read_text().strip())
    assert {host for host, _ in invitation.addresses} == {board.host.address for board in boards}
    early = invitation.placed([boards[0].node.address]).to_text()  # as from before the others joined
    boards.command("login", early)
    boards.command("nodes")
    given = {"SWARM_MESH": early, "SWARM_HOME": str(boards.client.folder / "other")}
    finished_well(boards.client.swarm("nodes", environment=given))
    boards.power_off(boards[0])
    assert json.loads(boards.command("nodes", "--json"))
    finished_well(boards.client.swarm("nodes", environment=given))
    boards.power_on(boards[0])
    boards.leader()


def test_a_client_leaves_a_node_whose_process_has_stopped(boards: Boards) -> None:
    client = boards.spawn(SESSION)

    def ask() -> list[str]:
        print(file=client.stdin, flush=True)
        return client.stdout.readline().split()

    name, _ = ask()
    group = boards[int(name[1:])].group
    group.signal(signal.SIGSTOP)
    other, connections = ask()
    group.signal(signal.SIGCONT)
    assert (other != name, connections) == (True, "2")
    finished_well(client)


def test_a_program_drops_its_channel_to_a_node_whose_process_has_stopped(boards: Boards) -> None:
    """Its first call goes by way of that node."""
    boards.leader()
    client = boards.spawn(ACTOR, f"{boards[1].host.address}:7117")
    assert client.stdout.readline() == "attached\n"
    boards[1].group.signal(signal.SIGSTOP)
    assert client.communicate("\n", 120)[0] == "1\n"
    boards[1].group.signal(signal.SIGCONT)
