"""The bound of a store: copies go first, then what comes is refused, by the node and by its executors."""

from __future__ import annotations

import errno
from pathlib import Path
from types import SimpleNamespace

import pytest
import trio

from swarm.core.ids import ObjectName
from swarm.daemon.storage.store_quota import StoreRoom
from swarm.exec.ipc.store_quota import HALF, bound_of, check_room
from swarm.exec.ipc.variables import FREE_MIN_VARIABLE, STORE_MAX_VARIABLE
from swarm.exec.runtime.data.task_data import OutputWriter
from swarm.exec.runtime.failures import AttemptFailed
from swarm.wire.messages import ENCODING_RAW, ERROR_NODE

JOB = b"j" * 10


def test_copies_go_first_and_then_nothing_more_comes(tmp_path: Path) -> None:
    (tmp_path / "own").write_bytes(bytes(500))
    copies: list[tuple[ObjectName, int]] = [((JOB, number, 0), 100) for number in range(3)]
    for name, size in copies:
        (tmp_path / str(name[1])).write_bytes(bytes(size))
    dropped: list[ObjectName] = []

    def drop(name: ObjectName, failed: list[bytes]) -> None:
        assert failed == []
        dropped.append(name)
        (tmp_path / str(name[1])).unlink()

    room = StoreRoom(tmp_path, 1000, lambda: [copy for copy in copies if copy[0] not in dropped], drop)
    assert trio.run(room.make_room, 200)
    assert dropped == []
    assert trio.run(room.make_room, 350)
    assert dropped == [copies[0][0], copies[1][0]]
    assert not trio.run(room.make_room, 501)
    assert dropped == [copies[0][0], copies[1][0]], "what does not fit anyway costs no copy"
    (tmp_path / "own").write_bytes(bytes(1100))
    trio.run(room.keep_spare)
    assert room.counts["copies_dropped"] == 3
    assert (tmp_path / "own").exists()


@pytest.mark.parametrize(("others", "expected"), [(850, [JOB]), (950, [JOB]), (1100, [])])
def test_a_job_expires_for_room_only_if_that_ends_the_lack(tmp_path, others, expected):
    (tmp_path / "others").write_bytes(bytes(others))
    (tmp_path / "fetched").write_bytes(bytes(100))
    evicted = []
    trio.run(StoreRoom(tmp_path, 1000, list, print, 0, lambda: [(JOB, 100)], evicted.append).keep_spare)
    assert evicted == expected


def test_an_output_beyond_the_bound_is_the_fault_of_the_node(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv(STORE_MAX_VARIABLE, "200000")
    writer = OutputWriter(tmp_path, "job.1")
    writer.keep(0, ENCODING_RAW, bytes(150_000))
    with pytest.raises(AttemptFailed, match="room for 50000") as caught:
        writer.keep(1, ENCODING_RAW, bytes(100_000))
    assert caught.value.failure.kind == ERROR_NODE, "so the task runs elsewhere"
    assert [path.name for path in tmp_path.iterdir()] == ["job.1.0"]
    (tmp_path / "job.1.0").unlink()
    writer.keep(1, ENCODING_RAW, bytes(100_000))


def test_the_bound_that_nobody_set_follows_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A node that starts while others fill its disk has room for results again when they are gone."""
    disk = SimpleNamespace(free=0, total=0)
    monkeypatch.setattr("shutil.disk_usage", lambda _folder: disk)
    monkeypatch.setenv(STORE_MAX_VARIABLE, str(HALF))
    (tmp_path / "own").write_bytes(bytes(1000))
    with pytest.raises(OSError, match="room for 0"):
        check_room(tmp_path, 1001)
    disk.free = 10**8
    check_room(tmp_path, 10**6)


@pytest.mark.parametrize(("free", "used", "bound"), [(100, 0, 50), (100, 20, 60), (100, 300, 300)])
def test_what_a_store_has_may_stay(
    free: int, used: int, bound: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("shutil.disk_usage", lambda _folder: SimpleNamespace(free=free, total=0))
    assert bound_of(tmp_path, HALF, used) == bound


def test_no_quota_reaches_into_the_room_of_the_journal(tmp_path, monkeypatch):
    monkeypatch.setattr("shutil.disk_usage", lambda _folder: SimpleNamespace(free=10**9, total=8 * 10**9))
    assert bound_of(tmp_path, 10**12, 0) == 840_000_000


def test_without_a_bound_everything_fits(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv(STORE_MAX_VARIABLE, raising=False)
    check_room(tmp_path, 10**18)
    monkeypatch.setenv(STORE_MAX_VARIABLE, "10")
    with pytest.raises(OSError, match="room for 10") as caught:
        check_room(tmp_path, 11)
    assert caught.value.errno == errno.ENOSPC


@pytest.mark.parametrize("setting", [HALF, 10**9])
def test_what_the_owner_wants_free_stays_free(
    setting: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("shutil.disk_usage", lambda _folder: SimpleNamespace(free=1000, total=0))
    monkeypatch.setenv(STORE_MAX_VARIABLE, str(setting))
    monkeypatch.setenv(FREE_MIN_VARIABLE, "900")
    (tmp_path / "own").write_bytes(bytes(50))
    with pytest.raises(OSError, match="room for 100"):
        check_room(tmp_path, 101)
    room = StoreRoom(tmp_path, setting, list, lambda _name, _failed: None, 900)
    assert trio.run(room.make_room, 100)
    assert not trio.run(room.make_room, 101)
