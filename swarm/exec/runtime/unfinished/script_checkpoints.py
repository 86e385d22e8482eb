"""The checkpoints of a script: its state file or folder, with all else that it has written and printed.

A script that resumes skips work, so the files of that work must return with the state. They are copied while
the script stands still. The files of later calls of its pools must not be among them, since those calls take
effect again: a state is saved before the next commit of a call, or not at all.
"""

from __future__ import annotations

import contextlib
import math
import os
import select
import shutil
import signal
import socket
import stat
import threading
import time
import zlib
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, Final, final

from swarm.exec.ipc.cached_files import RESUMABLE
from swarm.exec.ipc.script_checkpoints import (
    BEGIN,
    LINE_VARIABLE,
    LOAD,
    STATE_LINE_VARIABLE,
    checkpoint_files,
)
from swarm.exec.isolation.freezing import signal_trees
from swarm.exec.isolation.usage import children_of, descendants_of
from swarm.exec.runtime import progress_reporting
from swarm.exec.runtime.checkpointing import INTERVAL_MIN_S, POLL_S, given_checkpoint
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.unfinished import stopping
from swarm.exec.runtime.unfinished.snapshot_writer import CHUNK_BYTES, FileChanged
from swarm.exec.runtime.unfinished.state_writes import StateWrites, buffering_among
from swarm.exec.runtime.unfinished.task_files import INTERVAL_S, PAUSE_FACTOR, TaskFiles
from swarm.exec.runtime.unfinished.task_snapshots import Budget, mapped_in
from swarm.exec.runtime.workspace.open_files import has_proc, open_in
from swarm.serialization.folders.snapshots import SavedFile, files_of_zip
from swarm.trees.changes import Version, version_of
from swarm.trees.layout import from_result_name
from swarm.trees.writer import TreeWriter, drafted
from swarm.wire.live import WARNING
from swarm.wire.messages import ENCODING_RAW, ENCODING_SNAPSHOT
from swarm.wire.snapshots import MAGIC, Head
from swarm.workspace.folder_orders import ORDERS
from swarm.workspace.paths import scratch_of

_SQLITE_HEADER: Final = b"SQLite format 3\0"
_FROZEN_BURST_S: Final = 10.0
"""For so long the script may stand still before `PAUSE_FACTOR` applies."""
_DISK_BYTES_S: Final = 10e6
"""Of an SD card. The time to store new files at this rate is not counted: the result would take it anyway."""
_AGE_MIN_S: Final = 0.1
"""Of a state that is saved, so that a line or row which follows it at once is saved with it."""
_INTERVAL_SHARE: Final = 0.01
"""Between two checkpoints lies this share of the attempt's age, from `INTERVAL_MIN_S` to `INTERVAL_S`."""


