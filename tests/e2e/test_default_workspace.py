"""With no option, the tasks of a program see its folder and save there, on nodes that cannot see it."""

import os
import subprocess
import sys
import textwrap

import pytest

from tests.e2e.test_retry_update import places, project  # noqa: F401 - fixtures

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
# ruff: noqa: F811 - fixtures

HEAD = """
import glob, os, subprocess, sys, time, networkx, swarm
from pathlib import Path
def read(name, *_): return Path(name).read_text()
def write(name, text, mode="w", *_):
    with open(name, mode) as file:
        file.write(text)
def count(*_): return len(glob.glob("data/*.csv"))
def attempt(future):
    try:
        return future.result()
    except Exception as error:
        return str(error).splitlines()[0]
class Keeper:
    def copy(self, source, target): write(target, read(source))
def graph_of(function, *args):
    graph = networkx.DiGraph()
    graph.add_node("only", task=swarm.task(function, *args))
    return graph
"""
DATA = {"data/1.csv": "one", "data/2.csv": "two"}


def run(project, body, files=DATA, words=(), **variables):
    """Return the lines that a program prints; it succeeds."""
    project.write({**files, "main.py": HEAD + textwrap.dedent(body)})
    command = [sys.executable, *words, "main.py"]
    place = {"cwd": project.folder, "env": os.environ | variables}
    done = subprocess.run(command, **place, capture_output=True, text=True, check=False, timeout=120)
    assert done.returncode == 0, done.stderr
    return done.stdout.splitlines()


def names(project):
    return {path.name for path in project.folder.iterdir()} - {"main.py", "data", "__pycache__"}


WORK = """
def work(mesh):
    print(mesh.submit(count).result(), mesh.submit(count, environment={"env_vars": {"A": "1"}}).result())
    mesh.gather(mesh.map(write, ["a", "b"], "xy"))
    first = mesh.submit(write, "log", "1", "a")
    second = mesh.submit(write, "log", "2", "a", first)
    print(mesh.submit(read, "log", second).result(), read("a"), read("b"), read("log"))
    write("a", "z")
    print(mesh.submit(read, "log", second).result(), mesh.submit(read, "a").result())
    keeper = mesh.actor(Keeper)
    keeper.copy("data/1.csv", "copy").result()
    print(read("copy"), mesh.run_graph(graph_of(read, "b")).result())
    mesh.submit(write, "unread", "u")
def connected():
    with swarm.connect() as mesh:
        work(mesh)
"""
SUBMIT = ("-m", "swarm", "submit")
PROGRAMS = {
    "python": ("connected()", ()),
    "submit": ("connected()", SUBMIT),
    "local": ("with swarm.local(1) as mesh: work(mesh)", ()),
    "nested": ("with swarm.connect(output=True) as mesh: print(mesh.submit(captured).result(), end='')", ()),
}
CAPTURED = """
def captured():
    import contextlib, io
    with contextlib.redirect_stdout(io.StringIO()) as printed:
        connected()
    return printed.getvalue()
"""


@pytest.mark.parametrize("way", [pytest.param("python", marks=pytest.mark.gate), *list(PROGRAMS)[1:]])
def test_futures_actors_and_graphs_see_the_folder_and_save_there(project, way):
    last, words = PROGRAMS[way]
    lines = run(project, WORK + CAPTURED + last, {**DATA, "log": "0"}, words)
    assert lines == ["2 2", "012 x y 012", "012 z", "one y"]
    assert {name: (project.folder / name).read_text() for name in names(project)} == {
        "a": "z",
        "b": "y",
        "log": "012",
        "copy": "one",
        "unread": "u",
    }


def test_executors_and_trio_programs_have_it_too(project):
    body = """
    import trio, swarm.aio
    with swarm.MeshExecutor() as pool:
        print(pool.submit(count).result(), pool.submit(write, "a", "x").result(), read("a"))
    async def main():
        async with swarm.aio.connect() as mesh:
            await mesh.submit(write, "b", "y")
            print(await mesh.submit(read, "data/1.csv"), read("b"))
            await mesh.run_graph(graph_of(write, "c", "z")).results()
            print(read("c"))
    trio.run(main)
    """
    assert run(project, body) == ["2 None x", "one y", "z"]


@pytest.mark.parametrize("words", [(), SUBMIT], ids=["python", "submit"])
def test_without_it_tasks_have_an_empty_folder(project, words):
    body = """
    with swarm.connect(workspace=False) as mesh:
        print(mesh.submit(os.listdir).result(), mesh.run_graph(graph_of(os.listdir)).result())
        mesh.submit(write, "scratch", "x").result()
    with swarm.connect(workspace="inherit") as mesh:
        mesh.submit(write, "scratch", "x").result()
    with swarm.connect(), swarm.MeshExecutor(workspace=False) as pool:
        print(pool.submit(os.listdir).result())
    """
    assert (run(project, body, words=words), names(project)) == (["[] []", "[]"], set())


@pytest.mark.parametrize("words", [(), SUBMIT], ids=["python", "submit"])
def test_declared_inputs_and_outputs_are_not_saved(project, words):
    body = """
    def shout(path):
        write("loud.txt", read(path).upper())
        return swarm.stage("loud.txt")
    with swarm.connect() as mesh:
        loud = mesh.submit(shout, swarm.as_file("text"))
        copy = swarm.program(["cp", "in", "out"], inputs={"in": loud}, outputs=["out"])
        print(mesh.submit(copy)["out"].result(), mesh.submit(lambda: swarm.stage("data/1.csv")).result())
    """
    assert run(project, body, words=words) == ["b'TEXT' b'one'"]
    assert (names(project), (project.folder / "data/1.csv").read_text()) == (set(), "one")


