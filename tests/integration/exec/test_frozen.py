"""Executors that stand still use no processor, with everything they started; a share of the time is kept."""

from __future__ import annotations

import os
import signal
import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from swarm.exec.isolation.freezing import PERIOD_S, Freezer, signal_trees
from swarm.exec.isolation.usage import descendants_of
from tests.mesh_processes import wait_for

TREE = """
import os, subprocess, sys, time
busy = "import os\\nwhile True: os.getppid()"
subprocess.Popen([sys.executable, "-c", busy])
subprocess.Popen([sys.executable, "-c", busy], start_new_session=True)
while True:
    pass
"""


@pytest.fixture
def tree(tmp_path: Path) -> Iterator[int]:
    """Start a program that computes, with one child in its group and one that has left it."""
    del tmp_path
    if not Path(f"/proc/self/task/{os.getpid()}/children").exists():
        pytest.skip("this kernel does not list the children of a process (CONFIG_PROC_CHILDREN)")
    pid = os.posix_spawn(sys.executable, [sys.executable, "-c", TREE], os.environ, setpgroup=0)
    wait_for(lambda: [is_begun(child) for child in descendants_of(pid)] == [True] * 2, 60.0, "the children")
    yield pid
    for each in [pid, *descendants_of(pid)]:
        os.kill(each, signal.SIGKILL)
    os.waitpid(pid, 0)


def is_begun(pid: int) -> bool:
    """Return whether a child is a program of its own; until then its parent waits for it, and cannot stop."""
    return Path(f"/proc/{pid}/cmdline").read_text().endswith("os.getppid()\0")


def state_of(pid: int) -> str:
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0]


def ticks_of(pids: list[int]) -> int:
    fields = [Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in pids]
    return sum([int(words[11]) + int(words[12]) for words in fields])


def test_a_whole_tree_stands_still_and_goes_on(tree: int) -> None:
    everybody = [tree, *descendants_of(tree)]
    signal_trees([tree], signal.SIGSTOP, tree)
    wait_for(lambda: [state_of(pid) for pid in everybody] == ["T"] * 3, seconds=60.0, what="the standstill")
    before = ticks_of(everybody)
    time.sleep(0.5)  # in which three programs that run would use some ticks
    assert ticks_of(everybody) == before
    signal_trees([tree], signal.SIGCONT, tree)
    wait_for(lambda: all([state_of(pid) != "T" for pid in everybody]), seconds=60.0, what="the going on")
    wait_for(lambda: ticks_of(everybody) > before, seconds=60.0, what="work")


class Played:
    """A clock and executors of a test."""

    def __init__(self, late_s: float) -> None:
        self.now = 100.0
        self.late_s = late_s
        self.ran_s = 0.0
        self.is_running = True
        self.pids = [1]
        self.freezer = Freezer(lambda: self.pids, lambda: self.now, self.send)

    def send(self, _groups: object, number: signal.Signals) -> None:
        self.now += self.late_s
        self.ran_s += self.late_s if self.is_running else 0.0
        self.is_running = number == signal.SIGCONT

    def play(self, seconds: float) -> float:
        """Return the share of the time for which the executors ran."""
        end, self.ran_s = self.now + seconds, 0.0
        begin = self.now
        while self.now < end:
            wait_s = self.freezer.wait_s()
            passed_s = 1.0 if wait_s is None else wait_s + self.late_s
            self.now += passed_s
            self.ran_s += passed_s if self.is_running else 0.0
            self.freezer.turn()
        return self.ran_s / (self.now - begin)


@pytest.mark.parametrize("late_s", [0.0, 0.01, 0.05])
@pytest.mark.parametrize("share", [0.05, 0.25, 0.5, 0.9])
def test_a_share_is_kept_however_late_the_turns_are(share: float, late_s: float) -> None:
    played = Played(late_s)
    played.freezer.limit(share)
    assert played.play(60.0) == pytest.approx(share, abs=0.02 + late_s / PERIOD_S)


def test_who_starts_while_others_stand_still_stands_still_too() -> None:
    stopped: list[list[int]] = []
    pids = [1]
    freezer = Freezer(lambda: pids, lambda: 0.0, lambda groups, _number: stopped.append(sorted(groups)))
    freezer.freeze(True)
    pids.append(2)
    freezer.turn()
    freezer.turn()
    freezer.freeze(False)
    assert stopped == [[1], [1, 2], [1, 2]]


def test_a_long_time_without_executors_earns_nothing() -> None:
    played = Played(0.0)
    played.freezer.limit(0.25)
    executors, played.pids = played.pids, []
    played.play(100.0)
    played.pids = executors
    assert played.play(4.0) == pytest.approx(0.25, abs=0.05)


def test_who_is_frozen_stays_so_whatever_its_share_is() -> None:
    played = Played(0.0)
    played.freezer.limit(0.5)
    played.freezer.freeze(True)
    assert played.freezer.wait_s() is None
    assert played.play(10.0) == 0.0
    played.freezer.limit(0.7)
    assert played.play(10.0) == 0.0
    played.freezer.freeze(False)
    played.freezer.limit(1.0)
    assert played.play(10.0) == 1.0


def test_who_is_held_runs_only_when_it_and_all_may() -> None:
    last: dict[int, signal.Signals] = {}
    freezer = Freezer(
        lambda: [1, 2],
        send=lambda pids, number: last.update(dict.fromkeys(pids, number)),
        send_one=last.__setitem__,
    )
    freezer.hold(1, True)
    assert last == {1: signal.SIGSTOP}
    freezer.freeze(True)
    freezer.freeze(False)
    assert last == {1: signal.SIGSTOP, 2: signal.SIGCONT}
    freezer.freeze(True)
    freezer.hold(1, False)
    assert last == {1: signal.SIGSTOP, 2: signal.SIGSTOP}
    freezer.freeze(False)
    assert last == {1: signal.SIGCONT, 2: signal.SIGCONT}
