"""No task succeeds before its files are in place, and a failure leaves every file whole."""

from __future__ import annotations

import errno
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

import swarm
from swarm.errors import TaskFailed
from swarm.workspace.project import Workspace
from tests.e2e import test_workspace
from tests.e2e.test_laptop_apart import write
from tests.mesh_processes import clean_environment

pytestmark = pytest.mark.slow
apart, laptop = test_workspace.apart, test_workspace.laptop


def with_own_mounts(*command, **variables):
    variables |= {name: os.environ[name] for name in ("SWARM_MESH", "SWARM_HOME")}
    environment = clean_environment(**variables)
    done = subprocess.run(
        ["unshare", "-rm", *command],
        env=environment,
        capture_output=True,
        text=True,
        check=False,
        timeout=900,
    )
    assert done.returncode == 0, done.stderr[-5000:]
    return done.stdout


@pytest.mark.parametrize("watches", ["1", "0"])
def test_the_folder_ends_as_after_a_local_run_or_the_command_fails_and_files_are_whole(
    laptop, tmp_path, watches
):
    count = int(os.environ.get("SWARM_WORKSPACE_SEEDS", "9"))
    seeds = [str(count * int(watches) + one) for one in range(count)]
    command = [sys.executable, "-m", "tests.e2e.faulty_laptop", watches, *seeds]
    out = with_own_mounts(*command, PYTHONPATH=str(Path(__file__).parents[2]), TMPDIR=str(tmp_path))
    assert {"none 0", "full disk 1", "lost client -9"} <= {*out.splitlines()}


def test_a_file_needs_room_only_once_and_only_on_its_own_disk(laptop, tmp_path):
    program = """
import errno, os, pathlib, swarm
with swarm.connect(workspace=True) as mesh:
    fill = lambda size: pathlib.Path("out/big").write_bytes(bytes(size))
    mesh.submit(fill, 7_000_000).result()
    error = mesh.submit(fill, 6_000_000).exception()
    print(error.errno == errno.ENOSPC, os.path.relpath(error.filename), error.failure_code)
    print(os.path.getsize("out/big"), *os.listdir(), *os.listdir("out"))
"""
    line = (
        'm="mount -t tmpfs none -o"; $m size=1m $TMPDIR; $m size=1m $PWD; cd $PWD; mkdir out; $m size=8m out'
    )
    out = with_own_mounts("sh", "-ec", line + '; "$0" -c "$1"', sys.executable, program, TMPDIR=str(tmp_path))
    assert out == "True out/big staging_failed\n7000000 out big\n"


def test_a_failed_commit_fails_the_call_and_those_that_depend_on_it(laptop, monkeypatch):
    def without_room(function):
        def give_name(source, target, **options):
            if str(target).endswith("/out/new"):
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
            return function(source, target, **options)

        return give_name

    write({"old": "1", "out/keep": ""})
    environment = Workspace(in_place=True).environment()
    with swarm.connect(environment=environment) as mesh:
        mesh.submit(lambda: Path("old").read_text()).result()
        monkeypatch.setattr(os, "link", without_room(os.link))
        monkeypatch.setattr(os, "replace", without_room(os.replace))
        first = mesh.submit(os.rename, "old", "out/new")
        for future in (first, mesh.submit(str, first)):
            with pytest.raises(OSError, match="/out") as caught:
                future.result()
            assert (caught.value.failure_code, caught.value.errno) == ("commit_failed", errno.ENOSPC)

        def item(number):
            if number == 1500:
                subprocess.run(["sh", "-c", "echo once >>log; echo >out/new"], check=True)

        futures = mesh.map(item, range(2000))
        swarm.wait(futures)
        assert [at for at, one in enumerate(futures) if one.exception()] == [1500]
    assert (Path("old").read_text(), Path("log").read_text()) == ("1", "once\n")


def test_modes_of_new_folders_and_of_appended_files_come_back(laptop):
    write({"run": "1", "shared": "1"})
    Path("shared").chmod(0o666)
    line = "mkdir -m 700 own; echo >own/a; echo 2 >>run; chmod 700 run; echo 2 >>shared"
    with swarm.connect(workspace=True) as mesh:
        assert mesh.submit(os.system, line).result() == 0
    assert [Path(name).stat().st_mode & 0o777 for name in ("own", "run", "shared")] == [0o700, 0o700, 0o666]


def test_the_files_of_a_task_that_a_task_submits_come_back(laptop):
    def outer():
        with swarm.connect(environment={"inherit": True}) as mesh:
            return mesh.submit(lambda: Path("inner").write_text("text")).result()

    with swarm.connect(workspace=True) as mesh:
        assert mesh.submit(outer).result() == len(Path("inner").read_text())


