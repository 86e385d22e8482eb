"""Nodes report what tasks observe, and clients name the files that tasks have missed."""

from __future__ import annotations

import gzip
import logging
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

import swarm
from swarm.adapter.workers import take_observations
from tests.e2e.test_files import ALONE
from tests.e2e.test_laptop_apart import write
from tests.e2e.test_workspace import apart, laptop  # noqa: F401 - fixtures
from tests.mesh_processes import thread_states, wait_for

pytestmark = pytest.mark.slow
# ruff: noqa: F811 - fixtures

LOOKS_FOR_GIT = "import os; os.path.exists('.GIT'.lower())"


def flags_in(errors):
    return [
        word
        for one in re.findall(r"swarm has not sent; .* add (--[^,;\n]*)", errors)
        for word in shlex.split(one)
    ]


@pytest.mark.parametrize(
    ("line", "missed"),
    [
        ("cat 'my [1].ini'", None),
        ("[ -f .env ] && echo found", None),
        ("cat more/*", None),
        ('cat "$(dirname $1)"/g*', None),
        ("[ -d .git ] && cat .git/HEAD", ".git"),
    ],
)
def test_a_map_finds_a_file_or_names_the_flag_that_sends_it(laptop, line, missed):
    names = ["runs/a.txt", "runs/gain", "my [1].ini", ".env", ".git/HEAD", "more/1"]
    write(dict.fromkeys(names, "found\n") | {"job.sh": f"{line}; cat nowhere; true"})
    out, err = laptop.run("map", "runs/a.txt", "--", "sh", "job.sh", "{}")
    if missed:
        assert (out, flags_in(err)) == ("", ["--with", missed])
        out, err = laptop.run("map", *flags_in(err), "runs/a.txt", "--", "sh", "job.sh", "{}")
    assert (out, flags_in(err)) == ("found\n", [])


def test_outputs_and_the_searches_of_tools_are_no_misses(laptop):
    line = (
        f"gzip -kf $1; [ -f out ] || echo > out; rm -f old; mkdir -p d/e; {sys.executable} -c 'import json'"
    )
    write(dict.fromkeys(["a", "a.gz", "out", "old", "d/e/f", "unused.py"], "1") | {"job.sh": line})
    assert "warning" not in laptop.run("map", "a", "--", "sh", "job.sh", "{}")[1]


def test_a_program_that_uses_ptrace_starts_again_untraced(laptop):
    write({".git/HEAD": "1"})
    code = "import ctypes; print(ctypes.CDLL(None).ptrace(0, 0, 0, 0))"
    assert laptop.run("map", "--range", "1-3", "--", sys.executable, "-c", code)[0] == "0\n" * 3
    later = laptop.run("map", "--range", "1-1", "--", sys.executable, "-c", LOOKS_FOR_GIT)
    assert flags_in(later[1]) == ["--with", ".git"]


def test_a_script_and_a_call_name_what_they_miss_beside_the_project(laptop, monkeypatch):
    write({"photos/1.jpg": "", "code/job.py": "import os; os.path.exists(os.pardir + '/PHOTOS'.lower())"})
    monkeypatch.chdir("code")
    done = subprocess.run(
        [sys.executable, "-m", "swarm", "submit", "--allow-missing", "job.py"],
        capture_output=True,
        check=True,
    )
    photos = f"{laptop.project}/photos"
    assert flags_in(done.stderr.decode()) == ["--with", photos]
    with swarm.connect() as mesh, pytest.raises(swarm.TaskFailed) as failed:
        mesh.submit(os.system, f"test -d {photos}").result()
    assert f"workspace=[{photos!r}]" in str(failed.value)


def observed(mesh, code):
    def run():
        take_observations()
        exec(code, {"os": os, "socket": socket})
        return take_observations()

    return mesh.submit(run).result()


