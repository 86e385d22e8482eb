"""What `swarm python` starts, and what it says of work that is no pool. No mesh is needed."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

BUSY = "[sys.executable, '-c', 'sum(range(10**7))']"
KINDS = {
    "multiprocessing.Process": "import multiprocessing as mp; mp.Process(target=int).start()",
    "Process is": "import multiprocessing as mp; mp.get_context('spawn').Process(target=int).start()",
    "of multiprocess ": "import multiprocess; p = multiprocess.Pool(1); p.close(); p.join()",
    "of pathos ": "from pathos.pools import ProcessPool; p = ProcessPool(1); p.close(); p.join()",
    "commands": f"import subprocess as s, sys, threading as t; t.Thread(target=s.run, args=[{BUSY}]).start()",
    "threads": "from concurrent.futures import ThreadPoolExecutor as E; E().submit(int)",
}


def run(folder, *words):
    path = f"{folder}/bin:{Path(sys.executable).parent}:/usr/bin:/bin"
    variables = os.environ | {"PYTHONWARNINGS": "ignore", "PATH": path, "SWARM_REMOTE": ""}
    command = [sys.executable, "-m", "swarm", "python", *words]
    return subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("kind", KINDS)
def test_the_last_line_names_work_that_is_not_spread(tmp_path, kind):
    if kind.startswith("of "):
        pytest.importorskip("multiprocess")
    (line,) = run(tmp_path, "-c", KINDS[kind]).stderr.splitlines()
    assert kind in line
    assert "ProcessPoolExecutor" in line


@pytest.mark.parametrize(
    "source",
    [
        "import multiprocessing.pool, multiprocessing.popen_fork, concurrent.futures.thread",
        f"import subprocess, sys; subprocess.run({BUSY})",
        "import threading; threading.Thread(target=int).start()",
    ],
)
def test_a_program_without_parallel_work_gets_no_line(tmp_path, source):
    done = run(tmp_path, "-c", source)
    assert (done.returncode, done.stderr) == (0, "")


@pytest.mark.parametrize("options", ["-I -c", "-uEc", "-W ignore -X utf8 -S -c"])
def test_options_that_keep_swarm_out_run_as_under_python(tmp_path, options):
    source = "import os, sys; print(sys.flags, *map(os.getenv, ['PYTHONPATH', 'SWARM_STARTUP']))"
    words = [*options.split(), source]
    done = run(tmp_path, *words)
    assert (done.stdout, done.stderr) == (subprocess.check_output([sys.executable, *words], text=True), "")


def test_a_line_says_that_such_an_option_defeats_those_of_swarm(tmp_path):
    assert "-I" in run(tmp_path, "--remote", "-I", "-c", "pass").stderr
    assert not run(tmp_path, "--remote", "-Wignore::ImportWarning", "-c", "pass", "-I").stderr


def test_another_python_on_the_path_is_named_but_not_a_shim_of_this_one(tmp_path):
    (python := tmp_path / "bin/python").parent.mkdir()
    for words in ("", "-m swarm python"):
        python.write_text(f'#!/bin/sh\nexec {sys.executable} {words} "$@"\n')
        python.chmod(0o755)
        assert not run(tmp_path, "-c", "pass").stderr
    python.unlink()
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", tmp_path], check=True)
    (line,) = run(tmp_path, "-V").stderr.splitlines()
    assert (str(python) in line, sys.executable in line) == (True, True)


def test_a_console_script_runs_unless_a_program_has_its_name(tmp_path):
    (tmp_path / "pytest").mkdir()
    for options in ([], ["--remote", "-u", "-W", "ignore"]):
        assert pytest.__version__ in run(tmp_path, *options, "pytest", "--version").stdout
    (tmp_path / "pytest/__main__.py").write_text("print('folder')")
    (tmp_path / "swarm").write_text("print('file')")
    assert [run(tmp_path, name).stdout for name in ("pytest", "swarm")] == ["folder\n", "file\n"]


@pytest.mark.parametrize(("start", "cure"), [("/bin/sh", "swarm map"), ("/other/python", "pip")])
def test_another_command_is_refused_in_one_line(tmp_path, start, cure):
    (tool := tmp_path / "bin/tool").parent.mkdir()
    tool.write_text(f"#!{start}\n")
    tool.chmod(0o755)
    done = run(tmp_path, "tool")
    (line,) = done.stderr.splitlines()
    assert (done.returncode, str(tool) in line, cure in line) == (2, True, True)


INTERRUPTED = """
import concurrent.futures as futures, multiprocessing, os, signal, sys, threading, time
fork, main = multiprocessing.get_context("fork"), threading.get_ident()
pool, executor = fork.Pool(1), futures.ProcessPoolExecutor(1, fork)
future = executor.submit(time.sleep, 600)
def interrupt():
    while not about_to_wait: time.sleep(0.01)
    time.sleep(0.2)
    signal.raise_signal(signal.SIGINT)  # to this thread, as the kernel may choose on a busy machine
