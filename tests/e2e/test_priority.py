"""The priority of tasks on the machine that submits them."""

import os
import sys

import pytest

import swarm
from swarm.exec.ipc.variables import PRIORITY_VARIABLE
from tests.mesh_processes import Host, finished_well


@pytest.mark.skipif(sys.platform != "linux", reason="asks Linux")
def test_only_attached_work_has_normal_priority(host: Host) -> None:
    node = host.node("mine", "--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
    node.begin("--new", environment={PRIORITY_VARIABLE: "idle"})
    node.wait_ready()

    def run(command: str, *words: str) -> list[str]:
        return finished_well(host.swarm(command, "--home", str(node.home.root), *words)).split()

    script = "nice; cd /proc/self; cat oom_score_adj; cat autogroup || echo 0"
    words = ("--range", "1", "--", "sh", "-c", script)
    assert run("attach", *run("map", "--detach", *words))[:2] == ["19", "800"]
    own = run("map", *words)
    assert [*own[:2], own[-1]] == [str(os.nice(0)), "800", "0"]
    with swarm.connect(home=node.home.root) as mesh:
        assert mesh.submit(os.sched_getscheduler, 0).result() == os.sched_getscheduler(0)
