"""Mending a job and going on. Each run of a call or command prints a random token, which shows reuse."""

import json
import os
import re
import subprocess
import sys
from typing import NamedTuple

import pytest

from tests.apart import mesh_apart

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


class Ran(NamedTuple):
    out: str
    err: str

    @property
    def job(self):
        return re.findall(r"job ([a-z2-7]{16})", self.err)[-1]

    def tokens(self):
        return {name: rest for name, *rest in map(str.split, self.out.splitlines())}

    def reused_from(self, earlier):
        before = earlier.tokens()
        return {name for name, rest in self.tokens().items() if before.get(name) == rest}


class Project:
    def __init__(self, folder, programs):
        self.folder, self._programs = folder, programs

    def write(self, files):
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)

    def install(self, name, text):
        (self._programs / name).write_text(f"#!/bin/sh\n{text}\n")
        (self._programs / name).chmod(0o755)

    def run(self, *words, code=0, stdin="", cwd=None):
        command = [sys.executable, "-m", "swarm", *words]
        done = subprocess.run(
            command, cwd=cwd or self.folder, input=stdin, capture_output=True, text=True, check=False
        )
        assert done.returncode == code, done.stderr
        return Ran(done.stdout, done.stderr)


@pytest.fixture(scope="module")
def places(tmp_path_factory):
    top, programs = tmp_path_factory.mktemp("projects"), tmp_path_factory.mktemp("bin")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(programs), prepend=os.pathsep)
        with mesh_apart(top):
            yield top, programs


@pytest.fixture
def project(places):
    (folder := places[0] / os.urandom(4).hex()).mkdir()
    return Project(folder, places[1])


SWEEP = """
import multiprocessing, os, subprocess, time
from pathlib import Path
import joblib

START = time.time()
def token(*_): return os.urandom(6).hex()
def edited(n): return token(n * 2)
def kept(n): return token(Path(__file__).resolve())
def shadowed(n): return token(pow(n, 2))
def clock(n): return token(START)
def lazy(n):
    import helper
    return token(helper.VALUE)
def same_program(n): return token(subprocess.check_output(["steady"]))
def program(n): return token(subprocess.check_output(["solver"]))
def configure():
    global HAS_SETTINGS
    HAS_SETTINGS = os.path.exists("settings")
def configured(n): return token(HAS_SETTINGS)

def run(functions, *initializer):
    with multiprocessing.get_context("fork").Pool(None, *initializer) as pool:
        for one in functions:
            print(one.__name__, *pool.map(one, range(24 if one in (edited, kept) else 6), 1))

run([edited, kept, shadowed, clock, same_program, program])
run([lazy])
run([configured], configure)
print("joblib", *joblib.Parallel(-1)(joblib.delayed(kept)(n) for n in range(6)))
print("total", fuond)
"""


def test_a_mended_script_reuses_exactly_the_calls_that_nothing_has_changed_for(project):
    project.write({"sweep.py": SWEEP, "helper.py": "VALUE = 1"})
    project.install("steady", "echo"), project.install("solver", "echo old")
    first = project.run("submit", "--spread", "sweep.py", code=1)
    assert f"swarm retry --update {first.job}" in first.err.splitlines()[-1]
    assert "reused" not in first.err
    mended = "from math import pow\n" + SWEEP.replace("fuond", "1").replace("n * 2", "n * 3")
    project.write({"sweep.py": mended, "helper.py": "VALUE = 2", "settings": ""})
    project.install("solver", "echo new")
    second = project.run("retry", "--update", first.job)
    assert second.reused_from(first) == {"kept", "same_program", "joblib"}, second.err
    assert re.search(r"reused 36 of 90 calls; 24 .*'edited'", second.err), second.err


DATED = """
import multiprocessing, os, sys, time
from pathlib import Path
def given(_): return Path("given").read_text() + time.ctime(os.path.getmtime("given"))[-4:]
def made(_): return Path("made").read_text() + os.urandom(6).hex()
Path("made").write_text("1")
for function in made, given:
    with multiprocessing.get_context("fork").Pool() as pool:
        print(function.__name__, *pool.map(function, range(4), 1))
sys.exit(1)
"""


def test_a_call_runs_again_if_a_file_that_it_has_read_has_a_new_time(project):
    project.write({"job.py": DATED, "given": "1"})
    first = project.run("submit", "--spread", "job.py", code=1)
    os.utime(project.folder / "given", (10**9, 10**9))
    second = project.run("retry", "--update", first.job, code=1)
    assert (second.tokens()["given"], second.reused_from(first)) == (["12001"] * 4, {"made"}), second.err


