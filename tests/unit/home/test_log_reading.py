"""Reading a node's log: its events in order, over a rotation, without what else stands there."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from swarm.cli.main import run
from swarm.home.directory import Home
from swarm.home.log_reading import events_in, last_events


def line(second: int, **fields: object) -> str:
    row = {"time": f"2026-01-31T18:00:{second:02}.250Z", "node": "aaaa", "incarnation": 1, "event": "e"}
    return json.dumps({**row, **fields}) + "\n"


@pytest.fixture
def home(tmp_path: Path) -> Home:
    found = Home(tmp_path)
    found.log.with_name(found.log.name + ".1").write_text(line(1) + line(2))
    noise = "what a child printed\n{half\n[1]\n" + '{"event": 7}\n' + "[" * 100_000 + "\n"
    found.log.write_text(line(3, reason="on battery") + noise + line(4, text="\x1b[2J", count=2) + '{"eve')
    return found


def seconds(rows: list[dict[str, object]]) -> list[int]:
    return [int(str(row["time"])[17:19]) for row in rows]


def test_events_come_in_order_and_nothing_else_does(home: Home) -> None:
    assert seconds(list(events_in(home.log))) == [1, 2, 3, 4]
    assert seconds(last_events(home.log, 2)) == [3, 4]
    assert seconds(last_events(home.log, 9, "2026-01-31T18:00:02.250Z")) == [3, 4]


def test_people_and_programs_read_them(home: Home, capsys: pytest.CaptureFixture[str]) -> None:
    at = ["--home", str(home.root)]
    assert run(["events", "-n", "2", *at]) == 0
    assert capsys.readouterr().out.splitlines() == [
        "2026-01-31T18:00:03.250Z e reason=on battery",
        '2026-01-31T18:00:04.250Z e text="\\u001b[2J" count=2',
    ]
    for after, found in (
        ("2026-01-31T18:00:03.250Z", [4]),
        ("2026-01-31T18:00:03.250", [4]),
        ("2026-01-31T18:00:03Z", [3, 4]),
        ("2026-01-31", [1, 2, 3, 4]),
        ("2026-02-01", []),
    ):
        assert run(["events", "--json", "--after", after, *at]) == 0
        assert seconds([json.loads(text) for text in capsys.readouterr().out.splitlines()]) == found


def test_a_wrong_moment_is_named(home: Home, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["events", "--after", "yesterday", "--home", str(home.root)]) == 2
    assert "'yesterday' is not a time; write it in UTC" in capsys.readouterr().err
