"""The files of scripts and commands that are stopped, still run, or start again from a checkpoint."""

from __future__ import annotations

import json
import os
import re
import signal
from pathlib import Path

import psutil
import pytest

import swarm
from swarm.client.views.scripts import folded
from swarm.exec.isolation.freezing import signal_thread
from tests.e2e.test_files import job_in
from tests.e2e.test_laptop_apart import tree, write
from tests.e2e.test_workspace import apart, laptop  # noqa: F401 - fixtures
from tests.mesh_processes import wait_for

pytestmark = pytest.mark.slow

PRELUDE = """
import os, signal, sys, time
from multiprocessing import Pool
from pathlib import Path

def pause(name):
    Path(os.environ["STEPS"], name).touch()
    while Path(os.environ["STEPS"], name).exists():
        time.sleep(0.05)
"""


class Steps:
    """Submits scripts, and lets the test act while one is in `pause`."""

    def __init__(self, laptop, folder):  # noqa: F811
        self.run, self.start, self.folder = laptop.run, laptop.start, folder
        self.submit = ("submit", "--env", f"STEPS={folder}")

    def detach(self, source, *words):
        write({"job.py": PRELUDE + source})
        return self.run(*self.submit, "--detach", *words, "job.py")[0].strip()

    def reach(self, name):
        wait_for((self.folder / name).exists, 120.0, f"step {name}")
        return self.folder / name


@pytest.fixture
def steps(laptop, tmp_path):  # noqa: F811
    return Steps(laptop, tmp_path)


@pytest.mark.parametrize("words", [(), ("--working-dir", ".")])
def test_a_cancelled_script_cleans_up_and_keeps_its_files(steps, words):
    write({"mine.txt": "mine"})
    source = """
with open("log.txt", "w") as log:
    log.write("buffered")
    try:
        pause("ready")
    finally:
        Path("mine.txt").write_text("changed")
        print("the best so far")
"""
    job = steps.detach(source, *words)
    steps.reach("ready")
    steps.run("results", job)
    assert tree(f"swarm-{job}-partial/job.py") == {"log.txt": ""}
    steps.run("cancel", job)
    assert "the best so far" in steps.run("results", job, "--save", ".", "--tree")[1]
    assert tree(f"swarm-{job}-failed/job.py") == {"log.txt": "buffered", "mine.txt": "changed"}
    assert Path("mine.txt").read_text() == "mine"


@pytest.mark.parametrize(
    ("trap", "more"),
    [("trap 'echo b > b; exit 0' TERM", {"b": "b\n"}), ("trap '' INT TERM; exec >&- 2>&-", {})],
)
def test_ctrl_c_keeps_the_files_of_a_command(steps, trap, more):
    line = f'{trap}; echo a > a; touch "$STEPS/ready"; sleep 600 & wait'
    process = steps.start(*steps.submit, "--command", "--", "sh", "-c", line)
    steps.reach("ready")
    process.send_signal(signal.SIGINT)
    err = process.communicate(timeout=120)[1]
    assert tree(f"swarm-{job_in(err)}-failed/sh") == {"a": "a\n", **more}, err


def test_a_stop_counts_whichever_thread_of_the_executor_gets_its_signal(steps):
    line = 'echo $PPID > "$STEPS/executor"; touch "$STEPS/ready"; sleep 600'
    process = steps.start(*steps.submit, "--command", "--", "sh", "-c", line)
    steps.reach("ready")
    executor = psutil.Process(int((steps.folder / "executor").read_text()))
    assert signal_thread(executor.pid, executor.threads()[-1].id, signal.SIGTERM)
    wait_for(lambda: not executor.is_running())
    process.send_signal(signal.SIGINT)
    process.communicate(timeout=120)


def test_a_time_limit_keeps_the_files(steps):
    err = steps.run(
        "submit", "--timeout", "8", "--command", "--", "sh", "-c", "echo a > a; sleep 600", code=1
    )[1]
    assert tree(f"swarm-{job_in(err)}-failed") == {"sh/a": "a\n"}, err


def test_a_script_that_waits_for_its_sleeping_client_keeps_its_files(steps):
    source = 'Path("a").write_text("a"); pause("ready"); max(Path().iterdir()).read_bytes()'
    write({"job.py": PRELUDE + source})
    Path("zz").write_bytes(os.urandom(1 << 20))
    os.truncate("zz", 1 << 28)
    process = steps.start(*steps.submit, "job.py")
    try:
        step = steps.reach("ready")
        process.send_signal(signal.SIGSTOP)
        step.unlink()
        with swarm.connect() as mesh:
            wait_for(lambda: "zz" in mesh.call("jobs", {})[-1]["reason"], 60.0, "the wait for the file")
            job = mesh.call("jobs", {})[-1]["job"]
        steps.run("cancel", job)
        steps.run("results", job)
    finally:
        process.kill()
        process.communicate()
    assert tree(f"swarm-{job}-failed") == {"job.py/a": "a"}


