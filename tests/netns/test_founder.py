"""A computer that runs no node creates a mesh, owns it, and finds it again."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

import pytest

from tests import cards
from tests.e2e import as_windows
from tests.mesh_processes import finished, finished_json, finished_well, new_invitation, wait_for
from tests.netns.first_commands import apply_the_manuals_firewall, run_first_commands
from tests.netns.household import Household, needs_household

pytestmark = needs_household()


def install(host, name, text):
    path = host.folder / ".local/bin" / name
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


@pytest.fixture(scope="module")
def windows():
    """Give a household after the first commands. Its laptop imitates Windows, behind a firewall."""
    with Household(pythons=("3.11", "3.11"), packages=()) as house:
        imitation = shutil.copy(as_windows.__file__, house.client.folder)
        install(house.client, "swarm", f'exec {house.client.python} {imitation} swarm "$@"')
        apply_the_manuals_firewall(house.client)
        run_first_commands(house, f"--offline --wheels {house.offered}")
        yield house


def names(house, options=""):
    rows = json.loads(house.sh(f"swarm nodes --json {options}")[0])
    return {row["name"] for row in rows if row["state"] == "alive"}


@pytest.mark.gate
def test_the_first_commands_need_no_node_on_the_laptop(windows):
    assert names(windows) == {"n0", "n1"}
    assert "already uses" in windows.sh("swarm join --new", code=2)[1]
    assert "--cores" in windows.sh("swarm join --cores 2", code=2)[1]


def test_a_card_is_prepared_and_its_board_admitted(windows):
    boot = cards.make_folder(windows.work / "boot", cards.FIRSTRUN)
    windows.write("board.toml", 'sandbox = "isolated"\n')
    image = f"swarm image boot --offline --wheels {windows.offered} --config board.toml --json"
    windows.sh(image)
    assert json.loads((boot / "swarm/enrollment.json").read_text())["invitation"].startswith("swarm1:")
    code = json.loads(windows.sh(f"{image} --pair")[0])["code"]
    node = windows.lab.host().node("paired")
    waiting = node.host.swarm("join", "--pair", "--code", code, "--name=paired", f"--home={node.home.root}")
    assert "paired" in windows.sh(f"swarm admit {code}")[0]
    finished_well(waiting)
    wait_for(lambda: "paired" in names(windows))
    finished_well(node.host.swarm("leave", f"--home={node.home.root}"))


@pytest.mark.gate
def test_clients_find_their_own_mesh_after_every_address_has_changed(windows):
    for_client = windows.sh("swarm invite --client")[0].strip()
    neighbour = windows.lab.host()
    neighbour.node("neighbour").join(new_invitation("other"))
    taken = windows[0].host.address
    for number, host in enumerate([windows.client, *(board.host for board in windows)]):
        host.move(f"10.93.0.{100 + number}")
    neighbour.move(taken)
    for options in ("", f"--mesh {for_client} --home guest"):
        assert {"n0", "n1"} & names(windows, options)


def test_the_founder_keeps_its_mesh_when_it_rotates_the_key(windows):
    windows.sh("swarm key rotate --detach")
    wait_for(lambda: finished(windows.client.spawn("swarm", "key", "list"))[0] == 0, 60)
    windows.sh("swarm pause --on n1; swarm resume --on n1")


def test_a_laptop_with_a_node_adds_boards_behind_the_manuals_firewall():
    with Household(pythons=("3.11",), packages=()) as house:
        apply_the_manuals_firewall(house.client)
        run_first_commands(house, f"--offline --wheels {house.offered}")


def test_boards_meet_without_multicast():
    with Household("--no-multicast", pythons=("3.11", "3.11"), packages=()) as house:
        install(house.client, "swarm", '[ "$1" != join ] || set -- "$@" --no-node; exec python -m swarm "$@"')
        run_first_commands(house, f"--offline --wheels {house.offered}")
        house.sh("swarm join --new", code=2)
        house.sh("python -m swarm join")  # now it becomes a node of its own mesh
        wait_for(lambda: len(names(house)) == 3)


def test_a_blocked_line_names_the_active_firewall(lab):
    laptop, board = lab.host(), lab.host()
    home = f"--home={laptop.folder}/home"
    (laptop.system / "etc/ufw").mkdir()
    (laptop.system / "etc/ufw/ufw.conf").write_text("ENABLED=yes\n")
    laptop.hide()
    finished_well(laptop.swarm("join", "--new", "--no-node", home))
    offer = finished_json(laptop.swarm("invite", "--install", "--offline", "--json", home))
    code, _, errors = finished(board.spawn("sh", "-c", offer["command"]))
    assert code == 1
    assert re.search(rf"firewall.*sudo ufw allow {offer['port']}/tcp$", errors)


@pytest.mark.parametrize(("mode", "code"), [("nat", 2), ("mirrored", 0)])
def test_wsl_prints_a_line_only_if_it_can_work(lab, mode, code):
    wsl = lab.host()
    install(wsl, "wslinfo", f"echo {mode}")
    variables = {"PATH": str(Path(wsl.folder, ".local/bin")) + ":/usr/sbin:/usr/bin:/bin"}
    home = f"--home={wsl.folder}/home"
    finished_well(wsl.swarm("join", "--new", "--no-node", home))
    ended, line, errors = finished(wsl.swarm("invite", "--install", "--offline", home, environment=variables))
    assert ended == code, errors
    if mode == "nat":
        assert not line
        assert "PowerShell" in errors
    else:
        assert "New-NetFirewallHyperVRule" in line
