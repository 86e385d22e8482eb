"""When `swarm nodes --watch` acts, how `swarm top` fits a screen, and which nodes are the least loaded."""

from __future__ import annotations

import click
import pytest

from swarm.cli.selection import check_selection, choose_nodes
from swarm.cli.status.top import screen_lines
from swarm.cli.status.watch import Watch
from swarm.client.monitor import MeshView, with_sample


def row(name, **more):
    return {"id": name, "name": name, "state": "alive", "leader": False, "slots": 4, "reason": "", **more}


def test_changes_are_gathered_and_one_that_is_undone_is_none(capsys):
    watch = Watch((), list, lambda rows: "+".join([one["name"] for one in rows]), delay_s=5.0, every_s=60.0)
    a, b = row("a"), row("b")
    for now, rows, printed in (
        (0, [a], "a"),
        (1, [a, b], ""),
        (2, [row("a", state="suspect", load=3.0), row("b", state="dead")], ""),
        (10, [b, a], ""),
        (14, [a, b, row("c")], ""),
        (15, [a, b, row("c")], "a+b+c"),
        (74, [a, b, row("c")], ""),
        (75, [a, b, row("c")], "a+b+c"),
    ):
        watch.take(rows, now)
        assert capsys.readouterr().out.strip() == printed, now


@pytest.mark.parametrize(("columns", "height"), [(40, 12), (80, 24), (200, 100)])
def test_top_fits_the_screen(monkeypatch, columns, height):
    monkeypatch.setenv("COLUMNS", str(columns))
    nodes = [{**with_sample(row(f"pi{number}"), {}), "why_idle": "on battery"} for number in range(50)]
    counts = {"total": 10, "done": 4, "failed": 1, "running": 2}
    job = {
        "job": "j" * 16,
        "name": "render",
        "state": "running",
        "tasks": counts,
        "wall_s": 5.0,
        "reason": "",
    }
    lines = screen_lines(MeshView("pi0", "pi0", nodes, [job] * 30, ""), "m", height, "#.")
    assert len(lines) <= height
    assert max(map(len, lines[1:])) <= columns
    assert any(["on battery" in line for line in lines])
    assert any(["render" in line and "4/10" in line for line in lines])


def test_the_least_loaded_nodes_have_free_slots_and_may_work():
    rows = [
        row("full", slots_free=0, load=0.0),
        row("busy", slots_free=4, load=3.0),
        row("calm", slots_free=4, load=0.1, reason="idle"),
        row("paused", slots_free=4, load=0.0, reason="paused"),
    ]
    assert [one["name"] for one in choose_nodes(rows, ("least-loaded:2",))] == ["calm", "busy"]
    assert len(choose_nodes(rows, ("least-loaded:9",))) == 3
    with pytest.raises(click.UsageError, match="needs a number"):
        choose_nodes(rows, ("least-loaded:0",))
    with pytest.raises(click.UsageError, match="choose nodes"):
        check_selection(False, (" ,",))