def test_the_client_finds_the_observations_that_no_longer_hold(laptop, monkeypatch):
    write(dict.fromkeys(["read", "tested", "d/a", "log", "target", *[f"rest/{n}" for n in range(300)]], "1"))
    Path("link").symlink_to("target")
    line = "cat read link; test -f tested; echo >> log; cd d; ls; test -f ../absent"
    with swarm.connect(workspace=True) as mesh:
        seen = observed(mesh, f"os.system({line!r})")
    assert ({"read", "link"} <= seen.read, "tested" in seen.tested, "absent" in seen.missed) == (True,) * 3
    assert (seen.listed, seen.written, seen.is_complete) == ({"d": {"a"}}, {"log"}, True)
    write({"rest/1": "other", "new": "", "d/a": "other", "d/__pycache__/x": ""})
    assert seen.conflicts(laptop.project) == []
    write(dict.fromkeys(["read", "absent", "d/b", "target"], "other"))
    Path("tested").unlink()
    touched = []
    with monkeypatch.context() as patch:
        for real in (os.stat, os.lstat, os.listdir, os.scandir):
            patch.setattr(
                os, real.__name__, lambda at, real=real, **more: touched.append(at) or real(at, **more)
            )
        assert seen.conflicts(laptop.project) == ["absent", "d", "link", "read", "target", "tested"]
    assert 5 <= len(touched) < 100


def test_the_network_is_reported_and_an_unwatched_task_vouches_for_nothing(laptop):
    with socket.create_server(("127.0.0.1", 0)) as server, swarm.connect(workspace=True) as mesh:
        assert not observed(mesh, "socket.socket().close()").uses_network
        assert observed(mesh, f"socket.create_connection({server.getsockname()}).close()").uses_network
    with swarm.connect(workspace=True, environment={"env_vars": {"SWARM_WATCH_OPENS": "0"}}) as mesh:
        assert not observed(mesh, "").is_complete


def stack_while_held(laptop, job, pid):
    """Ask while the call waits for its tracer, when Linux gives a process's signals to its other threads."""

    def status(field):
        return Path(f"/proc/{pid}/status").read_text().partition(f"\n{field}:")[2].split()[0]

    os.kill(tracer := int(status("TracerPid")), signal.SIGSTOP)
    try:
        wait_for(lambda: thread_states(tracer) == {"T"} and status("State") == "t", 60.0)
        asking = laptop.start("stack", job)
        wait_for(lambda: int(status("SigPnd"), 16) or asking.poll() is not None, 60.0)
    finally:
        os.kill(tracer, signal.SIGCONT)
    return asking.communicate(timeout=240)[0]


def test_a_traced_call_shows_its_stack_and_goes_on_after_a_pause(laptop, tmp_path):
    def poll():
        (tmp_path / "begun").symlink_to(f"{swarm.this_task().job} {os.getpid()}")
        while not (tmp_path / "go").exists():
            time.sleep(0.05)
        return Path("data").read_text(), os.getpid()

    write({"data": "content"})
    with swarm.connect(workspace=True) as mesh:
        future = mesh.submit(poll)
        wait_for((tmp_path / "begun").is_symlink, 60.0)
        job, pid = str((tmp_path / "begun").readlink()).split()
        assert " poll" in stack_while_held(laptop, job, pid)
        laptop.run("pause", "--home", home := str(laptop.host.nodes[0].home.root))
        wait_for(lambda: {one.upper() for one in thread_states(int(pid))} == {"T"}, 60.0)
        (tmp_path / "go").touch()
        laptop.run("resume", "--home", home)
        assert future.result() == ("content", int(pid))


@pytest.mark.parametrize("redirection", [">>", ">"])
def test_a_log_that_a_child_keeps_open_loses_no_line(laptop, redirection):
    check_log_of_child(redirection)


