"""A board works behind a path that silently drops large packets, whether it leads or not."""

import contextlib
import socket

import pytest

from swarm.net.sockets import PACKET_SIZE_MAX, open_sockets
from tests.netns.boards import Boards, needs_boards
from tests.netns.lab import ip

pytestmark = [needs_boards(), pytest.mark.slow, pytest.mark.timeout(240)]

SMALLEST_MTU = 1280
ECHO = """
with swarm.connect() as mesh:
    data = bytes(range(256)) * 4000
    print(mesh.options(tags={{"node": {name!r}}}).submit(bytes, data).result(30) == data)
"""


@pytest.fixture(scope="module")
def house():
    with Boards(3, "--cores=1", memory_mib=1024, cpu=None, mbit=None) as boards:
        for host in boards.lab.hosts:
            ip("-n", host.namespace, "link", "set", "eth0", "gso_max_segs", "1")  # packets as on a wire
        boards.start()
        yield boards


@pytest.mark.parametrize("is_leader", [False, True])
def test_output_and_values_cross_the_narrowest_path(house, is_leader):
    leader = house.leader()
    far = next(board for board in house if (board is leader) == is_leader)
    for host in house.lab.hosts:
        host.drop_larger_than(SMALLEST_MTU, None if host is far.host else far.host)
    output = house.command("run", "--on", far.name, "--", "seq", "3000")
    assert [line.split()[-1] for line in output.splitlines()] == [str(number + 1) for number in range(3000)]
    assert house.run(ECHO.format(name=far.name)) == "True"
    for host in house.lab.hosts:
        assert "counter packets 0 " in host.run("nft", "list", "ruleset"), "no packet was too large"


def test_a_node_limits_the_packets_of_a_client_that_cannot():
    sockets = open_sockets(0)
    with contextlib.closing(sockets), socket.create_connection(sockets.local_address()) as client:
        assert client.getsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG) < PACKET_SIZE_MAX