signal.alarm(100)
for wait in (
    pool.map_async(time.sleep, [600]).get,
    pool.apply_async(int).get,
    pool.imap(abs, [1]).next,
    pool.imap_unordered(abs, [1]).__next__,
    future.result,
    lambda: futures.wait([future]),
    lambda: (pool.close(), pool.join()),
):
    try:
        about_to_wait = False
        threading.Thread(target=interrupt).start()
        about_to_wait = True
        wait()
    except KeyboardInterrupt:
        print("interrupted", flush=True)
os._exit(0)
"""


def test_ctrl_c_ends_every_wait_whichever_thread_receives_it(tmp_path):
    command = [sys.executable, "-m", "swarm", "python", "-c", INTERRUPTED]
    variables = os.environ | {"SWARM_HOME": str(tmp_path), "SWARM_REMOTE": "", "PYTHONWARNINGS": "ignore"}
    with (tmp_path / "output").open("w") as output:
        process = subprocess.Popen(
            command, cwd=tmp_path, env=variables, stdout=output, start_new_session=True
        )
    try:
        process.wait()
    finally:
        os.killpg(process.pid, signal.SIGKILL)  # its workers
    assert (tmp_path / "output").read_text() == "interrupted\n" * 7


ORPHANED_LOCK = """
import multiprocessing, os, signal
signal.alarm(90)
context = multiprocessing.get_context("fork")
turns, is_held = context.Semaphore(1), context.Event()
def die_with_the_lock():
    if turns.acquire(False):
        multiprocessing.current_process()._args[0]._rlock.acquire()
        is_held.set()
        os._exit(1)
pool = context.Pool(1, die_with_the_lock)
is_held.wait()
"""


def test_a_pool_ends_although_a_worker_has_died_with_the_lock_of_its_queue(tmp_path):
    command = [sys.executable, "-m", "swarm", "python", "-c", ORPHANED_LOCK]
    variables = os.environ | {"SWARM_HOME": str(tmp_path), "SWARM_REMOTE": ""}
    assert subprocess.call(command, cwd=tmp_path, env=variables) == 0


INTERRUPTED_WITH_THE_LOCK = """
import concurrent.futures, multiprocessing, signal, time
signal.alarm(90)
context = multiprocessing.get_context("fork")
turns, is_busy, is_held = context.Semaphore(1), context.Event(), context.Event()
def die_with_the_lock():
    if turns.acquire(False):
        is_busy.wait()
        multiprocessing.current_process()._args[0]._rlock.acquire()
        is_held.set()
        time.sleep(2)  # an executor that is shutting down no longer looks for dead workers
        raise KeyboardInterrupt
def call():
    is_busy.set()
    is_held.wait()
with concurrent.futures.ProcessPoolExecutor(2, context, die_with_the_lock) as pool:
    pool.submit(call)
"""


def test_an_executor_ends_although_a_worker_is_interrupted_with_the_lock_of_its_queue(tmp_path):
    command = [sys.executable, "-m", "swarm", "python", "-c", INTERRUPTED_WITH_THE_LOCK]
    variables = os.environ | {"SWARM_HOME": str(tmp_path), "SWARM_REMOTE": ""}
    assert subprocess.call(command, cwd=tmp_path, env=variables) == 0
