"""Fast and slow cores, as the system describes them and as they are measured."""

from __future__ import annotations

import os
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import pytest

from swarm.daemon.sensors.core_speeds import measure_core, measure_cores

PAIR = sorted(os.sched_getaffinity(0))[:2] if hasattr(os, "sched_getaffinity") else []
needs_two_cores = pytest.mark.skipif(len(PAIR) < 2, reason="takes two cores and a system that lets choose")


@pytest.fixture
def machine(tmp_path: Path) -> Path:
    """The folder of a machine in which the first core of this one is larger than the others."""
    for core in os.sched_getaffinity(0):
        (tmp_path / f"cpu{core}").mkdir()
        capacity = 1024 if core == PAIR[0] else 400
        (tmp_path / f"cpu{core}" / "cpu_capacity").write_text(f"{capacity}\n")
    return tmp_path


def measure() -> float:
    return 1.0 if os.sched_getaffinity(0) == {PAIR[0]} else 0.25


@needs_two_cores
def test_cores_of_two_kinds_are_measured_one_by_one(machine: Path) -> None:
    before = os.sched_getaffinity(0)
    speeds = measure_cores(2.0, measure, machine)
    assert speeds.facts() == {"speed": 0.625, "slow_cores": 1, "slow_share": 0.4}
    assert os.sched_getaffinity(0) == before


@needs_two_cores
def test_who_gives_few_cores_gives_the_fast_ones(machine: Path) -> None:
    assert measure_cores(1.0, measure, machine).facts() == {"speed": 1.0}


@needs_two_cores
def test_cores_that_hardly_differ_are_alike(machine: Path) -> None:
    def nearly() -> float:
        return 0.8 + 0.2 * measure()

    assert measure_cores(2.0, nearly, machine).slow_cores == 0


def test_where_the_system_says_nothing_one_core_is_measured(tmp_path: Path) -> None:
    runs: list[float] = []

    def run() -> float:
        runs.append(measure_core())
        return runs[-1]

    assert measure_cores(0.0, run, tmp_path).mean == round(runs[0], 3)
    assert 0.001 < runs[0] < 100
    assert len(runs) == 1


@pytest.mark.parametrize(("cpu_s", "speed"), [(0.001, 1.0), (0.0, 0.25), (0.01, 0.25)])
def test_waiting_for_the_processor_does_not_count_unless_its_clock_is_coarse(cpu_s, speed, monkeypatch):
    clocks = SimpleNamespace(perf_counter=count(0.0, 0.004).__next__, thread_time=count(0.0, cpu_s).__next__)
    monkeypatch.setattr("swarm.daemon.sensors.core_speeds.time", clocks)
    assert measure_core() == pytest.approx(speed)
