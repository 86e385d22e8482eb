"""What `swarm submit` shows of a script that runs a graph, and how other commands find the graph's tasks."""

from __future__ import annotations

import json
import os
import re
import runpy
from pathlib import Path

import pytest

from tests.leaks import without_leaks
from tests.mesh_processes import ROOT, Host, agreed_leader, finished, wait_for
from tests.terminals import on_terminal, screen

ALONE = ("--no-multicast", "--listen", "127.0.0.1")
SCRIPT = """
import os, socket, time, networkx, swarm
def step(*values):
    return 1 + sum(values)
def gated(*values):
    while os.path.exists({gate!r}):
        time.sleep(0.05)
    return step(*values)
graph = networkx.DiGraph([(0, 1), (1, 2), (2, 3)])
networkx.set_node_attributes(graph, step, "task")
{change}
print("begun")
with swarm.connect() as mesh:
    print("answer", mesh.run_graph(graph, keep=[1]).results()[3])
"""
GATED = "graph.nodes[2]['task'] = gated"


class Project:
    """A folder with dag.py. With `GATED`, the third of its four tasks waits while `gate` exists."""

    def __init__(self, host, node, name, change=""):
        self.host, self.node, self.gate = host, node, host.folder / f"{name}.gate"
        self.folder = host.folder / name
        self.folder.mkdir()
        self.gate.touch()
        (self.folder / "dag.py").write_text(SCRIPT.format(gate=str(self.gate), change=change))
        self.swarm = [host.python, "-m", "swarm"]

    def start(self, *words):
        home = {"SWARM_HOME": str(self.node.home.root)}
        return self.host.spawn("env", "-C", str(self.folder), *self.swarm, *words, environment=home)

    def run(self, *words, code=0):
        ended, out, err = finished(self.start(*words))
        assert ended == code, err
        return out, err

    def on_terminal(self, *words, stdout=None):
        """Run a command, and open the gate when its bar has shown the graph waiting there."""

        def open_gate(written):
            if re.search(r"tasks 2/4\b.* [12] running, 1 node", written[-500:]):
                self.gate.unlink(missing_ok=True)

        return on_terminal([*self.swarm, *words], self.folder, self.node.home.root, open_gate, stdout)


@pytest.fixture(scope="module")
def project():
    with without_leaks(Host()) as host:
        node = host.node("attic", *ALONE, "--cores", "1")
        node.join("--new")
        yield lambda name, change="": Project(host, node, name, change)


@pytest.mark.gate
def test_a_terminal_shows_the_id_and_a_bar_that_leaves_no_trace(project):
    code, written = project("bar", GATED).on_terminal("submit", "dag.py")
    first, *printed, summary, usage = [line for line in screen(written) if "bar.gate" not in line]
    assert (code, printed) == (0, ["begun", "answer 4"]), screen(written)
    job = re.match(r"swarm: job (\w+) is submitted", first)[1]
    assert summary == f"swarm: job {job} is done (4 of 4 tasks succeeded)"
    assert usage.startswith("swarm: ran on attic")


def test_attach_shows_the_bar_beside_redirected_output_and_commands_find_the_tasks(project):
    dag = project("attached", GATED)
    job = dag.run("submit", "--detach", "dag.py")[0].strip()
    with (dag.folder / "out.txt").open("w") as out:
        code, written = dag.on_terminal("attach", job, stdout=out)
    assert (code, (dag.folder / "out.txt").read_text()) == (0, "begun\nanswer 4\n")
    assert "(4 of 4 tasks succeeded)" in screen(written)[-2]
    # 0 is also the index of the script's own task.
    assert json.loads(dag.run("job", job, "0", "--json")[0])["tasks_detail"][0]["name"] == "0"
    assert [row["value"] for row in json.loads(dag.run("results", job, "1", "--json")[0])["results"]] == [2]
    assert "dag.py" not in dag.run("job", job, "--graph", "-")[0]
    assert json.loads(dag.run("attach", job, "--json")[0])["tasks"] == {"total": 1, "done": 1, "failed": 0}


@pytest.mark.parametrize(
    ("name", "change", "cause"),
    [
        ("cycle", "graph.add_edge(3, 0)", "0 -> 1 -> 2 -> 3 -> 0"),
        ("bare", "graph.add_edge(3, 'typo')", "graph.add_node('typo', task="),
    ],
)
def test_a_faulty_graph_ends_with_its_cause_before_any_task_runs(project, name, change, cause):
    dag = project(name, change)
    _, err = dag.run("submit", "dag.py", code=1)
    *_, error, last = [line for line in err.splitlines() if "ResourceWarning" not in line]
    job = re.match(r"swarm: job (\w+) failed", last)[1]
    assert (cause in error, err.count('  File "'), err.count("swarm retry")) == (True, 1, 1), err
    assert job not in [row.get("parent") for row in dag.node.ask("jobs")]


