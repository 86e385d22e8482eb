"""The files of a task whose submitter decides whether they count."""

from __future__ import annotations

import contextlib
import errno
import os
import pickle
import shutil
import tempfile
import threading
import time
from collections.abc import Container, Iterator
from contextvars import ContextVar
from pathlib import Path
from typing import IO, Final, final

from swarm.client.console.stderr import say_line
from swarm.exec.isolation.open_in_children import open_in_children
from swarm.formats.file_names import IS_WINDOWS, allowed_name
from swarm.home.directory import known_home
from swarm.results.sources import Conflict, SaveRules, Source
from swarm.results.staging import Staged, StagingArea
from swarm.trees.changes import nanoseconds
from swarm.trees.descriptors import inode_of, open_inodes
from swarm.trees.originals import (
    APPENDED,
    CLAIMED,
    Original,
    as_overwritten,
)
from swarm.trees.walk import Entry
from swarm.trees.writer import is_equal
from swarm.workspace.errors import Outdated, Refused
from swarm.workspace.packs import CHUNK_BYTES_MIN, FIXED_CHUNK_BYTES
from swarm.workspace.project import Workspace

_PIECE_BYTES: Final = 1024 * 1024
_FRESH_S: Final = 600.0
"""A staged file with another time was dated by its task."""
holder: Final[ContextVar[HeldWrites | None]] = ContextVar("holder", default=None)


@contextlib.contextmanager
def holding_writes() -> Iterator[HeldWrites]:
    """Keep the files of the one task that the block submits staged when its future ends."""
    token = holder.set(writes := HeldWrites())
    try:
        yield writes
    finally:
        holder.reset(token)


