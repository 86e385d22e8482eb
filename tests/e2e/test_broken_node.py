"""A node that is a good member, and on which no executor starts any more: its tasks run elsewhere."""

from __future__ import annotations

import os
import signal
import time
from pathlib import Path

import pytest

import swarm
from swarm.daemon.executor_starts import NO_EXECUTOR
from tests.mesh_processes import Host, Node, clean_environment, descendants, wait_for

ALONE = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
# Every Python loads this at its start, so also the one that starts the executors.
BROKEN_INSTALLATION = """
import os, sys
if os.path.exists({flag!r}):
    sys.exit("a library is missing")
"""


def break_node(node: Node, flag: Path) -> None:
    """Let no Python start on a node any more, nor go on that its daemon has started."""
    flag.touch()
    for pid in descendants(node.pid):
        os.kill(pid, signal.SIGKILL)


@pytest.mark.slow
def test_tasks_leave_a_node_on_which_no_executor_starts(host: Host) -> None:
    flag = host.folder / "broken"
    library = host.folder / "library"
    library.mkdir()
    (library / "sitecustomize.py").write_text(BROKEN_INSTALLATION.format(flag=str(flag)))
    environment = clean_environment()
    environment["PYTHONPATH"] = f"{library}:{environment.get('PYTHONPATH', '')}"

    good, bad = host.node("good", *ALONE), host.node("bad", *ALONE)
    bad.begin(good.join("--new")["invitation"], environment=environment)
    bad.wait_ready()
    with swarm.connect(home=good.home.root) as mesh:
        wait_for(lambda: len(good.ask("nodes")) == 2, what="both nodes")
        break_node(bad, flag)
        tasks = mesh.map(abs, range(-20, 0))
        assert mesh.gather(tasks, timeout=120) == list(range(20, 0, -1))

        def reason() -> str:
            mesh.gather(mesh.map(time.sleep, [0.1] * 6), timeout=120)  # it tries only while it has tasks
            return str({row["name"]: row["reason"] for row in good.ask("nodes")}["bad"])

        wait_for(lambda: reason() == NO_EXECUTOR, what="the reason of the bad node")
