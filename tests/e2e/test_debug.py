"""`swarm debug` and its Python form, on nodes that cannot see the project's folder."""

import json
import re
import subprocess
import sys
from pathlib import Path

import networkx
import pytest

import swarm
from tests.apart import mesh_apart

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

DAG = """
import collections
import json
import networkx
import swarm
import helper

SCALE = 0
Unit = collections.namedtuple("Unit", "text")
helper.OFFSET = 100

def load():
    return list(range(50_000))

def mean(numbers, unit):
    unit = Unit(unit).text
    total = helper.shifted(sum(numbers))
    return f"{total // SCALE} {unit}"

graph = networkx.DiGraph()
graph.add_node("load", task=load)
graph.add_node("unit", task=lambda: "kg")
graph.add_node("mean", task=mean)
graph.add_edge("load", "mean", argument="numbers")
graph.add_edge("unit", "mean", argument="unit")
with swarm.connect() as mesh:
    run = mesh.run_graph(graph)
    print("job", run.id)
    run.result()
"""
HELPER = "OFFSET = 0\ndef shifted(number):\n    return number + OFFSET\n"
TOTAL = sum(range(50_000)) + 100


@pytest.fixture(scope="module")
def top(tmp_path_factory):
    with mesh_apart(folder := tmp_path_factory.mktemp("projects")):
        yield folder


@pytest.fixture(autouse=True)
def _project(top, tmp_path, monkeypatch):
    (top / tmp_path.name).mkdir()
    monkeypatch.chdir(top / tmp_path.name)


