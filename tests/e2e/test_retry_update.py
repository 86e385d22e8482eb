"""Mending a job and going on. Each run of a call or command prints a random token, which shows reuse."""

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

    def run(self, *words, code=0, stdin=""):
        command = [sys.executable, "-m", "swarm", *words]
        done = subprocess.run(
            command, cwd=self.folder, input=stdin, capture_output=True, text=True, check=False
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
