"""Without a second opinion, a missing program fails the job, and other doubts cost no file."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from functools import partial
from pathlib import Path
from unittest import mock

import pytest

import swarm
from swarm.cli.jobs.detached.missed_data import report_missed
from swarm.client.management.results import list_results
from swarm.exec.ipc.variables import NODE_ID_VARIABLE
from tests.e2e import test_laptop_apart
from tests.e2e.test_laptop_apart import write
from tests.e2e.test_workspace import apart, laptop  # noqa: F401 - fixtures

pytestmark = pytest.mark.slow
# ruff: noqa: F811 - fixtures


@pytest.fixture
def only_here(laptop, tmp_path_factory, monkeypatch):
    # The node is on this host. Only a client inside a task does not take it for its own.
    as_task = partial(test_laptop_apart.clean_environment, **{NODE_ID_VARIABLE: "a" * 16})
    monkeypatch.setattr(test_laptop_apart, "clean_environment", as_task)
    program = tmp_path_factory.mktemp("bin") / "readpage"
    program.write_text('#!/bin/sh\ncat "$1"\n')
    program.chmod(0o755)
    monkeypatch.setenv("PATH", f"{program.parent}:{os.environ['PATH']}")


def missed_without_log(job):
    with swarm.connect() as mesh:
        without_log = mock.Mock(wraps=mesh)
        without_log.call = lambda op, *more: [] if op == "logs" else mesh.call(op, *more)
        return report_missed(without_log, list_results(mesh, job)[1])


@pytest.mark.usefixtures("only_here")
def test_a_map_that_did_without_a_program_of_the_client_fails_and_saves_its_results(laptop):
    write({"a": "1\n", "job.sh": "nowhere; readpage $1 2>/dev/null | tr 1 x > out"})
    report = json.loads(
        laptop.run("map", "--json", "--save", "r", "a", "--", "sh", "job.sh", "{}", code=1)[0]
    )
    assert (report["missed"], Path("r/out").read_text()) == (["readpage"], "")
    assert "start readpage" in laptop.run("results", report["job"], code=1)[1]
    laptop.run("results", report["job"], "--allow-missing")
    assert missed_without_log(report["job"]) == ["readpage"]
    assert "start readpage" in laptop.run("retry", "--update", report["job"], code=1)[1]
    write({"job.sh": "cat $1"})
    assert laptop.run("retry", "--update", report["job"])[0] == "1\n"


@pytest.mark.usefixtures("only_here")
def test_a_script_that_lacks_a_program_fails_and_loses_no_file(laptop):
    write({"a": "1", "job.py": "import os; os.system('readpage a > b'); os.remove('a')"})
    errors = laptop.run("submit", "--save", ".", "--tree", "job.py", code=1)[1]
    assert "start readpage" in errors
    assert missed_without_log(errors.partition("swarm: job ")[2].split()[0]) == ["readpage"]
    assert [one.read_text() for one in Path().glob("swarm-*/originals/a")] == ["1"]


@pytest.mark.usefixtures("only_here")
def test_only_the_files_of_doubtful_tasks_are_kept(laptop):
    script = """case $1 in
    in/deleted) /bin/false; rm $1;;
    in/replaced) command -v readpage || cat $1; echo new > $1;;
    in/appended) /bin/false; echo new >> $1;;
    in/clean) command -v nowhere
        $2 -c 'import sys; sys.path += ["own-packages"]; import prober' && rm $1;;
    esac"""
    names = [f"in/{one}" for one in ("deleted", "replaced", "appended", "clean")]
    write(dict.fromkeys(names, "old\n") | {"job.sh": script})
    write({"own-packages/prober.py": "import os; os.system('/bin/false')"})
    errors = laptop.run("map", "--workspace", *names, "--", "sh", "job.sh", "{}", sys.executable)[1]
    kept = {one.name: one.read_text() for one in Path().glob("swarm-*/originals/in/*")}
    assert (kept, errors.count("/originals")) == ({"deleted": "old\n", "replaced": "old\n"}, 1)
    now = {one.name: one.read_text() for one in Path("in").iterdir()}
    assert now == {"replaced": "new\n", "appended": "old\nnew\n"}


@pytest.mark.gate
@pytest.mark.usefixtures("only_here")
def test_a_step_that_leaves_a_file_on_its_node_fails(laptop, tmp_path_factory):
    left = tmp_path_factory.mktemp("elsewhere") / "left"
    write({"flow.json": json.dumps({"tasks": [{"id": "write", "command": f"echo > {left}"}]})})
    assert f"writes '{left}' outside the workspace" in laptop.run("submit", "flow.json", code=1)[1]
    laptop.run("submit", "--unchecked", "flow.json")


def test_a_pipeline_that_lacks_a_program_after_an_effect_fails_and_is_not_repeated(laptop, tmp_path):
    line = f"nowhere | sh -c 'echo once >> {tmp_path}/log' | cat"
    laptop.run("map", "--range", "1-1", "--", "sh", "-c", line, "{}", code=1)
    assert (tmp_path / "log").read_text() == "once\n"


def map_of(laptop, tasks, *flags, code=0):
    out, err = laptop.run("map", "--json", *flags, "--", "sh", "-c", "{}", ":::", *tasks, code=code)
    return json.loads(out).get("stale", []), err


@pytest.mark.parametrize(
    ("writer", "reader", "use"),
    [
        ("echo 1 > new", "sort new | uniq", "misses 'new'"),
        ("echo 1 > new", "cat new", "misses 'new'"),
        ("mkdir new", "test -d new || true", "misses 'new'"),
        ("echo 1 > in/old", "cat in/old", "reads 'in/old'"),
        ("echo 1 >> in/old", "cat link", "reads 'in/old'"),
        ("mv in out", "cat in/old", "reads 'in/old'"),
        ("echo 1 > in/new", "cat in/*", "lists the folder of 'in/new'"),
        ("rm in/old", "ls in", "lists the folder of 'in/old'"),
    ],
)
def test_a_task_that_uses_the_file_of_another_fails_the_map_in_any_order(laptop, writer, reader, use):
    for tasks in ([writer, reader], [reader, writer]):
        Path("in").mkdir(exist_ok=True)
        Path("in/old").write_text("0")
        Path("link").is_symlink() or Path("link").symlink_to("in/old")
        stale, err = map_of(
            laptop, tasks, "--save", str(laptop.host.folder / f"{use}{writer}{tasks[0]}"), code=1
        )
        assert f"missing edge: step {reader!r} {use}, which step {writer!r}" in err
        assert stale == [use.split("'")[1]]


def test_tasks_of_a_map_may_share_what_makes_no_difference_to_them(laptop):
    Path("same").write_text("1\n")
    Path("a.txt").write_text("a")
    Path("globs.py").write_text("import glob, json; print(glob.glob('*.txt'))")
    common = "mkdir -p out; [ -e cache ] || echo 1 > cache; echo row >> log"
    tasks = [
        f"{common}; echo 1 | tee same gone; rm gone; cp a.txt tmp; cat tmp > out/1",
        f"{common}; test -e gone; cp same tmp; cat tmp [a].txt > out/2; ls [a] 2>&- ; true",
        f"{common}; test -e tmp; {sys.executable} globs.py > tmp; cat tmp > out/3",
    ]
    assert map_of(laptop, tasks)[0] == []
    assert [Path(f"out/{number}").read_text() for number in "123"] == ["a", "1\na", "['a.txt']\n"]
    assert map_of(laptop, ["ls", "touch new"], "--allow-missing")[0] == []


@pytest.mark.parametrize("exists", [True, False])
def test_tasks_that_each_change_one_database_fail_the_map(laptop, exists):
    Path("add.py").write_text(
        "import sqlite3, sys\n"
        "with sqlite3.connect('rows.db') as rows:\n"
        "    rows.execute('create table if not exists t (n)')\n"
        "    rows.execute('insert into t values (?)', sys.argv[1:])\n"
    )
    if exists:
        subprocess.run([sys.executable, "add.py", "0"], check=True)
    words = ("map", "--workspace", "--json", "--range", "1-3", "--", sys.executable, "add.py", "{}")
    assert json.loads(laptop.run(*words, code=1)[0])["stale"] == ["rows.db"]
    assert len(list(Path().glob("rows*.db"))) == 3


def test_tasks_may_share_the_name_of_a_file_that_they_write_before_reading_it(laptop):
    Path("moved").write_text("old")
    line = "echo {} > new; cat new; echo {} > next; mv next moved; cat moved"
    assert laptop.run("map", "--workspace", "--range", "1-2", "--", "sh", "-c", line)[0].split() == [*"1122"]


def test_a_map_gets_exported_functions_or_refuses_them(laptop, monkeypatch):
    monkeypatch.setenv("BASH_FUNC_sort%%", '() { by-number "$@"; }')
    monkeypatch.setenv("BASH_FUNC_by-number%%", '() { command sort -n $DIRECTION "$@"; }')
    monkeypatch.setenv("DIRECTION", "-r")
    Path("rows").write_text("9\n10\n2\n")
    assert laptop.run("map", "rows", "--", "bash", "-c", 'sort "$0"', "{}")[0] == "10\n9\n2\n"
    assert "bash -c" in laptop.run("map", "rows", "--", "sort", "{}", code=2)[1]
    monkeypatch.setenv("BASH_FUNC_sort%%", "() { psql password=made-up; }")
    assert "--env BASH_FUNC_sort%%" in laptop.run("map", "rows", "--", "bash", "-c", "sort {}", code=2)[1]


def test_a_pipe_of_the_shell_is_refused(laptop):
    line = f"{sys.executable} -m swarm map --mesh {laptop.invitation} --range 1-2 -- cat <(seq 3)"
    done = subprocess.run(["bash", "-c", line], capture_output=True, text=True, check=False)
    assert (done.returncode, "/dev/fd/" in done.stderr) == (2, True)


@pytest.mark.usefixtures("only_here")
def test_a_workflow_whose_function_lacks_a_program_fails(laptop):
    task = {"id": "read", "call": "os:system", "args": ["readpage a > b"]}
    write({"a": "1", "flow.json": json.dumps({"tasks": [task]})})
    assert "start readpage" in laptop.run("submit", "flow.json", code=1)[1]


CRASHING = "sh -c 'kill -ILL $$' | cat > a"
FUNCTION = f"import os, swarm; swarm.connect().submit(lambda: os.system({CRASHING!r})).result()"


@pytest.mark.usefixtures("only_here")
@pytest.mark.parametrize(
    "words",
    [("map", "a", "--", "sh", "job.sh", "{}"), ("submit", "script.py"), ("submit", "function.py")],
    ids=["command", "script", "function"],
)
def test_a_hidden_crash_that_cannot_be_repeated_at_home_fails(laptop, words):
    write({"a": "1", "job.sh": CRASHING, "script.py": f"import os; os.system({CRASHING!r})"})
    write({"function.py": FUNCTION})
    assert "signal 4" in laptop.run(*words, code=1)[1]
    assert Path("a").read_text() == "1"
    laptop.run(words[0], "--allow-missing", *words[1:])
    assert Path("a").read_text() == ""
