"""Generated programs give the same results on a mesh as on joblib's process pool, or as a serial run."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from swarm.exec.ipc.variables import PRIORITY_VARIABLE

SEEDS = os.environ.get("SWARM_LOKY_SEEDS", "40")


@pytest.mark.slow
@pytest.mark.timeout(1800)
def test_generated_programs_give_what_loky_gives():
    done = subprocess.run(
        [sys.executable, "-m", "tests.property.generated_programs", "0", SEEDS],
        cwd=Path(__file__).parents[2],
        env={**os.environ, PRIORITY_VARIABLE: "normal"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    assert int(done.stdout.split()[0]) > 5 * int(SEEDS)


@pytest.mark.gate
@pytest.mark.timeout(600)
def test_generated_graphs_give_a_serial_answer():
    done = subprocess.run(
        [sys.executable, "-m", "tests.property.stateful_graphs", "0", "40"],
        cwd=Path(__file__).parents[2],
        env={**os.environ, PRIORITY_VARIABLE: "normal"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.stdout == "40 of 40 graphs have a serial answer\n", done.stderr
