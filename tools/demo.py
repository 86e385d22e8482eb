"""What `make demo` shows: a submitted graph outlives the leader of its mesh.

Three nodes with a secret of their own start on the loopback interface, and `swarm submit` runs
examples/dag.py on them. Once a quarter of its tasks are done, the leader is killed. The answer is checked
against a sieve in this process, and everything is gone at the end.
"""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import swarm
from swarm.client.local_nodes import LocalNodes
from swarm.version import __version__, is_compiled, why_pure

EXAMPLE = Path(__file__).resolve().parents[1] / "examples" / "dag.py"
LIMIT = 800_000
"""The example counts the primes below this."""
NODES = 3
CORES = 2
POLL_S = 0.2
TIMEOUT_S = 300.0


def say(text: str) -> None:
    """Print a line of the demo; on a terminal, it takes the place of the progress bar."""
    print("\r\x1b[2K" * sys.stdout.isatty() + f"demo: {text}", flush=True)


def count_primes(limit: int) -> int:
    """Return the number of primes below a limit, by another method than the example's."""
    is_prime = bytearray([0, 0]) + bytearray([1]) * (limit - 2)
    for number in range(2, int(limit**0.5) + 1):
        is_prime[number * number :: number] = bytes(len(range(number * number, limit, number)))
    return sum(is_prime)


def kill_leader(nodes: LocalNodes, submit: subprocess.Popen[str]) -> bool:
    """Kill the leader when a quarter of the graph is done; return False if the job has ended before."""
    with swarm.connect(mesh=nodes.invitation.to_text()) as mesh:
        while not any([job.total > 1 and job.done >= job.total / 4 for job in mesh.list_jobs()]):
            if submit.poll() is not None:
                return False
            time.sleep(POLL_S)
        leader = next(node["name"] for node in mesh.nodes() if node["leader"])
    say(f"killing the leader, {leader}, with SIGKILL")
    os.kill(next(ready["pid"] for ready in nodes.ready if ready["name"] == leader), signal.SIGKILL)
    return True


def run(nodes: LocalNodes, folder: Path) -> tuple[str, bool]:
    """Submit the example from a folder; return what it printed, and whether it outlived the leader."""
    shutil.copy(EXAMPLE, project := Path(tempfile.mkdtemp(dir=folder)))
    variables = {"SWARM_MESH": nodes.invitation.to_text(), "SWARM_HOME": str(folder / "home")}
    say(f"swarm submit {EXAMPLE.name}")
    with subprocess.Popen(
        [sys.executable, "-m", "swarm", "submit", EXAMPLE.name],
        cwd=project,
        env={**os.environ, **variables},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        text=True,
    ) as submit:
        try:
            is_killed = kill_leader(nodes, submit)
            answer = submit.communicate(timeout=TIMEOUT_S)[0].strip()
        finally:
            submit.kill()
    return answer, is_killed and submit.returncode == 0


def main() -> int:
    """Show it; return 1 if the job has failed or its answer is wrong."""
    begun = time.monotonic()
    say(f"swarm {__version__}, {'compiled' if is_compiled() else 'in pure Python'}")
    if why_pure():
        say(f"it is not compiled because {why_pure()}")
    nodes = LocalNodes(NODES, CORES)
    try:
        nodes.start()
        say(f"{NODES} nodes are up: {', '.join([ready['name'] for ready in nodes.ready])}")
        with tempfile.TemporaryDirectory() as folder:
            answer, has_survived = run(nodes, Path(folder))
    finally:
        nodes.stop()
    expected = f"{count_primes(LIMIT)} primes"
    is_right = has_survived and answer == expected
    if is_right:
        say(f"the job printed {answer!r}, and a sieve in this process agrees")
    else:
        say(
            f"FAILED: the job should have outlived its leader and printed {expected!r}; it printed {answer!r}"
        )
    say(f"everything is stopped and removed; {time.monotonic() - begun:.0f} s in all")
    return 0 if is_right else 1


if __name__ == "__main__":
    sys.exit(main())