def check_log_of_child(redirection, **options):
    def log(number):
        if not hasattr(sys, "logger"):
            loop = f"while read n; do echo $n >&3; echo; done 3{redirection} $$.log"
            sys.logger = subprocess.Popen(loop, 0, shell=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        sys.logger.stdin.write(b"%d\n" % number)
        sys.logger.stdout.readline()

    with swarm.connect(workspace=True, **options) as mesh:
        for number in range(6):
            mesh.submit(log, number).result()
    assert sorted(line for one in Path().glob("*.log") for line in one.read_text().split()) == [*"012345"]


@pytest.mark.gate
@pytest.mark.parametrize("name", ["old", "new"])
def test_the_appends_of_a_shell_are_not_lost_without_tracing(laptop, name):
    write({"old": "0\n"})
    line = f"echo {{}} >> {name}; echo {{}} > own{{}}"
    words = ("map", "--env", "SWARM_WATCH_OPENS=0", "--range", "1-3", "--", "sh", "-c", line)
    assert f"several tasks have written {name!r}" in laptop.run(*words, code=1)[1]
    assert {number for one in Path().glob(f"{name}*") for number in one.read_text().split()} >= {*"123"}


def test_the_appends_of_a_shell_count_without_tracing_if_each_call_waits(laptop):
    with swarm.connect(environment={"env_vars": {"SWARM_WATCH_OPENS": "0"}}) as mesh:
        for number in range(3):
            mesh.submit(os.system, f"echo {number} >> log").result()
    assert [one.read_text() for one in Path().glob("log*")] == ["0\n1\n2\n"]


def test_the_appends_of_python_are_merged_without_tracing(laptop):
    code = """
import os, sys
os.system("echo head > by_shell")
open("anew", "w").close()
for name in ("old", "new", "anew", "by_shell"):
    with open(name, "a") as file:
        print(sys.argv[1], file=file)
"""
    write({"old": "0\n", "job.py": code})
    options = ("--workspace", "--env", "SWARM_WATCH_OPENS=0", "--range", "1-3")
    errors = laptop.run("map", *options, "--", sys.executable, "job.py", "{}", code=1)[1]
    assert "several tasks have written 'by_shell'" in errors
    assert [sorted(Path(name).read_text().split()) for name in ("old", "new")] == [[*"0123"], [*"123"]]
    assert [len([*Path().glob(f"{name}*")]) for name in ("old", "new", "anew", "by_shell")] == [1, 1, 1, 3]
    with swarm.connect(workspace=True, environment={"env_vars": {"SWARM_WATCH_OPENS": "0"}}) as mesh:
        mesh.get([mesh.submit(exec, "with open('calls', 'a') as file: file.write('x')") for _ in range(8)])
    assert Path("calls").read_text() == "x" * 8


def test_a_log_needs_no_list_of_descriptors(host, tmp_path, monkeypatch):
    def log(number):
        if not (logger := logging.getLogger("kept")).handlers:
            logger.addHandler(logging.FileHandler("log"))
        logger.warning(number)

    node = host.node("bare", *ALONE, "--cores", "1")
    site = str(Path(__file__).parents[1] / "netns/lacking")
    node.begin("--new", environment={"PYTHONPATH": site, "LACKS": "proc-fd"})
    node.wait_ready()
    monkeypatch.chdir(tmp_path)
    write({"a": "content"})
    with swarm.connect(home=node.home.root, workspace=True) as mesh:
        assert gzip.decompress(mesh.submit(swarm.program(["gzip", "-c", "a"])).result()) == b"content"
        assert not any(mesh.submit(log, number).result() for number in range(3))
    assert Path("log").read_text() == "0\n1\n2\n"
    for redirection in [">>", ">"] * bool(shutil.which("lsof")):  # as on a Mac
        variables = {"SWARM_WATCH_OPENS": "0", "CASE": redirection}
        check_log_of_child(redirection, home=node.home.root, environment={"env_vars": variables})
        for path in Path().glob("*.log"):
            path.unlink()
