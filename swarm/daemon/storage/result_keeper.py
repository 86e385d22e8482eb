"""Bringing large results onto the disk, so that they outlive a restart and a power loss.

An executor, or a copy from another node, leaves an object as a file in the store. While its job runs, a lost
one is made again; when the job has ended, nobody makes it again. So whatever has lain in the store for
`AGE_S` is synced, then noted in the journal (`swarm.daemon.storage.kept_objects`), and found again by the
next start. What is released sooner, as most intermediate results are, stays in the page cache and never
reaches the disk. A replica does not wait for that age, nor does a result for which the end of a job waits
(`swarm.scheduler.replication.result_durability`). A node that stops syncs all that it has.

Syncs go in steps with pauses: on a slow disk a long one would hold up the journal, and with it the node.
"""

from __future__ import annotations

import contextlib
import mmap
import os
import stat
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple, Protocol, TypeAlias, final

import trio

from swarm.core.effects import ExecutorTask
from swarm.core.ids import GATHERED, JobId, NodeId, ObjectName, object_path, parse_object_path
from swarm.daemon.storage.kept_objects import KeptObjects
from swarm.daemon.storage.store_quota import StoreRoom
from swarm.exec.ipc.wheels import WHEEL_FILES
from swarm.home.logs import Log
from swarm.net.fsync import full_fsync, sync_folder
from swarm.net.object_files import open_no_link
from swarm.net.transfer.partial_downloads import DRAFT_AGE_MAX_S, DRAFT_PREFIX, is_stale
from swarm.wire.facts import Output
from swarm.wire.messages import INLINE_SIZE_MAX

SETTLE_S: Final = 0.5
"""Pause between a change of the store and a look at it."""
AGE_S: Final = 20.0
"""How old a file has to be. Linux writes it to the disk after 30 s by default."""
STOP_S: Final = 10.0
"""How long a node that stops may sync; a supervisor kills it after 20 s."""
STEP_SIZE: Final = 8 * 1024 * 1024
"""Bytes synced in one step; a multiple of every page size."""
REST_SHARE: Final = 0.5
"""Pause after a step, as a share of the time that it took: the disk is for others, too."""
LOOK_SHARE: Final = 20.0
"""Pause after a look at the store, as a multiple of the time that it took."""

_OPENING: Final = threading.Lock()
"""Two threads may sync one file, and each makes it writable for a moment."""
_PID_DIGITS_MAX: Final = 9
OUTPUT_DOTS: Final = 4

TakeFrames: TypeAlias = Callable[[int, list[list[object]]], None]


class _File(NamedTuple):
    modified_s: float
    name: ObjectName
    size: int


class Answers(Protocol):
    """The inputs of `swarm.daemon.driver.Driver` that answer a `swarm.core.effects.KeepObject`."""

    def on_object_kept(self, name: ObjectName, digest: bytes) -> None: ...

    def on_object_missing(self, name: ObjectName, failed: list[NodeId]) -> None: ...


