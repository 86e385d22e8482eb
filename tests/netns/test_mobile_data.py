"""A phone knows mobile data by its interfaces, and then carries no work; the job goes on elsewhere."""

from __future__ import annotations

import json
import sys

import pytest

from tests.mesh_processes import finished_json, finished_well, wait_for
from tests.netns.boards import Boards, needs_boards
from tests.netns.lab import Lab

pytestmark = [needs_boards(), pytest.mark.slow]

HIDE_SYS = ["unshare", "-m", "sh", "-ec", 'mount -t tmpfs none /sys/class; exec "$@"', "hide"]
READ = "from swarm.daemon.sensors.capacity import SystemSensors; print(SystemSensors().read().network)"
MB = 10**6

JOB = """
import os, sys, time

def work(data):
    time.sleep(0.1)
    return data[::-1]

with swarm.connect() as mesh:
    kept = mesh.submit(bytes, 3 * 10**6, tags=["lends=yes"])
    print(mesh.submit(len, kept, tags=["lends=yes"]).result(), flush=True)
    while not os.path.exists("switched"):
        mesh.submit(work, b"meanwhile").result()
    inputs = [os.urandom(size) for size in [20_000] * 60 + [500_000] * 6]
    futures = [mesh.submit(work, data) for data in inputs]
    print([one.result() for one in futures] == [data[::-1] for data in inputs], len(kept.result()))
"""


def add_interface(host, name, number):
    host.run("ip", "tuntap", "add", name, "mode", "tun")
    host.run("ip", "addr", "add", f"10.94.{number}.1/30", "dev", name)
    host.run("ip", "link", "set", name, "up")


@pytest.mark.parametrize(
    ("names", "routed", "kind"),
    [
        (["rmnet_data0"], "rmnet_data0", "cellular"),
        (["ccmni0"], "", "cellular"),
        (["v4-rmnet_data1"], "v4-rmnet_data1", "cellular"),
        (["rmnet_data0", "wlan0"], "wlan0", "wifi"),
        (["rmnet_data0", "wlan1"], "rmnet_data0", "cellular"),
        (["rmnet_data0", "tun0"], "tun0", "cellular"),
        (["rmnet_data0", "wlan0", "tun0"], "tun0", "wifi"),
        (["tun0"], "tun0", "None"),
    ],
)
def test_where_interfaces_are_hidden_their_names_and_the_route_tell(names, routed, kind):
    lab = Lab()
    try:
        host = lab.host()
        host.run("ip", "link", "del", "eth0")
        for number, name in enumerate(names):
            add_interface(host, name, number)
        if routed:
            host.run("ip", "route", "add", "default", "dev", routed)
        assert host.run(*HIDE_SYS, sys.executable, "-c", READ).strip() == kind
    finally:
        lab.close()


def moved_bytes(board):
    (link,) = json.loads(board.host.run("ip", "-s", "-j", "link", "show", "eth0"))
    return link["stats64"]["rx"]["bytes"] + link["stats64"]["tx"]["bytes"]


def test_a_job_goes_on_without_a_leader_and_gateway_that_changes_to_mobile_data():
    """The mesh stays within the phone's reach, as through a VPN."""
    with Boards(2, "--tag", "lends=yes", cpu=None, mbit=None) as boards:
        phone, board = boards[0], boards[1]
        phone.host.prefix += HIDE_SYS
        add_interface(phone.host, "rmnet_data0", 0)
        phone.host.run("ip", "route", "replace", "default", "dev", "eth0")
        boards.start()
        home = f"--home={phone.node.home.root}"
        finished_well(phone.host.swarm("policy", "set", "transfers=free", home))
        board.node.ask("pause")
        client = boards.spawn(JOB)
        assert client.stdout.readline() == "3000000\n"
        board.node.ask("resume")

        phone.host.run("ip", "route", "replace", "default", "dev", "rmnet_data0")
        wait_for(lambda: phone.node.ask("policy")["transfers"], 60.0, "the phone to notice")
        assert "mobile data" in finished_json(phone.host.swarm("status", "--json", home))["reason"]
        wait_for(lambda: boards.leader() is board, 60.0, "the board to lead")
        before = moved_bytes(phone)
        (boards.client.folder / "switched").touch()
        assert finished_well(client) == "True 3000000\n"
        assert moved_bytes(phone) - before < 0.3 * MB
        assert "mobile data" in boards.command("nodes")

        phone.node.ask("resume", {"always": True, "network": True})
        source = "print(swarm.connect().submit(len, bytes(10**6), tags=['node=n0']).result())"
        assert boards.run(source) == "1000000"
