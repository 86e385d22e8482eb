"""The imitated boards have the limits that they promise."""

from __future__ import annotations

import json
import signal
import time
from collections.abc import Iterator

import pytest

from tests.mesh_processes import finished, finished_json, finished_well
from tests.netns.boards import MIB, Board, Boards, needs_boards

pytestmark = [needs_boards(), pytest.mark.slow]

LAG_S = 7200

LOOK_AROUND = """
import json, os, sys
from pathlib import Path

def look(folders):
    boot_id = Path("/proc/sys/kernel/random/boot_id").read_text()
    memory, shared_memory = Path("/proc/meminfo").read_text(), os.stat("/dev/shm").st_dev
    return boot_id, shared_memory, [bool(os.listdir(folder)) for folder in folders], memory

with swarm.connect(workspace=False) as mesh:
    seen = [mesh.submit(look, sys.argv[1:], tags=[f"node=n{number}"]).result() for number in range(2)]
print(json.dumps([*seen, look(sys.argv[1:])]))
"""

INTRODUCE = """
import getpass, json, os, pwd, socket, time
name, account = socket.gethostname(), pwd.getpwuid(os.getuid())
assert socket.gethostbyname(name) == "127.0.1.1"
assert (account.pw_name, account.pw_dir) == (getpass.getuser(), os.environ["HOME"])
print(json.dumps([name, account.pw_name, account.pw_dir, time.tzname[0], hash("text")]))
"""

DATE_FILES = """
import json, multiprocessing, os, subprocess, sys, time
began = time.monotonic()
multiprocessing.Semaphore(0).acquire(timeout=0.2)
assert time.monotonic() - began >= 0.19
open("new", "w").close(), open("dated", "w").close()
os.utime("dated", (int(sys.argv[1]),) * 2)
assert subprocess.check_output(["env", "-i", "stat", "-c%Y", "dated"]).split() == [sys.argv[1].encode()]
print(json.dumps([time.time(), os.stat("new").st_mtime]))
"""

BURN = """
import time
began, used = time.monotonic(), time.process_time()
while time.process_time() - used < 0.1:
    pass
print(0.1 / (time.monotonic() - began))
"""

SEND = """
import time
with swarm.connect() as mesh:
    made = mesh.submit(__import__("os").urandom, 2_000_000, tags=["node=n0"])
    began = time.monotonic()
    print(mesh.submit(len, made, tags=["node=n1"]).result() * 8 / (time.monotonic() - began))
"""


@pytest.fixture(scope="module")
def boards() -> Iterator[Boards]:
    with Boards(2, memory_mib=300, cpu=None, lags_s=[LAG_S]) as made:
        made.start()
        yield made


def reaches(one: Board, other: Board) -> bool:
    source = f"import socket; socket.create_connection(({other.host.address!r}, 7117), 1).close()"
    return finished(one.host.spawn(one.host.python, "-c", source))[0] == 0


def test_each_host_is_a_machine_that_sees_only_its_own_folder(boards: Boards) -> None:
    seen = json.loads(boards.run(LOOK_AROUND, *[host.folder for host in boards.lab.hosts]))
    boot_ids, shared_memory, folders, memory = zip(*seen, strict=True)
    assert len(set(boot_ids)) == len(set(shared_memory)) == 3
    assert folders == ([True, False, False], [False, True, False], [False, False, True])
    assert int(memory[0].split()[1]) == 300 * 1024


def test_no_two_hosts_have_the_same_name_user_home_zone_or_hashes(boards: Boards) -> None:
    told = [finished_json(host.spawn(host.python, "-c", INTRODUCE)) for host in boards.lab.hosts]
    assert [len(set(values)) for values in zip(*told, strict=True)] == [3] * 5


def test_files_and_timeouts_follow_a_clock_that_is_behind(boards: Boards) -> None:
    host, before = boards[0].host, time.time()
    now, dated_at = finished_json(host.spawn(host.python, "-c", DATE_FILES, str(int(before))))
    assert before <= dated_at + LAG_S <= now + LAG_S <= time.time()


def test_memory_is_limited_and_the_node_knows(boards: Boards) -> None:
    board = boards[1]
    source = "from swarm.daemon.sensors.host import memory_bytes; print(memory_bytes())"
    assert int(finished_well(board.host.spawn(board.host.python, "-c", source))) == 300 * MIB
    assert finished(board.host.spawn(board.host.python, "-c", "b'x' * 400_000_000"))[0] == -signal.SIGKILL
    assert board.group.oom_kills() >= 1
    assert 0 < board.daemon_peak_bytes() < 300 * MIB


def test_the_cpu_quota_changes_while_the_node_runs(boards: Boards) -> None:
    board = boards[1]
    board.throttle(0.1)
    assert float(finished_well(board.host.spawn(board.host.python, "-S", "-c", BURN))) < 0.15
    board.throttle(None)


def test_objects_cross_a_shaped_link(boards: Boards) -> None:
    assert float(boards.run(SEND)) < 25e6


def test_a_cut_holds_until_it_is_healed(boards: Boards) -> None:
    boards.cut(boards[0], boards[1])
    assert not reaches(boards[0], boards[1])
    boards.heal()
    assert reaches(boards[0], boards[1])


def test_a_board_comes_back_after_a_power_cut(boards: Boards) -> None:
    boards.power_off(boards[1])
    assert boards.leader() is boards[0]
    boards.power_on(boards[1])
    boards.leader()
    assert "n1" in boards.command("nodes")
