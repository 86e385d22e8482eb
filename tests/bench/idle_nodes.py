"""The weight of an idle node, for several builds of swarm side by side."""

import contextlib
import statistics
import sys
import time

from tests.mesh_processes import Host, cpu_seconds, proportional_bytes

ALONE = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
SETTLE_S = 10.0


def measure_idle(pythons, seconds):
    """Return, by name of the build, the mean PSS in MB and percent of a core of the two nodes of a mesh."""
    print(f"idle nodes, {SETTLE_S + seconds:g} s", file=sys.stderr, flush=True)
    with contextlib.ExitStack() as stack:
        meshes = {name: _start_mesh(stack, python) for name, python in pythons.items()}
        time.sleep(SETTLE_S)
        before = {pid: cpu_seconds(pid) for pids in meshes.values() for pid in pids}
        time.sleep(seconds)
        return {
            name: (
                statistics.mean([proportional_bytes(pid) / 1e6 for pid in pids]),
                statistics.mean([100 * (cpu_seconds(pid) - before[pid]) / seconds for pid in pids]),
            )
            for name, pids in meshes.items()
        }


def _start_mesh(stack, python):
    host = stack.enter_context(contextlib.closing(Host(python=python)))
    environment = {} if python == sys.executable else {"PYTHONPATH": ""}  # it has a swarm of its own
    first, second = host.node("a", *ALONE), host.node("b", *ALONE)
    first.begin("--new", environment=environment)
    second.begin(first.wait_ready()["invitation"], environment=environment)
    second.wait_ready()
    return [first.pid, second.pid]