def test_a_plain_retry_takes_limits_fetches_files_and_names_changes(project):
    script = "import time; time.sleep(1); print(len(open('da' + chr(116) + 'a').read()), input())"
    project.write({"job.py": script, "data": "x" * 300_000, "notes": "old"})
    job = project.run("submit", "--detach", "--timeout=0.5s", "job.py", stdin="piped").job
    project.run("attach", job, code=1)
    project.write({"job.py": script + "; print('more')", "notes": "newer", "added": ""})
    again = project.run("retry", job, "--timeout", "10m", "--memory", "900M")
    assert again.out == "300000 piped\n"
    assert {*re.findall(rf"{project.folder}/([\w.]+)", again.err)} == {"job.py", "notes", "added"}
    assert project.run("retry", "--update", again.job).out == "300000 piped\nmore\n"
    project.run("retry", job, "--with", "data", code=2)


TOKEN = "$(cat /proc/sys/kernel/random/uuid)"
STEP = f"""
mkdir -p out
case $1 in
    lists) ls parts > /dev/null;;
    top) ls > /dev/null;;
    misses) [ ! -e absent ] || true;;
    program) encoder;;
    python) python3 tool.py;;
    *) cat "in/$1" > /dev/null || exit;;
esac
[ -e "out/$1" ] || true
echo "$1" {TOKEN} | tee "out/$1"
"""


def test_a_map_reruns_the_tasks_whose_paths_or_programs_have_changed(project):
    items = ["same", "reads", "rewritten", "lists", "top", "misses", "program", "python", "fails", "dropped"]
    project.write({f"in/{one}": "1" for one in ("same", "reads", "rewritten", "dropped")})
    project.write({"step.sh": STEP.replace("absent", "in/absent"), "parts/a": "", "tool.py": "import json"})
    project.write({"items": "\n".join(items)})
    project.install("encoder", ": old")
    first = project.run("map", "--workspace", "--unchecked", "--lines=items", "--", "sh", "step.sh", code=1)
    items = items[-2::-1]
    project.write({"in/reads": "2", "in/rewritten": "1", "in/fails": "", "in/absent": "", "parts/b": ""})
    project.write({"items": "\n".join(items)})
    project.install("encoder", ": new")
    second = project.run("retry", "--update", first.job)
    assert list(second.tokens()) == items
    assert second.reused_from(first) == {"same", "top", "python"}, second.err
    assert "".join([(project.folder / "out" / one).read_text() for one in items]) == second.out
    third = project.run("retry", "--update", second.job, "--json")
    assert "reused 9 of 9" in third.err
    assert list(json.loads(third.out)["results"]) == items
    assert project.run("results", third.job).out == second.out
    assert not project.run("retry", "--update", third.job, "--env", "MODE=fast").reused_from(second)


@pytest.mark.gate
def test_a_map_reruns_the_task_of_an_item_with_a_new_time(project):
    project.write({"a": "1", "b": "2"})
    script = f"echo $0 $(date -r $0 +%Y) {TOKEN}"
    first = project.run("map", "--workspace", "--unchecked", "a", "b", "--", "sh", "-c", script, "{}")
    os.utime(project.folder / "a", (10**9, 10**9))
    second = project.run("retry", "--update", first.job)
    assert (second.tokens()["a"][0], second.reused_from(first)) == ("2001", {"b"}), second.err


def test_a_map_does_not_run_on_its_own_results(project):
    project.write({"a": "1\n", "b": "1\n", "c": "bad\n"})
    script = "grep -qv bad $0 || exit; echo $0 >> rows; if [ $0 = a ]; then gzip a; else sed -i s/^/x/ $0; fi"
    first = project.run("map", "--workspace", "a", "b", "c", "--", "sh", "-c", script, "{}", code=1)
    project.write({"c": "2\n"})
    assert "'a'" in project.run("retry", "--update", first.job, "--env", "MODE=fast", code=1).err
    project.run("retry", "--update", first.job)
    files = {one.name: one.read_bytes() for one in project.folder.iterdir() if one.is_file()}
    assert (sorted(files), files["b"], files["c"]) == (["a.gz", "b", "c", "rows"], b"x1\n", b"x2\n")
    assert sorted(files["rows"].split()) == [b"a", b"b", b"c"]


def test_a_map_does_not_edit_a_file_again_when_its_position_has_changed(project):
    project.write({"a": "1\n", "b": "1\n", "list": "a\n"})
    first = project.run("map", "--workspace", "--files", "--lines=list", "--", "sed", "-i", "s/^/{#}/", "{}")
    project.write({"list": "b\na\n"})
    assert "'a'" in project.run("retry", "--update", first.job, code=1).err
    assert (project.folder / "a").read_text() == "11\n"


