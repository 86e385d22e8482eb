"""The snapshots of a running script or command: taking them, telling the node, and resuming from one."""

from __future__ import annotations

import contextlib
import functools
import os
import shutil
import threading
import time
from collections.abc import Container, Iterable, Mapping
from pathlib import Path
from typing import Final, final

from swarm.core.ids import JOB_ID_SIZE, object_path, parse_short
from swarm.exec.ipc.cached_files import UNCOPIED, mark_used
from swarm.exec.ipc.wheels import wheel_file
from swarm.exec.isolation.usage import descendants_of
from swarm.exec.runtime import progress_reporting
from swarm.exec.runtime.current import current
from swarm.exec.runtime.data.store_room import make_room
from swarm.exec.runtime.data.task_data import OutputWriter
from swarm.exec.runtime.failures import AttemptFailed, node_failure
from swarm.exec.runtime.this_task import this_task
from swarm.exec.runtime.unfinished import stopping
from swarm.exec.runtime.unfinished.snapshot_writer import CHUNK_BYTES, SEGMENT_BYTES, SnapshotWriter
from swarm.exec.runtime.unfinished.stdout_file import StdoutFile
from swarm.exec.runtime.workspace.open_files import has_proc, open_in
from swarm.serialization.folders.directories import check_packable
from swarm.serialization.folders.snapshots import SnapshotReader
from swarm.trees.changes import Written
from swarm.trees.hard_links import try_link
from swarm.trees.walk import walk
from swarm.wire.executor_frames import WHEELS
from swarm.wire.facts import Output, digest_of
from swarm.wire.messages import ENCODING_SNAPSHOT
from swarm.wire.snapshots import Head, segment_name

WEAR_BYTES_S: Final = 256 * 1024
WEAR_BURST_BYTES: Final = 512 * 1024 * 1024
"""Of what snapshots store and later replace. At 22 GB a day, a 32 GB card with 1,000 cycles lasts years."""
ARRIVAL_S: Final = 300.0
"""How long an attempt waits for the next segment of its checkpoint: after a power cut, boards boot slowly."""
_POLL_S: Final = 0.1


@final
class Budget:
    """A token bucket that may be overdrawn: so much at first, and so much more each second."""

    def __init__(self, burst: float, rate: float) -> None:
        self._burst_s, self._rate, self._empty_at = burst / rate, rate, time.monotonic() - burst / rate

    def spend(self, amount: float) -> None:
        """Take an amount out."""
        self._empty_at = max(self._empty_at, time.monotonic() - self._burst_s) + amount / self._rate

    def is_left(self) -> bool:
        """Return whether anything is left."""
        return time.monotonic() > self._empty_at


