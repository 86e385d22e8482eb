"""Ctrl-C ends the programs of the simulator that work in several processes, at once and altogether."""

from __future__ import annotations

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.mesh_processes import wait_for

POOL = """
import time
from sims.interrupts import results_as_they_end

if __name__ == "__main__":
    for place, result in results_as_they_end(time.sleep, [0.0, *[600.0] * 40], 2, items_per_process=EACH):
        print(place, result, flush=True)
"""


def group_runs(group: int) -> bool:
    """Return whether a group has a process."""
    try:
        os.killpg(group, 0)
    except ProcessLookupError:
        return False
    return True


def interrupted(program: list[str]) -> tuple[int, str, str]:
    """Press Ctrl-C when a program has printed a line, as a terminal does it: the whole group gets the signal.

    Returns:
        Its exit code, the rest that it printed, and what it said on standard error.
    """
    process = subprocess.Popen(
        [sys.executable, "-P", *program],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    )
    try:
        assert process.stdout is not None
        assert process.stdout.readline(), process.communicate()
        os.killpg(process.pid, signal.SIGINT)
        printed, complained = process.communicate(timeout=120)
    finally:
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.communicate()
    wait_for(lambda: not group_runs(process.pid), what="processes are left")
    return process.returncode, printed, complained


@pytest.mark.slow
def test_a_soak_keeps_what_has_ended(tmp_path: Path) -> None:
    state = tmp_path / "state.json"
    words = ["--profile", "pair", "--seeds", "100000", "--processes", "2", "--json", "--state", str(state)]
    code, printed, complained = interrupted(["-m", "sims.soak", *words])
    assert (code, complained) == (130, "")
    lines = [json.loads(line) for line in printed.splitlines()]
    assert all(line["checker"] == "" for line in lines)
    assert state.exists()


@pytest.mark.parametrize("items_per_process", ["None", "1"])
def test_no_process_of_a_pool_is_left_and_none_complains(tmp_path: Path, items_per_process: str) -> None:
    """With one item for each process another one is just beginning."""
    program = tmp_path / "pool.py"
    program.write_text(POOL.replace("EACH", items_per_process))
    code, printed, complained = interrupted([str(program)])
    assert (code, printed) == (-signal.SIGINT, "")
    assert complained.endswith("KeyboardInterrupt\n")
    assert complained.count("Traceback") == 1