def test_a_call_that_cannot_reach_its_client_fails_with_the_name_of_its_file(laptop):
    with swarm.connect(workspace=True) as mesh:
        mesh.submit(lambda: Path("first").touch()).result()
        mesh.desk._close()
        with pytest.raises(TaskFailed, match="second"):
            mesh.submit(lambda: Path("second").touch()).result()


def test_a_sleeping_client_leaves_the_slots_to_others_and_then_gets_every_file_once(laptop):
    program = """
import multiprocessing, time
def run(number):
    time.sleep(0.3)
    with open("log", "a") as file:
        print(number, file=file)
if __name__ == "__main__":
    with multiprocessing.Pool() as pool:
        for number in pool.imap(run, range(20)):
            print(flush=True)
"""
    write({"job.py": program})
    with laptop.start("python", "--remote", "job.py") as process:
        try:
            assert all(process.stdout.readline() for _ in range(4))
            process.send_signal(signal.SIGSTOP)
            assert laptop.run("map", "--cpus", "2", "--", "echo", ":::", "other")[0] == "other\n"
        finally:
            process.send_signal(signal.SIGCONT)
        errors = process.communicate(timeout=240)[1]
    assert (process.returncode, "% of the work" in errors) == (0, True), errors
    assert sorted(map(int, Path("log").read_text().split())) == list(range(20))


def test_a_pool_whose_job_has_expired_goes_on(laptop):
    program = """
import json, multiprocessing, os, subprocess, sys, time
def run(number):
    while number and not os.path.exists("go"):
        time.sleep(0.1)
    with open("log", "a") as file:
        print(number, file=file)
def ask(*words):
    return subprocess.check_output([sys.executable, "-m", "swarm", *words])
if __name__ == "__main__":
    with multiprocessing.Pool() as pool:
        pool.apply(run, [0])
        rest = pool.map_async(run, range(1, 6))
        # The leader would give its own reason only after a minute.
        sys.modules["swarm.client.jobs.open_job"].SESSION_EXPIRED = "cancelled"
        ask("cancel", *[one["job"] for one in json.loads(ask("jobs", "--json")) if "nap" in one["name"]])
        open("go", "w").close()
        rest.get()
"""
    write({"nap.py": program})
    assert "% of the work" in laptop.run("python", "--remote", "--unchecked", "nap.py")[1]
    assert sorted(Path("log").read_text().split()) == list("012345")


def test_a_pool_does_not_repeat_an_append_whose_result_is_lost(laptop):
    program = """
import multiprocessing, os, swarm
def run():
    with open("log", "a") as file:
        file.write("once")
    return os.urandom(3_000_000)
def lost(*_):
    print("lost", flush=True)
    swarm.Mesh.fetch_blocking = fetch
    raise swarm.errors.ConnectionLost("offline")
if __name__ == "__main__":
    fetch, swarm.Mesh.fetch_blocking = swarm.Mesh.fetch_blocking, lost
    with multiprocessing.Pool() as pool:
        pool.apply(run)
"""
    write({"job.py": program})
    assert laptop.run("python", "--remote", "--unchecked", "job.py")[0] == "lost\n"
    assert Path("log").read_text() == "once"


def test_a_command_fails_if_its_folder_for_results_cannot_be_made(laptop):
    line = 'mount -t tmpfs -o ro none $PWD; cd $PWD; "$0" -m swarm map -- touch ::: a; echo $?'
    assert with_own_mounts("sh", "-c", line, sys.executable) == "1\n"


@pytest.mark.parametrize("tool", ["hadoop", "spark"])
def test_tasks_append_and_delete_also_in_a_home_folder(laptop, tool):
    write({"log": "old\n", "used": "1", "in/a": "a\n", "in/b": "b\n", "m.sh": "cat >>log; rm -f used"})
    words = ["hadoop", "jar", "hadoop-streaming.jar", "-input", "in", "-output", "out", "-mapper", "sh m.sh"]
    if tool == "spark":
        pytest.importorskip("pyspark")
        program = """
import pathlib, pyspark
def add(row):
    with open("log", "a") as file:
        print(row, file=file)
    pathlib.Path("used").unlink(missing_ok=True)
letters = pyspark.SparkContext().parallelize("ab", 2)
for text in ("2", "33"):
    pathlib.Path("used").write_text(text)
    assert letters.map(lambda _: open("used").read()).collect() == [text] * 2
letters.foreach(add)
"""
        write({"job.py": program})
        words = ["spark-submit", "job.py"]
    with_own_mounts(sys.executable, "-m", "swarm", *words, HOME=str(laptop.project))
    assert (sorted(Path("log").read_text().split()), Path("used").exists()) == (["a", "b", "old"], False)
