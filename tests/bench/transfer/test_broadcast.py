"""One object of 100 MB between hosts: at full speed, then to one node and to eight at once on equal links."""

from __future__ import annotations

import contextlib
import statistics
import sys
from collections.abc import Sequence
from typing import Any

import pytest

from swarm.net.security.invitation import new_secret
from tests.bench.transfer.raw import raw_copies
from tests.mesh_processes import Node, finished_json, new_invitation
from tests.netns.lab import Lab, needs_lab, start_together

SIZE = 100_000_000
TAKERS = 8
ROUNDS = 5
LINK = "200mbit"
"""What every host can send and receive: slow enough for two cores to serve nine nodes."""
ALL_PER_ONE_MAX = 2.5

pytestmark = [pytest.mark.bench, needs_lab("tc")]


def measured(node: Node, invitation: str, places: Sequence[str]) -> Any:
    """Return what the client says that runs on the host of a node."""
    where = f"{node.address[0]}:{node.address[1]}"
    command = [sys.executable, "-P", "-m", "tests.bench.transfer.broadcast", where, str(SIZE), *places]
    environment = {"SWARM_MESH": invitation, "PYTHONPATH": ":".join(sys.path)}
    return finished_json(node.host.spawn(*command, environment=environment), 300.0)


@pytest.mark.timeout(600)
def test_eight_nodes_take_little_longer_than_one(capsys: pytest.CaptureFixture[str]) -> None:
    secret = new_secret()
    places = [f"n{number}" for number in range(1 + TAKERS)]
    with contextlib.closing(Lab()) as lab:
        nodes = [lab.host().node(place, "--cores", "1", "--tag", f"place={place}") for place in places]
        start_together(nodes, new_invitation("broadcast", secret=secret))
        invitation = new_invitation("broadcast", [node.address for node in nodes], secret)
        full_s = [measured(nodes[0], invitation, places[:2])["one_s"] for _ in range(ROUNDS)]
        with raw_copies() as copies:
            raw_s = {copy.name: [copy.copy_s(SIZE) for _ in range(ROUNDS)] for copy in copies}
        lab.limit(LINK)
        found = measured(nodes[0], invitation, places)
        given = [node.count("objects", "blocks") for node in nodes]
    rates = {"swarm between two hosts": full_s, **raw_s}
    with capsys.disabled():
        for name, seconds in rates.items():
            print(f"\n{name}: {SIZE / 1e6 / statistics.median(seconds):.0f} MB/s", end="")
        print(f"\n{SIZE / 1e6:.0f} MB over links of {LINK}: {found}; blocks given by each node: {given}")
    assert found["all_s"] < ALL_PER_ONE_MAX * found["one_s"]
