"""Counts what fixed workloads cost; ``make costs`` records that in the file that it is given.

No count depends on a clock. Those in `PORTABLE` are the same in both builds and in every Python.
"""

import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import swarm
from swarm.version import is_compiled

RECORD = Path(__file__).with_name("counts.json")
RISE_MAX = 0.05
PORTABLE = ("messages", "message bytes", "turns", "processes started")
PROGRAMS = {
    "client": "import swarm; swarm.connect; swarm.task; import swarm.client.mesh",
    "swarm submit": "import swarm.cli.main, swarm.cli.submit.command",
    "daemon": "import swarm.daemon.daemon",
    "executor": "import swarm.exec.runtime.forkserver, swarm.exec.runtime.runner",
}
"""What each kind of process imports before it does anything."""


def platform():
    """Return what the counts that are not `PORTABLE` depend on."""
    build = "compiled" if is_compiled() else "pure"
    if "site-packages" not in Path(swarm.__file__).parts:  # a client then takes swarm for the user's code
        build += ", not installed"
    return f"{sys.platform}, Python {sys.version_info.major}.{sys.version_info.minor}, {build}"


def in_fresh_python(*arguments):
    """Return the JSON that a program prints, which knows nothing of this one's variables and folder."""
    places = [Path(__file__).parents[2], Path(swarm.__file__).parents[1]]
    with tempfile.TemporaryDirectory() as folder:
        variables = {"HOME": folder, "PYTHONHASHSEED": "0", "PYTHONPATH": os.pathsep.join(map(str, places))}
        command = [sys.executable, "-P", *arguments]
        done = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def of_nodes():
    """Return the counts of the nodes for each workload."""
    return in_fresh_python("-m", "tests.costs.nodes")


def of_client():
    """Return the counts of the client for each workload."""
    return in_fresh_python("-m", "tests.costs.client")


def of_imports():
    """Return how many modules each of `PROGRAMS` has loaded."""
    ending = "; import sys; print(len(sys.modules))"
    return {
        name: {"modules imported": in_fresh_python("-c", text + ending)} for name, text in PROGRAMS.items()
    }


PARTS = {"nodes": of_nodes, "client": of_client, "imports": of_imports}


def rises(recorded, found, kinds=None):
    """Return a line for each count, of some kinds or of all, that is over `RISE_MAX` above the record."""
    return [
        f"{workload}, {kind}: {found[workload][kind]:,} instead of {before:,}"
        for workload, counts in recorded.items()
        for kind, before in counts.items()
        if (kinds is None or kind in kinds) and found[workload][kind] > before * (1 + RISE_MAX)
    ]


def main():
    counts = {"platform": platform(), **{name: count() for name, count in PARTS.items()}}
    Path(sys.argv[1]).write_text(json.dumps(counts, indent=2) + "\n")


if __name__ == "__main__":
    main()
