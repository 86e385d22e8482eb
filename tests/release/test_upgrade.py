"""A mesh is upgraded node by node, during the jobs of an old and a new client."""

import json
import subprocess
import sysconfig

import pytest

from swarm import __version__
from swarm.wire.levels import LEVEL, LEVEL_TAG
from tests.mesh_processes import (
    Host,
    agreed_leader,
    finished_json,
    finished_well,
    free_port,
    wait_for,
)
from tests.release.recorded import LATEST, environment_of

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

CLIENT = """
import json, pathlib, sys, time, networkx, swarm

def piece(number):
    return bytes([number]) * 100_000

def halves(data):
    return data[:70_000], data[70_000:]

def weigh(parts):
    return sum(map(sum, parts))

class Counter:
    def echo(self, value):
        return value

stop, report = map(pathlib.Path, sys.argv[1:])
with swarm.connect() as mesh:
    graph = networkx.DiGraph()
    graph.add_node("first", task=swarm.task(piece, 7))
    graph.add_node("last", task=swarm.task(sum, swarm.result_of("first"), tags=["upgraded=last"]))
    graph.add_edge("first", "last")
    job = mesh.run_graph(graph)
    actor = mesh.options(max_restarts=-1).actor(Counter)
    kept, rounds = mesh.submit(piece, 3), 0
    while not stop.exists():
        split = [mesh.options(outputs=2).submit(halves, mesh.submit(piece, n)) for n in range(10)]
        shared = [pair[0] for pair in split]
        assert swarm.gather([mesh.submit(weigh, shared) for _ in range(10)]) == [45 * 70_000] * 10
        assert mesh.submit(weigh, [pair[1] for pair in split] + [kept]).result() == 1_650_000
        assert sum(swarm.gather(mesh.map(abs, range(1500)))) == 1_124_250
        assert actor.echo(rounds).result() == rounds
        rounds += 1
        with report.open("a") as file:
            file.write(".")
        time.sleep(0.2)
    print(json.dumps([swarm.__version__, job.results()["last"]]))
"""


@pytest.fixture
def host():
    made = Host()
    yield made
    made.close()


@pytest.mark.parametrize("leader_first", [True, False], ids=["leader first", "leader last"])
def test_a_mesh_is_upgraded_during_jobs(host, tmp_path, leader_first):
    release = LATEST.name
    old = environment_of(release, tmp_path)
    nodes, words = [], ["--new"]
    for name in "abc":
        nodes.append(
            host.node(name, *f"--no-multicast --listen 127.0.0.1 --port {free_port()} --cores 1".split())
        )
        nodes[-1].begin(*words, environment=old)
        words = [nodes[-1].wait_ready().get("invitation") or words[0]]
    leader = wait_for(lambda: agreed_leader(nodes).replace("None", ""), 60)
    nodes.sort(key=lambda node: (node.name == leader) != leader_first)

    script, stop = host.folder / "client.py", host.folder / "stop"
    script.write_text(CLIENT)
    clients = {}
    for version, environment, node in ((release, old, nodes[0]), (__version__, {}, nodes[1])):
        report = host.folder / version
        report.touch()
        variables = {**environment, "SWARM_HOME": str(node.home.root)}
        clients[report] = host.spawn(host.python, str(script), str(stop), str(report), environment=variables)

    def wait_for_a_round():
        for report, client in clients.items():
            before = report.stat().st_size
            wait_for(lambda: report.stat().st_size > before or client.poll() is not None, 90, report.name)  # noqa: B023
            assert client.poll() is None, client.stderr.read()

    for node in nodes:
        wait_for_a_round()
        assert node.ask("status")["version"] == release
        node.kill()
        node.join(*(["--tag", "upgraded=last"] if node is nodes[-1] else []))
        assert node.ask("status")["version"] == __version__
    wait_for_a_round()
    stop.touch()
    for report, client in clients.items():
        assert finished_json(client, 90) == [report.name, 700_000], json.dumps(nodes[0].ask("jobs"))


