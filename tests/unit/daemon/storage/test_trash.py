"""Deleting in a thread."""

from __future__ import annotations

import threading
import time
from pathlib import Path

from swarm.daemon.storage.trash import Trash
from swarm.exec.ipc.store_quota import store_size


def test_name_and_quota_are_free_before_the_disk_has_answered(tmp_path, monkeypatch):
    answered, unlink = threading.Event(), Path.unlink
    monkeypatch.setattr(Path, "unlink", lambda path: answered.wait() and unlink(path))
    trash, path = Trash(), tmp_path / "object"
    for _ in range(3):
        path.write_bytes(b"old")
        trash.put(path)
    assert store_size(tmp_path) == 0
    path.write_bytes(b"new")
    answered.set()
    give_up = time.monotonic() + 30
    while list(tmp_path.iterdir()) != [path]:
        assert time.monotonic() < give_up
        time.sleep(0.01)
    assert path.read_bytes() == b"new"
