"""Tables in narrow terminals, and users' text in them."""

from __future__ import annotations

import pytest

from swarm.cli.main import run
from swarm.cli.status import nodes
from swarm.cli.tables import print_table
from swarm.cli.text import printable_lines

NODE = {
    "id": "abcdefgh1234",
    "name": "raspberry-pi-in-the-attic",
    "address": "192.168.178.120:7117",
    "state": "suspect",
    "leader": True,
    "slots": 4.0,
    "slots_free": 3,
    "memory": 10**9,
    "python": "3.11",
    "tags": ["place=attic", "gpu=no", "kind=" + "x" * 40],
    "reason": "paused by its owner until the evening of the day after tomorrow",
}


@pytest.mark.parametrize("columns", [80, 120])
def test_nodes_fit_with_name_address_and_state_whole(columns, monkeypatch, capsys):
    monkeypatch.setenv("COLUMNS", str(columns))
    monkeypatch.setattr(nodes, "ask", lambda *_: [NODE])
    assert run(["nodes"]) == 0
    titles, row = capsys.readouterr().out.splitlines()
    assert max(len(titles), len(row)) <= columns
    assert {NODE["name"], NODE["address"], "suspect", "leader", "4"} <= set(row.split())
    assert run(["nodes", "--wide"]) == 0
    out = capsys.readouterr().out
    assert NODE["tags"][2] in out
    assert NODE["reason"] in out


def test_prose_is_shortened_and_wide_characters_count_twice(monkeypatch, capsys):
    monkeypatch.setenv("COLUMNS", "30")
    print_table(("name", "n", "why"), [("日本語", 12345, "w" * 50)], drop=("n",), prose="why")
    assert capsys.readouterr().out == f"name    why\n日本語  {'w' * 21}…\n"


def test_control_characters_are_shown_escaped(capsys):
    print_table(("name",), [("a\x1b]2;X\x07\nb\x9b [bold]$(x)",)])
    assert capsys.readouterr().out == "name\na\\x1b]2;X\\x07\\nb\\x9b [bold]$(x)\n"
    assert printable_lines("a\r\n\tb\rc") == "a\n\tb\\rc"