def python(*words, typed="", code=0):
    done = subprocess.run([sys.executable, *words], input=typed, capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    return done


def command(*words, **more):
    return python("-m", "swarm", *words, **more)


def failed_job(*words):
    done = python(*words, code=1)
    return re.search(r"job ([a-z2-7]{16})", done.stderr + done.stdout)[1]


@pytest.mark.parametrize("start", [[], ["-m", "swarm", "submit"]], ids=["python", "submit"])
def test_one_command_stops_at_the_faulty_line_and_another_tries_the_fix(start):
    Path("dag.py").write_text(DAG)
    Path("helper.py").write_text(HELPER)
    job = failed_job(*start, "dag.py")
    fixed = DAG.replace("SCALE = 0", "SCALE = 1\ndef shout(text):\n    return json.dumps(text.upper())")
    Path("dag.py").write_text(fixed.replace("{unit}", "{shout(unit)}"))

    stopped = command("debug", job, typed="p total, unit\n", code=1)
    assert '-> return f"{total // SCALE} {unit}"' in stopped.stdout
    assert f"({TOTAL}, 'kg')" in stopped.stdout
    assert "local_task.py" not in stopped.stderr
    assert command("debug", "--update", job, "mean").stdout == f"'{TOTAL} \"KG\"'\n"
    assert "kg" in command("results", job, "unit").stdout
    assert len(json.loads(command("results", "--json", job, "load").stdout)["results"][0]["value"]) == 50_000


def test_a_function_gets_its_files_and_writes_only_into_the_copy():
    Path("input.txt").write_text("first")
    Path("dag.py").write_text(
        "import json, pathlib, networkx, swarm\n"
        "HERE = pathlib.Path.cwd()\n"
        "def read():\n"
        "    (HERE / 'scratch.txt').write_text('third')\n"
        "    text = open('input.txt').read() + open('middle.txt').read()\n"
        "    return json.loads(text)\n"
        "graph = networkx.DiGraph()\n"
        "graph.add_node('write', command='printf second > middle.txt')\n"
        "graph.add_node('read', task=read)\n"
        "graph.add_edge('write', 'read', order_only=True)\n"
        "with swarm.connect(workspace=True) as mesh:\n"
        "    run = mesh.run_graph(graph)\n"
        "    print('job', run.id)\n"
        "    run.result()\n"
    )
    job = failed_job("dag.py")
    Path("middle.txt").unlink(missing_ok=True)
    assert "'firstsecond'" in command("debug", job, "read", typed="p text\n", code=1).stdout
    Path("empty.json").write_text("[]")
    Path("dag.py").write_text(Path("dag.py").read_text().replace("loads(text)", "load(open('empty.json'))"))
    assert command("debug", "--update", job).stdout == "[]\n"
    assert not Path("scratch.txt").exists()


def test_functions_pass_their_files_to_a_clean_up_and_to_the_debugger():
    Path("dag.py").write_text(
        "import pathlib, networkx, swarm\n"
        "log = pathlib.Path('log.txt')\n"
        "log.write_text('script')\n"
        "def add(word):\n"
        "    with log.open('a') as file:\n"
        "        file.write(word)\n"
        "def parse():\n"
        "    text = log.read_text()\n"
        "    return int(text)\n"
        "graph = networkx.DiGraph()\n"
        "networkx.add_path(graph, ['first', 'second', 'parse', 'not run'], order_only=True)\n"
        "graph.add_edge('not run', 'clean', order_only=True, allow_failure=True)\n"
        "works = {'first': swarm.task(add, ' 1'), 'second': swarm.task(add, ' 2'), 'parse': parse}\n"
        "networkx.set_node_attributes(graph, {**works, 'not run': int, 'clean': log.read_text}, 'task')\n"
        "with swarm.connect() as mesh:\n"
        "    print(mesh.run_graph(graph).result())\n"
    )
    done = command("submit", "dag.py", code=1)
    assert done.stdout == "script 1 2\n"
    job = re.search(r"job ([a-z2-7]{16})", done.stderr)[1]
    assert "(Pdb) 'script 1 2'" in command("debug", job, typed="p text\n", code=1).stdout


def test_the_failed_item_of_a_command_runs_with_its_ancestors_files():
    steps = [
        {"id": "make", "command": "echo 1 > a.n; echo x > b.n; echo 3 > c.n"},
        {"id": "check", "command": "cat {}; grep -q [0-9] {}", "for_files": "*.n", "needs": ["make"]},
    ]
    Path("flow.json").write_text(json.dumps({"tasks": steps}))
    job = failed_job("-m", "swarm", "submit", "--workspace", "flow.json")
    Path("b.n").unlink()
    assert command("debug", job, code=1).stdout == "x\n"


def test_a_freed_result_comes_from_its_node_s_cache():
    Path("dag.py").write_text(
        "import time, networkx, swarm\n"
        "graph = networkx.DiGraph([('costly', 'length')])\n"
        "graph.add_node('costly', task=lambda: time.sleep(0.5) or 'x' * 100_000)\n"
        "graph.add_node('length', task=len)\n"
        "with swarm.connect() as mesh:\n"
        "    mesh.run_graph(graph).wait()\n"
    )
    job = json.loads(command("submit", "--json", "dag.py").stdout)["job"]
    assert (
        json.loads(command("results", "--json", job, "costly").stdout)["results"][0]["value"] == "x" * 100_000
    )
    assert command("debug", job, "length").stdout == "100000\n"


def chain(**works):
    graph = networkx.DiGraph()
    for name, work in works.items():
        graph.add_node(name, task=work)
    networkx.add_path(graph, list(graph))
    return graph


def test_python_gives_the_inputs_and_takes_another_function():
    with swarm.connect() as mesh:
        run = mesh.run_graph(chain(text=swarm.task(str, "1.5"), number=int, shown=str), on_error="continue")
        run.results(return_exceptions=True)
        job = mesh.get_job(run.id)
        task = job.fetch_task()
        assert (task.name, task.args, task.kwargs) == ("number", ("1.5",), {})
        with pytest.raises(ValueError, match="invalid literal"):
            task.run()
        assert job.debug("number", function=float) == 1.5
        with pytest.raises(swarm.SwarmError, match="its input 'number' has failed"):
            job.fetch_task("shown")


def test_an_input_that_is_gone_is_named_with_what_would_rebuild_it():
    with swarm.connect() as mesh:
        run = mesh.run_graph(chain(size=lambda: 100_000, zeros=bytes, copy=bytes, length=len))
        run.wait()
        with pytest.raises(
            swarm.SwarmError, match="of copy is no longer stored, and running zeros, copy would"
        ):
            mesh.get_job(run.id).fetch_task("length")


def test_groups_slices_files_and_failures_among_the_inputs():
    graph = networkx.DiGraph()
    graph.add_node("split", task=swarm.task(lambda: list(range(20)), outputs=20))
    graph.add_node("text", task=lambda: b"content")
    graph.add_node("bad", task=swarm.task(int, "x"))
    for number in range(100):
        graph.add_node(number, task=swarm.task(abs, number))
        graph.add_edges_from([(number, "first"), (number, "second")])
    file = swarm.as_file(swarm.result_of("text"))
    graph.add_node("first", task=max)
    graph.add_node("second", task=swarm.task(max, swarm.result_of("split", "7"), file))
    graph.add_edges_from([("split", "second"), ("text", "second")])
    with swarm.connect() as mesh:
        run = mesh.run_graph(graph, targets=["first", "second"], on_error="continue")
        assert run.result("split") == list(range(20))
        task = mesh.get_job(run.id).fetch_task("second")
        piece, path, *numbers = task.args
        assert (piece, path.read_bytes(), numbers) == (7, b"content", list(range(100)))
        run.results(return_exceptions=True)
        graph.add_node("report", task=repr)
        graph.add_edge("bad", "report", allow_failure=True)
        run = mesh.run_graph(graph, targets=["report"])
        run.wait()
        assert isinstance(mesh.get_job(run.id).fetch_task("report").args[0], ValueError)
        run.results(return_exceptions=True)
