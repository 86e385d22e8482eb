"""The estimate in a map's last line rests on what its commands used, without swarm's own work."""

import json
import sys

import pytest

from swarm.client.views.own_node import NodeCpu
from swarm.wire.usage import Commands
from tests.mesh_processes import finished_well

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
BURN = f"{sys.executable} -ISc 'import time\nwhile time.process_time() < 0.25: pass'"


def test_the_cpu_time_of_commands_is_told_apart_from_their_waiting(host, tmp_path):
    options = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
    mine, other = host.node("mine", *options), host.node("other", *options)
    other.join(mine.join("--new")["invitation"])

    def measured(name, work):
        # The two commands wait for each other, so that each node runs one.
        mark = tmp_path / name
        script = f"touch {mark}$0; {work}; until [ -e {mark}a -a -e {mark}b ]; do sleep 0.5; done"
        words = ["map", f"--home={mine.home.root}", "--json", "--", "sh", "-c", script, ":::", "a", "b"]
        usage = json.loads(finished_well(host.swarm(*words)))["usage"]
        commands = Commands(*usage["commands"])
        assert usage["alone"][1] <= commands.scale * commands.run_s + 0.001
        return commands

    asleep, node = measured("asleep", "sleep 1"), NodeCpu(mine.home.root, with_tasks=True)
    assert asleep.waited_s > asleep.cpu_s
    busy = measured("busy", BURN)
    assert busy.cpu_s >= 0.25
    assert node.seconds() >= 0.25
    assert NodeCpu(host.folder / "no node").seconds() == 0
