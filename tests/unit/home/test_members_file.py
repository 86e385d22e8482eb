"""The file of remembered addresses follows the journal, is written only for news, and never stops a node."""

from __future__ import annotations

from pathlib import Path

import pytest

from swarm.core.effects import Erase, Persist
from swarm.home.member_addresses import read_members_file
from swarm.home.members_file import MembersFile
from swarm.wire.codec import pack

FIRST, SECOND = ("10.0.0.1", 7117), ("10.0.0.2", 7117)
ROW = ("members", b"a", pack(["a", [list(FIRST)]]))


def test_it_follows_the_journal(tmp_path: Path) -> None:
    path = tmp_path / "members.json"
    file = MembersFile(path, [ROW])
    file.on_committed([Persist("members", b"b", pack(["b", [list(SECOND)]]), False)])
    assert read_members_file(path) == [FIRST, SECOND]
    file.on_committed([Erase("members", b"a"), Erase("jobs", b"b")])
    assert read_members_file(path) == [SECOND]
    assert path.stat().st_mode & 0o777 == 0o600


def test_nothing_is_written_without_news(tmp_path: Path) -> None:
    path = tmp_path / "members.json"
    MembersFile(path, [])
    assert not path.exists()
    MembersFile(path, [ROW])
    (tmp_path / "before").hardlink_to(path)
    MembersFile(path, [ROW]).on_committed([Persist(*ROW, False)])
    assert path.samefile(tmp_path / "before")


@pytest.mark.parametrize("text", ["", '{"addresses": 1}', '{"addresses": [1, ["a"], ["a", 0], [1, 1]]}'])
def test_a_damaged_one_says_nothing_until_the_next_start(tmp_path: Path, text: str) -> None:
    path = tmp_path / "members.json"
    path.write_text(text)
    assert read_members_file(path) == []
    MembersFile(path, [ROW])
    assert read_members_file(path) == [FIRST]


def test_one_that_cannot_be_written_is_no_error(tmp_path: Path) -> None:
    path = tmp_path / "gone" / "members.json"
    MembersFile(path, [ROW])
    assert read_members_file(path) == []
