"""Nodes and clients of 0.1.0 and of this build in one mesh: a task runs, or says what to upgrade."""

import os

import pytest

from tests.mesh_processes import Host, agreed_leader, finished_json, finished_well, free_port, wait_for
from tests.release.recorded import environment_of

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

CLIENT = """
import dataclasses, json, operator, sys, swarm, swarm.builtins

@dataclasses.dataclass
class Point:
    x: int

def on(node, *call):
    return mesh.submit_task(swarm.task(*call, tags=[f"node={node}"]))

def outcome(future):
    try:
        return future.result(timeout=120)
    except Exception as error:
        return str(error)

found = {"version": swarm.__version__}
with swarm.connect() as mesh:
    for node, other in (("old", "new"), ("new", "old")):
        large = on(other, operator.mul, b"ab", 500_000)
        futures = {
            "installed": on(node, operator.add, 1, 2),
            "builtin": on(node, swarm.builtins.sleep, 0, 3),
            "transfer": on(node, len, large),
        }
        # A new leader would let these wait for the old node's upgrade.
        where = "new" if sys.argv[1:] == ["routed"] else node
        futures["lambda"] = on(where, lambda: 3)
        futures["argument"] = on(where, getattr, Point(3), "x")
        futures["result"] = on(where, Point, 3)
        found[node] = {name: outcome(future) for name, future in futures.items()}
    if sys.argv[1:] == ["routed"]:
        found["anywhere"] = sorted(set(swarm.gather(mesh.map(lambda _: swarm.this_task().node, range(20)))))
print(json.dumps(found, default=lambda point: point.x))
"""


@pytest.fixture(scope="module")
def environments(tmp_path_factory):
    """Return the variables under which a process is of 0.1.0, and of this build."""
    return {"old": environment_of("0.1.0", tmp_path_factory.mktemp("release")), "new": {}}


@pytest.fixture
def host():
    made = Host()
    yield made
    made.close()


@pytest.mark.parametrize("order", [("old", "new"), ("new", "old")], ids=["old leads", "new leads"])
def test_tasks_run_or_say_what_to_upgrade(environments, host, order):
    nodes, words = {}, ["--new"]
    for name in order:
        options = f"--no-multicast --listen 127.0.0.1 --port {free_port()} --cores 1"
        node = nodes[name] = host.node(name, *options.split())
        node.begin(*words, environment=environments[name])
        words = [node.wait_ready().get("invitation")]
        assert wait_for(lambda: agreed_leader(list(nodes.values())).replace("None", "")) == order[0]
    assert nodes["old"].ask("status")["version"] == "0.1.0" != nodes["new"].ask("status")["version"]

    script = host.folder / "client.py"
    script.write_text(CLIENT)
    advice = f"upgrade swarm 0.1.0 on host {os.uname().nodename}"
    expected = {"installed": 3, "builtin": 3, "transfer": 1_000_000, "lambda": 3, "argument": 3, "result": 3}
    # Each client is attached to the node of the other release.
    for client, attached in (("old", "new"), ("new", "old")):
        environment = {**environments[client], "SWARM_HOME": str(nodes[attached].home.root)}
        words = ["routed"] if client == order[0] == "new" else []
        found = finished_json(host.spawn(host.python, str(script), *words, environment=environment))
        assert (found["version"] == "0.1.0") == (client == "old")
        if client == "old":  # which cannot load an instance that the new node pickled
            assert found["old"] == expected
            assert advice in found["new"]["result"]
            assert {**found["new"], "result": 3} == expected
        elif words:
            assert (found["new"], found["old"], found["anywhere"]) == (expected, expected, ["new"])
            command = ("map", "--home", environment["SWARM_HOME"], "--range", "1-6", "--", "echo")
            assert finished_well(host.swarm(*command)).split() == list("123456")
        else:
            assert found["new"] == expected
            for name in ("lambda", "argument", "result"):
                assert advice in found["old"][name]
                assert "failed on old" in found["old"][name]
                found["old"][name] = 3
            assert found["old"] == expected