def test_old_nodes_take_the_upgrade_and_finish_old_and_waiting_jobs(host, tmp_path):
    environment_of(LATEST.name, tmp_path)
    # Unlike PYTHONPATH, this does not hide the release that an upgrade installs.
    subprocess.run([host.python, "-m", "venv", "--without-pip", tmp_path / "old"], check=True)
    (site,) = (tmp_path / "old").glob("lib/*/site-packages")
    (tmp_path / "site-packages/swarm").rename(site / "swarm")
    (site / "dependencies.pth").write_text(sysconfig.get_path("purelib"))
    new, host.python, word = host.python, str(tmp_path / "old/bin/python"), "--new"
    for name in "ab":
        options = f"--allow-upgrades --no-multicast --listen 127.0.0.1 --port {free_port()} --cores 1"
        word = host.node(name, *options.split()).join(word).get("invitation")
    wait_for(lambda: agreed_leader(host.nodes), 60)
    node, gate = host.nodes[0], tmp_path / "gate"
    assert {row["version"] for row in node.ask("nodes")} == {LATEST.name}
    home, script = f"--home={node.home.root}", f"until [ -e {gate} ]; do sleep 0.1; done; echo {{}}"
    unfinished = host.swarm("map", home, "--range", "1-1", "--", "sh", "-c", script)
    wait_for(lambda: node.ask("jobs"), 60)

    host.python = new
    (project := tmp_path / "project").mkdir()
    (project / "x").write_text("content")
    words = [f"--working-dir={project}", f"--tag={LEVEL_TAG}{LEVEL}", "--command", "--", "cat", "x"]
    waiting = host.swarm("submit", home, *words)
    wait_for(lambda: any("upgrade" in job["reason"] for job in node.ask("jobs")), 60)
    finished_well(host.swarm("upgrade", home, "--drain", "1s"), 600)
    gate.touch()
    assert {row["level"] for row in node.ask("nodes")} == {LEVEL}
    assert finished_well(unfinished, 120).split() == ["1"]
    assert finished_well(waiting, 120).strip() == "content"


GRAPH = """
import time, networkx, swarm
graph = networkx.DiGraph()
graph.add_node("total", task=swarm.task(lambda started, *values: sum(values), STARTED))
for number in range(84):
    graph.add_node(number, task=swarm.task(lambda number: time.sleep(1) or number, number))
    graph.add_edge(number, "total")
with swarm.connect() as mesh:
    print(mesh.run_graph(graph).result())
"""


@pytest.mark.parametrize("started", ["0", "time.time()"])
def test_a_script_that_restarts_during_an_upgrade_keeps_its_finished_tasks(host, tmp_path, started):
    old = environment_of(LATEST.name, tmp_path)
    words = ["--new"]
    for name in "abc":
        node = host.node(name, *f"--no-multicast --listen 127.0.0.1 --port {free_port()} --cores 1".split())
        node.begin(*words, environment=old)
        words = [node.wait_ready().get("invitation") or words[0]]
    wait_for(lambda: agreed_leader(host.nodes).replace("None", ""), 60)
    (folder := host.folder / "project").mkdir()
    (folder / "dag.py").write_text(GRAPH.replace("STARTED", started))

    def swarm(environment, *words):
        command = ["env", "-C", str(folder), host.python, "-m", "swarm", *words]
        return finished_well(
            host.spawn(*command, environment={**environment, "SWARM_HOME": str(node.home.root)}), 180
        )

    def runs():
        """Return for each of the script's graphs the names of the tasks that have really run."""
        graphs = [row for row in node.ask("jobs") if row.get("parent") == job and not row["is_session"]]
        tables = [node.ask("job", {"job": graph["job"]})["tasks_detail"] for graph in graphs]
        reused = "reused from an earlier job"
        return [
            {row["name"] for row in rows if row["state"] == "done" and row["why"] != reused}
            for rows in tables
        ]

    job = swarm(old, "submit", "--detach", "dag.py").strip()
    waiting = list(host.nodes)
    while waiting:
        wanted = 15 * (4 - len(waiting))
        wait_for(lambda: sum(map(len, runs())) >= wanted, 90)  # noqa: B023
        script_node = node.ask("job", {"job": job})["tasks_detail"][0]["node"]
        waiting.sort(key=lambda node: node.name == script_node)
        node = waiting.pop()
        node.kill()
        node.join()
    assert swarm({}, "attach", job) == f"{sum(range(84))}\n"
    *earlier, last = runs()
    print(f"{sum(map(len, runs()))} tasks ran for 85")
    assert bool(earlier) == (started != "0")
    assert last.isdisjoint(set().union(*earlier))
