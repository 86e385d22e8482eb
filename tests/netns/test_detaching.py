"""A laptop that is a node submits a job with --detach, and goes away at once."""

from __future__ import annotations

import hashlib
import json
import os

import pytest

from tests.mesh_processes import agreed_leader, finished, wait_for
from tests.netns.boards import Boards, needs_boards

pytestmark = [needs_boards(), pytest.mark.slow]


def test_the_files_have_crossed_a_slow_link_when_the_command_returns() -> None:
    files = {name: os.urandom(2_000_000) for name in "ab"}
    with Boards(2, cpu=None, mbit=4) as boards:
        boards.start()
        laptop = boards[0]
        for name, data in files.items():
            (laptop.host.folder / name).write_bytes(data)
        words = [
            "map",
            *files,
            "--detach",
            "--tag=node=n1",
            f"--home={laptop.node.home.root}",
            "--",
            "sha256sum",
        ]
        code, job, err = finished(laptop.host.swarm(*words))
        boards.power_off(laptop)
        assert code == 0, err
        assert "warning" not in err
        sums = boards.command("attach", job.strip(), seconds=60.0).split()[::2]
        assert sums == [hashlib.sha256(data).hexdigest() for data in files.values()]


def test_it_says_whether_the_laptop_may_be_closed() -> None:
    with Boards(2, cpu=None) as boards:
        boards.start()
        laptop = boards[0]

        def runs_elsewhere(*flags: str) -> bool:
            words = ["map", "--range=600", "--detach", "--json", f"--home={laptop.node.home.root}", *flags]
            code, out, err = finished(laptop.host.swarm(*words, "--", "sleep"))
            assert code == 0, err
            assert json.loads(out)["runs_elsewhere"] == ("warning" not in err)
            return "warning" not in err

        boards.command("run", "--all", "--", "true")  # both have reported to the leader
        assert runs_elsewhere()
        assert not runs_elsewhere("--tag=node=n0")
        boards.power_off(boards[1])
        assert not runs_elsewhere(), "although the board may still count as a member"


def test_a_strict_mesh_may_need_the_laptops_vote(lab) -> None:
    laptop, *others = nodes = lab.nodes(("laptop", "attic", "cellar"), "--cores", "1")
    invitation = laptop.join("--new", "--quorum", "strict")["invitation"]
    for node in others:
        node.join(invitation)
    wait_for(lambda: [len(node.ask("status")["quorum"]["voters"]) for node in nodes] == [3] * 3, 90.0)
    leader = wait_for(lambda: agreed_leader(nodes))
    words = ("map", "--range=600", "--detach", f"--home={laptop.home.root}", "--", "sleep")
    assert "majority" not in finished(lab.hosts[0].swarm(*words))[2]
    next(node for node in others if node.name != leader).kill()
    wait_for(lambda: laptop.ask("status")["quorum"]["reachable"] == 2, 60.0)
    assert "majority" in finished(lab.hosts[0].swarm(*words))[2]
