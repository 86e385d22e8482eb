"""A node that stood aside begins again when its disk takes what it writes then."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from swarm.core.errors import StorageError
from swarm.daemon import storage_failure
from swarm.home.directory import write_private


def test_a_node_begins_again_when_its_home_has_room(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    refusals = [StorageError("no space left on device")] * 2

    def write(path: Path, text: str) -> None:
        if refusals:
            raise refusals.pop()
        write_private(path, text)

    monkeypatch.setattr(storage_failure, "write_private", write)
    monkeypatch.setattr(storage_failure, "ROOM_RETRY_S", 0.0)
    trio.run(storage_failure.wait_for_room, tmp_path)
    assert not refusals
    assert list(tmp_path.iterdir()) == []