@final
class ResultKeeper:
    """Syncs and notes the large objects of a store.

    Args:
        store: directory of the objects.
        kept: takes the notes.
        find: returns what the node knows of an object that is here.
        room: is asked to keep some free after each change.
        answers: is told what became of an object that was to be kept at once.
        log: gets what goes wrong.
        is_replica: returns whether an object is here so that it outlives another holder.
    """

    def __init__(
        self,
        store: Path,
        kept: KeptObjects,
        find: Callable[[ObjectName], Output | None],
        room: StoreRoom,
        answers: Answers,
        log: Log,
        is_replica: Callable[[ObjectName], bool],
    ) -> None:
        self._is_replica = is_replica
        self._store = store
        self._kept = kept
        self._find = find
        self._room = room
        self._answers = answers
        self._log = log
        self._urgent: dict[JobId, dict[ObjectName, bytes]] = {}
        self._nursery: trio.Nursery | None = None
        self._changed = trio.Event()
        self._counts = {"results_kept": 0}

    def statistics(self) -> dict[str, int]:
        """Return counters."""
        return dict(self._counts)

    def look_soon(self) -> None:
        """Take that there may be new objects in the store."""
        self._changed.set()

    def keep_soon(self, name: ObjectName, digest: bytes) -> None:
        """Have an object kept at once, and answer when it is; no job waits for the files of another."""
        assert self._nursery is not None, "objects are kept while the keeper runs"
        if name[0] not in self._urgent:
            self._nursery.start_soon(self._keep_urgent, name[0])
        self._urgent.setdefault(name[0], {})[name] = digest

    def check_inputs(self, tasks: list[ExecutorTask]) -> None:
        """Give up large objects of tasks whose files are gone or have another size: they are got anew.

        Such a file is deleted at once, so that no task begins with it before it is taken back.
        """
        values = [
            value for task in tasks for value in (*task.inputs, task.function) if value and not value.data
        ]
        for name in dict.fromkeys([value.name for value in values if value.digest]):
            known = self._find(name)
            if known is None or known.size <= INLINE_SIZE_MAX:
                continue
            if _is_damaged(f"{self._store}/{object_path(name)}", known.size):
                self._log.event("object_damaged", {"object": object_path(name)})
                self._kept.drop(name)
                self._answers.on_object_missing(name, [])

    def watching(self, receive: TakeFrames) -> TakeFrames:
        """Return a function that passes on what executors say and then has the store looked at."""

        def take(executor: int, frames: list[list[object]]) -> None:
            receive(executor, frames)
            self._changed.set()

        return take

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep what comes into the store, until cancelled."""
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            task_status.started()
            await self._keep_fresh()

    async def _keep_urgent(self, job: JobId) -> None:
        waiting = self._urgent[job]
        while waiting:
            name = next(iter(waiting))
            digest = waiting.pop(name)
            if (await self._keep([name])).get(name) == digest:
                self._answers.on_object_kept(name, digest)
        del self._urgent[job]

    async def keep_all(self) -> None:
        """Keep everything, however young or small, before the node stops; give up after `STOP_S`."""
        with trio.move_on_after(STOP_S), contextlib.suppress(OSError):
            for names in _in_steps(await trio.to_thread.run_sync(self._unnoted, 0, abandon_on_cancel=True)):
                await self._keep(names)

    async def _keep_fresh(self) -> None:
        has_young = False
        while True:
            with trio.move_on_after(AGE_S / 4 if has_young else DRAFT_AGE_MAX_S):
                await self._changed.wait()
            self._changed = trio.Event()
            await trio.sleep(SETTLE_S)
            started_s = trio.current_time()
            files: list[_File] = []
            try:
                files = await trio.to_thread.run_sync(self._unnoted, INLINE_SIZE_MAX)
                await self._room.keep_spare()
            except OSError as error:
                self._log.event("store_not_read", {"error": str(error)})
            looked_s = trio.current_time() - started_s
            now_s = time.time()  # it may have been set back since a file was written
            due = [
                file for file in files if abs(now_s - file.modified_s) >= AGE_S or self._is_replica(file.name)
            ]
            has_young = len(due) < len(files)
            for names in _in_steps(due):
                await self._keep(names)
            await trio.sleep(LOOK_SHARE * looked_s)

    def _unnoted(self, above_bytes: int) -> list[_File]:
        """Return the objects above a size that are not noted as they are; delete what nobody ends.

        What nobody ends are forgotten drafts, and outputs that an executor was writing when it was killed.
        Tasks may have left other things in the store.
        """
        found: list[_File] = []
        with os.scandir(self._store) as entries:
            for entry in entries:
                if entry.name.startswith("."):
                    is_draft = entry.name.startswith(DRAFT_PREFIX)
                    if is_stale(Path(entry.path)) if is_draft else _is_of_the_dead(entry.name):
                        with contextlib.suppress(OSError):  # a task may have made a folder of that name
                            Path(entry.path).unlink()
                    continue
                if entry.name in self._kept.drafts:
                    continue
                with contextlib.suppress(OSError, ValueError):  # it was dropped meanwhile, or is no object
                    about = entry.stat(follow_symlinks=False)
                    is_large = about.st_size > above_bytes and stat.S_ISREG(about.st_mode)
                    is_large = is_large and not entry.name.startswith(WHEEL_FILES)  # of no job
                    if is_large and not self._kept.is_noted(entry.name, about.st_mtime_ns):
                        if (name := parse_object_path(entry.name))[2] < GATHERED:
                            found.append(_File(about.st_mtime, name, about.st_size))
        return found

    async def _keep(self, names: list[ObjectName]) -> dict[ObjectName, bytes]:
        """Sync objects and note them; return the digests of those that did not fail, go or change."""
        # Of the others the executor has not said yet what they are, and wakes us when it does.
        known = {name: found for name in names if (found := self._find(name)) and found.data is None}
        paths = [self._store / object_path(name) for name in known]
        ends = await trio.to_thread.run_sync(self._sync_all, paths, abandon_on_cancel=True) if known else []
        kept = {}
        for (name, before), path, end in zip(known.items(), paths, ends, strict=True):
            if isinstance(end, FileNotFoundError):
                if self._find(name) == before:  # else nobody needs it any more
                    self._answers.on_object_missing(name, [])
            elif isinstance(end, Exception):
                self._log.event("result_not_kept", {"object": path.name, "error": str(end)})
            elif self._find(name) != before:
                self.look_soon()
            else:
                if not self._kept.is_noted(path.name, end):
                    self._kept.note_result(name, before.digest, before.size, before.encoding, end)
                    self._counts["results_kept"] += 1
                kept[name] = before.digest
        return kept

    def _sync_all(self, paths: list[Path]) -> list[int | Exception]:
        """Sync the files that are not noted as they are; return when each was modified (ns), or its error."""
        ends: list[int | Exception] = []
        began_s, has_new = time.monotonic(), False
        for path in paths:
            try:
                is_new = not self._kept.is_noted(path.name, modified_ns := path.lstat().st_mtime_ns)
                ends.append(_sync_gently(path) if is_new else modified_ns)
                has_new = has_new or is_new
            except (OSError, ValueError) as error:
                ends.append(error)
        try:
            if has_new:
                sync_folder(self._store)
        except OSError as error:
            return [error] * len(paths)
        if len(paths) > 1:
            time.sleep(REST_SHARE * (time.monotonic() - began_s))  # in a thread of its own
        return ends


def _in_steps(files: list[_File]) -> list[list[ObjectName]]:
    """Return files in groups of `STEP_SIZE`, oldest first."""
    groups: list[list[ObjectName]] = []
    room = 0
    for _, name, size in sorted(files):
        if size > room:
            groups.append([])
            room = STEP_SIZE
        groups[-1].append(name)
        room -= size
    return groups


def _is_damaged(path: str, size: int) -> bool:
    """Return whether a file is gone, or has not so many bytes; other errors are left to who reads it."""
    try:
        return os.lstat(path).st_size != size
    except OSError as error:
        return isinstance(error, FileNotFoundError)


def _is_of_the_dead(name: str) -> bool:
    """Return whether a file is an unfinished output, .JOB.TASK.OUTPUT.PROCESS, whose process is gone."""
    pid = name.rpartition(".")[2]
    if name.count(".") != OUTPUT_DOTS or not pid.isdecimal() or len(pid) > _PID_DIGITS_MAX:
        return False
    try:
        os.kill(int(pid), 0)
    except ProcessLookupError:
        return True
    except OSError:
        pass  # somebody else's
    return False


def _sync_gently(path: Path) -> int:
    """Bring a file onto the disk in steps; return when it was modified, in ns."""
    descriptor = open_no_link(path, os.O_RDONLY)
    try:
        status = os.fstat(descriptor)
        if status.st_size > STEP_SIZE:
            _sync_steps(path, status.st_size)
        full_fsync(descriptor)
    finally:
        os.close(descriptor)
    return status.st_mtime_ns


def _sync_steps(path: Path, file_size: int) -> None:
    with _OPENING:
        descriptor = _open_writable(path)
    try:
        for start in range(0, file_size, STEP_SIZE):
            began_s = time.monotonic()
            size = min(STEP_SIZE, file_size - start)
            with contextlib.suppress(OSError), mmap.mmap(descriptor, size, offset=start) as view:
                view.flush()  # syncs this range; where files cannot be mapped, the last sync does it all
            time.sleep(REST_SHARE * (time.monotonic() - began_s))  # in a thread of its own
    finally:
        os.close(descriptor)


def _open_writable(path: Path) -> int:
    """Return a descriptor that may be mapped for writing, although objects are read-only files."""
    looking = open_no_link(path, os.O_RDONLY)
    mode = os.fstat(looking).st_mode & 0o777
    try:
        if not mode & 0o200:
            os.fchmod(looking, mode | 0o200)
        return open_no_link(path, os.O_RDWR)
    finally:
        if not mode & 0o200:
            os.fchmod(looking, mode)
        os.close(looking)
