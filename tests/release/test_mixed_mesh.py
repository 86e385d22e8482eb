"""Beside the last release, work is right, waits or is refused. Beside an older member it is refused."""

import contextlib
import json
from pathlib import Path

import pytest

from swarm import __version__
from tests.mesh_processes import Host, agreed_leader, finished, finished_json, free_port, wait_for
from tests.release.recorded import LATEST, environment_of

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

OLD = LATEST.name

CALLS = """
import dataclasses, json, os, swarm, swarm.builtins

@dataclasses.dataclass
class Point:
    x: int

def on(node, *call):
    return mesh.submit_task(swarm.task(*call, tags=[f"node={node}"]))

values = [os.urandom(size) for size in (70_000, 80_000, 90_000, 3_000_000, 9_000_000)]
with swarm.connect() as mesh:
    for first, second in ("ab", "ba"):
        moved = [on(second, bytes.swapcase, on(first, bytes.swapcase, one)) for one in values]
        assert mesh.gather(moved, 120) == values
        calls = [(swarm.builtins.sleep, 0, 3), (lambda: 3,), (getattr, Point(3), "x")]
        assert mesh.gather([on(first, *call) for call in calls], 120) == [3] * 3
print(json.dumps(swarm.__file__))
"""

WORKSPACE = """
import json, pathlib, sys, swarm

def copy(number):
    pathlib.Path(f"{number}.out").write_text(pathlib.Path(chr(120)).read_text())
    return swarm.this_task().node

with swarm.connect(workspace=True) as mesh:
    nodes = mesh.gather([mesh.submit(copy, n, tags=sys.argv[1:]) for n in range(8)], 120)
print(json.dumps(sorted(set(nodes))))
"""

POOL = """
import concurrent.futures, json, multiprocessing, os, pathlib

def copy(number):
    with open(f"{number}.out", "a") as file:
        file.write(pathlib.Path(chr(120)).read_text())
    return number, "SWARM_NODE" in os.environ

if __name__ == "__main__":
    with multiprocessing.Pool() as pool:
        rows = pool.map(copy, range(4))
    with concurrent.futures.ProcessPoolExecutor() as pool:
        print(json.dumps([*rows, *pool.map(copy, range(4, 8))]))
"""


FILES = """
import networkx, swarm
from pathlib import Path

graph = networkx.DiGraph()
graph.add_node("first", task=lambda: Path("first").write_text(Path("x").read_text()))
for n in range(8):
    graph.add_node(n, task=lambda n=n: Path(f"{n}.out").write_text(Path("first").read_text()))
    graph.add_edge("first", n, order_only=True)
with swarm.connect() as mesh:
    mesh.run_graph(graph).results()
"""

STEPS = """
[[tasks]]
id = "first"
command = "cp x first"

[[tasks]]
id = "copy"
needs = ["first"]
for_each = [0, 1, 2, 3, 4, 5, 6, 7]
command = "cp first {}.out"
"""


@contextlib.contextmanager
def mesh_of(folder, **releases):
    """Start nodes of some releases, "" for this build. The first one leads."""
    with contextlib.closing(Host()) as host:
        word = "--new"
        for name, release in releases.items():
            options = f"--no-multicast --listen 127.0.0.1 --port {free_port()} --cores 1"
            node = host.node(name, *options.split())
            node.begin(word, environment=variables_of(release, folder / name))
            word = node.wait_ready().get("invitation")
            wait_for(lambda: agreed_leader(host.nodes) == host.nodes[0].name, 60)
        yield host


def variables_of(release, folder):
    folder.mkdir()
    (folder / "sitecustomize.py").write_text("import os\ndel os.link\n")  # as between two machines
    return environment_of(release, folder) if release else {"PYTHONPATH": str(folder)}


def python(host, node, *words, **variables):
    """Start a client of one node in the folder `project`."""
    variables["SWARM_HOME"] = str(node.home.root)
    command = ["sh", "-c", 'cd "$0" && exec "$@"', str(Path.cwd()), host.python, *words]
    return host.spawn(*command, environment=variables)


