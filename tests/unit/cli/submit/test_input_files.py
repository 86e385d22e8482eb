"""Files and standard input that a command takes along."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from swarm.cli.submit import input_files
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
    ("written", "is_wanted", "expected"), [(b"ab\0", None, b"ab\0"), (b"", True, None), (b"ab", False, None)]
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
    source, sink = os.pipe()
    with os.fdopen(source) as stdin, os.fdopen(sink, "w"):
        monkeypatch.setattr("sys.stdin", stdin)
        assert piped_input(None) is None
    assert "--stdin waits" in capsys.readouterr().err
