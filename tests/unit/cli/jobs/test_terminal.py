"""The progress bar, and how it shares a terminal with the output of tasks."""

from __future__ import annotations

from types import SimpleNamespace

from swarm.cli.jobs.terminal import Terminal, progress_text


def test_the_time_left_follows_from_the_pace_so_far():
    assert progress_text(200, 47, 3, 50, 100.0) == "[#####---------------] 50/200, 3 failed, 0:05:00 left"
    assert progress_text(200, 50, 0, 0, 1.0) == "[#####---------------] 50/200"


def test_output_replaces_the_bar_and_an_unfinished_line_is_not_overwritten(monkeypatch, capsys):
    monkeypatch.setattr("swarm.client.progress.is_wanted", lambda: True)
    monkeypatch.setattr("swarm.client.progress.APPEAR_S", 0.0)
    monkeypatch.setattr("swarm.client.progress.REFRESH_S", 0.0)
    job = SimpleNamespace(counts=(2, 1, 0, 1), doing=str)
    terminal = Terminal(lambda task: f"t{task}", (2,))
    terminal.show_progress(job)
    terminal.take(1, 1, 2, b"line\n")
    terminal.write(2, b"half")
    terminal.show_progress(job)
    terminal.finish()
    assert capsys.readouterr().err == "\r[##########----------] 1/2  \x1b[K\r\r\x1b[Kt1 | line\nhalf"
