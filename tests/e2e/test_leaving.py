"""The end of a block or program waits for work that nobody looks at, saves its files, and fails with it."""

from __future__ import annotations

import json
import os
import textwrap

import pytest

from tests.leaks import without_leaks
from tests.mesh_processes import Host, finished, wait_for

pytestmark = pytest.mark.gate

GRAPH = """
import pathlib, sys, threading, time, networkx, swarm
FAILS = "fail" in sys.argv
def extract():
    pathlib.Path("clean.csv").write_text(pathlib.Path("raw.csv").read_text().upper())
def report():
    if FAILS:
        raise ValueError("bad row")
    pathlib.Path("report.txt").write_text(pathlib.Path("clean.csv").read_text())
graph = networkx.DiGraph()
graph.add_node("extract", task=extract)
graph.add_node("report", task=report)
graph.add_edge("extract", "report", order_only=True)
endless = networkx.DiGraph()
endless.add_node("sleep", task=swarm.task(time.sleep, 600))
"""
ENDINGS = {
    "block": "with swarm.connect() as mesh:\n    mesh.run_graph(graph)",
    "wait": "with swarm.connect() as mesh:\n    mesh.run_graph(graph, keep=['extract']).wait()",
    "id": "with swarm.connect() as mesh:\n    mesh.run_graph(graph, id='a')",
    "exit": "with swarm.connect() as mesh:\n    mesh.run_graph(graph)\n    sys.exit(0)",
    "unclosed": "swarm.connect().run_graph(graph)",
    "thread": "mesh = swarm.connect()\nmesh.put(1)\nthreading.Timer(0.3, mesh.run_graph, [graph]).start()",
    "aio": """
        import trio, swarm.aio
        async def main():
            async with swarm.aio.connect() as mesh:
                mesh.run_graph(graph)
        trio.run(main)
    """,
    "futures": "mesh = swarm.connect()\nmesh.submit(lambda _: report(), mesh.submit(extract))",
    "held": "with swarm.connect() as mesh:\n    held = mesh.submit(lambda _: report(), mesh.submit(extract))",
}


class Project:
    """A folder with raw.csv, and dag.py that has some ending."""

    def __init__(self, host, node, folder, ending):
        self.host, self.node, self.folder = host, node, folder
        self.prefix = []
        (folder / "raw.csv").write_text("a,b")
        (folder / "dag.py").write_text(GRAPH + textwrap.dedent(ending) + "\n")

    def python(self, *words, code=0, folder=None):
        command = [*self.prefix, "env", "-C", str(folder or self.folder), self.host.python, *words]
        home = {"SWARM_HOME": str(self.node.home.root)}
        ended, out, err = finished(self.host.spawn(*command, environment=home))
        assert ended == code, err
        return out, err

    def swarm(self, *words, **options):
        return self.python("-m", "swarm", *words, **options)

    def state_of(self, job):
        return json.loads(self.swarm("job", job.strip(), "--json")[0])["state"]

    def made(self):
        files = [path for path in self.folder.rglob("*") if path.is_file()]
        names = {path.relative_to(self.folder).as_posix(): path for path in files}
        return {name: path.read_text() for name, path in names.items() if name not in ("raw.csv", "dag.py")}


@pytest.fixture(scope="module")
def attic():
    with without_leaks(Host()) as host:
        node = host.node("attic", "--no-multicast", "--listen", "127.0.0.1", "--cores", "2")
        node.join("--new")
        yield host, node


@pytest.fixture
def project(attic, tmp_path):
    (tmp_path / "work").mkdir()
    return lambda ending: Project(*attic, tmp_path / "work", ending)


@pytest.mark.parametrize("ending", ENDINGS)
def test_a_program_ends_with_the_files_or_the_failure_of_its_work(project, ending):
    dag = project(ENDINGS[ending])
    dag.python("dag.py")
    assert dag.made() == {"clean.csv": "A,B", "report.txt": "A,B"}
    assert "bad row" in dag.python("dag.py", "fail", code=1)[1]


@pytest.mark.parametrize("ending", ["block", "unclosed"])
def test_so_does_a_submitted_script(project, ending):
    dag = project(ENDINGS[ending])
    dag.swarm("submit", "dag.py")
    assert dag.made() == {"clean.csv": "A,B", "report.txt": "A,B"}
    (dag.folder / "raw.csv").write_text("c,d")
    assert "bad row" in dag.swarm("submit", "dag.py", "fail", code=1)[1]
    assert dag.made()["clean.csv"] == "A,B", "the files of a failed script replace none of the user's"


def test_a_failure_that_was_retrieved_is_not_raised_again(project):
    dag = project("""
        with swarm.connect() as mesh:
            mesh.run_graph(graph).results(return_exceptions=True)
            mesh.run_graph(graph).futures["report"].exception()
            try:
                mesh.run_graph(graph).result("report")
            except ValueError:
                print("caught")
            mesh.run_graph(endless).cancel()
            held = mesh.submit(report)
            later = mesh.run_graph(graph, targets=["extract"])
        print(held.exception() is not None and later.results() == {"extract": None})
    """)
    assert dag.python("dag.py", "fail")[0] == "caught\nTrue\n"


def test_a_failing_exit_still_runs_hooks_and_flushes_files(project):
    dag = project("""
        import atexit
        log = open("log.txt", "w")
        atexit.register(log.write, "bye")
        swarm.connect().submit(int, "x")
    """)
    dag.python("dag.py", code=1)
    assert dag.made() == {"log.txt": "bye"}


