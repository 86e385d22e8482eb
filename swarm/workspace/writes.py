"""Gathers what a task has changed in its tree, with the versions that it was given."""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple, final

from swarm.formats.machine_code import is_only_for_debuggers
from swarm.trees.changes import STAGING_PREFIX, Written, written_at
from swarm.trees.descriptors import contains
from swarm.trees.layout import Layout
from swarm.trees.originals import APPENDED, DELETED, NEW_MODE, UNOBSERVED, UNOBSERVED_NEW, Original
from swarm.workspace.paths import Relocation
from swarm.workspace.tree import LOCKED, Changes, Tree


class Notes(NamedTuple):
    """What gathered files do not tell.

    Attributes:
        folder_times: of the folders that are new or have another time.
        links: the names of each file that has several, and whether the task was given it at that name.
        edited: the files in which the node's path was replaced.
    """

    folder_times: dict[str, int]
    links: dict[int, dict[str, bool]]
    edited: list[str]


@final
class Writes:
    """Moves the files that a task wrote into another folder.

    Args:
        tree: where it ran.
        target: that folder.
        appends: if other tasks may append to the same files, whether it has opened a name only to append.
            Then only the new bytes are gathered.
        layout: gives the files their names in that folder.

    Attributes:
        originals, notes: by name.
        warnings: about what cannot travel, such as sockets and links that lead outside.
        unrelocated: those, and the files that still have the path of the tree, which the client lacks.
    """

    def __init__(self, tree: Tree, target: Path, appends: Mapping[str, bool] | None, layout: Layout) -> None:
        self._rename = layout.result_name
        self._tree, self._target, self._appends = tree, target, appends
        self.originals: dict[str, Original] = {}
        self.notes = Notes({self._rename(name): one for name, one in tree.folder_times.items()}, {}, [])
        self.warnings: list[str] = []
        self.unrelocated: list[str] = []

    def gather(self, changes: Changes, outward: Sequence[Relocation] = ()) -> None:
        """Gather some changes, with the paths in text files relocated `outward`.

        Raises:
            FileUnavailable: a renamed placeholder cannot be filled.
        """
        for name, status in changes.items():
            if STAGING_PREFIX in name:  # a script was killed while its own calls returned files
                continue
            path, original = Path(self._tree.root, name), self._tree.original(name)
            if status is not None:
                self._note(name, status)
            if status is None or stat.S_ISDIR(status.st_mode):
                original = original and original._replace(change=DELETED)
                if status is not None:
                    self._place(name).mkdir(exist_ok=True)
                    self._place(name).chmod(status.st_mode & 0o777 | stat.S_IRWXU)
            elif stat.S_ISREG(status.st_mode):
                original = self._take_file(name, path, status)
                for one in outward:
                    self._relocate(name, one)
            elif stat.S_ISLNK(status.st_mode) and self._can_return_link(name, path):
                goal = path.readlink()
                self._place(name).symlink_to(
                    os.path.relpath(goal, path.parent) if goal.is_absolute() else goal
                )
            else:
                self.warnings.append(f"{name!r} is not returned: it is not a readable file")
                self.unrelocated += [] if self._is_cached(Path(name)) else [self._rename(name)]
                continue
            if (given := self._tree.entries.get(name)) and not given.is_file:
                has_stayed = given.is_folder and status is not None and stat.S_ISDIR(status.st_mode)
                original = NEW_MODE if has_stayed else Original(b"", 0, DELETED)
            if original is not None:
                self.originals[self._rename(name)] = original
        for name, time_ns in self.notes.folder_times.items():
            with contextlib.suppress(OSError):  # nothing was gathered in it
                os.utime(self._target / name, ns=(time_ns, time_ns))

    def _note(self, name: str, status: os.stat_result) -> None:
        given = self._tree.entries.get(name)
        if stat.S_ISDIR(status.st_mode) and not (given and given.is_folder):
            self.notes.folder_times[self._rename(name)] = status.st_mtime_ns
        elif stat.S_ISREG(status.st_mode) and status.st_nlink > 1:
            names = self.notes.links.setdefault(status.st_ino, {})
            names[self._rename(name)] = self._tree.has_inode(name, status)

    def has_path(self, name: str, mark: bytes) -> bool:
        """Return whether a gathered file works only on this node, given a unique part of its paths."""
        place = self._target / self._rename(name)
        if mark in os.fsencode(name):
            return True
        if place.is_symlink() or not place.is_file() or not contains(place, mark):
            return False
        with place.open("rb") as file:
            return not (self._is_cached(Path(name)) or is_only_for_debuggers(file, mark))

    def _relocate(self, name: str, outward: Relocation) -> None:
        above, place = Path(self._tree.root).parent, self._target / self._rename(name)
        # Its name also shows in a path that is split or escaped. A client that is a task may share it.
        mark = os.fsencode(above if above.name in outward.target else above.name)
        if mark in os.fsencode(outward.target) or not place.exists():
            return
        if contains(place, mark):
            outward.rewrite(place)
            if not contains(place, mark):
                self.notes.edited.append(name)
                self.warnings.append(
                    f"{name!r} had the node's path of your folder, which was replaced by yours"
                )
        elif mark not in os.fsencode(name):
            return
        if self.has_path(name, mark):
            self.unrelocated.append(self._rename(name))

    def _is_cached(self, name: Path) -> bool:
        tags = [str(one / "CACHEDIR.TAG") for one in name.parents if one.name.startswith(".")]
        places = [
            one for tag in tags for one in (Path(self._tree.root, tag), self._target / self._rename(tag))
        ]
        return name.suffix == ".pyc" or "__pycache__" in name.parts or any(map(Path.exists, places))

    def _can_return_link(self, name: str, path: Path) -> bool:
        """Return whether a link leads into the tree, and the same way among the gathered files."""
        real = Path(os.path.realpath(path))
        if not real.is_relative_to(self._tree.root):
            return False
        goal, folder = (
            self._rename(str(real.relative_to(self._tree.root))),
            os.path.dirname(self._rename(name)),
        )
        return os.path.relpath(f"/{goal}", f"/{folder}") == os.path.relpath(real, path.parent)

    def _take_file(self, name: str, path: Path, status: os.stat_result) -> Original | None:
        tree, entry, mode = self._tree, self._tree.entries.get(name), stat.S_IMODE(status.st_mode)
        missing, original = tree.placeholder_at(str(path), status), tree.original(name)
        if missing and tree.is_locked and mode != LOCKED:
            raise tree.content.unavailable(missing, "this node cannot fetch files on demand")
        if entry and mode == LOCKED:
            mode = entry.mode & 0o777
        size, is_kept = (original.size, missing in tree.twins.get(name, [name])) if original else (0, True)
        if original and not missing and status.st_size >= size:
            is_kept = original.begins(path)
        if original and is_kept and (status.st_size, status.st_mtime_ns) == (size, original.mtime_ns):
            is_new_link = status.st_nlink > 1 and not tree.has_inode(name, status)  # to an equal file
            if not is_new_link and (entry is None or mode == entry.mode & 0o777):
                return None  # it was only linked, or renamed and back
        is_append = is_kept and status.st_size >= size and (original is None or tree.has_inode(name, status))
        is_unobserved = is_append and status.st_size > size and self._is_unobserved(name)
        if self._appends is None or missing:
            is_append &= original is not None and status.st_size > size
        else:  # a file that was written anew may begin as before, and would be doubled by a merge
            is_append &= self._appends.get(name, False)
        if status.st_nlink > 1 or (name in tree.twins and tree.has_inode(name, status)):
            is_append &= name not in tree.twins  # each name would add it to the client's one file
            self.warnings.append(f"{name!r} is a hard link, and returns as a separate file")
        if is_append and (missing or self._appends is not None):
            self._copy(path, name, size, status.st_size, mode)
            return Original(b"", 0, APPENDED)
        if missing:
            tree.fill(str(path), status)
        if name in tree.held or status.st_nlink > 1 or not os.access(path.parent, os.W_OK):
            self._copy(path, name, 0, status.st_size, mode)
            os.utime(self._place(name), ns=(status.st_atime_ns, status.st_mtime_ns))
        else:
            path.rename(self._place(name)).chmod(mode | stat.S_IRUSR)
        if is_unobserved:
            return original._replace(change=UNOBSERVED) if original else UNOBSERVED_NEW
        return original._replace(change=APPENDED) if original and is_append else original

    def _is_unobserved(self, name: str) -> bool:
        """Return whether other tasks may append to a file, and nothing tells how this one has opened it."""
        return self._tree.is_locked and self._appends is not None and name not in self._appends

    def _copy(self, path: Path, name: str, offset: int, end: int, mode: int) -> None:
        if not os.access(path, os.R_OK):
            path.chmod(mode | stat.S_IRUSR)
        with path.open("rb") as source, self._place(name).open("wb") as target:
            source.seek(offset)
            shutil.copyfileobj(source, target)
            target.truncate(
                min(target.tell(), end - offset)
            )  # what a thread adds meanwhile is the next change
            os.fchmod(target.fileno(), mode | stat.S_IRUSR)

    def _place(self, name: str) -> Path:
        place = self._target / self._rename(name)
        place.parent.mkdir(parents=True, exist_ok=True)
        return place


def written_so_far(tree: Tree, tails: Path) -> dict[str, Written | None]:
    """Return what a running task has changed, None for what it has deleted. All can be read without a fetch.

    What it has appended to placeholders is copied into the folder `tails`.

    Raises:
        FileUnavailable: a renamed placeholder cannot be filled.
    """
    found: dict[str, Written | None] = {}
    for name, status in tree.all_changes().items():
        if status is None:
            found[name] = None
        elif one := written_at(Path(tree.root), name, status):
            missing = tree.placeholder_at(str(one.path), status)
            if missing != name or status.st_size < tree.entries[name].size:
                if missing:
                    tree.fill(str(one.path), status)
                found[name] = one
            elif status.st_size > tree.entries[name].size:
                tail = tails / str(len(found))
                tree.copy_tail(name, status, tail)
                found[name] = Written(tail, tail.stat(), is_tail=True)
    return found
