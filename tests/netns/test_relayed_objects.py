"""Large objects reach a node that cannot fetch them from their holder, and are computed once."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.mesh_processes import finished_well
from tests.netns.boards import Boards, needs_boards

pytestmark = [needs_boards(), pytest.mark.slow]

WHOLE = """
with swarm.connect(workspace=False) as mesh:
    made = mesh.submit(bytes, 10**6, tags=["node=n1"])
    print(mesh.submit(len, made, tags=["node=n2"]).result())
"""

SLICES = """
from swarm.shuffle import group

def make():
    return [bytes(300_000), bytes(400_000)]

def size(slices):
    return sum(map(len, slices))

with swarm.connect() as mesh:
    parts = group([mesh.options(slices=2, tags=["node=n1"]).submit(make) for _ in range(2)])
    print([mesh.submit(size, parts[number], tags=["node=n2"]).result() for number in range(2)])
"""


@pytest.fixture(scope="module")
def boards() -> Iterator[Boards]:
    with Boards(3, cpu=None) as made:
        made.start()
        yield made


def run(boards: Boards, source: str) -> tuple[str, int]:
    """Return what a program prints, and how many tasks n1 ran for it."""
    before = boards[1].node.count("node", "exec", "done")
    printed = boards.run(source, seconds=120.0)
    return printed, boards[1].node.count("node", "exec", "done") - before


def test_objects_and_slices_go_through_a_node_that_reaches_both(boards: Boards) -> None:
    boards.cut(boards[1], boards[2])
    assert run(boards, WHOLE) == ("1000000", 1)
    assert run(boards, SLICES) == ("[600000, 800000]", 2)


def test_without_a_relay_the_client_and_the_list_of_jobs_say_why(boards: Boards) -> None:
    hub, before = boards[0], boards[1].node.count("node", "exec", "done")
    home = f"--home={hub.node.home.root}"
    boards.cut(boards[1], boards[2])
    finished_well(hub.host.swarm("pause", "--network", home))
    client = boards.spawn(WHOLE)
    assert client.stderr is not None
    why = "needs an input that is on n1, and no node was found that reaches both that node and n2"
    assert why in client.stderr.readline()
    assert why in boards.command("jobs", "--wide")
    finished_well(hub.host.swarm("resume", "--network", home))
    assert finished_well(client) == "1000000\n"
    assert boards[1].node.count("node", "exec", "done") == before + 1


def test_a_holder_that_nobody_can_dial_pushes(boards: Boards) -> None:
    boards.heal()
    boards[1].host.hide()
    boards[1].restart()  # without the connections that others have opened to it
    boards.leader()
    assert run(boards, WHOLE) == ("1000000", 1)
