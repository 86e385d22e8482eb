"""The files of a task whose submitter decides whether they count."""

from __future__ import annotations

import contextlib
import errno
import os
import pickle
import shutil
import stat
import tempfile
import threading
import time
from collections.abc import Container, Iterator
from contextvars import ContextVar
from pathlib import Path
from typing import IO, Final, final

from swarm.exec.isolation.open_in_children import open_in_children
from swarm.formats.file_names import IS_WINDOWS, allowed_name
from swarm.trees.attributes import inherit_attributes
from swarm.trees.descriptors import inode_of, open_inodes, reading
from swarm.trees.hard_links import try_link
from swarm.trees.originals import (
    APPENDED,
    CLAIMED,
    DELETED,
    NEW_MODE,
    Original,
    as_overwritten,
    digest_and_size,
)
from swarm.trees.staging import Staged, naming
from swarm.trees.walk import Entry
from swarm.trees.writer import TreeWriter, append_once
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
            if entry and entry.is_file and entry.status.st_size == (root / name).stat().st_size:
                with entry.path.open("rb") as staged, reading(root / name) as present:
                    if digest_and_size(staged) == digest_and_size(present):
                        del self._entries[name]
                        self._originals.pop(name, None)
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
        staged = Staged(root, [Path(tempfile.gettempdir()), root.parent])
        staged.originals, count = pickle.load(file)
        for _ in range(count):
            name, mode, mtime, size = pickle.load(file)
            pieces = (file.read(min(size - at, _PIECE_BYTES)) for at in range(0, size, _PIECE_BYTES))
            staged.add(name, mode, pieces, mtime)
        self.hold(staged)

    def discard(self) -> None:
        """Remove the staged files; harmless at any time."""
        with self._lock:
            self.is_discarded, self._entries, self._originals = True, {}, {}
            if self._staged is not None:
                self._staged.discard()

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
            root = workspace.top
            try:
                for name in self.names():
                    self._check(root, name, name in unconditional)
                self._check_space(root)
                self._check_closed(root)
                own = [
                    one for one in self._entries if not (self._is(one, APPENDED) and (root / one).exists())
                ]
                rest = self._claim(root, unconditional)
            except OSError as error:
                raise Refused(f"its files cannot be saved: {error}") from None
            try:
                self._apply(root, rest)
            finally:
                workspace.note_returned(own)
                self.discard()

    def _is(self, name: str, change: int) -> bool:
        return name in self._originals and self._originals[name].change == change

    def _check(self, root: Path, name: str, is_unconditional: bool) -> None:
        path, entry, original = root / name, self._entries.get(name), self._originals.get(name)
        is_there, is_folder = os.path.lexists(path), path.is_dir() and not path.is_symlink()
        if entry is not None and entry.is_folder and original is None:
            is_valid = not is_there or (is_unconditional and path.is_dir())
            if is_there and is_valid:
                return
        elif entry is not None and entry.is_folder and original == NEW_MODE:
            is_valid = is_folder
        elif is_folder:
            inside = [f"{name}/{one.name}" for one in path.iterdir()]
            is_valid = self._is(name, DELETED) and all([self._is(one, DELETED) for one in inside])
        elif path.is_symlink():
            is_valid = self._is(name, DELETED)
        elif is_unconditional:
            is_valid = not is_there or path.is_file()
        else:
            is_valid = original.is_at(path) if original and not self._is(name, APPENDED) else not is_there
        if not is_valid:
            raise _outdated(name)
        is_barred = any([one.exists() and not os.access(one, os.W_OK) for one in (path, path.parent)])
        if is_barred or (IS_WINDOWS and allowed_name(path.name) != path.name):
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), name)
        if entry is not None and not self._is(name, APPENDED) and path.is_file() and path.stat().st_nlink > 1:
            raise Refused(f"it writes {name!r}, which is a hard link")

    def _check_closed(self, root: Path) -> None:
        """A file is replaced by renaming, so whoever has it open would keep the old one."""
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

    def _claim(self, root: Path, unconditional: Container[str]) -> list[Entry]:
        """Make the folders, and the files that no other process may make first; return the other entries."""
        rest: list[Entry] = []
        retyped = tuple([f"{name}/" for name in self._entries if self._is(name, DELETED)])
        with contextlib.ExitStack() as undo:
            for name, entry in self._entries.items():
                path, is_new = root / name, name not in self._originals or self._is(name, APPENDED)
                try:
                    if f"{name}/".startswith(retyped) or self._originals.get(name) == NEW_MODE:
                        rest.append(entry)
                    elif entry.is_folder:
                        path.mkdir(entry.status.st_mode & 0o777 | stat.S_IRWXU)
                        undo.callback(_remove_if_empty, path)
                    elif entry.is_file and is_new and name not in unconditional:
                        _create(entry.path, path)
                        undo.callback(path.unlink)
                    else:
                        rest.append(entry)
                except FileExistsError:
                    if name not in unconditional:
                        raise _outdated(name) from None
            undo.pop_all()
        return rest

    def _apply(self, root: Path, entries: list[Entry]) -> None:
        writer = TreeWriter(root)
        deleted = sorted([name for name in self._originals if self._is(name, DELETED)], reverse=True)
        for entry in entries:
            try:
                if self._is(entry.name, DELETED):  # it takes the place of another kind of file
                    for name in [one for one in deleted if f"{one}/".startswith(f"{entry.name}/")]:
                        _remove(root / name)
                        deleted.remove(name)
                if entry.is_folder:
                    writer.folder(
                        entry.name, entry.status.st_mode & 0o777, self._originals.get(entry.name) == NEW_MODE
                    )
                elif self._is(entry.name, APPENDED):
                    (root / entry.name).touch(entry.status.st_mode & 0o777)
                    append_once(entry.path, 0, root / entry.name, lambda: None)
                else:
                    writer.put(entry.path, entry.name)
            except OSError as error:
                raise naming(error, root / entry.name) from None
        for name in deleted:
            _remove(root / name)


def _outdated(name: str) -> Outdated:
    return Outdated(f"it uses {name!r}, which changes while it runs")


def _create(staged: Path, target: Path) -> None:
    """Give a file a name; FileExistsError if that is taken."""
    inherit_attributes(staged, target)
    if try_link(staged, target):
        staged.unlink()
    else:
        target.touch(exist_ok=False)
        shutil.move(staged, target)


def _remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        path.rmdir()
    else:
        path.unlink(missing_ok=True)


def _remove_if_empty(folder: Path) -> None:
    with contextlib.suppress(OSError):
        folder.rmdir()
