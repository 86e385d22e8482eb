"""The files of released values take the next ones, and never while a process still uses them."""

import os
import pickle
import sys

import pytest

from swarm.daemon.storage.trash import Trash
from swarm.exec.ipc.spare_files import spare_paths
from swarm.exec.runtime.data.task_data import OutputWriter
from swarm.formats.keyed_digests import has_digest
from swarm.net.object_files import IncomingObject
from swarm.serialization.serialize import dump_pieces, load_value_file
from swarm.wire.messages import ENCODING_BUFFERS
from tests.mesh_processes import wait_for

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has leases")
SIZE = 300_000


def store(folder, task, byte, size=SIZE):
    pieces, encoding, _ = dump_pieces(pickle.PickleBuffer(bytearray([byte]) * size), "the value")
    writer = OutputWriter(folder, f"job.{task}", b"key")
    output = writer.keep_pieces(0, encoding, pieces)
    assert has_digest(writer.path_of(0).read_bytes(), output.digest)
    return writer.path_of(0)


@pytest.mark.parametrize("size", [SIZE - 1000, SIZE, SIZE + 1000])
def test_the_next_value_takes_the_file_of_a_released_one(tmp_path, size):
    Trash().recycle(store(tmp_path, 0, 1))
    assert len(list(tmp_path.iterdir())) == 1
    assert bytes(load_value_file(store(tmp_path, 1, 2, size), ENCODING_BUFFERS)) == b"\2" * size
    assert list(tmp_path.iterdir()) == [tmp_path / "job.1.0"]


def test_a_copy_takes_it_too(tmp_path):
    Trash().recycle(store(tmp_path, 0, 1))
    copy = IncomingObject(tmp_path / "job.1.0", 0)
    copy.expect(SIZE)
    copy.write(b"\2" * SIZE)
    copy.place()
    assert {path.name: path.read_bytes() for path in tmp_path.iterdir()} == {"job.1.0": b"\2" * SIZE}


def test_a_value_that_is_still_mapped_never_changes(tmp_path):
    first = store(tmp_path, 0, 1)
    kept = load_value_file(first, ENCODING_BUFFERS)
    Trash().recycle(first)
    store(tmp_path, 1, 2)
    assert bytes(kept) == b"\1" * SIZE


def test_a_file_with_another_name_never_changes(tmp_path):
    first = store(tmp_path, 0, 1)
    os.link(first, tmp_path / "other")
    before = first.read_bytes()
    Trash().recycle(first)
    store(tmp_path, 1, 2)
    assert (tmp_path / "other").read_bytes() == before


@pytest.mark.parametrize("link", [os.link, os.symlink])
def test_a_link_in_place_of_a_spare_is_not_written_through(tmp_path, link):
    (tmp_path / "node.key").write_text("secret")
    link(tmp_path / "node.key", spare_paths(tmp_path, SIZE)[0])
    store(tmp_path, 0, 1)
    assert (tmp_path / "node.key").read_text() == "secret"


def test_a_spare_that_nobody_takes_is_deleted(tmp_path):
    Trash().recycle(store(tmp_path, 0, 1))
    assert wait_for(lambda: not any(tmp_path.iterdir()))