def test_a_suspended_script_keeps_its_finished_tasks(steps):
    source = """
import swarm
with swarm.connect() as mesh:
    print(mesh.submit(time.time_ns).result())
    waiting = mesh.submit(abs, 1, tags=["nowhere"])
    try:
        pause("ready")
    finally:
        waiting.cancel()
"""
    job = steps.detach(source)
    step = steps.reach("ready")
    first = wait_for(lambda: re.findall(r"\d{19}", steps.run("logs", job)[0]), 60.0, "the first result")[0]
    steps.run("suspend", job)
    with swarm.connect() as mesh:
        mesh.caches.wait_stopped(job, is_all=True)
    step.unlink()
    steps.run("continue", job)
    steps.reach("ready").unlink()
    assert steps.run("attach", job)[0].split()[-1] == first


def test_partial_results_follow_the_script_and_spare_edits(steps):
    write({"rows.csv": "head\n"})
    source = r"""
Path("out").mkdir()
Path("large").write_text("x" * 500_000)
for name in "out/moved", "edited", "rewritten", "\udcff odd":
    Path(name).write_text("one")
print(1, file=open("rows.csv", "a"), flush=True)
pause("one")
os.rename("out", "final")
Path("edited").write_text("two")
print(2, file=open("rows.csv", "a"), flush=True)
with open("rewritten", "w") as file:
    pause("two")
    file.write("two")
os.remove("\udcff odd")
"""
    job = steps.detach(source)
    step, root = steps.reach("one"), Path(f"swarm-{job}-partial")
    answer = json.loads(steps.run("results", job, "--save", ".", "--tree", "--json")[0])
    assert (answer["state"], answer["unfinished"]) == ("running", str(root))
    same = {"large": "x" * 500_000, "rewritten": "one", "\udcff odd": "one"}
    assert tree(root / "job.py") == {**same, "out/moved": "one", "edited": "one", "rows.csv": "1\n"}
    (root / "job.py/edited").write_text("by the user")
    step.unlink()
    step = steps.reach("two")
    second = {"final/moved": "one", "edited": "by the user", "edited.node": "two", "rows.csv": "1\n2\n"}
    for _ in range(2):
        assert "partial" in steps.run("results", job)[1]
        assert tree(root / "job.py") == same | second
        (root / "job.py/large").unlink()
    step.unlink()
    steps.run("attach", job, "--save", ".", "--tree")
    assert Path("rows.csv").read_text() == "head\n1\n2\n"
    assert tree(root) == {"job.py/edited": "by the user"}


ROUNDS = """
def step(number):
    Path(f"{number}.out").write_text("made")
    with open("rows.csv", "a") as file:
        print(number, file=file)

if __name__ == "__main__":
    state = Path("state")
    first = int(state.read_text()) if state.exists() else 0
    print("from", first)
    for turn in range(first, 3):
        with Pool() as pool:
            pool.map(step, range(10 * turn, 10 * turn + 10))
            if (first, turn) == (0, 1):
                try:
                    pool.map(time.sleep, [600] * 2, 1)
                except KeyboardInterrupt:
                    Path("interrupted").touch()
                    raise
        state.write_text(str(turn + 1))
"""


def test_a_spread_script_is_one_job_and_resumes_with_every_row_once(steps):
    def shown():
        return [(row["state"], row["tasks"]["done"], row["tasks"]["total"]) for row in folded(listed())]

    def listed():
        return [row for row in mesh.call("jobs", {}) if row["job"] not in before]

    write({"rows.csv": "-1\n"})
    with swarm.connect() as mesh:
        before = {row["job"] for row in mesh.call("jobs", {})}
        job = steps.detach(ROUNDS, "--spread", "--checkpoint", "state")
        wait_for(lambda: shown() == [("running", 20, 22)], 120.0, "one job with the calls of both pools")
        steps.run("cancel", job)
        wait_for(lambda: all(row["state"] != "running" for row in listed()), 60.0, "the end of the pool")
        steps.run("results", job)
        assert tree(f"swarm-{job}-failed/job.py").keys() > {"interrupted", "0.out", "19.out"}
        assert steps.run("retry", job, "--save", ".", "--tree")[0] == "from 0\nfrom 1\n"
        assert shown() == [("cancelled", 20, 22), ("done", 20, 20)]
    assert sorted(map(int, Path("rows.csv").read_text().split())) == list(range(-1, 30))
    assert len(list(Path().glob("*.out"))) == 30


