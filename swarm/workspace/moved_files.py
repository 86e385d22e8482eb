"""Notices that a task takes a file out of its folder. Its result deletes the user's copy then.

A file is *moved* if the task has renamed it to an outside path, or has removed it and left an equal one
there. It *may be moved* if the task has removed it and left anything outside, such as an archive.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final, NamedTuple, final

from swarm.trees.walk import Entry, walk
from swarm.workspace.folders.identity import is_on_network
from swarm.workspace.opens import OPEN, REMOVE, Request
from swarm.workspace.paths import real_path, scratch_of
from swarm.workspace.tree import Changes, Tree

_PATHS_MAX: Final = 4096
"""Beyond so many outside paths, those that are gone are forgotten."""
_DEVICES: Final = ("/dev/", "/proc/", "/sys/")
_SHARED_MEMORY: Final = "/dev/shm/"  # noqa: S108 - only compared


class Move(NamedTuple):
    """A name in the tree, and the node's path to which its content may have gone; "" if that is unknown."""

    name: str
    place: str


@final
class MovedFiles:
    """Those of the tasks in one tree.

    Args:
        own: the folders that swarm keeps for the executor, each with a final slash.
        temporary: the one that it has for the temporary files of tasks.

    Attributes:
        is_on_users_disk: whether tasks share the user's disk. Then only what is in the executor's folder,
            which is deleted with it, would be lost.
    """

    def __init__(self, tree: Tree, own: tuple[str, ...], temporary: str) -> None:
        self.is_on_users_disk = False
        self._tree = tree
        self._root = f"{tree.root}/"
        self._scratch = f"{scratch_of(tree.root)}/"
        self._own = own
        self._temporary = temporary
        self._removed: set[str] = set()
        self._written: dict[str, str] = {}  # outside paths, each with the name that was renamed to it
        self._new: set[str] = set()  # those of them that were not there before
        self._written_max = _PATHS_MAX
        self._taken: set[str] = set()

    def forget_task(self) -> None:
        """Begin a new record."""
        self._removed.clear()
        self._written.clear()
        self._new.clear()
        self._taken.clear()

    def note(self, request: Request) -> None:
        """Record a system call that is about to go on."""
        if not (request.is_change or request.name == "link"):
            return
        with contextlib.suppress(OSError):  # the caller has died, or has passed a bad descriptor
            request = request.new_link() or request
            source = self._name_of(_without_last_link(request.source)) if request.source else ""
            if request.action != REMOVE:
                if request.source or request.action == OPEN:  # and no mere change of a mode or time
                    self._note_written(real_path(request.path), source)
                return
            path = _without_last_link(request.path)
            self._removed.add(source if request.source else self._name_of(path))
            if request.source:
                self._note_written(path, source)

    def take_moved(self) -> list[str]:
        """Return the outside paths that have a moved file, each once; none on the user's disk."""
        if self.is_on_users_disk:
            return []
        places = [move.place for move in self._moves() if move.place not in self._taken]
        self._taken.update(places)
        return places

    def undo(self) -> None:
        """Remove the new ones of those, if the task is refused: its next run would meet them."""
        for path in map(Path, self._taken & self._new):
            with contextlib.suppress(OSError):
                shutil.rmtree(path) if path.is_dir() else path.unlink()

    def possible_moves(self) -> list[Move]:
        """Return what a traced task has or may have moved."""
        if moves := self._moves():
            return moves
        # Programs keep their settings, logs and caches in hidden folders.
        places = [path for path in self._written if "/." not in path.removeprefix(self._temporary)]
        gone = self._gone() if places else []
        return [Move(gone[0], str(entry.path)) for entry in _files_at(places)] if gone else []

    def untraced_moves(self, changes: Changes) -> list[Move]:
        """Return what a task may have moved unseen, given its changes.

        A moved file keeps its size and time, also between disks.
        """
        given = {
            (original.size, original.mtime_ns): name
            for name in changes
            if (original := self._tree.original(name)) and original.size and self._is_given_file(name)
        }
        for status in filter(None, changes.values()):
            given.pop((status.st_size, status.st_mtime_ns), None)  # it is still in the tree
        found = [
            Move(given[version], str(entry.path))
            for entry in _files_at([self._temporary] if given else [])
            if (version := (entry.status.st_size, entry.status.st_mtime_ns)) in given
        ]
        unknown = [] if self.is_on_users_disk else [name for name in given.values() if changes[name] is None]
        return found + [Move(name, "") for name in unknown]

    def _name_of(self, path: str) -> str:
        return path.removeprefix(self._root) if path.startswith(self._root) else ""

    def _note_written(self, path: str, source: str) -> None:
        is_device = path.startswith(_DEVICES) and not path.startswith(_SHARED_MEMORY)
        # What is in the executor's folder returns or is refused, except temporary files and settings.
        is_of_executor = path.startswith(self._scratch) and not path.startswith(f"{self._scratch}.")
        if is_device or is_of_executor or path.startswith(self._own) or "/__pycache__" in path:
            return
        if self.is_on_users_disk and not path.startswith(self._scratch):
            return
        if not os.path.lexists(path):
            self._new.add(path)
        self._written[path] = source or self._written.get(path, "")
        if len(self._written) > self._written_max:
            self._written = {path: name for path, name in self._written.items() if os.path.lexists(path)}
            self._new &= self._written.keys()
            self._written_max = max(2 * len(self._written), _PATHS_MAX)

    def _moves(self) -> list[Move]:
        if not (self._removed and self._written):
            return []
        found = [
            Move(name, path)
            for path, name in self._written.items()
            if name in self._removed and self._has_left(name) and any(_files_at([path]))
        ]
        gone_by_size: dict[int, list[str]] = {}
        for name in [] if found else self._gone():
            if original := self._tree.original(name):
                gone_by_size.setdefault(original.size, []).append(name)
        for entry in _files_at(self._written if gone_by_size else ()):
            names = gone_by_size.get(entry.status.st_size, [])
            if name := next((name for name in names if self._is_copy(name, entry.path)), ""):
                found.append(Move(name, str(entry.path)))
                names.remove(name)
        return found

    def _is_copy(self, name: str, path: Path) -> bool:
        original = self._tree.original(name)
        return original is not None and bool(original.digest) and original.begins(path)

    def _has_left(self, name: str) -> bool:
        """Return whether what the task was given at a name is no longer there. A rename may have failed."""
        if (original := self._tree.original(name)) is None:
            return False
        with contextlib.suppress(OSError):
            status = os.lstat(self._root + name)
            if stat.S_ISDIR(status.st_mode):  # it may have been made anew
                return any([not os.path.lexists(self._root + file) for file in self._given_below([name])])
            return (status.st_size, status.st_mtime_ns) != (original.size, original.mtime_ns)
        return True

    def _is_given(self, name: str) -> bool:
        return self._tree.original(name) is not None

    def _is_given_file(self, name: str) -> bool:
        entry = self._tree.entries.get(name)
        return self._is_given(name) and (entry is None or entry.is_file)  # inputs have no entry

    def _gone(self) -> list[str]:
        """Return the files that the task was given, and whose names it has removed."""
        names = [name for name in self._removed if self._is_given(name)]
        names = [name for name in names if not os.path.lexists(self._root + name)]
        names += self._given_below([name for name in names if not self._is_given_file(name)])
        return sorted(set(filter(self._is_given_file, names)))

    def _given_below(self, folders: list[str]) -> list[str]:
        starts = tuple([f"{folder}/" for folder in folders])
        return [name for name in self._tree.entries if name.startswith(starts)] if starts else []


def _without_last_link(path: str) -> str:
    """Return the real path of a name that is renamed or removed, which may be a link itself."""
    folder, _, last = path.rstrip("/").rpartition("/")
    return os.path.join(real_path(folder or "/"), last)


def _files_at(places: Iterable[str]) -> Iterator[Entry]:
    """Yield the files with content at and below some paths, except on disks that other computers share."""
    for place in places:
        with contextlib.suppress(OSError):
            top = Entry("", Path(place), os.lstat(place))
            if not is_on_network(place):
                entries = walk(top.path, is_strict=False) if top.is_folder else [top]
                yield from (entry for entry in entries if entry.is_file and entry.status.st_size)
