"""Files and standard input that a command takes along."""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
from pathlib import Path

import pytest

from swarm.cli.submit import input_files, script_input
from swarm.cli.submit.input_files import piped_input, shared_inputs


def test_where_files_are_placed_and_which_were_forgotten(tmp_path, monkeypatch):
    for name in ("here/tools/a.py", "here/run.sh", "here/data.csv", "far.txt"):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(name)
    monkeypatch.chdir(tmp_path / "here")
    sent = shared_inputs([Path("tools/a.py"), Path("../far.txt")], ["./run.sh"])
    assert list(sent) == ["tools/a.py", "far.txt", "run.sh"]
    folder = shared_inputs([Path("tools/a.py"), Path("tools")], ["cat"])
    assert list(folder) == ["tools"]


@pytest.mark.parametrize(
    ("written", "is_wanted", "expected"), [(b"ab\0", None, b"ab\0"), (b"", True, b""), (b"ab", False, b"")]
)
def test_piped_input(monkeypatch, written, is_wanted, expected):
    source, sink = os.pipe()
    os.write(sink, written)
    os.close(sink)
    with os.fdopen(source) as stdin:
        monkeypatch.setattr("sys.stdin", stdin)
        assert piped_input(is_wanted) == expected


def test_a_pipe_that_nobody_writes_to_is_given_up_with_a_notice(monkeypatch, capsys):
    monkeypatch.setattr(input_files, "STDIN_PATIENCE_S", 0.01)
    monkeypatch.setattr(os, "getppid", os.getpid)  # which holds the other end
    source, sink = os.pipe()
    with os.fdopen(source) as stdin, os.fdopen(sink, "w"):
        monkeypatch.setattr("sys.stdin", stdin)
        assert piped_input(None) is None
    assert "--stdin waits" in capsys.readouterr().err


@pytest.fixture
def pipe_from(monkeypatch):
    """Give a function that makes the output of a shell this process's standard input."""
    with contextlib.ExitStack() as stack:

        def start(line, end_s=60):
            monkeypatch.setitem(script_input.TIMEOUTS_S, False, (60, end_s))
            shell = stack.enter_context(subprocess.Popen(["sh", "-c", line], stdout=subprocess.PIPE))
            stack.callback(shell.kill)
            monkeypatch.setattr("sys.stdin", shell.stdout)
            return shell.stdout

        yield start


@pytest.mark.parametrize("line", ["echo a; exec sleep 600", "while echo a; do sleep 0.01; done", "exec yes"])
def test_a_script_does_not_wait_for_a_pipe_that_never_ends(pipe_from, monkeypatch, line):
    monkeypatch.setattr(script_input, "BYTES_MAX", 2_000_000)
    pipe_from(line, 60 if "yes" in line else 0.1)
    with pytest.raises(script_input.InputNotSent):
        script_input.script_input(False)


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux can copy a pipe without emptying it")
def test_a_script_leaves_its_input_to_the_loop_around_it(pipe_from):
    pipe = pipe_from("echo a; sleep 0.05; echo b")
    assert script_input.script_input(False) == pipe.read() == b"a\nb\n"


@pytest.mark.parametrize("size", [0, 3_000_000])
@pytest.mark.skipif(sys.platform != "linux", reason="elsewhere input that was not announced is left alone")
def test_a_script_gets_input_of_any_size(pipe_from, size):
    pipe_from(f"head -c {size} /dev/zero")
    assert script_input.script_input(False) == bytes(size)
