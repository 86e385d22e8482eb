"""A mesh is upgraded node by node during a graph that passes files, beside a service and a schedule."""

import pytest

from swarm import __version__
from tests.mesh_processes import agreed_leader, finished_well, free_port, wait_for
from tests.release.recorded import LATEST, environment_of
from tests.release.test_upgrade import host  # noqa: F401 - a fixture

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

STEP_COUNT = 4
GRAPH = """
import sys, time, networkx, swarm
from pathlib import Path

def step(number, gates):
    Path(gates, f"began-{number}").touch()
    while not Path(gates, f"open-{number}").exists():
        time.sleep(0.1)
    Path(f"{number + 1}.txt").write_text(Path(f"{number}.txt").read_text() + str(number) * 100_000)

graph = networkx.DiGraph()
for number in range(int(sys.argv[1])):
    graph.add_node(f"step {number}", task=swarm.task(step, number, sys.argv[2]))
networkx.add_path(graph, list(graph), order_only=True)
with swarm.connect() as mesh:
    mesh.run_graph(graph).results()
print("the graph is done")
"""


def test_a_graph_with_files_a_service_and_a_schedule_outlast_an_upgrade(host, tmp_path):  # noqa: F811
    old = environment_of(LATEST.name, tmp_path)
    words = ["--new"]
    for name in "abc":
        node = host.node(name, *f"--no-multicast --listen 127.0.0.1 --port {free_port()} --cores 2".split())
        node.begin(*words, environment=old)
        words = [node.wait_ready().get("invitation") or words[0]]
    wait_for(lambda: agreed_leader(host.nodes).replace("None", ""), 60)
    (folder := host.folder / "project").mkdir()
    (gates := host.folder / "gates").mkdir()
    (folder / "dag.py").write_text(GRAPH)
    (folder / "0.txt").write_text("start")

    def swarm(environment, *words):
        command = ["env", "-C", str(folder), host.python, "-m", "swarm", *words]
        variables = {**environment, "SWARM_HOME": str(node.home.root)}
        return finished_well(host.spawn(*command, environment=variables), 180)

    def wait_for_both():
        for name in ("served", "scheduled"):
            (gates / name).unlink(missing_ok=True)
            wait_for((gates / name).exists, 90, name)

    serve = f"while sleep 0.2; do touch {gates}/served; done"
    swarm(old, "service", "run", "web", "--", "sh", "-c", serve)
    swarm(old, "cron", "add", "often", "* * * * * *", "--", "touch", f"{gates}/scheduled")
    job = swarm(old, "submit", "--detach", "--workspace", "dag.py", "--", str(STEP_COUNT), str(gates)).strip()
    for number, node in enumerate(host.nodes, 1):
        (gates / f"open-{number - 1}").touch()
        wait_for((gates / f"began-{number}").exists, 90, f"step {number}")
        wait_for_both()
        assert node.ask("status")["version"] == LATEST.name
        node.kill()
        node.join()
        assert node.ask("status")["version"] == __version__
    wait_for_both()
    (gates / f"open-{STEP_COUNT - 1}").touch()

    assert swarm({}, "attach", job) == "the graph is done\n"
    text = "start"
    for number in range(STEP_COUNT):
        text += str(number) * 100_000
        assert (folder / f"{number + 1}.txt").read_text() == text