@final
class ScriptCheckpoints:
    """Restores the last checkpoint of a script, and saves the next ones.

    Args:
        folder, path: where the script runs, and where its state is.
        files: what it writes.
        inherited: the last checkpoint of the job that this one retries, b"" for none.
        is_command: it may be a shell, which opens the state anew for each line that it writes.

    Attributes:
        lines, variables: the sockets and the variables that the script inherits.
    """

    def __init__(
        self, folder: Path, path: Path, files: TaskFiles, inherited: bytes, is_command: bool = False
    ) -> None:
        self._path, self._files, self._snapshots, self._is_command = path, files, files.snapshots, is_command
        self._data = given_checkpoint() or inherited
        saved = self._resume(folder) if self._data else {}
        self._mapped: set[int] = set()
        self._writes = StateWrites(files.stdout, self._filled_version, saved)
        self._note, self._is_placed = self._writes.note(), True
        (self._own, line), (self._own_state, state_line) = socket.socketpair(), socket.socketpair()
        self.lines = [line, state_line]
        self.variables = {
            name: f"{one.fileno()}:{os.fstat(one.fileno()).st_ino}"
            for name, one in ((LINE_VARIABLE, line), (STATE_LINE_VARIABLE, state_line))
        }
        self._helpers, self._lock = children_of(os.getpid()), threading.Lock()
        self._settled = self._seen = self._version()  # the former is saved, or can be no more
        self._is_committing = self._was_cut = self._has_warned = False
        self._began_at, self._age_min_s = time.monotonic(), _AGE_MIN_S
        self._saved_at = self._overdue_at = self._began_at - INTERVAL_MIN_S
        self._frozen_time = Budget(_FROZEN_BURST_S, 1 / PAUSE_FACTOR)
        files.around_stop, files.due_at = self._around_stop, math.inf
        if self._data and not given_checkpoint():  # only a cache has it so far
            self._save()
        if files.stdout.is_kept:
            files.stdout.take = self._writes.take
            self._writes.begin()
            self._snapshots.reread_stdout()

    def _resume(self, folder: Path) -> dict[str, Any]:
        """Restore the checkpoint, and return its note for `StateWrites`."""
        if not self._data.startswith(MAGIC):
            _restore(files_of_zip(self._data), folder)
        elif snapshot := self._snapshots.resume(self._data, is_cached=not given_checkpoint()):
            _restore([(one, snapshot.content(one)) for one in snapshot.files], folder)
            return dict(snapshot.note["writes"])
        else:
            self._data = b""
            progress_reporting.tell_stderr(
                f"{WARNING}starting afresh, as no node in reach has all of the checkpoint"
            )
        return {}

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Run the script in this block. If it fails, its last checkpoint stays for `swarm retry`."""
        threads = [
            threading.Thread(target=one, daemon=True, name="swarm-checkpoint")
            for one in (self._run, self._follow_state)
        ]
        for thread in threads:
            thread.start()
        try:
            with self._own, self._own_state, self.lines[0], self.lines[1]:
                try:
                    yield
                finally:
                    for line, thread in zip(self.lines, threads, strict=True):
                        line.shutdown(socket.SHUT_WR)
                        thread.join()
                    if self._files.stdout.pipe is not None:  # else it has not started
                        self._files.stdout.drain(self._finish_output)
        except AttemptFailed as error:
            status = error.failure.status  # what another signal has interrupted may be half written
            is_whole = status.isdecimal() or (stopping.is_requested() and status == "SIGINT")
            if (
                is_whole
                and not (self._is_committing or self._was_cut)
                and self._is_new()
                and self._files.stdout.drain(self._take_note)
            ):
                self._save()
            encoding = ENCODING_SNAPSHOT if self._data.startswith(MAGIC) else ENCODING_RAW
            self._files.leave_bytes(self._data, RESUMABLE, encoding)
            raise

    def _finish_output(self) -> None:
        self._files.stdout.doubt, self._writes.buffering = self._writes.finish(), ""

    def _follow_state(self) -> None:
        while word := self._own_state.recv(1):
            self._files.stdout.drain(self._writes.on_load if word == LOAD else self._writes.on_write)
            self._own_state.send(word)

    def _run(self) -> None:
        arrived, look_at = select.poll(), 0.0
        arrived.register(self._own, select.POLLIN)
        while (word := self._own.recv(1) if arrived.poll(POLL_S * 1000) else None) != b"":
            with self._lock:
                self._is_committing &= word is None
                if word == BEGIN:
                    self._note_mappings()  # else a state that is settled here would later seem new
                    if self._is_due():
                        self._save_if_whole(may_wait=True, has_gone_on=True)
                    self._settled, self._is_committing = self._version(), True
                    self._own.send(BEGIN)
                elif not self._is_committing and time.monotonic() >= look_at:
                    look_at = self._look()

    def _look(self) -> float:
        """Save the state if that is due; return when to look again.

        What the script has appended or printed since writing its state would repeat. So one that was written
        during a pause gives way to the next, unless none comes for as long again.
        """
        began_s = time.thread_time()
        self._note_mappings()
        with self._files.stdout.reading:
            self._writes.look()
        version, now = self._version(), time.monotonic()
        pause_s = max(POLL_S, PAUSE_FACTOR * (time.thread_time() - began_s))
        if not self._is_time():
            self._overdue_at = 2 * now - self._saved_at
        elif version != self._seen:
            self._overdue_at = 0.0
        if now >= self._overdue_at and self._is_due():
            self._save_if_whole(may_wait=bool(self._mapped))
        self._seen = self._version()
        return time.monotonic() + pause_s

    def _note_mappings(self) -> None:
        inodes = {one.st_ino for one in checkpoint_files(self._path).values()}
        if inodes - self._mapped:
            self._mapped |= mapped_in(descendants_of(os.getpid()))
        self._mapped &= inodes

    def _version(self) -> dict[Path, Version]:
        """A write through a memory map may leave the time as it is, so a checksum takes its place."""
        return {
            path: (one.st_ino, one.st_size, _checksum(path))
            if one.st_ino in self._mapped
            else version_of(one)
            for path, one in checkpoint_files(self._path).items()
        }

    def _filled_version(self) -> dict[Path, Version]:
        """Opening a state may leave an empty file, which is no progress."""
        return {path: one for path, one in self._version().items() if one[1]}

    def _is_new(self) -> bool:
        version = self._version()
        return version != self._settled and any([size for _, size, _ in version.values()])

    def _is_time(self) -> bool:
        pause_s = min(max(_INTERVAL_SHARE * (self._saved_at - self._began_at), INTERVAL_MIN_S), INTERVAL_S)
        is_affordable = self._frozen_time.is_left() and self._snapshots.wear.is_left()
        return is_affordable and time.monotonic() >= self._saved_at + pause_s

    def _is_due(self) -> bool:
        return self._is_time() and not stopping.is_requested() and self._is_new()

    def _needs_quiet(self) -> bool:
        """Return whether only a pause in its changes shows that the state is whole."""
        is_unseen = self._is_command or bool(self._mapped) or self._path.is_dir() or not has_proc()
        return not self._is_database() and (is_unseen or self._is_open())

    def _is_database(self) -> bool:
        """SQLite recovers from a copy at any moment, since its journal is among the written files."""
        with contextlib.suppress(OSError), self._path.open("rb") as file:
            return file.read(len(_SQLITE_HEADER)) == _SQLITE_HEADER
        return False

    def _is_open(self) -> bool:
        """Return whether the script has the state open to write, other than to append."""
        held = open_in({*descendants_of(os.getpid())}.difference(self._helpers), {})
        files = checkpoint_files(self._path).values()
        return not all([held.get((one.st_dev, one.st_ino), True) for one in files])

    def _save_if_whole(self, may_wait: bool, has_gone_on: bool = False) -> None:
        if may_wait and self._needs_quiet():
            self._seen = self._version()
            time.sleep(POLL_S)
        with self._snapshots.lock, self._frozen():
            began, size = time.monotonic(), self._saved_bytes()
            is_whole = self._version() == self._seen or not self._needs_quiet()
            if is_whole and (has_gone_on or self._has_aged()) and self._has_all_output():
                self._save()
                self._saved_at, self._age_min_s = time.monotonic(), _AGE_MIN_S
        growth_s = max(self._saved_bytes() - size, 0) / _DISK_BYTES_S
        self._frozen_time.spend(max(time.monotonic() - began - growth_s, 0.0))

    def _has_all_output(self) -> bool:
        """Read the rest of what the stopped script has printed; return whether it fits the present state."""
        if self._is_command:
            pids = [one for one in descendants_of(os.getpid()) if one not in self._helpers]
            self._writes.buffering = buffering_among(pids) if has_proc() else "the command"
        return self._files.stdout.drain(self._take_note) and self._is_placed

    def _take_note(self) -> None:
        self._writes.look()
        self._note, self._is_placed = self._writes.note(), not self._writes.is_writing()

    def _has_aged(self) -> bool:
        """Return whether the state is old enough; half as much does next time, since some never rest."""
        age_min_s, self._age_min_s = self._age_min_s, self._age_min_s / 2
        return all(
            [abs(time.time() - one.st_ctime) >= age_min_s for one in checkpoint_files(self._path).values()]
        )

    def _saved_bytes(self) -> int:
        return Head(self._data).files_bytes if self._data.startswith(MAGIC) else 0

    @contextlib.contextmanager
    def _around_stop(self) -> Iterator[None]:
        with self._lock, self._frozen():
            self._was_cut = self._version() != self._seen and self._needs_quiet()
            yield

    @contextlib.contextmanager
    def _frozen(self) -> Iterator[None]:
        signal_trees([], signal.SIGSTOP, spared=self._helpers)
        try:
            yield
        finally:
            signal_trees([], signal.SIGCONT, spared=self._helpers)

    def _save(self) -> None:
        version = self._version()
        try:
            with self._files.written() as files:
                if version == self._version():  # a process may stop only after its system call
                    state = {name for name, one in files.items() if one and one.path in version}
                    self._data = self._snapshots.take(files, None, state, writes=self._note)
                    self._settled = version
        except FileChanged:
            pass  # likewise; the next look tries again
        except (AttemptFailed, OSError) as error:
            self._snapshots.wear.spend(sum([size for _, size, _ in version.values()]))
            self._warn(error.failure.message if isinstance(error, AttemptFailed) else str(error))

    def _warn(self, why: str) -> None:
        if not self._has_warned:
            self._has_warned, name = True, self._path.name
            text = f"the checkpoint {name!r} is not saved, so a new attempt would repeat work: {why}"
            progress_reporting.tell_stderr(WARNING + text)


def _checksum(path: Path) -> int:
    checksum = 0
    with contextlib.suppress(OSError), path.open("rb") as file:
        while data := file.read(CHUNK_BYTES):
            checksum = zlib.crc32(data, checksum)
    return checksum


def _restore(files: Iterable[tuple[SavedFile, Iterator[bytes]]], folder: Path) -> None:
    top = next((one for one in folder.parents if (scratch_of(one) / ORDERS).is_dir()), folder)
    writer = TreeWriter(top)
    for (given, mode, is_tail, _, mtime, _, _), pieces in files:
        name = given if top == folder else os.path.relpath(folder / from_result_name(given), top)
        place = writer.place(name)
        is_same = place.exists() and (place.lstat().st_mode, place.lstat().st_nlink) == (mode, 1)
        if is_tail or (is_same and stat.S_ISREG(mode) and mode & stat.S_IWUSR):  # an append stays one
            with place.open("ab" if is_tail else "wb") as file:
                file.writelines(pieces)
        else:
            _replace(writer, name, mode, pieces)
        if mtime and stat.S_ISREG(mode):
            os.utime(place, (mtime, mtime))


def _replace(writer: TreeWriter, name: str, mode: int, pieces: Iterator[bytes]) -> None:
    place = writer.place(name)
    if place.is_symlink() or place.is_file():
        place.unlink()
    elif place.is_dir() and not stat.S_ISDIR(mode):
        shutil.rmtree(place)
    if stat.S_ISDIR(mode):
        writer.folder(name)
    elif mode:
        with drafted(place, mode, pieces) as draft:
            draft.replace(place)
