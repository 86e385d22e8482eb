"""Random file operations in a task and locally, with signals, a full disk or a client that is killed.

Run it in a mount namespace, in an empty folder: ``python -m tests.e2e.faulty_laptop WATCHES SEED...``.
It prints the fault and the exit code of each seed.
"""

from __future__ import annotations

import multiprocessing
import os
import random
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import swarm
from swarm.cli.main import main as run_command
from swarm.trees.changes import STAGING_PREFIX
from tests.e2e.test_workspace import empty, generated, state

FAULTS = ["none", "full disk", "lost client"]
AROUND = {
    "sh": "trap : USR1; (while kill -USR1 $$; do sleep 0.001; done) 2>&- >&- &\n%s\n"
    "seq 20000 >>journal; seq 9000 >next; mv next checkpoint; kill $!",
    sys.executable: "import signal\nsignal.signal(signal.SIGALRM, lambda *_: 0)\n"
    "signal.setitimer(0, 1e-3, 1e-3)\n%s"
    "with open('journal', 'a') as f: f.write('row' * 40000)\n"
    "Path('next').write_text('new' * 15000); os.rename('next', 'checkpoint'); signal.setitimer(0, 0)",
}


def client(command, watches, is_map, steps):
    """Run a command on the mesh, and die after so many `steps` of saving its files."""

    def count_down(event, arguments):
        nonlocal steps
        if event in ("open", "os.rename", "os.remove", "os.link") and STAGING_PREFIX in str(arguments[0]):
            steps -= 1
            if not steps:
                os.kill(os.getpid(), signal.SIGKILL)

    sys.addaudithook(count_down)
    os.dup2(os.open(os.devnull, os.O_WRONLY), 1)
    if is_map:
        sys.argv = [
            "swarm",
            "map",
            "--workspace",
            f"--env=SWARM_WATCH_OPENS={watches}",
            "--",
            *command,
            ":::",
            "x",
        ]
        sys.exit(run_command())
    with swarm.connect(workspace=True, environment={"env_vars": {"SWARM_WATCH_OPENS": watches}}) as mesh:
        mesh.submit(subprocess.check_call, command).result()


def check(seed, watches, local):
    rng, fault, here, ballast = random.Random(seed), FAULTS[seed % 3], Path.cwd(), Path("../ballast")
    empty(here)
    program, _, text = generated(rng)
    Path(".gitignore").unlink()  # so that only the fault can fail the task
    for name, content in {"journal": "old\n", "checkpoint": "old", "job": AROUND[program] % text}.items():
        Path(name).write_text(content)
    subprocess.run(["cp", "-a", ".", local], check=True)
    subprocess.run([program, "job"], cwd=local, capture_output=True, check=True)
    old, new = state(here), state(local)
    if fault == "full disk":
        ballast.write_bytes(bytes(shutil.disk_usage(".").free - rng.randrange(180_000)))
    steps = rng.randint(2, 9) if fault == "lost client" else -1
    process = multiprocessing.get_context("fork").Process(
        target=client, args=([program, "job"], watches, seed % 2, steps)
    )
    process.start()
    process.join()
    ballast.unlink(missing_ok=True)
    code, got = process.exitcode, state(here)
    assert code in (0, {"full disk": 1, "lost client": -signal.SIGKILL}.get(fault)), (seed, text, code)
    for name in {*old, *new, *got}:
        allowed = [new.get(name), old.get(name)] if code else [new.get(name)]
        if code < 0 and type(new.get(name)) is not type(old.get(name)):
            allowed.append(None)  # a file has made way for a folder, or the reverse
        assert got.get(name) in allowed or (code < 0 and STAGING_PREFIX in name), (seed, text, name)
    print(fault, code, flush=True)


if __name__ == "__main__":
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=8m", "none", disk := Path.cwd()], check=True)
    (disk / "project").mkdir()
    os.chdir(disk / "project")
    for word in sys.argv[2:]:
        with tempfile.TemporaryDirectory() as scratch:
            check(int(word), sys.argv[1], Path(scratch, "local"))
