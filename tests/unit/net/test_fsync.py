"""Durable writes on macOS, imitated."""

import errno
import fcntl
import os
import sys
from pathlib import Path

import pytest

import swarm
from swarm.core.errors import StorageError
from swarm.home.directory import write_private


@pytest.mark.parametrize(
    ("error", "expected"), [(0, [51]), (errno.ENOTSUP, [51, "fsync"]), (errno.EIO, [51, "refused"])]
)
def test_macos_flushes_the_cache_of_the_drive_where_it_can(tmp_path, monkeypatch, error, expected):
    calls = []

    def control(_descriptor, command):
        calls.append(command)
        if error:
            raise OSError(error, os.strerror(error))

    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", "darwin")
        patch.setattr(fcntl, "F_FULLFSYNC", 51, raising=False)
        patch.setattr(fcntl, "fcntl", control)
        patch.setattr(os, "fsync", lambda _descriptor: calls.append("fsync"))
        try:
            write_private(tmp_path / "mesh", "secret")
        except StorageError:
            calls.append("refused")
    assert calls == expected


def test_nothing_else_calls_fsync():
    sources = Path(swarm.__file__).parent.rglob("*.py")
    assert [path.name for path in sources if b"os.fsync(" in path.read_bytes()] == ["fsync.py"]
