"""An executor's copy of a workspace. A file that has not arrived is a *placeholder*: sparse, of full size.

The tree is built once. After each task, what has changed is put back, and another version of the manifest
changes only what differs. Placeholders are known by their inodes, so they may be renamed and linked.

A *deferred* folder at the top is left empty until a task names it, so that nobody pays for unused files.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final, TypeAlias, final

from swarm.core.ids import DIGEST_SIZE
from swarm.trees.hard_links import try_link
from swarm.trees.originals import Original, digest_and_size
from swarm.wire.facts import digest_of
from swarm.workspace.errors import FileUnavailable
from swarm.workspace.folder_orders import FolderOrders
from swarm.workspace.inotify import FolderEvents
from swarm.workspace.manifest import (
    AHEAD,
    ON_DEMAND,
    ON_OPEN,
    UNASKED_BYTES_MAX,
    WITHHELD,
    Entry,
    smallest_first,
)
from swarm.workspace.secret_marks import mark_secret

if TYPE_CHECKING:
    from swarm.workspace.cache import ContentCache

Changes: TypeAlias = dict[str, os.stat_result | None]
"""What is at each name now, None for nothing; each folder comes before its content."""

LOCKED: Final = 0o200
"""The mode of a placeholder whose opens nobody sees."""
_FOLDER: Final = 0
_NOTHING: Final = Entry(0)
_PINS_MAX: Final = 64
_BYTECODE: Final = "__pycache__"


@final
class Tree:
    """See the module's text. Methods that need content raise FileUnavailable, and all raise OSError.

    Attributes:
        entries, content: of the present version.
        placeholders: the name in the manifest of each, by inode.
        is_locked: whether they are unreadable, because opens are not watched.
        sealed: the folders whose inside is unknown.
        twins: all names of each file that has several, by name; the first one gives the content.
        held: files that the executor keeps open from task to task; they are never replaced.
        unfillable: those of them that were placeholders when another version came.
        deferred: the folders that are still empty.
        on_fill: is told how many bytes a placeholder is about to take.
        folder_times: of the given folders that `take_changes` has last found with another time.
    """

    content: ContentCache

    def __init__(self, root: Path, events: FolderEvents) -> None:
        root.mkdir(parents=True, exist_ok=True)
        self.root: Final = os.path.realpath(root)
        self.entries: dict[str, Entry] = {}
        self.placeholders: Final[dict[int, str]] = {}
        self.is_locked = False
        self.sealed: set[str] = set()
        self.held: set[str] = set()
        self.unfillable: Final[set[str]] = set()
        self.twins: dict[str, list[str]] = {}
        self.folder_times: dict[str, int] = {}
        self.deferred: set[str] = set()
        self.on_fill: Callable[[int], object] = int
        self._may_defer = False
        self._events, self._device = events, -1
        self._signatures: dict[str, int] = {}
        self._folder_modes: dict[str, int] = {}
        self._digests: dict[str, bytes] = {}
        self._adopted: dict[str, Original | None] = {}
        self._unfinished: set[str] = set()
        self._inodes: dict[str, int] = {}  # of the last placeholder of each name
        self._pins: dict[int, int] = {}
        self._orders, self._reordered = FolderOrders(self.root), set[str]()
        events.watch(self.root, "")

    def defer(self, is_wanted: bool) -> None:
        """Let the first version have deferred folders. The caller has to see each path before its use."""
        self._may_defer = is_wanted

    def update(self, entries: dict[str, Entry], content: ContentCache) -> None:
        """Change to another version."""
        before, self.entries, self.content = self.entries, entries, content
        names = {name for name, entry in entries.items() if before.get(name) != entry}
        self._follow(before, names | (before.keys() - entries.keys()))
        if self.is_locked:
            self.lock()

    def change(self, changed: Mapping[str, Entry | None]) -> None:
        """Do :meth:`update` for some names only, and in place: `entries` must be the tree's own."""
        entries = self.entries
        names = {name for name, entry in changed.items() if entries.get(name) != entry}
        before = {name: entries.pop(name) for name in names if name in entries}
        entries.update({name: entry for name in sorted(names) if (entry := changed[name])})
        self._follow(before, names)
        if self.is_locked and any([self._inodes.get(name) in self.placeholders for name in names]):
            self.lock()

    def _follow(self, before: Mapping[str, Entry], names: set[str]) -> None:
        """Rebuild the names whose entries differ from earlier ones."""
        entries = self.entries
        pairs = {name: (before.get(name, _NOTHING), entries.get(name, _NOTHING)) for name in names}
        self._reordered |= {name for name, (old, new) in pairs.items() if new.mode and old.rank != new.rank}
        names = {name for name, (old, new) in pairs.items() if old[:-1] != new[:-1]}
        held = [name for name in names & self.held if name in entries]
        self.unfillable.update([name for name in held if name in self.placeholders.values()])
        self._unfinished |= self._with_twins(names)
        if any([old.inode or new.inode for old, new in pairs.values()]):
            self.twins = _twins_in(entries)
        if self._may_defer:
            self._may_defer = False
            self.deferred = set() if self.twins else _deferrable(entries)
        elif self.deferred:  # what changes is in use, and a link may lead anywhere
            has_links = self.twins or any(
                [stat.S_ISLNK(entries[one].mode) for one in names if one in entries]
            )
            tops = self.deferred if has_links else {name.partition("/")[0] for name in self._unfinished}
            self._unfinished |= self._take_deferred(tops)
        if self._rebuild(set(self._unfinished)):
            self._events.take()
        self._unfinished.clear()
        self._orders.update(entries, self._reordered)
        self._reordered.clear()

    def is_watched(self) -> bool:
        """Return whether inotify covers all its folders."""
        return self._events.is_complete

    def build_deferred(self, folders: Collection[str] | None = None) -> None:
        """Make what is in some deferred folders, by default in all. A task may be running."""
        if names := self._take_deferred(self.deferred if folders is None else folders):
            self._rebuild(names)

    def _take_deferred(self, folders: Collection[str]) -> set[str]:
        starts = tuple([f"{name}/" for name in self.deferred.intersection(folders)])
        self.deferred = self.deferred.difference(folders)
        return {name for name in self.entries if name.startswith(starts)} if starts else set()

    def restore(self, changes: Iterable[str]) -> None:
        """Put back what has changed, and what was adopted."""
        if self._rebuild({*changes, *self._adopted}):
            self._events.take()

    def adopt(self, changes: Changes, with_digests: bool = True, known: Mapping[str, bytes] = {}) -> None:
        """Let some changes count as given to the next task, such as inputs; `known` has digests by path."""
        for name, status in changes.items():
            path = f"{self.root}/{name}"
            if status is None:
                self._adopted[name] = None
                self._signatures.pop(name, None)
                continue
            self._adopted[name] = Original(b"", 0)  # only a file has a version
            if stat.S_ISREG(status.st_mode):
                self._adopted[name] = Original(b"", status.st_size, mtime_ns=status.st_mtime_ns)
            self._signatures[name] = _signature(status)
            if stat.S_ISDIR(status.st_mode):
                self._events.watch(path, name)
                self._folder_modes[name] = status.st_mode
            elif known.get(path) and stat.S_ISREG(status.st_mode):
                self._adopted[name] = Original(known[path], status.st_size, mtime_ns=status.st_mtime_ns)
            elif with_digests and stat.S_ISREG(status.st_mode) and not self.placeholder_at(path, status):
                with contextlib.suppress(PermissionError), open(path, "rb") as file:
                    self._adopted[name] = Original(
                        *digest_and_size(file, status.st_size), mtime_ns=status.st_mtime_ns
                    )

    def original(self, name: str) -> Original | None:
        """Return what the task was given at a name."""
        if name in self._adopted or name not in self.entries:
            return self._adopted.get(name)
        entry = self.entries[name]
        return Original(self._digests.get(name, b""), entry.size, mtime_ns=entry.mtime_ns)

    def has_inode(self, name: str, status: os.stat_result) -> bool:
        """Return whether a file is the one that the task was given at a name, and no replacement."""
        return self._signatures.get(name, 0) % 2**64 == status.st_ino

    # Placeholders

    def placeholder_at(self, path: str, status: os.stat_result) -> str:
        """Return the name of the file whose content is missing at a path, "" if none is."""
        name = self.placeholders.get(status.st_ino, "")
        if not name or status.st_dev != self._device or not stat.S_ISREG(status.st_mode):
            return ""
        with _opened(path, status) as descriptor:
            start = os.read(descriptor, min(self.entries[name].size, 4096))
        if not start or start.strip(b"\0"):  # the task has written it anew
            del self.placeholders[status.st_ino]
            return ""
        return name

    def fill(self, path: str, status: os.stat_result, data: bytes = b"") -> None:
        """Give the placeholder at a path its content, which may be at hand; what was appended to it stays."""
        name = self.placeholders[status.st_ino]
        recipe = digest_of(data) if data else self.content.recipe(name)
        chunks = iter([data]) if data else self.content.read(name, recipe)
        first = next(chunks)
        self.on_fill(-(-self.entries[name].size // status.st_blksize) * status.st_blksize)
        try:
            with _opened(path, status) as descriptor, open(descriptor, "r+b", closefd=False) as file:
                file.seek(len(first))
                file.writelines(chunks)
                file.seek(0)
                file.write(first)  # last, since it tells that this is no placeholder any more
                if status.st_size < self.entries[name].size:
                    file.truncate(status.st_size)
                file.flush()
                os.utime(descriptor, ns=(status.st_atime_ns, status.st_mtime_ns))
            if stat.S_IMODE(status.st_mode) == LOCKED:
                os.chmod(path, self.entries[name].mode & 0o777)
            self._sign_again(name, path, status)
        except FileNotFoundError:  # the process through which the path leads has died
            return
        del self.placeholders[status.st_ino]
        self._digests.update(dict.fromkeys(self.twins.get(name, [name]), recipe[:DIGEST_SIZE]))

    def copy_tail(self, name: str, status: os.stat_result, target: Path) -> None:
        """Copy what was appended to a placeholder into a new file."""
        with _opened(f"{self.root}/{name}", status) as descriptor, open(target, "wb") as copy:
            end = status.st_size
            offsets = range(self.entries[name].size, end, 1 << 20)
            copy.writelines(os.pread(descriptor, min(1 << 20, end - one), one) for one in offsets)

    def pin(self, path: str, status: os.stat_result) -> None:
        """Keep a new file from getting the inode of a placeholder that is about to be removed."""
        if len(self._pins) % _PINS_MAX == _PINS_MAX - 1:
            for inode in [inode for inode, pin in self._pins.items() if not os.fstat(pin).st_nlink]:
                self.placeholders.pop(inode, None)
                os.close(self._pins.pop(inode))
        is_own = status.st_ino in self.placeholders and status.st_dev == self._device
        if is_own and status.st_ino not in self._pins and hasattr(os, "O_PATH"):  # APFS reuses no inode
            self._pins[status.st_ino] = os.open(path, os.O_PATH)

    def lock(self) -> None:
        """Fill the smallest placeholders if the client is there, and make the others unreadable."""
        self.build_deferred()
        self.is_locked = True
        sizes = {name: one.size for name, one in self.entries.items() if one.state == ON_DEMAND}
        wanted = {*smallest_first(sizes, UNASKED_BYTES_MAX)}.intersection(self.placeholders.values())
        try:
            self.content.prefetch(sorted(wanted))
        except FileUnavailable:
            wanted.clear()
        if self.content.originals:
            sizes = {name: one.size for name, one in self.entries.items() if one.state in WITHHELD}
            wanted.update(smallest_first(sizes, UNASKED_BYTES_MAX))
        for name, status in self._walk(""):
            if origin := self.placeholder_at(path := f"{self.root}/{name}", status):
                with contextlib.suppress(FileUnavailable):
                    if origin in wanted:
                        self.fill(path, status)
                        continue
                os.chmod(path, LOCKED)
                self._sign_again(name, path, status)

    def _sign_again(self, name: str, path: str, before: os.stat_result) -> None:
        """Keep what this class has done to a file from counting as a task's change."""
        for one in self.twins.get(name, [name]):
            if self._signatures.get(one) == _signature(before):
                self._signatures[one] = _signature(os.stat(path))

    # Changes

    def take_changes(self) -> Changes:
        """Return what has changed since the last call. The caller restores or adopts it."""
        names, signatures = self._events.take(with_folder_modes=True), self._signatures
        if names is None or any([signatures.get(name) == _FOLDER for name in names]):
            self._note_times(self._folder_modes)
            return self.all_changes()
        self._note_times({name.rpartition("/")[0] for name in names})
        found: Changes = {}
        for name in sorted(names):
            status = _status(f"{self.root}/{name}")
            if signatures.get(name) != (status and _signature(status)) and _BYTECODE not in name:
                found[name] = status
                if status and stat.S_ISDIR(status.st_mode):
                    found.update(self._walk(name))
        has_links = any([one and stat.S_ISREG(one.st_mode) and one.st_nlink > 1 for one in found.values()])
        return self.all_changes() if has_links or found.keys() & self.twins.keys() else found

    def _note_times(self, folders: Iterable[str]) -> None:
        self.folder_times = {
            name: status.st_mtime_ns
            for name in folders
            if name in self.entries and (status := _status(f"{self.root}/{name}"))
            if stat.S_ISDIR(status.st_mode) and status.st_mtime_ns != self.entries[name].mtime_ns
        }

    def all_changes(self) -> Changes:
        """Return what differs from what the task was given, by a walk. The task may be running."""
        found: Changes = dict.fromkeys(self._signatures)
        os.makedirs(self.root, exist_ok=True)
        self._events.watch(self.root, "")
        for name, status in self._walk(""):
            found[name] = status
            if self._signatures.get(name) == _signature(status) and not self._has_new_mode(name, status):
                del found[name]
                if stat.S_ISDIR(status.st_mode) and name not in self.sealed:  # it may have been made anew
                    self._events.watch(f"{self.root}/{name}", name)
        return dict(sorted(found.items()))

    def _has_new_mode(self, name: str, status: os.stat_result) -> bool:
        """Return whether others' rights to a given folder have changed. Its owner always keeps all."""
        is_given = stat.S_ISDIR(status.st_mode) and name in self.entries and name not in self.sealed
        return is_given and bool((status.st_mode ^ self._folder_modes[name]) & 0o077)

    def _walk(self, top: str) -> Iterator[tuple[str, os.stat_result]]:
        waiting = [top]
        for folder in waiting:
            path = f"{self.root}/{folder}"
            try:
                if not os.access(path, os.R_OK | os.W_OK | os.X_OK):
                    os.chmod(path, os.stat(path).st_mode | 0o700)
                names = os.listdir(path)
            except (FileNotFoundError, NotADirectoryError):  # a running task has just removed it
                continue
            for last in sorted(names):
                if last != _BYTECODE and (status := _status(f"{path}/{last}")):
                    yield (name := f"{folder}/{last}" if folder else last), status
                    if stat.S_ISDIR(status.st_mode) and name not in self.sealed:
                        waiting.append(name)

    # Building

    def _with_twins(self, names: set[str]) -> set[str]:
        return names.union(
            *{self.twins[name][0]: self.twins[name] for name in names & self.twins.keys()}.values()
        )

    def _rebuild(self, names: set[str]) -> bool:
        """Make some names as the version has them; return whether that has caused events."""
        if self.deferred:
            starts = tuple([f"{name}/" for name in self.deferred])
            names = {name for name in names if not name.startswith(starts)}
        names = self._with_twins(names)
        names -= self._with_twins(self.held) | {
            str(folder) for name in self.held for folder in Path(name).parents
        }
        dated, self.folder_times = self.folder_times, {}
        if not (names or dated):
            return False
        self._forget(names)
        order, is_first = sorted(names), not (self._signatures or os.listdir(self.root))
        entries = self.entries
        links = {name: self.twins[name][0] for name in order if self.twins.get(name, [name])[0] != name}
        self.content.prefetch([one for one in order if one in entries and entries[one].state == AHEAD])
        for name in order:
            was_filled = self._digests.pop(name, None) is not None
            if not is_first:
                self._remove(name)
            if name in entries and name not in links:
                self._make(name, entries[name], was_filled and self.is_locked)
        self._link(links)
        for name in {*names, *dated, *[name.rpartition("/")[0] for name in names]}:
            if name in entries and entries[name].is_folder:
                os.utime(f"{self.root}/{name}", ns=(entries[name].mtime_ns,) * 2)
        return True

    def _link(self, links: dict[str, str]) -> None:
        made: set[str] = set()
        for name, first in links.items():
            if not try_link(f"{self.root}/{first}", f"{self.root}/{name}"):
                self._make(name, self.entries[name], False)
            else:
                made |= {name, first}
                if first in self._digests:
                    self._digests[name] = self._digests[first]
        self._signatures.update({name: _signature(os.lstat(f"{self.root}/{name}")) for name in made})

    def _forget(self, names: Collection[str]) -> None:
        for name in names:
            if self.placeholders.get(inode := self._inodes.pop(name, -1)) == name:
                del self.placeholders[inode]
                if inode in self._pins:
                    os.close(self._pins.pop(inode))

    def _remove(self, name: str) -> None:
        path, entry = f"{self.root}/{name}", self.entries.get(name)
        self._signatures.pop(name, None)
        self._adopted.pop(name, None)
        self.sealed.discard(name)
        self.unfillable.discard(name)
        parent = name.rpartition("/")[0]
        if (parent and self._signatures.get(parent) != _FOLDER) or (status := _status(path)) is None:
            return
        if not os.access(above := f"{self.root}/{parent}", os.W_OK):
            os.chmod(above, os.stat(above).st_mode | 0o700)
        if stat.S_ISDIR(status.st_mode):
            os.chmod(path, 0o700)
            if entry is None or not entry.is_folder or entry.state in WITHHELD:
                shutil.rmtree(path, ignore_errors=True)
        else:
            os.unlink(path)
        if name.endswith(".py"):  # bytecode knows its source only by size and whole seconds
            shutil.rmtree(f"{self.root}/{parent}/{_BYTECODE}", ignore_errors=True)

    def _make(self, name: str, entry: Entry, is_needed: bool) -> None:
        path = f"{self.root}/{name}"
        if entry.is_folder:
            os.makedirs(path, exist_ok=True)
            self._events.watch(path, name)
            self._orders.write(name)
            os.chmod(path, 0 if entry.state in WITHHELD else entry.mode & 0o777 | 0o700)
            self.sealed.update([name] * (entry.state in WITHHELD))
        elif not entry.is_file:
            os.symlink(entry.data, path)
        else:
            descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
            try:
                os.ftruncate(descriptor, entry.size)
                os.utime(descriptor, ns=(entry.mtime_ns,) * 2)
                os.fchmod(descriptor, LOCKED if self.is_locked and entry.size else entry.mode & 0o777)
            finally:
                os.close(descriptor)
        status = os.lstat(path)
        self._signatures[name] = _signature(status)
        if entry.is_folder:
            self._folder_modes[name] = status.st_mode
        elif entry.is_file and entry.size:
            self.placeholders[status.st_ino] = name
            self._inodes[name] = status.st_ino
            self._device = status.st_dev  # on overlayfs, that of the folders differs
            if entry.state == ON_OPEN:
                mark_secret(self.root, status)
            if entry.state == AHEAD:
                self.fill(path, status)
            elif is_needed:
                with contextlib.suppress(FileUnavailable):
                    self.fill(path, status)


def _deferrable(entries: dict[str, Entry]) -> set[str]:
    """Return the top folders whose content only a path with their name can reach."""
    if any([stat.S_ISLNK(entry.mode) for entry in entries.values()]):
        return set()
    tops = {name for name, one in entries.items() if "/" not in name and one.is_folder and not one.state}
    # An executor looks for packages before it is traced.
    return {name for name in tops if f"{name}/__init__.py" not in entries and "\\" not in name}


def _twins_in(entries: dict[str, Entry]) -> dict[str, list[str]]:
    groups: dict[tuple[int, ...], list[str]] = {}
    linked = [
        name for name, one in entries.items() if one.inode and one.is_file and one.state not in WITHHELD
    ]
    for name in sorted(linked, key=lambda name: (entries[name].state != AHEAD, name)):
        groups.setdefault((entries[name].inode, *entries[name][:3]), []).append(name)
    return {name: names for names in groups.values() if len(names) > 1 for name in names}


def _signature(status: os.stat_result) -> int:
    if stat.S_ISDIR(status.st_mode):
        return _FOLDER
    return (
        hash((status.st_mode, status.st_size, status.st_mtime_ns, status.st_ctime_ns)) << 64 | status.st_ino
    )


def _status(path: str) -> os.stat_result | None:
    try:
        return os.lstat(path)
    except (FileNotFoundError, NotADirectoryError):
        return None


@contextlib.contextmanager
def _opened(path: str, status: os.stat_result) -> Iterator[int]:
    """Open a file to read and write, whatever its mode."""
    is_barred = status.st_mode & 0o600 != 0o600
    if is_barred:
        os.chmod(path, 0o600)
    descriptor = os.open(path, os.O_RDWR)
    try:
        if is_barred:
            os.fchmod(descriptor, stat.S_IMODE(status.st_mode))
        yield descriptor
    finally:
        os.close(descriptor)