def check_copies(process):
    """Wait for a program that makes eight copies, and return its output and errors."""
    code, output, errors = finished(process, 180)
    assert code == 0, errors
    for number in range(8):
        assert Path(f"{number}.out").read_text() == "content"
        Path(f"{number}.out").unlink()
    return output, errors


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    monkeypatch.chdir(tmp_path / "project")
    programs = {"calls.py": CALLS, "copies.py": WORKSPACE, "pool.py": POOL, "files.py": FILES}
    for name, text in {"x": "content", "steps.toml": STEPS, **programs}.items():
        Path(name).write_text(text)


@pytest.fixture(scope="module")
def current(tmp_path_factory):
    with mesh_of(tmp_path_factory.mktemp("nodes"), a="", b="") as host:
        yield host


def test_an_old_client_runs_calls_and_moves_objects(current, tmp_path):
    client = python(current, current.nodes[1], "calls.py", **variables_of(OLD, tmp_path / "client"))
    assert finished_json(client, 180).startswith(str(tmp_path))


SWARM = ("-m", "swarm")
WITH_FILES = (
    ["copies.py"],
    [*SWARM, "map", "--range", "0-7", "--", "sh", "-c", r"cp $(printf \\170) {}.out"],
    [*SWARM, "submit", "files.py"],
    [*SWARM, "submit", "steps.toml"],
)
"""Futures, a map, a graph and a workflow, as both releases run them. Each makes eight copies of `x`."""


def test_an_old_client_has_its_workspace(current, tmp_path):
    variables = variables_of(OLD, tmp_path / "client")
    for words in WITH_FILES:
        Path("first").write_text("stale")
        check_copies(python(current, current.nodes[1], *words, **variables))


def test_the_pools_of_an_old_client_run_each_call_once(current, tmp_path):
    variables = variables_of(OLD, tmp_path / "client")
    words = [*SWARM, "python", "--remote", "--unchecked", "pool.py"]
    output, errors = check_copies(python(current, current.nodes[1], *words, **variables))
    assert [number for number, _ in json.loads(output)] == list(range(8))
    assert "% of the work" in errors or __version__ in errors, errors


def check_copies_or_remedy(host, process):
    """Accept eight right copies, a refusal that names the upgrade, or a job that says it waits for one."""
    node = host.nodes[0]

    def waiting():
        jobs = [job for job in node.ask("jobs") if job["state"] == "running"]
        return jobs if any("upgrade" in job["reason"] for job in jobs) else []

    wait_for(lambda: process.poll() is not None or waiting(), 180, "an end or a reason")
    if process.poll() is None:
        for job in waiting():
            node.ask("cancel", {"job": job["job"]})
        assert finished(process, 60)[0] != 0
    elif process.returncode:
        assert "`swarm upgrade`" in finished(process)[2]
    else:
        check_copies(process)


@pytest.mark.parametrize(
    "releases",
    [{"a": OLD, "b": ""}, {"b": "", "a": OLD}, {"a": OLD}],
    ids=["it leads", "it follows", "it is alone"],
)
def test_beside_the_last_release_work_is_right_waits_or_is_refused(tmp_path, releases):
    with mesh_of(tmp_path, **releases) as host:
        node = host.nodes[-1]
        for words in (*WITH_FILES, ["files.py"]):
            Path("first").write_text("stale")
            check_copies_or_remedy(host, python(host, node, *words))
        if len(releases) > 1:
            finished_json(python(host, node, "calls.py"), 180)
            variables = variables_of(OLD, tmp_path / "client")
            for words in WITH_FILES:
                Path("first").write_text("stale")
                check_copies(python(host, node, *words, **variables))


@pytest.mark.parametrize(
    "releases", [{"a": "0.9.0", "b": ""}, {"b": "", "a": "0.9.0"}], ids=["it leads", "it follows"]
)
def test_beside_an_older_member_work_is_refused_until_it_stops(tmp_path, releases):
    with mesh_of(tmp_path, **releases) as host:
        old, new = sorted(host.nodes, key=lambda node: node.name)
        for node in host.nodes:
            for words in WITH_FILES[:3]:
                code, _, errors = finished(python(host, node, *words), 60)
                assert code == 1
                assert "a: a swarm before 0.10 cannot work in this mesh; stop it" in errors.splitlines()[-1]
        assert new.ask("jobs") == []
        old.ask("stop")
        wait_for(lambda: [row["name"] for row in new.ask("nodes") if row["state"] == "alive"] == ["b"], 60)
        check_copies(python(host, new, "copies.py"))
