"""What happens to a map whose inputs cross a slow shared channel, when its client or a board fails."""

import hashlib
import json
import random
import signal

import pytest

from tests.mesh_processes import finished, wait_for
from tests.netns.boards import Boards, needs_boards

pytestmark = needs_boards()


@pytest.fixture(scope="module")
def house():
    with Boards(3, "--cores", "1", memory_mib=1024, cpu=None, mbit=None) as made:
        made.start()
        made.lab.share("40mbit")
        yield made


def scans(house, count, prefix):
    names = [f"{prefix}{number:02}" for number in range(count)]
    for name in names:
        (house.client.folder / name).write_bytes(random.randbytes(1_000_000))
    return names


def test_an_interrupt_during_the_upload_cancels_the_job(house):
    client = house.client.swarm("map", "--name", "cut", *scans(house, 80, "cut"), "--", "md5sum")
    wait_for(lambda: house.lab.shared_bytes() > 20e6, 60.0, "a part of the upload")
    client.send_signal(signal.SIGINT)
    assert finished(client, 60.0)[0] == 130
    (row,) = [row for row in json.loads(house.command("jobs", "--json")) if row["name"] == "cut"]
    assert row["state"] == "cancelled"
    assert row["tasks"]["done"] < 80
    assert house.lab.shared_bytes() < 80e6, "the upload did not go on"


def test_a_deleted_input_waits_for_its_board(house):
    names = scans(house, 9, "gone")
    expected = [hashlib.md5((house.client.folder / name).read_bytes()).hexdigest() for name in names]
    client = house.client.swarm("map", *names, "--", "sh", "-c", 'sleep 6; md5sum <"$1"', "sh", "{}")
    first = client.stdout.readline()
    for name in names:
        (house.client.folder / name).unlink()
    victim = house.leader()
    victim.kill()
    try:
        assert any("only copy" in line for line in client.stderr)
    finally:
        victim.restart()
    assert [line.split()[0] for line in [first, *client.stdout]] == expected
    assert client.wait() == 0