def test_a_map_appends_each_row_once(project):
    project.write({"rows": "head\n", "a": "a1\n", "b": "b1\n", "items": "a\nb"})
    first = project.run("map", "--workspace", "--lines=items", "--", "sh", "-c", "cat $0 >> rows", "{}")
    rows = (project.folder / "rows").read_text()
    for edit in ({"items": "a"}, {"items": "a\nb", "b": "b2\n"}):
        project.write(edit)
        assert "'rows'" in project.run("retry", "--update", first.job, code=1).err
        assert (project.folder / "rows").read_text() == rows
    project.write({"rows": "head\n"})
    project.run("retry", "--update", first.job)
    assert sorted((project.folder / "rows").read_text().split()) == ["a1", "b2", "head"]


def test_a_map_keeps_its_piped_list(project):
    project.write({"a": "1" * 9000, "b": "1", "c": "bad"})
    (project.folder / "out").mkdir()
    script = f"grep -qv bad $1 && cp $1 $2 && echo $1 {TOKEN}"
    first = project.run(
        "map", "--files", "--", "sh", "-c", script, "sh", "{}", "out/{}.copy", code=1, stdin="a\nb\nc"
    )
    project.write({"b": "2", "c": "3"})
    second = project.run("retry", "--update", first.job)
    assert (list(second.tokens()), second.reused_from(first)) == (["a", "b", "c"], {"a"}), second.err
    assert (project.folder / "out/b.copy").read_text() == "2"


@pytest.mark.gate
def test_a_map_reuses_results_if_asked_and_a_dry_run_says_what_would_run(project):
    project.write({"a": "1", "b": "2", "c": "3"})
    words = ("--unchecked", "a", "b", "c", "--", "sh", "-c", f"cat $0 > $0.out; echo $0 {TOKEN}", "{}")
    first = project.run("map", "--reuse", *words)
    project.write({"b": "4"})
    (project.folder / "a.out").unlink()
    planned = project.run("map", "--rerun", "c*", "--dry-run", *words)
    reasons = [
        "These run, because 'b' has changed:",
        "  b",
        "These run, because you asked to rerun them:",
        "  c",
    ]
    assert (planned.out.splitlines(), (project.folder / "a.out").exists()) == (reasons, False)
    second = project.run("map", "--reuse", *words)
    assert second.reused_from(first) == {"a", "c"}, second.err
    assert [(project.folder / f"{name}.out").read_text() for name in "abc"] == ["1", "4", "3"]
    project.write({"c.out": "edited"})
    third = project.run("map", "--reuse", *words)
    assert (third.reused_from(second), (project.folder / "c.out").read_text()) == ({"a", "b"}, "3")
    assert project.run("retry", "--update", third.job, "--rerun", "a").reused_from(third) == {"b", "c"}
    assert not project.run("map", *words).reused_from(third)


def test_under_reuse_a_task_that_edits_or_appends_runs_again_as_in_a_loop(project):
    project.write({"edited": "a", "log": ""})
    for _ in range(2):
        project.run(
            "map", "--reuse", "--", "sh", "-c", "{}", ":::", "sed -i s/a/aa/ edited", "echo row >> log"
        )
    assert [(project.folder / name).read_text() for name in ("edited", "log")] == ["aaa", "row\nrow\n"]


def test_a_map_with_an_outside_input_runs_again_when_a_missed_file_appears(project, tmp_path):
    (item := tmp_path / "item").write_text("1")
    words = ("map", "--reuse", "--unchecked", str(item), "--", "sh", "-c", f"echo a $(cat $0 extra) {TOKEN}")
    first = project.run(*words)
    assert project.run(*words).reused_from(first) == {"a"}
    project.write({"extra": "2"})
    assert project.run(*words).tokens()["a"][0] == "12"


def test_an_untraced_task_does_not_change_its_input_twice(project):
    project.write({"a": "a"})
    first = project.run("map", "--env", "SWARM_WATCH_OPENS=0", "a", "--", "sed", "-i", "s/a/aa/")
    assert "'a'" in project.run("retry", "--update", first.job, code=1).err
    assert (project.folder / "a").read_text() == "aa"


