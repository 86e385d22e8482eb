"""The install line works from a laptop that has many addresses which a board cannot reach."""

import os
import signal
import sys
from pathlib import Path

import pytest

from tests.mesh_processes import agreed_leader, finished_json, finished_well, wait_for
from tests.netns.lab import needs_lab

pytestmark = needs_lab("nft")

FIRST_ADDRESSES = "from swarm.net.interfaces import *; print(*own_hosts(choose_usable(list_interfaces())))"


def add_interface(host, name, address, is_tunnel=False):
    made = f"tuntap add {name} mode tun" if is_tunnel else f"link add {name} type bridge"
    host.run("ip", "-batch", "-", text=f"{made}\naddr add {address}/24 dev {name}\nlink set {name} up\n")


@pytest.mark.skipif(not Path("/dev/net/tun").exists(), reason="needs tunnels")
def test_the_routed_network_is_advertised_first_and_tunnels_last(lab):
    laptop = lab.host()
    add_interface(laptop, "a-vpn", "100.64.0.1", is_tunnel=True)
    add_interface(laptop, "bridge100", "192.168.64.1")
    laptop.run("ip", "route", "replace", "default", "dev", "eth0")
    hosts = laptop.run(sys.executable, "-c", FIRST_ADDRESSES).split()
    assert hosts == [laptop.address, "192.168.64.1", "100.64.0.1"]
    laptop.run("ip", "route", "replace", "default", "dev", "a-vpn")
    assert laptop.run(sys.executable, "-c", FIRST_ADDRESSES).split()[-1] == "100.64.0.1"


def test_a_board_joins_by_the_only_address_that_it_reaches(lab):
    """That address has no default route, and its interface is named like a bridge of Docker."""
    laptop, board = lab.host(), lab.host()
    laptop.run(
        "ip", "-batch", "-", text="link set eth0 down\nlink set eth0 name br-lan\nlink set br-lan up\n"
    )
    for number in range(9):
        add_interface(laptop, f"a{number}", f"192.168.{number}.1")
    laptop.run("ip", "route", "replace", "default", "dev", "a0")
    board.run("ip", "route", "replace", "default", "dev", "eth0")
    rule = "type filter hook output priority 0; ip daddr 192.168.0.0/16 drop;"
    board.run("nft", f"add table ip lost {{ chain out {{ {rule} }}; }}")
    member, joined = laptop.node("laptop", "--no-multicast"), board.node("board")
    member.join("--new")
    offer = finished_json(
        laptop.swarm("invite", "--install", "--offline", "--json", f"--home={member.home.root}")
    )
    (board.folder / "python3").symlink_to(Path(sys.executable).resolve())
    (board.folder / "hashlib.py").write_text("raise SystemExit('imported from the current folder')")
    variables = {"HOME": str(board.folder), "XDG_DATA_HOME": "", "SWARM_HOME": str(joined.home.root)}
    line = f"./{offer['command']} --name board --no-service --no-multicast --json"
    joined.ready = finished_json(board.spawn("sh", "-c", line, environment=variables))
    os.kill(offer["pid"], signal.SIGTERM)
    (board.folder / "hashlib.py").unlink()
    wait_for(lambda: agreed_leader([member, joined]), what="one mesh")
    for host, node, other in ((laptop, member, "board"), (board, joined, "laptop")):
        words = ["run", f"--home={node.home.root}", "--on", other, "--", "echo", "hi"]
        assert finished_well(host.swarm(*words)).split()[-1] == "hi"
