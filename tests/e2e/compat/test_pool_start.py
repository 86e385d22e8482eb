"""How the nodes come to help a pool: the timeline, and what one run leaves for the next."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from swarm.pools.recording import timeline
from tests.apart import mesh_apart
from tests.mesh_processes import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(400)]

JOB = """
import multiprocessing as mp, os, time, numpy
began = time.monotonic()
os.environ["JOB_TOKEN"] = "very-secret"
def work(n):
    time.sleep(0.2)
    return int(numpy.square(n))
is_long = input() == "long"
try: os.wait()
except ChildProcessError: print("no child")
time.sleep(3 * is_long)
with mp.get_context("fork").Pool() as pool:
    from swarm.pools.summary import account
    print(pool.map(work, [3]))
    while is_long and account.gain(time.monotonic() - began) < 1.15:
        assert pool.map(work, range(40)) == [n * n for n in range(40)]
"""


def test_a_program_starts_early_only_after_a_run_that_has_gained(tmp_path):
    def run(length, until=lambda: True):
        command = [sys.executable, "-m", "swarm", "python", "--timeline", "--env=JOB_TOKEN=given", "job.py"]
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        with subprocess.Popen(command, cwd=tmp_path, text=True, **pipes) as process:
            try:
                wait_for(until, 120)
                output, errors = process.communicate(length, 250)
            finally:
                process.kill()
        assert (process.returncode, output) == (0, "no child\n[9]\n"), errors
        return errors.splitlines()

    def early_jobs():
        return [one["state"] for one in mesh.jobs() if one["name"] == "job.py imports"]

    (tmp_path / "job.py").write_text(f"import os; os.cpu_count = os.process_cpu_count = lambda: 2{JOB}")
    with mesh_apart(tmp_path, cores=4) as mesh:
        *_, own, node, _ = run("long")
        assert timeline.SNAPSHOT in own
        steps = [one.partition(" s ")[2] for one in node.partition("pi1: ")[2].split(", ")]
        assert steps == [timeline.ASKED, timeline.READY, timeline.RETURNED, timeline.ACCEPTED]
        (hint,) = Path(os.environ["SWARM_HOME"], "hints").iterdir()
        stored = hint.read_bytes()
        assert b"very-secret" not in stored
        assert timeline.CONNECTING in run("short", until=lambda: early_jobs() == ["done"])[0]
        assert not hint.exists()
        hint.write_bytes(stored[:-1])
        assert timeline.CONNECTING not in run("short")[0]
        assert early_jobs() == ["done"]
