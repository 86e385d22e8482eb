"""Files reach the store of a node on the client's host, and leave it, without a transfer."""

import os

import pytest

from swarm.client.connection.own_store import OwnStore
from swarm.client.specs.parts import Upload
from swarm.client.specs.source_files import PackedFiles, SourceFile
from swarm.core.errors import ConfigError
from swarm.core.ids import object_path
from swarm.net import object_files
from swarm.net.transfer.batches import Announced
from swarm.wire.facts import digest_of
from tests.integration.net.test_batches import run
from tests.integration.net.test_http import JOB


def upload(folder, size, task=0):
    (path := folder / f"input-{task}").write_bytes(os.urandom(size))
    file = SourceFile.at(path)
    return JOB, Upload(task, b"", 0, file.digest, file=file)


def test_files_are_synced_before_the_answer_and_no_content_is_sent(tmp_path, monkeypatch):
    synced = []
    monkeypatch.setattr(object_files, "full_fsync", lambda file: synced.append(os.fstat(file).st_ino))

    async def body(node, client):
        store, batch = OwnStore(client, node.address), [upload(tmp_path, 4_500_000), upload(tmp_path, 9, 1)]
        small = batch[1][1].file
        batch.append((JOB, Upload(2, b"", 0, digest_of(small.read() * 2), file=PackedFiles([small, small]))))
        assert await store.put(batch)
        assert node.puts == [((JOB, one.task, 0), one.digest, one.size, 0) for _, one in batch]
        assert sorted(synced) == sorted(one.stat().st_ino for one in node.store.iterdir())
        for _, one in batch:
            assert await store.get((JOB, one.task, 0), one.digest, one.size) == one.file.read()
        assert client.statistics()["bytes_out"] + client.statistics()["bytes_in"] < 1000

    run(body, tmp_path)


def test_a_file_that_has_changed_behind_its_old_time_gets_no_name(tmp_path):
    async def body(node, client):
        item = upload(tmp_path, 100_000)
        file = item[1].file
        while (tmp_path / "input-0").stat().st_ctime_ns == file.ctime_ns:
            (tmp_path / "input-0").write_bytes(bytes(100_000))
        os.utime(file.path, ns=(file.mtime_ns, file.mtime_ns))
        assert not await OwnStore(client, node.address).put([item])
        assert (node.puts, list(node.store.iterdir())) == ([], [])
        with pytest.raises(ConfigError, match="changed"):
            file.read()

    run(body, tmp_path)


def test_a_file_that_was_only_linked_meanwhile_is_taken(tmp_path):
    async def body(node, client):
        item = upload(tmp_path, 100_000)
        os.link(item[1].file.path, tmp_path / "twin")
        assert await OwnStore(client, node.address).put([item])

    run(body, tmp_path)


def test_the_quota_holds_and_nothing_is_left(tmp_path):
    async def body(node, client):
        assert not await OwnStore(client, node.address).put([upload(tmp_path, 12_000_000)])
        assert (node.puts, list(node.store.iterdir())) == ([], [])

    run(body, tmp_path)


def test_the_store_of_another_user_is_left_alone(tmp_path, monkeypatch):
    async def body(node, client):
        monkeypatch.setattr(os, "geteuid", lambda: node.store.stat().st_uid + 1)
        assert not await OwnStore(client, node.address).put([upload(tmp_path, 100_000)])
        assert not node.puts

    run(body, tmp_path)


def test_a_node_takes_no_file_that_is_missing_or_short(tmp_path):
    async def body(node, client):
        objects = [Announced((JOB, 0, 0), 10, 0, digest_of(bytes(10)))]
        assert not await client.put_placed(node.address, objects, False)
        object_files.placed_path(node.store / object_path((JOB, 0, 0)), os.getpid()).write_bytes(bytes(9))
        assert not await client.put_placed(node.address, objects, False)
        assert (node.puts, list(node.store.iterdir())) == ([], [])

    run(body, tmp_path)


def test_a_damaged_or_missing_result_is_not_read(tmp_path):
    async def body(node, client):
        (node.store / object_path((JOB, 0, 0))).write_bytes(b"damaged")
        store = OwnStore(client, node.address)
        assert await store.get((JOB, 0, 0), digest_of(b"correct"), 7) is None
        assert await store.get((JOB, 1, 0), digest_of(b"correct"), 7) is None

    run(body, tmp_path)
