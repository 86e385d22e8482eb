"""Frames wait for the uploads in front of them, and for no others."""

from __future__ import annotations

import os

import pytest
import trio
import trio.testing

from swarm.client.connection.uploads import object_of, put_upload, send_with_uploads
from swarm.client.specs.parts import Upload
from swarm.client.specs.source_files import SourceFile
from swarm.core.durability import Durability
from swarm.core.errors import ConfigError, ConnectionLost

JOB = b"j" * 10


class Node:
    def __init__(self, lost=-1):
        self.events, self.lost = [], lost

    async def send_messages(self, frames):
        self.events += frames

    async def put_batch(self, objects):
        tasks = [item.name[1] for item in objects]
        await trio.sleep(10 - tasks[0] % 8)  # the second batch overtakes the first
        self.events.append(tasks)
        return True

    async def put(self, _job, upload):
        await trio.sleep(100)
        if upload.task == self.lost:
            raise ConnectionLost("gone")
        self.events.append(upload.task)


def send(node):
    medium = [(JOB, Upload(task, bytes(1_000_000), 0)) for task in range(6)]
    outgoing = [b"a", *medium[:2], b"b", *medium[2:], b"c", (JOB, Upload(6, bytes(2_000_000), 0)), b"d"]
    clock = trio.testing.MockClock(autojump_threshold=0)
    trio.run(send_with_uploads, node, outgoing, node.put_batch, node.put, clock=clock)


def test_a_frame_leaves_when_all_uploads_before_it_have_arrived():
    node = Node()
    send(node)
    assert node.events == [b"a", [4, 5], [0, 1, 2, 3], b"b", b"c", 6, b"d"]


def test_no_frame_follows_a_lost_upload():
    node = Node(lost=6)
    with pytest.RaisesGroup(pytest.RaisesExc(ConnectionLost, match="gone")):
        send(node)
    assert node.events[-1] == b"c"


def test_a_file_is_not_sent_again_if_only_its_content_has_changed(tmp_path):
    path = tmp_path / "photo"
    path.write_bytes(b"one")
    upload = Upload(0, b"", 0, file=(file := SourceFile.at(path)), durability=Durability.LENT, node=b"n")
    assert object_of(JOB, upload).data == b"one"
    path.write_bytes(b"two")
    os.utime(path, ns=(file.mtime_ns, file.mtime_ns))
    with pytest.raises(ConfigError):
        object_of(JOB, upload)
    with pytest.raises(ConfigError):
        trio.run(put_upload, None, ("", 0), JOB, upload)


def test_lent_uploads_travel_in_smaller_batches():
    sizes = []

    async def lend(batch):
        sizes.append(len(batch))
        return True

    outgoing = [(JOB, Upload(task, bytes(400_000), 0, durability=Durability.LENT)) for task in range(5)]
    trio.run(send_with_uploads, Node(), outgoing, None, None, lend, 1_000_000)
    assert sizes == [2, 2, 1]