def test_the_next_attempt_finds_a_folder_and_all_other_changes(steps):
    source = """
if not Path("state").exists():
    os.remove("old")
    os.mkdir("state")
    os.symlink("state/a", "link")
    print("more", file=open(max(Path().iterdir()), "a"), flush=True)
    Path("state/a").write_text("saved")
    sys.exit(3)
print(Path("link").read_text(), Path("old").exists(), max(Path().iterdir()).stat().st_size)
"""
    write({"old": "old", "zz": "old and "})
    out, _ = steps.run("attach", steps.detach(source, "--checkpoint", "./state/", "--retries", "1"))
    assert out == "saved False 13\n"
    assert {name: text for name, text in tree(".").items() if name in ("state/a", "link", "zz", "old")} == {
        "state/a": "saved",
        "link": "saved",
        "zz": "old and more\n",
    }


@pytest.mark.parametrize("save", ["Path('state').write_text('x')", "os.replace('draft', 'state')"])
def test_a_checkpoint_has_the_rows_that_were_still_buffered(steps, save, tmp_path_factory):
    (folder := tmp_path_factory.mktemp("added")).chmod(0o755)
    added = ["--with", str(folder)] * ("replace" in save)
    source = f"""
if not Path("state").exists():
    rows = open("rows", "a")
    for number in range(3):
        Path("draft").write_text("x")
        raw = open("raw", "ab")
        rows.write(str(number)), raw.write(b"x")
        {save}
    os._exit(3)
print(Path("rows").read_text(), Path("raw").read_text())
"""
    assert (
        steps.run("attach", steps.detach(source, "--checkpoint", "state", "--retries", "1", *added))[0]
        == "012 xxx\n"
    )


@pytest.mark.parametrize("mode", ["wal", "delete"])
def test_a_database_that_never_rests_is_a_checkpoint(steps, mode):
    source = f"""
import sqlite3
database = sqlite3.connect("state", isolation_level=None)
database.executescript("pragma journal_mode={mode}; pragma wal_autocheckpoint=0")
database.execute("create table if not exists t (a)")
if database.execute("select * from t").fetchone():
    sys.exit(print(*database.execute("pragma integrity_check").fetchone()))
time.sleep(2)
for number in range(200):
    database.execute("insert into t values (?)", [number])
    time.sleep(0.03)
os.kill(os.getpid(), signal.SIGKILL)
"""
    assert steps.run("attach", steps.detach(source, "--checkpoint", "state", "--retries", "1"))[0] == "ok\n"


def test_a_large_state_serves_the_next_attempt_and_a_retry(steps):
    source = """
import random
step = len(list(Path().glob("*.frame")))
print(step, not step or Path("state").read_bytes() == random.Random(step).randbytes(9 << 20))
Path(f"{step}.frame").write_text(str(step) * 200_000)
Path("state").write_bytes(random.Random(step + 1).randbytes(9 << 20))
sys.exit(step < 2)
"""
    job = steps.detach(source, "--checkpoint", "state", "--retries", "1")
    assert steps.run("attach", job, code=1)[0] == "0 True\n1 True\n"
    assert steps.run("retry", job, "--save", "out", "--tree")[0] == "0 True\n1 True\n2 True\n"
    assert all(Path(f"out/{step}.frame").read_text() == str(step) * 200_000 for step in range(3))


def test_a_state_that_changes_only_through_a_memory_map_is_saved(steps):
    source = """
import mmap
from swarm.adapter.reruns import between_checkpoints
if Path("state").exists():
    sys.exit(print(Path("state").read_text()))
Path("state").write_text("...")
view = mmap.mmap(os.open("state", os.O_RDWR), 0)
view[:] = b"old"
with between_checkpoints():
    pass
view[:] = b"new"
os._exit(3)
"""
    assert steps.run("attach", steps.detach(source, "--checkpoint", "state", "--retries", "1"))[0] == "new\n"


@pytest.mark.parametrize("path", [".", "../state", "/state"])
def test_a_checkpoint_outside_the_folder_is_refused(steps, path):
    write({"job.py": ""})
    process = steps.start("submit", "--checkpoint", path, "job.py")
    (line,) = process.communicate(timeout=60)[1].splitlines()
    assert process.returncode
    assert repr(path) in line
