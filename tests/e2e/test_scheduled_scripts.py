"""A scheduled script that uses the mesh, on nodes that cannot see the project's folder."""

import json
import re

import psutil
import pytest

from tests.e2e.test_retry_update import places, project  # noqa: F401 - fixtures
from tests.mesh_processes import wait_for

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]
# ruff: noqa: F811 - fixtures

NIGHT = """
import glob, os, sys, uuid, networkx, swarm
from pathlib import Path
def count(folder):
    words = sum(len(Path(name).read_text().split()) for name in glob.glob(f"{folder}/*.txt"))
    return words, os.environ["API_" + "TOKEN"], uuid.uuid4().hex
def tally(counted):
    path = Path("out/runs")
    path.write_text(str(int(path.read_text()) + 1 if path.exists() else 1))
    return path.read_text()
Path("out").mkdir(exist_ok=True)
graph = networkx.DiGraph([("count", "tally")])
graph.add_node("count", task=swarm.task(count, sys.argv[1]), tags=["node=pi1"])
graph.add_node("tally", task=tally)
with swarm.connect() as mesh:
    run = mesh.run_graph(graph, keep=["count"], rerun=["tally"] if "--count" in sys.argv else [])
    line = " ".join(map(str, ["run", run.result("tally"), *run.result("count")]))
print(line)
assert os.environ["SWARM_CRON_TIME"]
print(line, file=open("lines.txt", "a"))
"""
FILES = {
    "pyproject.toml": '[tool.swarm]\nwith = ["docs"]\n',
    ".gitignore": "docs\nout\nprivate\n",
    "docs/a.txt": "one two",
    "docs/b.txt": "three",
    "private/a.txt": "stays at home",
    "night.py": NIGHT,
}
ADD = ("cron", "add", "--tag=node=pi0", "--env=API_TOKEN=abc")


def printed(project, name, pattern, count=1):
    def found():
        ran = project.run("logs", name)
        lines = re.findall(pattern, ran.out + ran.err)
        assert "exited with 1" not in ran.out + ran.err or "exited" in pattern, ran
        return lines if len(lines) >= count else None

    return wait_for(found, 120.0, pattern)


@pytest.fixture
def name(project):
    """Give a schedule's name, and a lasting folder without the files of other tests."""
    yield project.folder.name
    project.run("cron", "remove", project.folder.name)
    project.run("run", "--all", "--lasting", "--", "sh", "-c", "rm -rf ./* ./.[a-z]*")


def test_each_run_is_a_job_that_builds_on_the_last(project, name):
    project.write(FILES)
    project.run(*ADD, name, "*/2 * * * * *", "--reuse", "--", "python", "night.py", "docs", "--count")
    printed(project, name, "exited with 0", 2)
    first, second = [line.split() for line in printed(project, name, r"run \d+ .*")[:2]]
    assert (first[:4], second[:4]) == (["run", "1", "3", "abc"], ["run", "2", "3", "abc"])
    assert first[4] == second[4], "the count is reused"
    jobs = json.loads(project.run("jobs", "--json").out)
    assert len([job for job in jobs if job["name"].startswith(f"{name} 2") and job["state"] == "done"]) >= 2

    def fetched():
        project.run("results", name)
        lines = (project.folder / "lines.txt").read_text().splitlines()
        assert [line.split()[1] for line in lines] == [str(number + 1) for number in range(len(lines))]
        assert (project.folder / "out/runs").read_text() == str(len(lines))
        return lines

    assert len(fetched()) >= 2
    project.write({"docs/c.txt": "four five"})
    project.run("cron", "refresh", name)
    wait_for(lambda: fetched()[-1].split()[2] == "5", 120.0, "a run with the new document")
    names = {path.name for path in project.folder.iterdir()}
    assert names == {"pyproject.toml", ".gitignore", "docs", "private", "night.py", "out", "lines.txt"}


def test_a_run_has_the_files_of_one_that_was_stopped_as_its_job_ended(project, name):
    script = """
import swarm, time
number = len(open("log").readlines())
print("began", number, flush=True)
time.sleep(0 if number else 3)
print(number, file=open("log", "a"))
"""
    project.write({"pyproject.toml": "", "night.py": script, "log": ""})
    project.run(*ADD, name, "*/2 * * * * *", "--", "python", "night.py")
    printed(project, name, "began 0")
    words = {"cron", "submit", name}
    found = [one for one in psutil.process_iter(["cmdline"]) if words <= {*(one.info["cmdline"] or ())}]
    (client,) = found
    client.suspend()

    def is_done():
        jobs = json.loads(project.run("jobs", "--json").out)
        return any(job["name"].startswith(f"{name} 2") and job["state"] == "done" for job in jobs)

    try:
        wait_for(is_done, 60.0, "the end of the job")
    finally:
        client.kill()
    assert printed(project, name, r"began (\d+)", 3)[:3] == ["0", "1", "2"]
    assert "refresh" not in project.run("cron", "refresh", name).err


