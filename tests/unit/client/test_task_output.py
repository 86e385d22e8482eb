"""Output of tasks beside that of the program: whole lines, each behind the name of its task."""

from __future__ import annotations

import io

import pytest

from swarm.client.console.task_output import LINE_SIZE_MAX, LineCutter, is_shown
from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.shown_output import show_output
from tests.unit.client.client_harness import FakeOwner, call, take


def test_runs_and_streams_do_not_mix_and_long_lines_come_in_pieces() -> None:
    lines: list[tuple[int, int, bytes]] = []
    cutter = LineCutter(lambda *line: lines.append(line))
    cutter.take(0, 1, 1, b"tic")
    cutter.take(0, 1, 2, b"err\n")
    cutter.take(0, 2, 1, b"tick 1\n\ntick")
    assert lines == [(0, 2, b"err"), (0, 1, b"tick 1"), (0, 1, b"")]
    cutter.take(0, 2, 1, bytes(LINE_SIZE_MAX))
    assert lines.pop() == (0, 1, b"tick" + bytes(LINE_SIZE_MAX))
    cutter.finish()
    cutter.finish()
    assert lines[3:] == [(0, 1, b"tic")]


def test_lines_have_names_and_the_last_comes_with_the_end(capsys: pytest.CaptureFixture[str]) -> None:
    job = ClientJob(b"j" * 10, {}, FakeOwner())
    future = call(job, max, 1, 2)
    take(job)
    show_output(job)
    job.on_output_rows([[future.task, 1, 1, 0, b"one\ntwo\xff"]])
    assert capsys.readouterr().err == "max | one\n"
    job.on_update("done", [1, 1, 0, 0], [], "", True)
    captured = capsys.readouterr()
    assert (captured.out, captured.err) == ("", "max | two\ufffd\n")


def test_a_terminal_that_is_gone_ends_no_session(monkeypatch: pytest.MonkeyPatch) -> None:
    job = ClientJob(b"j" * 10, {}, FakeOwner())
    future = call(job, max, 1, 2)
    take(job)
    show_output(job)
    closed = io.StringIO()
    closed.close()
    monkeypatch.setattr("sys.stderr", closed)
    job.on_output_rows([[future.task, 1, 1, 0, b"one\n"]])


def test_who_says_nothing_follows_the_environment(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("SWARM_OUTPUT", raising=False)
    assert (is_shown(None), is_shown(True)) == (False, True)
    monkeypatch.setenv("SWARM_OUTPUT", "1")
    assert (is_shown(None), is_shown(False)) == (True, False)
