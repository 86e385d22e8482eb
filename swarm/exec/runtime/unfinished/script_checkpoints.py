"""The checkpoints of a script: its state file or folder, with everything else that it has written.

A script that resumes skips work, so the files of that work must return with the state. They are copied while
the script stands still. The files of later calls of its pools must not be among them, since those calls take
effect again: a state is saved before the next commit of a call, or not at all.
"""

from __future__ import annotations

import contextlib
import io
import os
import select
import shutil
import signal
import socket
import stat
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final, final

from swarm.exec.ipc.cached_files import RESUMABLE
from swarm.exec.ipc.script_checkpoints import BEGIN, LINE_VARIABLE, checkpoint_files
from swarm.exec.isolation.freezing import signal_trees
from swarm.exec.isolation.usage import children_of, process_tree
from swarm.exec.runtime import progress_reporting
from swarm.exec.runtime.checkpointing import POLL_S, current_saving, given_checkpoint
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.unfinished import stopping
from swarm.exec.runtime.unfinished.task_files import TaskFiles
from swarm.exec.runtime.workspace.open_files import has_proc, open_in
from swarm.trees.changes import Version, version_of
from swarm.trees.layout import from_result_name
from swarm.trees.snapshots import SnapshotReader, pack_snapshot
from swarm.trees.writer import TreeWriter, drafted
from swarm.wire.live import WARNING
from swarm.wire.task_checkpoints import CHECKPOINT_SIZE_MAX
from swarm.workspace.folder_orders import ORDERS

_RAW_BYTES_MAX: Final = 16 * CHECKPOINT_SIZE_MAX
_SQLITE_HEADER: Final = b"SQLite format 3\0"
_PAUSE_FACTOR: Final = 20
"""The script runs at least so many times as long as it stands still."""