def test_a_failed_task_is_named_with_one_next_step(project):
    _, err = project("failing", "graph.add_node(2, task=lambda _: 1 / 0)").run("submit", "dag.py", code=1)
    cause, next_step = err.splitlines()[-2:]
    assert re.search(
        r"\(2 of 4 tasks succeeded, 1 failed\).*task 2 failed: ZeroDivisionError: division by zero", cause
    )
    assert err.count("swarm retry") == next_step.count("swarm retry --update") == 1
    printed = err.rpartition(cause)[0]
    assert printed.count("division by zero") == 1
    assert [Path(file).name for file in re.findall(r'File "(.*?)"', printed)] == ["dag.py", "dag.py"]
    assert "task '2' failed on attic" in printed


@pytest.mark.parametrize("fault", ['open("absent")', 'int("x")'])
def test_a_task_behind_the_failed_one_shows_the_faulty_line(project, fault):
    script = f"""
import networkx, swarm
def faulty():
    {fault}
graph = networkx.DiGraph([("first", "last")])
graph.add_node("first", task=faulty)
graph.add_node("last", task=str)
with swarm.connect() as mesh:
    mesh.run_graph(graph).result("last")
"""
    made = project(f"behind-{fault[:3]}")
    (made.folder / "behind.py").write_text(script)
    _, err = made.run("submit", "behind.py", code=1)
    assert [Path(file).name for file in re.findall(r'File "(.*?)"', err)] == ["behind.py", "behind.py"]
    assert fault in err
    assert "workspace=True" not in err


def test_an_error_without_a_message_is_named_by_its_type(project):
    change = "def check(n):\n    assert n < 0\ngraph.add_node(2, task=check)"
    _, err = project("asserting", change).run("submit", "dag.py", code=1)
    assert "task 2 failed: AssertionError" in err.splitlines()[-2]


def test_under_workspace_the_file_of_a_task_is_saved(project):
    dag = project("writing", "graph.add_node(2, task=lambda n: open('n.txt', 'w').write(str(n)))")
    dag.run("submit", "--workspace", "dag.py")
    assert (dag.folder / "n.txt").read_text() == "2"


def test_a_workflow_counts_its_steps_and_names_a_conflict(project):
    flow = project("flow")
    make = {"id": "make", "command": "echo {} > {}.txt", "for_each": [1, 2, 3]}
    join = {"id": "join", "command": "cat 1.txt > all; true"}
    (flow.folder / "flow.json").write_text(json.dumps({"tasks": [make, join]}))
    cause = flow.run("submit", "--workspace", "flow.json", code=1)[1].splitlines()[-2]
    assert re.search("failed .*'join' conflict over '1.txt'", cause)
    (flow.folder / "flow.json").write_text(json.dumps({"tasks": [make, {**join, "needs": ["make"]}]}))
    summary = flow.run("submit", "--workspace", "flow.json")[1].splitlines()[-2]
    assert summary.endswith("(2 steps succeeded); its results are in this folder")


@pytest.mark.slow
def test_without_a_terminal_lines_tell_of_progress_a_lost_leader_and_a_restart(host):
    invitation = "--new"
    for name in ("one", "two"):
        invitation = host.node(name, *ALONE, "--cores", "1").join(invitation).get("invitation", "")
    name = wait_for(lambda: agreed_leader(host.nodes))
    survivor, leader = sorted(host.nodes, key=lambda node: node.name == name)
    # The script prefers the leader, since the other node is paused until the graph waits at the gate.
    dag = Project(host, survivor, "lost", GATED)
    dag.run("pause")
    submit = dag.start("submit", "dag.py")
    lines = []

    def read_until(text):
        while not any(text in line for line in lines):
            lines.append(submit.stderr.readline())
            assert lines[-1], lines

    read_until("swarm: tasks 2/4")
    dag.run("resume")
    leader.kill()
    told = [f"node {name} is lost", f"node {survivor.name} is the new leader", "the script was restarted"]
    for text in told:
        read_until(text)
    dag.gate.unlink(missing_ok=True)
    err = "".join(lines) + submit.stderr.read()
    assert (submit.wait(), submit.stdout.read()) == (0, "begun\nanswer 4\n"), err
    assert [err.count(text) for text in told] == [1, 1, 1]
    assert "\x1b" not in err
    assert "(4 of 4 tasks succeeded)" in err.splitlines()[-2]


def test_the_demo_checks_the_range_that_the_example_counts():
    demo = runpy.run_path(f"{os.environ.get('SWARM_REPOSITORY', ROOT)}/tools/demo.py")
    example = {}
    exec(demo["EXAMPLE"].read_text().partition("with swarm.connect")[0], example)
    assert [demo["count_primes"](limit) for limit in (10, 100, 10_000)] == [4, 25, 1229]
    assert sum(name.startswith("count") for name in example["graph"]) * example["SIZE"] == demo["LIMIT"]