def test_a_run_that_is_fetched_after_a_refresh_is_no_edit(project, name):
    script = """
import swarm
from pathlib import Path
with swarm.connect() as mesh:
    mesh.submit(lambda: Path("out.txt").write_text(Path("in.txt").read_text())).result()
"""
    project.write({"pyproject.toml": "", "night.py": script, "in.txt": "v1", "out.txt": "v0"})
    project.run(*ADD, name, "*/2 * * * * *", "--", "python", "night.py")
    printed(project, name, "exited with 0")
    project.run("results", name)
    printed(project, name, "exited with 0", len(printed(project, name, "exited with 0")) + 1)
    project.write({"in.txt": "v2"})
    project.run("cron", "refresh", name)
    wait_for(lambda: project.run("results", name) and (project.folder / "out.txt").read_text() == "v2", 60)
    assert [path.name for path in project.folder.glob("out*")] == ["out.txt"]


def test_a_script_in_a_subfolder_has_the_project_around_it(project, name):
    script = """
import glob, swarm
def count():
    print(len(glob.glob("../docs/*")), file=open("../counts.txt", "a"))
    return open("../docs/b.txt").read()
with swarm.connect() as mesh:
    print(mesh.submit(count).result(), file=open("words.txt", "w"))
"""
    project.write({**FILES, "scripts/night.py": script})
    project.run(*ADD, name, "*/2 * * * * *", "--", "python", "night.py", cwd=project.folder / "scripts")
    printed(project, name, "exited with 0", 2)
    project.run("results", name)
    assert re.fullmatch(r"(2\n){2,}", (project.folder / "counts.txt").read_text())
    assert (project.folder / "scripts/words.txt").read_text() == "three\n"


def test_runs_append_to_a_log_that_was_not_sent(project, name):
    script = """
import logging, networkx, swarm
logging.basicConfig(filename="private/a.txt", format=" %(message)s")
logging.warning("script")
graph = networkx.DiGraph()
graph.add_node("note", task=lambda: logging.warning("task"))
with swarm.connect() as mesh:
    mesh.run_graph(graph).results()
"""
    project.write({**FILES, "night.py": script})
    project.run(*ADD, name, "*/2 * * * * *", "--", "python", "night.py")
    assert printed(project, name, r"the run of \S+ (exited with \d|needs)", 2)[:2] == ["exited with 0"] * 2
    project.run("results", name)
    assert re.fullmatch(
        r"stays at home( script\n task\n){2,}", (project.folder / "private/a.txt").read_text()
    )


def test_runs_have_the_settings_of_libraries_and_the_models_that_are_named(project, name, monkeypatch):
    script = """
import os, pathlib, swarm
def look(model):
    hub = pathlib.Path.home() / ".cache/huggingface/hub"
    weights = hub / f"models--{model.replace('/', '--')}/snapshots/main/weights"
    return weights.read_text(), (pathlib.Path.home() / ".config/matplotlib/matplotlibrc").read_text()
with swarm.connect() as mesh:
    print("found", *look("a/used"), *mesh.submit(look, "a/used", tags=["node=pi1"]).result())
"""
    home = project.folder.with_name(f"{name}-home")
    hub = home / ".cache/huggingface/hub"
    project.write({**FILES, "night.py": script, home / ".config/matplotlib/matplotlibrc": "dpi"})
    project.write({hub / "models--a--used/blobs/1": "weights", hub / "models--a--other/blobs/2": "other"})
    (hub / "models--a--used/snapshots/main").mkdir(parents=True)
    (hub / "models--a--used/snapshots/main/weights").symlink_to("../../blobs/1")
    with monkeypatch.context() as patch:
        patch.setenv("HOME", str(home))
        project.run(*ADD, name, "*/2 * * * * *", "--", "python", "night.py")
    assert printed(project, name, r"found .*")[0] == "found weights dpi weights dpi"
    sent = project.run("run", "--on", "pi0", "--lasting", "--", "find", ".swarm-libraries", "-type", "f").out
    assert sorted(re.findall(r"\w+$", sent, re.MULTILINE)) == ["matplotlibrc", "weights"]


def test_a_script_behind_a_shell_gives_its_graph_the_files_too(project, name):
    project.write(FILES)
    project.run(*ADD, name, "*/2 * * * * *", "--", "sh", "-c", "python night.py docs")
    lines = printed(project, name, r"run (\d+ \d+ \w+)", 2)
    assert lines[:2] == ["1 3 abc", "2 3 abc"]


def test_a_script_does_not_take_a_file_that_was_not_sent_for_absent(project, name):
    script = "import contextlib, swarm\nwith contextlib.suppress(OSError):\n    open('txt.a/etavirp'[::-1])"
    project.write({**FILES, "night.py": script})
    project.run(*ADD, name, "*/2 * * * * *", "--", "python", "night.py")
    assert printed(project, name, r"the run of \S+ (exited with \d|needs)")[0] != "exited with 0"


@pytest.mark.parametrize("words", [("python", "night.py"), ("sh", "-c", 'python night.py "$0"')])
def test_a_run_fails_for_a_file_that_was_not_sent(project, name, words):
    project.write({**FILES, "night.py": NIGHT.replace("sys.argv[1]", "sys.argv[1][::-1]")})
    project.run(*ADD, name, "*/2 * * * * *", "--", *words, "private"[::-1])
    assert printed(project, name, r"the run of \S+ (exited with \d|needs)")[0] != "exited with 0"
    assert printed(project, name, r"exited with 9|private/a.txt")
