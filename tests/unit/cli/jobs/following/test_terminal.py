"""The progress bar, and how it shares a terminal with the output of tasks."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from swarm.cli.jobs.following.status import JobStatus
from swarm.cli.jobs.following.terminal import Terminal
from swarm.client.progress import ProgressBar, counts_text, draw_report
from swarm.wire.progress import ProgressReport, Stage


def report_of(*stages, left_s=-1.0, is_lower_bound=False, nodes=(), departed=(), leader=b"a"):
    """Return a report; a stage is its name, total, done and running."""
    made = [Stage(stage[0]) for stage in stages]
    for stage, (_, total, done, running) in zip(made, stages, strict=True):
        stage.total, stage.done, stage.running = total, done, running
    names = {name.encode(): name for name in nodes}
    return ProgressReport(made, left_s, is_lower_bound, leader, names, list(departed), len(names), [])


def test_stages_get_a_line_each_and_of_many_those_at_work(monkeypatch, capsys):
    monkeypatch.setattr("swarm.client.progress.APPEAR_S", 0.0)
    monkeypatch.setenv("TERM", "xterm")
    finished = [(f"old{letter}", 2, 2, 0) for letter in "abcdefghij"]
    report = report_of(
        *finished, ("\x1b[red]train", 30, 12, 4), ("score", 1, 0, 0), left_s=75, is_lower_bound=True
    )
    bar = ProgressBar(True)
    draw_report(bar, report)
    bar.erase()
    drawn = capsys.readouterr().err
    assert " [red]train 12/30" in drawn
    assert "tasks 32/51, at least 0:01:15 left" in drawn
    assert ("score" in drawn, "oldj" in drawn) == (True, False)


def test_many_lost_nodes_make_one_short_line():
    said = []
    terminal = SimpleNamespace(say=said.append, say_heading=tuple, show_progress=lambda *_: None)
    status = JobStatus(SimpleNamespace(call=None), terminal, is_script=False, is_brief=False)
    boards = [f"pi{number:02}" for number in range(31)]
    for report in (
        report_of(nodes=["a", "b", "c", *boards]),
        report_of(nodes=["a", "b"], departed=[b"c"], leader=b"b"),
        report_of(nodes=["a", "b", "pi07", "new"], leader=b"b"),
    ):
        status.show(SimpleNamespace(counts=(2, 0, 0, 0), news=SimpleNamespace(report=report), doing=str))
    assert said == [
        "31 nodes are lost (pi00, pi01, pi02, …); `swarm nodes` lists them",
        "node c is gone",
        "node b is the new leader",
        "node pi07 is back",
    ]


def test_the_time_left_follows_from_the_pace_so_far():
    assert counts_text(200, 47, 3, 50, 100.0) == "50/200, 3 failed, 0:05:00 left"
    assert counts_text(200, 50, 0, 0, 1.0) == "50/200 after 0:00:01"
    assert counts_text(256, 1, 0, 1, 9.0) == "1/256 after 0:00:09", "the first task says nothing of the pace"


def test_output_replaces_the_bar_and_an_unfinished_line_is_not_overwritten(monkeypatch, capsys):
    monkeypatch.setattr("swarm.client.progress.is_wanted", lambda: True)
    monkeypatch.setattr("swarm.client.progress.APPEAR_S", 0.0)
    monkeypatch.setattr("swarm.client.progress.REFRESH_S", 0.0)
    monkeypatch.setenv("TERM", "xterm")
    terminal = Terminal(lambda task: f"t{task}", (2,))
    terminal.show_progress(report_of(("t", 2, 1, 0)), "", with_lines=False)
    terminal.take(1, 1, 2, b"line\n")
    terminal.write(2, b"half")
    terminal.show_progress(report_of(("t", 2, 1, 0)), "", with_lines=False)
    terminal.finish()
    drawn, _, rest = capsys.readouterr().err.rpartition("\x1b[2K")
    assert "1/2" in drawn
    assert rest == "t1 | line\nhalf"


@pytest.mark.parametrize("variable", ["1", "0"])
def test_without_a_terminal_lines_become_rare_and_never_split_one(monkeypatch, capsys, variable):
    monkeypatch.setenv("SWARM_PROGRESS", variable)
    clock = SimpleNamespace(monotonic=lambda: now)
    monkeypatch.setattr("swarm.cli.jobs.following.terminal.time", clock)
    monkeypatch.setattr("swarm.client.progress.time", clock)
    now = 0
    terminal = Terminal(str, ())
    terminal.heading = "job x"
    terminal.write(1, b"out")
    for now in range(3600):
        terminal.show_progress(report_of(("t", 3600, now, 2), left_s=3600 - now), "", with_lines=True)
    terminal.write(2, b"half")
    now = 9999
    terminal.show_progress(report_of(("t", 3600, 3599, 0)), "", with_lines=True)
    terminal.say("node a is lost")
    out, err = capsys.readouterr()
    heading, *lines, half, event = err.splitlines()
    assert (out, heading, half, event) == ("out", "swarm: job x", "half", "swarm: node a is lost")
    if variable == "0":
        assert lines == []
    else:
        assert lines[0] == "swarm: tasks 5/3600, 0:59:55 left  2 running"
        assert 10 < len(lines) < 40


def test_a_bar_leaves_redirected_output_alone_and_shows_notes_as_text(monkeypatch, capsys):
    monkeypatch.setattr("swarm.client.progress.APPEAR_S", 0.0)
    monkeypatch.setenv("TERM", "xterm")
    bar = ProgressBar(True)
    bar.draw("tasks", 2, 1, note="[red]\x1b]0;title")
    print("a result")
    bar.erase()
    out, err = capsys.readouterr()
    assert out == "a result\n"
    assert "[red] ]0;title" in err