@final
class TaskSnapshots:
    """Takes the snapshots of one attempt.

    Attributes:
        lock: to hold from listing the files until their snapshot is taken.
        wear: what the snapshots that nobody has asked for may still replace.
    """

    def __init__(self, store: Path, stdout: StdoutFile) -> None:
        self._store, self._stdout, task = store, stdout, this_task()
        self._name, self._job = task.job, parse_short(task.job, JOB_ID_SIZE)
        self._note: dict[str, object] = {"attempt": task.attempt, "run": os.urandom(8).hex()}
        self._writer = SnapshotWriter(store, self._place_of)
        self._read = functools.partial(stdout.read, piece_bytes=CHUNK_BYTES)
        self.lock: Final = threading.Lock()
        self.wear: Final = Budget(WEAR_BURST_BYTES, WEAR_BYTES_S)

    def take(
        self,
        files: Mapping[str, Written | None] | None,
        skipped: Container[str] | None = (),
        state: Container[str] = (),
        **more: object,
    ) -> bytes:
        """Return the head of a snapshot of the running task; raises OSError.

        It is a checkpoint if no file may be `skipped`; see `SnapshotWriter.take`. Its note gets `more`.
        A token there makes the head a request's own, since each client deletes the copy that it has fetched.
        """
        pids, is_seen = descendants_of(os.getpid()), has_proc()
        held, mapped = open_in(pids, {}), mapped_in(pids)
        keys = {name: (one.status.st_dev, one.status.st_ino) for name, one in (files or {}).items() if one}
        unsure = {name for name, key in keys.items() if key[1] in mapped or not held.get(key, is_seen)}
        note = {
            **self._note,
            **more,
            "open": sorted([name for name, key in keys.items() if key in held]),
        }
        taken = self._writer.take(files, self._read, note, unsure=unsure, volatile=state, skipped=skipped)
        self.wear.spend(taken.obsolete_bytes + len(taken.head))
        self._tell(taken.segments, taken.head, is_checkpoint=skipped is None)
        return taken.head

    def take_result(self, folder: Path | None, comment: str = "", since: float | None = None) -> Output:
        """Return the output of a task that has ended, given the files to return; all of them are read.

        Raises:
            ValueError, AttemptFailed: as `OutputWriter.keep_path`.
        """
        self._stdout.drain()
        self._writer.since = since
        try:
            files = {
                one.name: Written(one.path, one.status, os.readlink(one.path) if one.is_link else "")  # noqa: PTH115 - as it is
                for one in (walk(folder, skip=check_packable) if folder else ())
            }
            note = {"attempt": self._note["attempt"], "comment": comment, "doubt": self._stdout.doubt}
            note |= {"edits": self._stdout.edits} if self._stdout.edits else {}
            head, segments, _ = self._writer.take(files, self._read, note, unsure=files)
        except OSError as error:
            raise AttemptFailed(node_failure(f"the node could not store an output: {error}")) from None
        if segments:
            self._tell(segments, head, is_checkpoint=False)
        return Output(digest_of(head), len(head), ENCODING_SNAPSHOT, head)

    def reread_stdout(self) -> None:
        """Take that standard output was cut."""
        self._writer.reread_stdout()

    def cache(self, head: bytes) -> None:
        """Put the segments of a snapshot into the node's cache, to outlast the job; raises OSError."""
        for one in Head(head).stored:
            mark_used(self._store, self._name, one.digest.hex())
            cached = self._store / wheel_file(one.digest)
            if not (cached.exists() or try_link(self._path_of(one.digest), cached)):
                make_room(self._store, one.size)
                shutil.copyfile(self._path_of(one.digest), cached)
        mark_used(self._store, self._name, UNCOPIED + digest_of(head).hex())

    def resume(self, data: bytes, is_cached: bool) -> SnapshotReader | None:
        """Fetch a checkpoint, of this job or from the caches of nodes; return None if some of it is lost.

        Raises:
            OSError: this node has no room for it.
            AttemptFailed: the task was stopped meanwhile.
        """
        head = Head(data)
        paths = {
            one.digest: self._store / wheel_file(one.digest) if is_cached else self._path_of(one.digest)
            for one in head.stored
        }
        if lacking := [one for one in head.stored if not paths[one.digest].exists()]:
            make_room(self._store, sum([one.size for one in lacking]))
        if not is_cached:
            self._tell([], data, is_checkpoint=False)
            _wait_for([paths[one.digest] for one in lacking])
        elif lacking:
            for digest in paths:
                mark_used(self._store, self._name, digest.hex())
            current.ask_node(WHEELS, [[one.digest, one.size] for one in lacking])
        if not all(
            path.exists() and digest_of(path.read_bytes()) == digest for digest, path in paths.items()
        ):
            self.take(None)  # the leader need not send the rest
            return None
        snapshot = SnapshotReader(head, lambda one: paths[one.digest].read_bytes(), SEGMENT_BYTES)
        self._stdout.restore(snapshot.read(snapshot.stdout))
        if not is_cached:
            self._writer.adopt(snapshot)
        return snapshot

    def _tell(self, segments: list[Output], head: bytes, is_checkpoint: bool) -> None:
        stored = [one.to_wire() for one in segments if self._path_of(one.digest).exists()]
        progress_reporting.tell_snapshot([self._job, stored, head, is_checkpoint])

    def _path_of(self, digest: bytes) -> Path:
        return self._store / object_path(segment_name(self._job, digest))

    def _place_of(self, digest: bytes) -> Path:
        """The node has dropped a stopped attempt, and would never delete an object of it."""
        if not stopping.is_requested():
            return self._path_of(digest)
        mark_used(self._store, self._name, digest.hex())
        return self._store / wheel_file(digest)


@final
class SnapshotOutput(OutputWriter):
    """Keeps the files that a task returns as its last snapshot, and not as an archive."""

    def __init__(self, store: Path, snapshots: TaskSnapshots) -> None:
        super().__init__(store, "")
        self._snapshots = snapshots

    def keep(self, index: int, encoding: int, data: bytes) -> Output:
        """Return the output of a task that has changed no file."""
        assert not data, "files are kept by their paths"
        return self._snapshots.take_result(None)

    def keep_path(self, index: int, path: Path, comment: str = "", since: float | None = None) -> Output:
        """Return the output of a task whose files are gathered in a folder."""
        return self._snapshots.take_result(path, comment, since)


def mapped_in(pids: Iterable[int]) -> set[int]:
    """Return the inodes of the files that some processes map for writing; their times may not change."""
    inodes: set[int] = set()
    for pid in pids:
        with contextlib.suppress(OSError):
            lines = Path(f"/proc/{pid}/maps").read_bytes().split(b"\n")
            inodes.update([int(line.split()[4]) for line in lines if b"w-s " in line])
    return inodes


def _wait_for(paths: list[Path]) -> None:
    count, give_up_at = 0, 0.0
    while paths := [path for path in paths if not path.exists()]:
        if stopping.is_requested():
            raise AttemptFailed(node_failure("the task was stopped before its checkpoint had arrived"))
        if len(paths) != count:
            count, give_up_at = len(paths), time.monotonic() + ARRIVAL_S
            progress_reporting.progress(0.0, f"waits for its checkpoint (parts left: {count})")
        elif time.monotonic() > give_up_at:
            break
        time.sleep(_POLL_S)
    if count:
        progress_reporting.progress(0.0, "")