def test_an_edit_of_a_file_that_no_item_names_is_not_applied_twice(project):
    script = "sed -i s/a/aa/ f$1; cat f$1 > copy; cat copy"
    project.write({"f1": "a", "copy": "old", "edit.sh": script})
    first = project.run("map", "--workspace", "--range=1", "--", "sh", "edit.sh")
    project.write({"edit.sh": f"{script}; true"})
    assert "'f1'" in project.run("retry", "--update", first.job, code=1).err
    project.write({"f1": "ba"})
    assert project.run("retry", "--update", first.job).out == "baa"


def test_a_map_runs_a_task_again_that_has_written_outside_its_folder(project, tmp_path):
    words = ("map", "--reuse", "--unchecked", "--range=1", "--", "sh", "-c", f"echo row >> {tmp_path}/log")
    project.run(*words), project.run(*words)
    assert (tmp_path / "log").read_text() == "row\nrow\n"


def test_a_map_follows_the_links_and_folders_that_its_tasks_read(project):
    project.write({"a/in": "1", "b/in": "2", "old": "3", "new": "4"})
    (project.folder / "link").symlink_to("old")
    script = f"cat $0/in link > $0/out; echo $0 {TOKEN}"
    first = project.run("map", "--unchecked", "a", "b", "--", "sh", "-c", script, "{}")
    project.write({"b/in": "5"})
    second = project.run("retry", "--update", first.job)
    assert second.reused_from(first) == {"a"}, second.err
    (project.folder / "link").unlink(), (project.folder / "link").symlink_to("new")
    project.run("retry", "--update", second.job)
    assert [(project.folder / name).read_text() for name in ("a/out", "b/out")] == ["14", "54"]


def test_a_map_in_the_home_folder_does_not_run_on_its_own_results(project, monkeypatch):
    monkeypatch.setenv("HOME", str(project.folder))
    project.write({"a": "1\n", "b": "bad\n"})
    script = "grep -qv bad $0 && sed -i s/^/x/ $0"
    first = project.run("map", "a", "b", "--", "sh", "-c", script, "{}", code=1)
    project.write({"b": "2\n"})
    assert "'a'" in project.run("retry", "--update", first.job, "--env", "MODE=fast", code=1).err
    project.run("retry", "--update", first.job)
    assert [(project.folder / name).read_text() for name in "ab"] == ["x1\n", "x2\n"]


def test_an_update_stops_at_a_task_that_has_no_record_of_its_changes(project):
    project.write({"a": "a"})
    script = "sed -i s/a/aa/ a; touch $(head -c 24000 /dev/urandom | od -An -tx8 -w16 | tr -d ' ')"
    first = project.run("map", "--quorum=1", "--range=1", "--", "sh", "-c", script)
    assert "twice" in project.run("retry", "--update", first.job, code=1).err
    assert (project.folder / "a").read_text() == "aa"


@pytest.mark.parametrize(("script", "code"), [("echo b >> a", 1), ("sed -i s/a/ab/ a", 1), ("cp a b", 0)])
def test_the_update_of_a_single_command_does_not_repeat_its_change(project, script, code):
    project.write({"a": "a"})
    first = project.run("submit", "--command", "--", "sh", "-c", script)
    saved = (project.folder / "a").read_text()
    project.run("retry", "--update", first.job, code=code)
    assert (project.folder / "a").read_text() == saved


def test_a_checkpoint_does_not_undo_an_edit(project):
    script = """
import os, pathlib
data, state = map(pathlib.Path, ["data", "state"])
is_resumed = state.exists()
if not is_resumed:
    data.write_text(data.read_text().upper()), state.write_text("1")
prnt(is_resumed, data.read_text())
"""
    project.write({"job.py": script, "data": "bad"})
    job = project.run("submit", "--checkpoint=state", "job.py", code=1).job
    project.write({"job.py": script.replace("prnt", "print")})
    assert project.run("retry", "--update", job).out == "True BAD\n"
    project.write({"data": "mended"})
    assert project.run("retry", "--update", job, "--save=.", "--tree").out == "False MENDED\n"
    assert (project.folder / "data").read_text() == "MENDED"


def test_records_restore_files_that_span_their_segments(project):
    script = """
import multiprocessing, os, pathlib, zlib
def frame(name):
    pathlib.Path(name).write_bytes(data := os.urandom(1_300_000))
    return zlib.crc32(data)
if __name__ == "__main__":
    with multiprocessing.Pool() as pool:
        print(sums := pool.map(frame, "ab", 1))
    prnt(sums == [zlib.crc32(pathlib.Path(name).read_bytes()) for name in "ab"])
"""
    project.write({"job.py": script})
    first = project.run("submit", "--spread", "job.py", code=1)
    project.write({"job.py": script.replace("prnt", "print")})
    assert project.run("retry", "--update", first.job).out == first.out + "True\n"
