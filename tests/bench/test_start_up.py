"""Processor time of short commands, over that of ``import trio``; medians of interleaved rounds."""

import contextlib
import os
import statistics
import subprocess
import sys

import pytest

from tests.mesh_processes import Host

ROUNDS = 25
SUBMIT_RATIO_MAX = 2.3
PROGRAMS = {
    "import trio": ["-c", "import trio"],
    "status": ["-m", "swarm", "status"],
    "submit": ["-m", "swarm", "submit", "trivial.py"],
    "connect to result": ["-c", "import swarm\nwith swarm.connect() as mesh: mesh.submit(abs, 1).result()"],
}


def cpu_s(words, folder, home):
    silent = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL)
    variables = {**os.environ, "SWARM_HOME": str(home)}
    with subprocess.Popen([sys.executable, *words], cwd=folder, env=variables, **silent) as process:
        _, status, used = os.wait4(process.pid, 0)
    assert status == 0, words
    return used.ru_utime + used.ru_stime


@pytest.mark.bench
def test_commands_start_quickly(tmp_path, capsys):
    (tmp_path / "trivial.py").write_text("print(1)\n")
    with contextlib.closing(Host()) as host:
        node = host.node("node", "--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
        node.join("--new")
        rounds = [
            {name: cpu_s(words, tmp_path, node.home.root) for name, words in PROGRAMS.items()}
            for _ in range(ROUNDS)
        ]
    ratios = {
        name: statistics.median([one[name] / one["import trio"] for one in rounds]) for name in PROGRAMS
    }
    with capsys.disabled():
        for name, ratio in ratios.items():
            print(f"\n{name}: {1000 * statistics.median([one[name] for one in rounds]):.0f} ms, {ratio:.2f}")
    assert ratios["submit"] <= SUBMIT_RATIO_MAX
