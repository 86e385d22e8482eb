"""Snapshots read back as the folder was, and store little besides what has changed."""

from __future__ import annotations

import os
import random

import pytest

from swarm.core.errors import DecodeError
from swarm.exec.ipc.variables import STORE_MAX_VARIABLE
from swarm.exec.runtime.unfinished.snapshot_writer import (
    CHUNK_BYTES,
    SMALL_COUNT_MAX,
    FileChanged,
    SnapshotWriter,
)
from swarm.serialization.folders.directories import pack_directory
from swarm.serialization.folders.snapshots import SnapshotReader
from swarm.trees.changes import written_at
from swarm.trees.walk import walk
from swarm.wire.snapshots import Head

MB = 1_000_000


class Script:
    def __init__(self, top):
        self.folder, self.store, self.stdout, self.stored_bytes = top / "work", top / "store", b"", 0
        self.folder.mkdir(), self.store.mkdir()
        self.restart()

    def restart(self):
        self.writer = SnapshotWriter(self.store, lambda digest: self.store / digest.hex())

    def files(self):
        return {one.name: written_at(self.folder, one.name, one.status) for one in walk(self.folder)}

    def printed(self, start):
        return [self.stdout[at : at + CHUNK_BYTES] for at in range(start, len(self.stdout), CHUNK_BYTES)]

    def open(self, head):
        return SnapshotReader(Head(head), lambda one: (self.store / one.digest.hex()).read_bytes())

    def take(self):
        """Take a snapshot, delete all segments that it lacks, and compare it with the folder."""
        taken = self.writer.take(self.files(), self.printed, {"comment": "é"}, volatile={"state"})
        self.stored_bytes += sum(one.size for one in taken.segments)
        for name in {path.name for path in self.store.iterdir()} - {
            one.digest.hex() for one in Head(taken.head).stored
        }:
            (self.store / name).unlink()
        snapshot, packed = self.open(taken.head), self.store.with_name("packed")
        pack_directory(self.folder, packed, "é", self.writer.since)
        assert (b"".join(snapshot.as_tar()) == packed.read_bytes()) is True
        assert (b"".join(snapshot.read(snapshot.stdout, 7)) == self.stdout[7:]) is True
        return snapshot


@pytest.fixture
def script(tmp_path):
    return Script(tmp_path)


@pytest.mark.parametrize("seed", range(3))
def test_random_changes_and_restarts(script, seed):
    dice = random.Random(seed)
    (script.folder / "sub").mkdir()
    (script.folder / "link").symlink_to("sub")
    for _ in range(40):
        path, other = (
            script.folder / name for name in dice.sample(["a", "sub/b", "\udcff\n", "é" * 99, "state"], 2)
        )
        data = dice.choice([bytes, dice.randbytes])(dice.choice([0, 1, 30_000, CHUNK_BYTES, 300_000]))
        path.touch()
        with path.open(dice.choice(["wb", "ab", "r+b"])) as file:
            file.write(data)
        match dice.randrange(6):
            case 0:
                path.rename(other)
            case 1:
                os.utime(path, (1e9, 1e9))
            case 2:
                script.stdout += data
        snapshot = script.take()
        if dice.random() < 0.2:
            script.restart()
            script.writer.adopt(snapshot)


def test_a_frame_is_stored_once_beside_a_changing_state_and_after_a_restart(script):
    for step in range(4):
        (script.folder / f"{step}.frame").write_bytes(os.urandom(MB))
        (script.folder / "state").write_bytes(os.urandom(9 * MB))
        snapshot = script.take()
    script.restart()
    script.writer.adopt(snapshot)
    (script.folder / "0.frame").rename(script.folder / "first.frame")
    script.take()
    assert script.stored_bytes < 40.1 * MB
    assert sum(path.stat().st_size for path in script.store.iterdir()) < 13.1 * MB


def test_small_segments_are_merged(script):
    for step in range(80):
        (script.folder / str(step)).write_bytes(os.urandom(30_000))
        assert len(script.take().head.stored) <= SMALL_COUNT_MAX + 2
    assert script.stored_bytes < 2 * 80 * 30_000


def test_a_snapshot_that_fails_leaves_nothing(script, monkeypatch):
    (script.folder / "a").write_bytes(os.urandom(3 * MB))
    files = script.files()
    os.truncate(script.folder / "a", 2 * MB)
    with pytest.raises(FileChanged):
        script.writer.take(files, script.printed, {})
    assert script.open(script.writer.take(files, script.printed, {}, skipped=()).head).note == {
        "skipped": ["a"]
    }
    monkeypatch.setenv(STORE_MAX_VARIABLE, "1500000")
    with pytest.raises(OSError, match="room"):
        script.take()
    assert not list(script.store.iterdir())


def test_a_cut_head_is_refused(script):
    head = script.take().head.data
    for size in range(len(head)):
        with pytest.raises(DecodeError):
            script.open(head[:size])