@final
class HeldWrites:
    """What a task has written, once its future has a result; safe in any thread.

    Attributes:
        is_discarded: whether they are gone, or will be dropped when they arrive.
    """

    def __init__(self) -> None:
        self.is_discarded = False
        self._given_at = time.time()
        self._staged: Staged | None = None
        self._entries: dict[str, Entry] = {}
        self._originals: dict[str, Original] = {}
        self._lock = threading.RLock()

    def hold(self, staged: Staged) -> None:
        """Take over what has arrived; ValueError if a link leads out of the folder."""
        with self._lock:
            self._staged, self._entries = staged, {one.name: one for one in staged.entries()}
            originals = as_overwritten(staged.originals)
            self._originals = {name: one for name, one in originals.items() if one.change != CLAIMED}
            staged.originals = self._originals
            if self.is_discarded:
                self.discard()

    def files(self) -> dict[str, tuple[Path, bool]]:
        """Return by name where each regular file is staged, and whether that has only appended bytes."""
        with self._lock:
            return {
                name: (one.path, self._is(name, APPENDED))
                for name, one in self._entries.items()
                if one.is_file
            }

    def names(self) -> set[str]:
        """Return all that the task has made, changed or deleted."""
        return {*self._entries, *self._originals}

    def removed(self) -> set[str]:
        """Return what the task has deleted without a replacement."""
        with self._lock:
            return self._originals.keys() - self._entries.keys()

    def displaced(self, root: Path) -> list[str]:
        """Return the files below a folder that a commit would now replace or delete."""
        with self._lock:
            return sorted(
                [one for one in self.names() if not self._is(one, APPENDED) and (root / one).is_file()]
            )

    def is_as_found(self, root: Path, name: str) -> bool | None:
        """Return whether a file below a folder is the version that the task had, None if it had none."""
        original = self._originals.get(name)
        return None if original is None else original.is_at(root / name)

    def drop_if_equal(self, root: Path, name: str) -> bool:
        """Leave out a file if the one below a folder has its content already; return whether it has."""
        with self._lock, contextlib.suppress(OSError):
            entry = self._entries.get(name)
            if self._staged and entry and entry.is_file and is_equal(entry.path, root / name):
                del self._entries[name]
                self._staged.leave_out(name)
                return True
        return False

    def dump(self, file: IO[bytes]) -> list[range]:
        """Write a copy for :meth:`load`, and return where its chunks are; Outdated if they were discarded."""
        chunks: list[range] = []
        with self._lock:
            if self.is_discarded:
                raise Outdated("its files were discarded")
            pickle.dump((self._originals, len(self._entries)), file)
            for one in sorted(self._entries.values(), key=lambda one: one.status.st_mtime):
                mtime = one.status.st_mtime * (abs(time.time() - one.status.st_mtime) > _FRESH_S)
                goal = os.fsencode(one.path.readlink()) if one.is_link else b""
                size = one.status.st_size if one.is_file else len(goal)
                file.write(pickle.dumps((one.name, one.status.st_mode, mtime, size)) + goal)
                if one.is_file:
                    whole = range(file.tell(), file.tell() + size)
                    chunks += [whole[at : at + FIXED_CHUNK_BYTES] for at in range(0, size, FIXED_CHUNK_BYTES)]
                    with one.path.open("rb") as source:
                        shutil.copyfileobj(source, file)
        return [one for one in chunks if len(one) >= CHUNK_BYTES_MIN]

    def load(self, file: IO[bytes], root: Path) -> None:
        """Stage such a copy for a task's workspace at `root`; raises OSError and ValueError."""
        staged = Staged(StagingArea(root, [Path(tempfile.gettempdir()), root.parent]))
        staged.originals, count = pickle.load(file)
        for _ in range(count):
            name, mode, mtime, size = pickle.load(file)
            pieces = (file.read(min(size - at, _PIECE_BYTES)) for at in range(0, size, _PIECE_BYTES))
            staged.add(name, mode, pieces, nanoseconds(mtime))
        self.hold(staged)

    def discard(self) -> None:
        """Remove the staged files; harmless at any time."""
        with self._lock:
            self.is_discarded, self._entries, self._originals = True, {}, {}
            if self._staged is not None:
                self._staged.area.discard()

    def commit(self, workspace: Workspace, unconditional: Container[str]) -> None:
        """Put the files in place. Each name must be as the task found it, unless it is `unconditional`.

        Raises:
            Outdated: one is not. Nothing has changed.
            Refused: the disk lacks the space or forbids a change, or a file is open. Nothing has changed.
            OSError: only some files may be saved.
        """
        with self._lock:
            if self.is_discarded:
                raise Outdated("its files were discarded")
            if not self.names():
                return
            assert self._staged is not None, "it has names"
            from swarm.results.saver import Saver  # it loads SQLite

            root = workspace.top

            def is_forced(name: str) -> bool:
                return name in unconditional and (not (root / name).is_symlink() or (root / name).is_dir())

            try:
                for name in self.names():
                    self._check(root, name)
                self._check_space(root)
                self._check_closed(root)
            except OSError as error:
                raise Refused(f"its files cannot be saved: {error}") from None
            own = [one for one in self._entries if not (self._is(one, APPENDED) and (root / one).exists())]
            saver = Saver(root, say_line, SaveRules(is_strict=True), known_home())
            try:
                saver.save([Source(self._staged, "call", "", given_at=self._given_at, is_forced=is_forced)])
            except Conflict as conflict:
                own = []
                if conflict.is_in_use:
                    raise Refused(f"it replaces or deletes {conflict.name!r}, which is open") from None
                raise Outdated(f"it uses {conflict.name!r}, which changes while it runs") from None
            finally:
                workspace.note_returned(own)
            self.discard()

    def _is(self, name: str, change: int) -> bool:
        return name in self._originals and self._originals[name].change == change

    def _check(self, root: Path, name: str) -> None:
        """Refuse what a local call would do otherwise than by a rename."""
        path = root / name
        if name in self._entries and self._entries[name].is_folder and path.is_dir():
            return
        is_barred = any([one.exists() and not os.access(one, os.W_OK) for one in (path, path.parent)])
        if is_barred or (IS_WINDOWS and allowed_name(path.name) != path.name):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), name)
        is_whole = name in self._entries and not self._is(name, APPENDED)
        if is_whole and path.is_file() and path.lstat().st_nlink > 1:
            raise Refused(f"it writes {name!r}, which is a hard link")

    def _check_closed(self, root: Path) -> None:
        """A file is replaced by renaming, so a reader in the program would keep the old one."""
        if names := self.displaced(root):
            held = open_inodes() | open_in_children([root / name for name in names])
            for name in names:
                if inode_of((root / name).stat()) in held:
                    raise Refused(f"it replaces or deletes {name!r}, which the program has open")

    def _check_space(self, root: Path) -> None:
        """Staging has taken the space for all but appends, which are copied."""
        parts = [one for one in self._entries.values() if self._is(one.name, APPENDED)]
        size = sum([one.status.st_size for one in parts])
        for part in parts:
            if (root / part.name).exists() and shutil.disk_usage(part.path.parent).free < size:
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), part.name)