@pytest.mark.parametrize("opening", ["with swarm.connect() as mesh:", "for mesh in [swarm.connect()]:"])
def test_an_exception_cancels_the_graphs(project, opening):
    dag = project(f"{opening}\n    print(mesh.run_graph(endless).id)\n    raise KeyError('typo')")
    job, _ = dag.python("dag.py", code=1)
    wait_for(lambda: dag.state_of(job) == "cancelled")


def test_a_detached_graph_goes_on_alone_and_results_saves_its_files(project, tmp_path):
    gate = tmp_path / "gate"
    gate.touch()
    dag = project(f"""
        graph.add_node("gate", command="while [ -e {gate} ]; do sleep 0.1; done")
        graph.add_edge("gate", "extract", order_only=True)
        with swarm.connect() as mesh:
            print(mesh.run_graph(graph, detach=True).id)
            raise KeyError("typo")
    """)
    job = dag.python("dag.py", code=1)[0].strip()
    gate.unlink()
    assert wait_for(lambda: (state := dag.state_of(job)) != "running" and state, 60) == "done"
    assert dag.made() == {}
    dag.swarm("results", job)
    assert dag.made() == {"clean.csv": "A,B", "report.txt": "A,B"}


WRITING = "pathlib.Path('note.txt').write_text('new')\n" + ENDINGS["block"]


def test_a_dry_run_changes_no_file_by_any_command(project):
    dag = project(WRITING)
    (dag.folder / "note.txt").write_text("old")
    out, err = dag.swarm("submit", "--reuse", "--dry-run", "--save", "out", "dag.py")
    assert "extract" in out
    job = err.partition("job ")[2].split()[0]
    dag.swarm("attach", job)
    dag.swarm("results", job, "--save", ".")
    assert dag.made() == {"note.txt": "old"}
    assert not (dag.folder / "out").exists()


@pytest.mark.parametrize("command", ["attach", "results"])
def test_the_next_morning_files_go_where_the_submission_would_have_put_them(project, tmp_path, command):
    dag = project(WRITING)
    (dag.folder / "note.txt").write_text("old")
    job = dag.swarm("submit", "--detach", "dag.py")[0].strip()
    wait_for(lambda: dag.state_of(job) == "done", 60)
    (dag.folder / "note.txt").write_text("edited")
    dag.swarm(command, job, folder=tmp_path)
    made = dag.made()
    assert (made.pop("note.txt"), made.pop("clean.csv"), made.pop("report.txt")) == ("edited", "A,B", "A,B")
    assert list(made.values()) == ["new"], "the job's version is beside the user's"
    assert [path.name for path in tmp_path.iterdir()] == ["work"]

    (dag.folder / "report.txt").unlink()
    dag.swarm("results", job)
    assert "report.txt" not in dag.made(), "a look at saved results saves nothing"
    dag.swarm(command, job, "--save", "copy")
    assert dag.made()["copy/report.txt"] == "A,B"


def test_save_gets_one_tree_and_leaves_the_folder_alone(project):
    dag = project(ENDINGS["block"])
    dag.swarm("submit", "--save", "out", "dag.py")
    assert dag.made() == {"out/clean.csv": "A,B", "out/report.txt": "A,B"}


@pytest.mark.parametrize(
    "work", [["lists.py"], ["-m", "lists"], ["--command", "--", "sh", "-c", "ls; : > made"]]
)
def test_without_the_workspace_work_has_only_what_is_declared(project, work):
    dag = project("")
    listing = "import os, helper\nprint(*os.listdir())  # raw.csv\nopen('made', 'w').close()\n"
    for name, text in {"lists.py": listing, "helper.py": "", "given.txt": "1"}.items():
        (dag.folder / name).write_text(text)
    out, _ = dag.swarm("submit", "--no-workspace", "--with", "given.txt", "--save", "out", *work)
    code = set() if "--command" in work else {"lists.py", "helper.py"}
    assert set(out.split()) - {"__pycache__"} == {"given.txt", *code}
    assert len(list(dag.folder.glob("out/*/made"))) == 1


def test_files_that_a_read_only_folder_refuses_stay_in_the_mesh(project, tmp_path):
    dag = project(ENDINGS["block"])
    dag.folder.chmod(0o555)
    if os.geteuid() == 0:
        dag.prefix = ["setpriv", "--bounding-set=-dac_override"]
    assert dag.swarm("submit", "--command", "--", "cat", "raw.csv")[0] == "a,b"
    _, err = dag.swarm("submit", "dag.py", code=1)
    dag.swarm(*err.partition("keeps its results; `swarm ")[2].split()[:3], str(tmp_path / "out"))
    assert (dag.made(), (tmp_path / "out/report.txt").read_text()) == ({}, "A,B")


def test_the_home_folder_sends_only_what_is_named_and_gets_the_files(project):
    dag = project(ENDINGS["block"])
    dag.prefix = ["env", f"HOME={dag.folder}"]
    dag.swarm("submit", "dag.py")
    assert (dag.folder / "report.txt").read_text() == "A,B"
    (dag.folder / "diary").write_text("private")
    assert "diary" not in dag.swarm("submit", "--command", "--", "ls")[0]


def test_a_script_fans_out_beside_a_file_that_is_withheld(project):
    dag = project("""
        fan = networkx.DiGraph()
        fan.add_node("copy", command="cp {} {.}.copy", for_files="*.csv")
        with swarm.connect() as mesh:
            mesh.run_graph(fan)
    """)
    (dag.folder / ".swarmignore").write_text("ignored")
    (dag.folder / "ignored").write_text("stays here")
    (dag.folder / "linked").symlink_to(__file__)
    dag.swarm("submit", "dag.py")
    assert dag.made()["raw.copy"] == "a,b"
