"""Durations, tags, codes and invitations as they are typed and pasted."""

import pytest

from swarm.cli.main import run
from swarm.cli.node.join import join_command
from swarm.cli.node.pairing import admit_command
from swarm.cli.policy import pause_command
from swarm.cli.selection import choose_nodes
from swarm.cli.submit.command import submit_command
from swarm.net.security.invitation import Invitation
from swarm.net.security.pairing import Code

TEXT = Invitation(bytes(32), None, "home", []).to_text()


def parsed(command, *words):
    return command.make_context("x", list(words)).params


def test_durations(capsys, tmp_path):
    assert parsed(pause_command, "2", "hours")["time"] == 7200
    assert parsed(pause_command, "90")["time"] == 90
    assert parsed(pause_command)["time"] == 0
    assert parsed(submit_command, "--timeout", "1:30:00", "a.py")["timeout"] == 5400
    assert run(["pause", "0s", "--home", str(tmp_path)]) == 2
    assert "longer than 0" in capsys.readouterr().err


@pytest.mark.parametrize("typed", ["46 014 498", "46–014–498", "`46-014-498`.", "４６０１４４９８"])
def test_codes(typed):
    assert Code.from_text(parsed(admit_command, *typed.split())["code"]).to_text() == "46-014-498"


@pytest.mark.parametrize(
    "pasted", [f'"{TEXT}"', f"`{TEXT}`.", f"“{TEXT}”", f"{TEXT[:30]} {TEXT[30:]}", f"\ufeff{TEXT}\u200b"]
)
def test_invitations(tmp_path, pasted):
    assert run(["login", *pasted.split(), "--home", str(tmp_path)]) == 0
    assert Invitation.from_text(parsed(join_command, *pasted.split())["invitation"]).to_text() == TEXT


def test_a_bare_tag_selects_nodes_unless_it_is_a_name():
    rows = [
        {"id": "1", "name": "a", "state": "alive", "tags": ["gpu", "b"]},
        {"id": "2", "name": "b", "state": "alive", "tags": ["room=lab"]},
    ]
    assert [choose_nodes(rows, (word,)) for word in ("gpu", "b", "room = lab")] == [
        rows[:1],
        rows[1:],
        rows[1:],
    ]
