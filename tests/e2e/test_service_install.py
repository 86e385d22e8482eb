"""`swarm service install` with the real systemd of a user; see docs/internals/testing.md.

It needs a login by systemd, and starts a service of the user who runs it: only when SWARM_MACHINE says so.
"""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path

import pytest

from tests.mesh_processes import Host, Node, finished, finished_well, is_running, wait_for

pytestmark = pytest.mark.skipif(
    "SWARM_MACHINE" not in os.environ, reason="changes the services of this user; SWARM_MACHINE=1 allows that"
)
NAME = "test"
SERVICE = f"swarm-{NAME}"
GREEDY = "import time; kept = b'x' * 200_000_000; time.sleep(300)"
WAIT_S = 120.0


def shown(name: str) -> str:
    """Return what systemd says of the service."""
    command = ["systemctl", "--user", "show", SERVICE, f"--property={name}", "--value"]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()


def tasks_line(node: Node) -> str:
    """Return what `swarm status` says of limits."""
    told = finished_well(node.host.swarm("status", "--home", str(node.home.root)))
    return next(line for line in told.splitlines() if line.startswith("tasks"))


def test_a_service_holds_its_tasks_comes_back_and_leaves_nothing(host: Host) -> None:
    node = host.node("node", "--no-multicast", "--listen", "127.0.0.1", "--cores", "2")
    node.join("--new")
    home = ["--home", str(node.home.root)]
    assert "held by the watchdog" in tasks_line(node), "a session hands over no control group"
    finished_well(host.swarm("service", "install", "--name", NAME, *home))
    try:
        group = Path("/sys/fs/cgroup", shown("ControlGroup").lstrip("/"))
        assert tasks_line(node) == "tasks    limited, held by control groups"
        submit = ["submit", "--memory", "60M", *home, "--command", "--"]
        code, _, err = finished(host.swarm(*submit, "python3", "-c", GREEDY))
        assert code == 1
        assert "the task used more than its memory of 60 MB" in err
        before = int(shown("MainPID"))
        assert node.ask("ping")["pid"] == before, "it was not the node that went"
        os.kill(before, signal.SIGKILL)
        wait_for(lambda: shown("MainPID") not in ("0", str(before)), WAIT_S, "another process")
        wait_for(lambda: node.ask("ping")["pid"] == int(shown("MainPID")), WAIT_S, "the node in it")
        after = int(shown("MainPID"))
    finally:
        finished_well(host.swarm("service", "remove", "--name", NAME, *home))
    assert not is_running(after)
    assert not group.exists()
    assert shown("LoadState") == "not-found"