@final
class ScriptCheckpoints:
    """Restores the last checkpoint of a script, and saves the next ones.

    Args:
        folder, path: where the script runs, and where its state is.
        files: what it writes.
        inherited: the last checkpoint of the job that this one retries, b"" for none.

    Attributes:
        line, variables: the socket and the variables that the script inherits.
    """

    def __init__(self, folder: Path, path: Path, files: TaskFiles, inherited: bytes) -> None:
        self._path, self._files, self._saving = path, files, current_saving()
        self._data = given_checkpoint() or inherited
        if self._data:
            _restore(self._data, folder)
        self._own, self.line = socket.socketpair()
        self.variables = {LINE_VARIABLE: f"{self.line.fileno()}:{os.fstat(self.line.fileno()).st_ino}"}
        self._helpers, self._lock = children_of(os.getpid()), threading.Lock()
        self._settled = self._seen = self._version()  # the former is saved, or can be no more
        self._is_committing = self._was_cut = self._has_warned = False
        self._due_at = 0.0
        files.around_stop = self._around_stop

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Run the script in this block. If it fails, its last checkpoint stays for `swarm retry`."""
        thread = threading.Thread(target=self._run, daemon=True, name="swarm-checkpoint")
        thread.start()
        try:
            with self._own, self.line:
                try:
                    yield
                finally:
                    self.line.shutdown(socket.SHUT_WR)
                    thread.join()
        except AttemptFailed as error:
            status = error.failure.status  # what another signal has interrupted may be half written
            is_whole = status.isdecimal() or (stopping.is_requested[0] and status == "SIGINT")
            if is_whole and not (self._is_committing or self._was_cut) and self._is_new():
                self._save()
            self._files.leave_bytes(self._data, RESUMABLE)
            raise

    def _run(self) -> None:
        arrived, look_at = select.poll(), 0.0
        arrived.register(self._own, select.POLLIN)
        while (word := self._own.recv(1) if arrived.poll(POLL_S * 1000) else None) != b"":
            with self._lock:
                self._is_committing &= word is None
                if word == BEGIN:
                    if self._is_due():
                        self._save_if_whole(may_wait=True)
                    self._settled, self._is_committing = self._version(), True
                    self._own.send(BEGIN)
                elif not self._is_committing and time.monotonic() >= look_at:
                    if self._is_due():
                        self._save_if_whole(may_wait=False)
                    self._seen, look_at = self._version(), time.monotonic() + POLL_S

    def _version(self) -> dict[Path, Version]:
        return {path: version_of(status) for path, status in checkpoint_files(self._path).items()}

    def _is_new(self) -> bool:
        version = self._version()
        return version != self._settled and any([size for _, size, _ in version.values()])

    def _is_due(self) -> bool:
        is_time = self._saving.is_due() and time.monotonic() >= self._due_at
        return is_time and not stopping.is_requested[0] and self._is_new()

    def _needs_quiet(self) -> bool:
        """Return whether only a pause in its changes shows that the state is whole."""
        return not self._is_database() and (self._path.is_dir() or not has_proc() or self._is_open())

    def _is_database(self) -> bool:
        """SQLite recovers from a copy at any moment, since its journal is among the written files."""
        with contextlib.suppress(OSError), self._path.open("rb") as file:
            return file.read(len(_SQLITE_HEADER)) == _SQLITE_HEADER
        return False

    def _is_open(self) -> bool:
        """Return whether the script has the state open to write, other than to append."""
        held = open_in({*process_tree(os.getpid())[1:]}.difference(self._helpers), {})
        files = checkpoint_files(self._path).values()
        return not all([held.get((one.st_dev, one.st_ino), True) for one in files])

    def _save_if_whole(self, may_wait: bool) -> None:
        if may_wait and self._needs_quiet():
            self._seen = self._version()
            time.sleep(POLL_S)
        began = time.monotonic()
        with self._frozen():
            if self._version() == self._seen or not self._needs_quiet():
                self._save()
                self._due_at = began + _PAUSE_FACTOR * (time.monotonic() - began)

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
        version, packed = self._version(), io.BytesIO()
        try:
            with self._files.written() as files:
                sizes = {name: one.status.st_size for name, one in files.items() if one is not None}
                fits = sum(sizes.values()) <= _RAW_BYTES_MAX
                if fits and (pack_snapshot(packed, files, {}, compresses=True) or version != self._version()):
                    return
        except (AttemptFailed, OSError) as error:
            self._warn(error.failure.message if isinstance(error, AttemptFailed) else str(error))
            return
        self._settled = version
        if fits and packed.tell() <= CHECKPOINT_SIZE_MAX:
            self._data = packed.getvalue()
            self._saving.send(self._data)
        else:
            self._warn(
                f"with the other files that the script wrote it exceeds {CHECKPOINT_SIZE_MAX >> 20} MiB "
                f"(the largest is {max(sizes, key=sizes.__getitem__)!r}); write temporary files to $TMPDIR"
            )

    def _warn(self, why: str) -> None:
        if not self._has_warned:
            self._has_warned, name = True, self._path.name
            text = f"the checkpoint {name!r} is not saved, so a new attempt would repeat work: {why}"
            progress_reporting.note(WARNING + text)


def _restore(data: bytes, folder: Path) -> None:
    top = next((one for one in folder.parents if (one.parent / ORDERS).is_dir()), folder)  # of a workspace
    writer = TreeWriter(top)
    for given, mode, is_tail, pieces in SnapshotReader(io.BytesIO(data)):
        name = given if top == folder else os.path.relpath(folder / from_result_name(given), top)
        place = writer.place(name)
        is_same = place.exists() and (place.lstat().st_mode, place.lstat().st_nlink) == (mode, 1)
        if is_tail or (is_same and stat.S_ISREG(mode) and mode & stat.S_IWUSR):  # an append stays one
            with place.open("ab" if is_tail else "wb") as file:
                file.writelines(pieces)
            continue
        if place.is_symlink() or place.is_file():
            place.unlink()
        elif place.is_dir() and not stat.S_ISDIR(mode):
            shutil.rmtree(place)
        if stat.S_ISDIR(mode):
            writer.folder(name)
        elif mode:
            with drafted(place, mode, pieces) as draft:
                draft.replace(place)
