"""The workloads of `tests.bench.wifi`: their cost, and their answers when a board dies meanwhile."""

from __future__ import annotations

import importlib.util
import random
import shutil
import sys

import pytest

from tests.bench.files import SSHD
from tests.bench.wifi import WARM_UP_SCALE, WORKLOADS, House, measure, table
from tests.mesh_processes import wait_for
from tests.netns.boards import needs_boards
from tests.netns.test_slow_uploads import scans

pytestmark = [pytest.mark.bench, needs_boards(), pytest.mark.timeout(1800)]

HAS_PEERS = SSHD and shutil.which("parallel") and importlib.util.find_spec("distributed")
SCALE = 0.4


@pytest.mark.skipif(not HAS_PEERS, reason="needs sshd, GNU parallel and dask.distributed")
def test_on_one_channel_beside_the_peers(capsys):
    figures = measure(WORKLOADS, {"swarm": sys.executable})
    with capsys.disabled():
        print(f"\n{table(figures)}")
    assert max(row["swarm"].seconds / row["peer"].seconds for row in figures.values()) <= 1.2


@pytest.fixture(scope="module")
def house():
    with House() as made:
        made.start()
        yield made


@pytest.mark.parametrize("is_leader", [True, False], ids=["leader", "other"])
@pytest.mark.parametrize("workload", WORKLOADS)
def test_the_answer_is_right_when_a_board_is_killed(house, workload, is_leader):
    house.work(workload, WARM_UP_SCALE)
    leader = house.leader()
    victim = leader if is_leader else random.choice([board for board in house if board is not leader])
    before = victim.tasks_done()

    def kill():
        wait_for(lambda: victim.tasks_done() > before, 60.0, "work on the board")
        victim.kill()

    try:
        house.work(workload, SCALE, meanwhile=kill)
    finally:
        victim.restart()


@pytest.mark.parametrize("seconds", [0, 1])
def test_files_seldom_move_between_boards_while_the_channel_is_the_limit(seconds):
    with House(cores=2) as house:
        house.start()
        before, names = house.lab.shared_bytes(), scans(house, 60, "slow")
        house.command("map", *names, "--", "sh", "-c", f'sleep {seconds}; md5sum "$1"', "sh", "{}")
        assert house.lab.shared_bytes() - before < 1.2 * 60e6