def test_tasks_follow_the_current_directory(project):
    body = """
    with swarm.connect() as mesh:
        before = mesh.map(lambda _: os.path.exists("main.py"), range(3000))
        os.chdir("data")
        print(mesh.submit(read, "1.csv").result(), mesh.run_graph(graph_of(read, "2.csv")).result())
        print(all(mesh.gather(before)))
    """
    assert run(project, body) == ["one two", "True"]


def test_work_that_outlives_the_program_takes_the_files_that_it_names(project):
    body = """
    with swarm.connect() as mesh:
        print(mesh.run_graph(graph_of(read, "data/1.csv"), id="once").result())
        mesh.options(detached=True, name="keeper").actor(Keeper)
    """
    old = {f"old/{number}": "x" for number in range(40)}  # the newest files go along in any case
    assert run(project, body, {**DATA, **old}) == ["one"]
    later = """
    with swarm.connect() as mesh:
        keeper = mesh.get_actor("keeper")
        print(keeper.copy("data/1.csv", "kept").result(), keeper.copy("kept", "2").result())
        mesh.kill(keeper)
    """
    assert (run(project, later, {}), names(project)) == (["None None"], {"old"})


def test_a_restarted_script_gets_the_files_of_the_tasks_that_it_finds(project, tmp_path):
    body = f"""
    def token(): write("log", os.urandom(4).hex() + " ", "a")
    with swarm.connect() as mesh:
        mesh.submit(token).result()
        mesh.submit(token).result()
        if not os.path.exists("/var/tmp/{tmp_path.name}{os.getpid()}"):
            write("/var/tmp/{tmp_path.name}{os.getpid()}", read("log"))
            os.kill(os.getpid(), 9)
        print(read("log") == read("/var/tmp/{tmp_path.name}{os.getpid()}"), len(read("log").split()))
        os.remove("/var/tmp/{tmp_path.name}{os.getpid()}")
    """
    assert run(project, body, words=(*SUBMIT, "--retries=1", "--allow-missing")) == ["True 2"]


USES = """
with swarm.connect() as mesh:
    print(mesh.submit(abs, -1).result(), mesh.run_graph(graph_of(abs, -2)).result())
    print(mesh.submit(subprocess.call, [sys.executable, "-c", "import json"]).result())
    mesh.submit(write, "new", "x").result()
    print(read("new"), mesh.submit(read, "new").result(), mesh.submit(os.path.exists, "absent").result())
    print(attempt(mesh.submit(count)))
    print(attempt(mesh.submit(os.listdir)))
    print(attempt(mesh.submit(lambda: list(Path.cwd().glob("*.py")))))
    print(attempt(mesh.submit(os.path.exists, os.path.abspath("data/1.csv"))))
    print(attempt(mesh.submit(subprocess.call, "cat data/*.csv", shell=True)))
    print(attempt(mesh.run_graph(graph_of(count))))
with swarm.connect(workspace=["data"]) as mesh:
    print(mesh.submit(count).result())
"""


@pytest.mark.parametrize("why", ["is no project folder", "has more than 20 files"])
def test_in_a_home_or_huge_folder_a_task_fails_rather_than_miss_a_file(project, why):
    is_home = "project" in why
    body = USES if is_home else f"import swarm.workspace.manifest as m; m.ENTRIES_MAX = 20\n{USES}"
    variables = {"HOME": str(project.folder)} if is_home else {}
    lines = run(project, body, DATA | {f"many/{number}": "x" for number in range(30)}, **variables)
    assert [*lines[:3], lines[-1]] == ["1 2", "0", "x x False", "2"]
    assert [why in line and "workspace=[" in line for line in lines[3:-1]] == [True] * 6, lines


def test_a_task_that_misses_a_file_beside_the_project_fails(project):
    (project.folder.parent / "rates").mkdir(exist_ok=True)
    (project.folder.parent / "rates/tax").write_text("7")
    body = """
    with swarm.connect() as mesh:
        print(attempt(mesh.submit(glob.glob, "../rates/*")))
    """
    (line,) = run(project, body)
    assert "outside the workspace" in line


def test_calls_that_use_no_file_ask_nothing_and_get_no_files_made(project):
    body = """
    from swarm.client.specs.workspaces import SessionFiles
    asked, answer = [], SessionFiles._version
    SessionFiles._version = lambda *given: asked.append(1) or answer(*given)
    def made(*_):  # without a name that the tracer would see
        return sum(len(files) for _, _, files in swarm.exec.runtime.current.current.untraced(walked))
    def walked(): return list(os.walk("/proc/self/cwd/"))
    with swarm.connect() as mesh:
        future = mesh.submit(int)
        for _ in range(50):
            future = mesh.submit(abs, future)
        print(future.result(), mesh.submit(made).result(), len(asked) < 10)  # a new executor uses paths
        asked.clear()
        slow = mesh.submit(time.sleep, 1)
        print(mesh.submit(count, mesh.submit(write, "data/3.csv", "", "w", slow)).result(), bool(asked))
    """
    assert run(project, body) == ["0 1 True", "3 True"]
