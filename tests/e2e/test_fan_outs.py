"""Edges with `each=True`, on one real node."""

import itertools
import json
import re
import shutil
import subprocess
import sys
import time
from pathlib import Path

import networkx
import pytest

import swarm
from swarm.errors import GraphError
from tests.mesh_processes import EXAMPLES, wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(300)]


@pytest.fixture(scope="module", autouse=True)
def _node(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SWARM_HOME", str(tmp_path_factory.mktemp("home")))
        run("join", "--new", "--no-multicast", "--listen", "127.0.0.1", "--cores", "3")
        yield
        run("stop")


@pytest.fixture(autouse=True)
def _project(tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")


@pytest.fixture
def mesh(_project):
    with swarm.connect() as opened:
        yield opened


def run(*words, code=0):
    command = [sys.executable, "-m", "swarm", *words]
    done = subprocess.run(command, input="", capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stderr
    return json.loads(done.stdout) if "--json" in words else done


def chain(source, *functions, **last_edge):
    """Return a graph in which each function follows the one before item by item, and `all` collects."""
    graph = networkx.DiGraph()
    graph.add_node("items", task=source)
    for number, function in enumerate(functions):
        before = list(graph)[-1]
        graph.add_node(f"step{number}", task=function)
        graph.add_edge(before, f"step{number}", each=True)
    graph.add_edge(list(graph)[-1], "all", **last_edge)
    graph.add_node("all", task=lambda results: results)
    return graph


def rows_of(mesh, job):
    return {row["name"]: row for row in mesh.call("job", {"job": job})["tasks_detail"]}


@pytest.mark.gate
def test_items_are_named_tasks_and_a_plain_edge_collects_them(mesh):
    graph = chain(lambda: ["Oslo", "Rome", "Oslo"], lambda city, offset: len(city) + offset, str)
    graph.add_node("offset", task=lambda: 10)
    graph.add_edge("offset", "step0")
    job = mesh.run_graph(graph, keep=["step0"])
    assert job.results(60) == {"step0": [14, 14, 14], "all": ["14", "14", "14"]}
    items = [name for name, row in rows_of(mesh, job.id).items() if row.get("fan_out") == "step1"]
    assert items == ["step1[Oslo]", "step1[Rome]", "step1[Oslo #2]"]
    run("job", job.id, "--graph", "graph.svg")
    assert "step1 (3)" in Path("graph.svg").read_text()


@pytest.mark.parametrize(
    "items",
    [[], {}, {"b": 1, ("a", 2): 1}, [bytes(100_000), b"small", bytes(200_000)], range(3), [[1], {"x": [2]}]],
    ids=lambda items: repr(items)[:20],
)
def test_the_result_has_the_form_of_the_items(mesh, items):
    result = mesh.run_graph(chain(lambda: items, lambda item: item, lambda item: item)).result(60)
    expected = items if isinstance(items, dict) else list(items)
    assert (result, list(result)) == (expected, list(expected))


def test_a_chain_has_no_barrier(mesh, tmp_path):
    def first(item):
        while item == "slow" and not (tmp_path / "signal").exists():
            time.sleep(0.05)
        return item

    job = mesh.run_graph(chain(lambda: ["slow", "quick"], first, str.upper))
    wait_for(lambda: job.job.counts[1] >= 4 and rows_of(mesh, job.id)["step1[quick]"]["state"] == "done")
    (tmp_path / "signal").touch()
    assert job.result(60) == ["SLOW", "QUICK"]


def test_branches_of_one_list_meet_item_by_item_and_a_collected_list_fans_out_again(mesh):
    graph = networkx.DiGraph()
    graph.add_node("n", task=lambda n: n + 1, for_each=[0, 1, 2])
    graph.add_node("square", task=lambda n: n * n)
    graph.add_node("total", task=sum)
    graph.add_node("share", task=lambda n, square, total: (n, square / total))
    graph.add_node("large", task=lambda shares: {n: share for n, share in shares if n > 1})
    graph.add_node("percent", task=lambda share: round(100 * share))
    graph.add_edges_from([("n", "square"), ("square", "share"), ("n", "share")], each=True)
    graph.add_edges_from([("square", "total"), ("total", "share"), ("share", "large")])
    graph.add_edge("large", "percent", each=True)
    assert mesh.run_graph(graph).result(60) == {2: 29, 3: 64}


def test_a_failed_item_is_named_or_allowed(mesh):
    with pytest.raises(swarm.TaskError, match=r"step0\[0\]"):
        mesh.run_graph(chain(lambda: [1, 0, 2], lambda n: 2 // n)).result(60)
    graph = chain(lambda: [1, 0, 2], lambda n: 2 // n, str, allow_failure=True)
    graph.nodes["all"]["task"] = lambda texts: [
        not isinstance(text, swarm.TaskError) and text for text in texts
    ]
    assert mesh.run_graph(graph).result("all", 60) == ["2", False, "1"]


@pytest.mark.parametrize(
    ("items", "words"),
    [
        ("text", "needs a list"),
        (None, "None"),
        (range(10**12), "250,000 items"),
        (range(10**30), "250,000 items"),
    ],
)
def test_what_cannot_fan_out_is_refused(mesh, items, words):
    with pytest.raises(swarm.TaskError, match=words):
        mesh.run_graph(chain(lambda: items, str)).result(60)


@pytest.mark.parametrize("work", [{"task": abs}, {"command": "echo {}"}])
@pytest.mark.parametrize("items", [range(10**9), range(10**30), itertools.count()])
def test_too_many_known_items_are_refused_before_they_are_listed(mesh, work, items):
    graph = networkx.DiGraph()
    graph.add_node("size", for_each=items, **work)
    with pytest.raises(GraphError, match=r"'size'.*250,000 items"):
        mesh.run_graph(graph)


def test_an_endless_generator_is_stopped_and_another_sees_the_folder(mesh):
    def endless():
        yield from itertools.count()

    def lines():
        yield from Path("list").read_text().split()

    with pytest.raises(swarm.TaskError, match="250,000 items"):
        mesh.run_graph(chain(endless, str)).result(120)
    Path("list").write_text("a b")
    assert mesh.run_graph(chain(lines, str.upper)).result(60) == ["A", "B"]


def test_too_many_pairs_of_a_file_and_a_value_are_refused(mesh):
    for number in range(300):
        Path(f"{number}.txt").touch()
    graph = networkx.DiGraph()
    graph.add_node("pairs", command="echo {1} {2}", for_files="*.txt", for_each=range(1000))
    with pytest.raises(GraphError, match=r"'pairs'.*250,000 items"):
        mesh.run_graph(graph)


def test_two_lists_are_not_paired(mesh):
    graph = chain(list, lambda items, other: 0)
    graph.add_node("other", task=list)
    graph.add_edge("other", "step0", each=True)
    with pytest.raises(GraphError, match="items of 'items' and of 'other'"):
        mesh.run_graph(graph)


def test_files_pass_through_items_in_their_order(mesh):
    def source():
        Path("log").write_text("start\n")
        return ["b", "a"]

    def write(name):
        Path(name).write_text(name)
        with Path("log").open("a") as log:
            log.write(f"{name}\n")
        return name

    def replace(texts):
        Path("a").write_text(f"{texts} {Path('log').read_text().split()}")

    graph = chain(source, write, lambda name: Path(name).read_text())
    graph.nodes["all"]["task"] = replace
    graph.add_node("last", task=lambda: Path("a").read_text())
    graph.add_edge("all", "last", order_only=True)
    expected = "['b', 'a'] ['start', 'b', 'a']"
    assert (mesh.run_graph(graph).result(60), Path("a").read_text()) == (expected, expected)


def test_a_task_behind_no_items_sees_the_files_before_them(mesh):
    graph = chain(lambda: Path("made").write_text("x") * [], str, order_only=True)
    graph.nodes["all"]["task"] = lambda: Path("made").read_text()
    assert mesh.run_graph(graph).result(60) == "x"


def test_commands_give_and_take_items():
    steps = [
        {"id": "names", "command": "printf 'b\\na c\\n'"},
        {"id": "write", "command": "echo {} > {}.txt; echo {}.txt", "each": ["names"]},
        {"id": "upper", "command": "tr a-z A-Z < {} > {.}.up", "each": ["write"]},
        {"id": "show", "command": "echo {#} $(cat {})", "for_files": "*.up", "needs": ["upper"]},
    ]
    Path("flow.json").write_text(json.dumps({"tasks": steps}))
    assert "the job is valid" in run("submit", "--dry-run", "flow.json").stdout
    assert run("submit", "flow.json").stdout == "1 A C\n2 B\n"
    assert sorted(map(str, Path().iterdir())) == ["a c.txt", "a c.up", "b.txt", "b.up", "flow.json"]


def test_a_retry_runs_only_the_failed_item_which_can_be_debugged(mesh, tmp_path):
    def fit(item):
        print("RUN", item)
        assert item != "b" or (tmp_path / "mended").exists()
        with Path("log").open("a") as log:
            log.write(item)
        return item.upper()

    graph = chain(lambda: ["a", "b", "c"], fit, str.lower)
    graph.add_node("again", task=lambda item: item + "".join(sorted(Path("log").read_text())))
    graph.add_edge("all", "again", each=True)
    job = mesh.run_graph(graph, on_error="continue")
    assert isinstance(job.results(60, return_exceptions=True)["again"], swarm.TaskError)
    assert mesh.get_job(job.id).fetch_task("step0[b]").args == ("b",)
    (tmp_path / "mended").touch()
    retried = run("retry", job.id, "--save", "saved", "--tree")
    assert "['aabc', 'babc', 'cabc']" in retried.stdout
    rows = rows_of(mesh, run("jobs", "--json")[-1]["job"])
    assert [name for name, row in rows.items() if row.get("fan_out") == "step0"] == ["step0[b]"]
    assert Path("saved/log").read_text() == "abc", retried.stderr


CITIES = """
import networkx, swarm, sys
from pathlib import Path
def cities():
    return Path("cities").read_text().split()
def fit(city):
    print("RUN fit", city)
    with open("log", "a") as log:
        print(city, file=log)
    return len(city)
def plot(size):
    print("RUN plot", size)
    return size * 2
def report(sizes):
    return sizes, Path("log").read_text().split()
graph = networkx.DiGraph()
for function in (cities, fit, plot, report):
    graph.add_node(function.__name__, task=function)
graph.add_edges_from([("cities", "fit"), ("fit", "plot")], each=True)
graph.add_edge("plot", "report")
with swarm.connect() as mesh:
    print(mesh.run_graph(graph).result())
"""


def test_a_new_item_in_the_middle_runs_alone():
    def submit(cities):
        Path("cities").write_text(cities)
        Path("log").unlink(missing_ok=True)
        done = run("submit", "--reuse", "dag.py")
        names = cities.split()
        assert done.stdout.splitlines()[-1] == str(([2 * len(name) for name in names], names))
        return sorted(re.findall(r"RUN (.*)", done.stdout + done.stderr))

    Path("dag.py").write_text(CITIES)
    assert len(submit("Oslo Paris")) == 4
    assert submit("Oslo Paris") == []
    assert submit("Oslo Berlin Paris") == ["fit Berlin", "plot 6"]
    assert submit("Oslo Paris") == []
    assert submit("Paris Oslo Oslo") == ["fit Oslo", "plot 4"]


@pytest.mark.gate
def test_the_example_fits_only_a_new_city():
    shutil.copy(EXAMPLES / "cities.py", ".")
    first = run("submit", "cities.py")
    assert first.stdout.splitlines()[1] == "Oslo: +0.20 degrees in ten years"
    with Path("temperatures.csv").open("a") as table:
        table.write("Lima,2000,19\nLima,2010,20\n")
    second = run("submit", "--reuse", "cities.py")
    lines = first.stdout.splitlines()
    assert second.stdout.splitlines() == [lines[0], "Lima: +1.00 degrees in ten years", *lines[1:]]
    assert re.findall(r"fitting (\d+)", second.stderr) == ["2"]


INNER = """
import networkx, os, swarm, sys
from pathlib import Path
def fit(name):
    print("RUN fit", name, file=sys.stderr)
    Path(name + ".out").write_text("made")
    return Path(name).read_text() + str(os.path.exists(name + ".flag"))
def parent(names):
    print("RUN parent", file=sys.stderr)
    inner = networkx.DiGraph()
    inner.add_nodes_from([(name, {"task": swarm.task(fit, name)}) for name in names])
    with swarm.connect() as mesh:
        return sorted(mesh.run_graph(inner).results().values())
graph = networkx.DiGraph()
graph.add_node("parent", task=swarm.task(parent, ["a", "b"]))
with swarm.connect() as mesh:
    print(*mesh.run_graph(graph, reuse=True, rerun=sys.argv[1:]).result())
"""


@pytest.mark.parametrize(
    "words", [["-m", "swarm", "submit", "dag.py", "--"], ["dag.py"]], ids=["submit", "python"]
)
def test_the_graph_of_a_task_is_reused_task_by_task(words):
    def check(printed, ran, *arguments):
        done = subprocess.run(
            [sys.executable, *words, *arguments], capture_output=True, text=True, check=False
        )
        assert done.stdout == f"{printed}\n", done.stderr
        top = [row for row in run("jobs", "--json") if row["job"] not in seen]
        seen.update([row["job"] for row in top])
        shown = [run("logs", row["job"]) for row in top if "parent" not in row]
        logs = "".join([log.stdout + log.stderr for log in shown])
        assert sorted(re.findall(r"RUN (.*)", logs)) == ran, done.stderr

    seen = {row["job"] for row in run("jobs", "--json")}
    for name, text in {"dag.py": INNER, "a": "1", "b": "2"}.items():
        Path(name).write_text(text)
    check("1False 2False", ["fit a", "fit b", "parent"])
    check("1False 2False", [])
    Path("b").write_text("3")
    check("1False 3False", ["fit b", "parent"])
    Path("a.flag").touch()
    check("1True 3False", ["fit a", "parent"])
    check("1True 3False", ["fit a", "fit b", "parent"], "parent")


def test_a_hundred_thousand_items(mesh):
    assert mesh.run_graph(chain(lambda: range(100_000), abs)).result(280) == list(range(100_000))
