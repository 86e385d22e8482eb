"""A net of 100,000 tasks and a Fourier transform of 2,048 end, and their client stays small."""

from __future__ import annotations

import cmath
import json
import subprocess
import sys

import pytest

from tests.bench.large_graph import LAYERS, SIGNAL, WIDTH

TASKS = 100_000
MEMORY_MAX = 300_000_000

pytestmark = pytest.mark.bench


def sinks_of(graph: str, tasks: int, capsys: pytest.CaptureFixture[str]) -> list[str]:
    """Run a graph of so many tasks, show what it took, and return its results as text."""
    command = [sys.executable, "-m", "tests.bench.large_graph", graph]
    told = json.loads(subprocess.run(command, capture_output=True, text=True, check=True).stdout)
    with capsys.disabled():
        rate, memory = tasks / told["seconds"], told["memory_bytes"] / 1e6
        print(
            f"\n{tasks} tasks in {told['seconds']:.1f} s: {rate:.0f} tasks/s, {memory:.0f} MB in the client"
        )
    assert told["tasks"] == tasks
    assert told["memory_bytes"] < MEMORY_MAX
    return list(told["sinks"])


@pytest.mark.timeout(900)
def test_a_net_of_a_hundred_thousand_tasks(capsys: pytest.CaptureFixture[str]) -> None:
    assert sinks_of(str(TASKS), TASKS, capsys) == ["None"] * WIDTH


def test_a_fourier_transform_of_eight_layers(capsys: pytest.CaptureFixture[str]) -> None:
    count = len(SIGNAL)
    expected = [
        sum(value * cmath.exp(-2j * cmath.pi * wave * at / count) for at, value in enumerate(SIGNAL))
        for wave in range(count)
    ]
    found = [complex(text) for text in sinks_of("fourier", LAYERS * count, capsys)]
    assert found == pytest.approx(expected, abs=1e-6)
