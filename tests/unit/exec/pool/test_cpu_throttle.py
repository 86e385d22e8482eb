"""A task gets the part of a core that it asked for, and nobody but tasks is kept to some cores."""

from __future__ import annotations

import os
import subprocess

import pytest

from swarm.exec.pool.cpu_throttle import CPUS_MIN, SAVED_S, confine, credit_after
from tests.mesh_processes import HAS_PROC


def used_in(seconds: int, cpus: float, wanted: float, look_s: float) -> tuple[float, int]:
    """Return the cores that a task gets which would use `wanted` ones, and at how many looks it stands."""
    credit_s, total_s, stands = 0.0, 0.0, 0
    for _ in range(round(seconds / look_s)):
        used_s = 0.0 if credit_s < 0 else wanted * look_s
        stands += credit_s < 0
        credit_s = credit_after(credit_s, cpus, look_s, used_s)
        total_s += used_s
    return total_s / seconds, stands


@pytest.mark.parametrize("look_s", [0.1, 0.5])
@pytest.mark.parametrize(("cpus", "wanted"), [(0.1, 1), (0.5, 1), (0.5, 8), (1.5, 2), (0.001, 1)])
def test_who_computes_gets_what_it_asked_for(cpus: float, wanted: float, look_s: float) -> None:
    assert used_in(600, cpus, wanted, look_s)[0] == pytest.approx(max(cpus, CPUS_MIN), rel=0.03)


def test_who_mostly_waits_never_stands_and_saves_little() -> None:
    assert used_in(600, 0.1, 0.09, 0.1)[1] == 0
    assert credit_after(0.0, 0.1, 3600.0, 0.0) == pytest.approx(0.1 * SAVED_S)


def test_processes_that_go_pay_no_debts() -> None:
    assert credit_after(-1.0, 0.5, 0.1, -100.0) == pytest.approx(-0.95)


@pytest.mark.skipif(not HAS_PROC, reason="the watchdog reads /proc")
def test_nobody_but_tasks_is_kept_to_some_cores(monkeypatch: pytest.MonkeyPatch) -> None:
    """Wrong numbers of processes came from a task once, and a whole machine was kept to one core."""
    held: list[int] = []
    monkeypatch.setattr(os, "sched_setaffinity", lambda pid, _cores: held.append(pid), raising=False)
    with (
        subprocess.Popen(["sh", "-c", "read line"], stdin=subprocess.PIPE) as executor,
        subprocess.Popen(["sh", "-c", "read line"], stdin=subprocess.PIPE) as bystander,
    ):
        others = [0, -1, 1, os.getpid(), os.getppid(), bystander.pid]
        for wrong in (0, -1, 1, os.getpid(), os.getppid()):
            confine(wrong, [*others, executor.pid], [0])
        assert held == []
        confine(executor.pid, [*others, executor.pid], [0])
        assert held == [executor.pid]
        for process in (executor, bystander):
            process.communicate(b"\n")
    confine(executor.pid, [executor.pid], [0])
    assert held == [executor.pid], "its number is free for others now"
