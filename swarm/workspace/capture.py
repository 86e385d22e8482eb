"""Describing a folder without reading its files, and deciding what may leave the computer."""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Callable, Collection
from pathlib import Path
from typing import Final, NamedTuple, final

from swarm.core.errors import ConfigError
from swarm.formats.file_names import IS_WINDOWS, mode_for_nodes
from swarm.trees.ignore_files import IGNORE_FILE, IgnoreRules, is_cache
from swarm.trees.privacy import OTHERS_READ, composed
from swarm.workspace import manifest
from swarm.workspace.manifest import IGNORED, ON_DEMAND, OUTSIDE, PRIVATE, UNREADABLE, WITHHELD, Entry

WITHHELD_ENTRIES_MAX: Final = 20_000
"""Of one withheld folder. A larger one has no names inside, and looking into it fails the task."""
_OF_TOOLS: Final = (".git", ".swarm", ".DS_Store")


class Rules(NamedTuple):
    """What decides on the entries of a folder.

    Attributes:
        is_whole: the user has named the folder, so only what `ignore` names stays behind.
        named: what the work names literally, in composed Unicode; that is never private.
        left_out: what tasks are not to find.
        spelled: the paths that the work names, as it spells them.
    """

    ignore: IgnoreRules
    is_whole: bool
    named: Collection[str]
    left_out: Collection[str]
    spelled: Collection[str] = ()


def entry_of(path: str, status: os.stat_result, state: int = ON_DEMAND) -> Entry:
    """Return the entry of a file or folder."""
    mode, mtime_ns = status.st_mode, min(max(status.st_mtime_ns, 0), 2**62)
    if IS_WINDOWS:
        with contextlib.suppress(OSError):
            mode = stat.S_IFMT(mode) | mode_for_nodes(Path(path), mode)
    if stat.S_ISDIR(mode):
        return Entry(mode, 0, mtime_ns, 0, state)
    inode = hash((status.st_dev, status.st_ino)) if status.st_nlink > 1 and status.st_ino else 0
    return Entry(mode, status.st_size, mtime_ns, (status.st_ctime_ns - mtime_ns) % 65521, state, b"", inode)


@final
class Capture:
    """One look at a folder.

    Args:
        root: the folder, without links.
        rules: for its entries.
        watch: is told the path and the name of each folder before that is listed.

    Attributes:
        hidden: the hidden names that were seen and may matter.
    """

    def __init__(self, root: str, rules: Rules, watch: Callable[[str, str], object] | None = None) -> None:
        self.hidden: Final[list[str]] = []
        self._root, self._rules, self._watch = root, rules, watch

    def entries(self) -> dict[str, Entry]:
        """Return everything below the folder; ConfigError if that is too much."""
        found, withheld = self._below("", ON_DEMAND, manifest.ENTRIES_MAX)
        if found is None:
            raise ConfigError(
                f"{self._root} has more than {manifest.ENTRIES_MAX:,} files and folders; name the folders "
                f"that the work does not need in {IGNORE_FILE}, or start in a smaller folder"
            )
        for name in withheld:
            room = min(WITHHELD_ENTRIES_MAX, manifest.ENTRIES_MAX - len(found))
            inside, _ = self._below(name, found[name].state, room)
            if inside is not None:
                found[name] = found[name]._replace(state=ON_DEMAND)
                found.update(inside)
        return found

    def _below(self, top: str, state: int, room: int) -> tuple[dict[str, Entry] | None, list[str]]:
        """Return what is below a folder, None if it has no room, and the folders whose state is another."""
        found: dict[str, Entry] = {}
        waiting, others = [top], []
        for folder in waiting:
            listing = self._listing(folder, state, room - len(found))
            if listing is None:
                return None, []
            found.update(listing)
            for name, entry in listing.items():
                if stat.S_ISDIR(entry.mode) and entry.state != UNREADABLE:
                    if entry.state != state or (state and os.path.islink(f"{self._root}/{name}")):
                        others.append(name)
                    else:
                        found[name] = entry._replace(state=ON_DEMAND)
                        waiting.append(name)
        return found, others

    def _listing(self, folder: str, state: int, room: int) -> dict[str, Entry] | None:
        path, prefix, rules = f"{self._root}/{folder}", f"{folder}/" if folder else "", self._rules
        if self._watch is not None:
            self._watch(path, folder)
        try:
            names = os.listdir(path)
        except OSError:  # it has just been removed
            return {}
        if len(names) > room and not rules.is_whole:
            return None
        is_ignored = None if state == IGNORED else rules.ignore.matcher(Path(path))
        found: dict[str, Entry] = {}
        for last in sorted([one if one.isascii() else self._as_spelled(prefix, one, names) for one in names]):
            entry = self._entry(prefix + last, last, state)
            if entry is not None and is_ignored and is_ignored(last, entry.is_folder):
                entry = None if rules.is_whole else entry._replace(state=IGNORED)
            if entry is not None:
                found[prefix + last] = entry
        if not rules.is_whole:
            self._mark_private(found)
        return found if len(found) <= room else None

    def _as_spelled(self, prefix: str, last: str, names: list[str]) -> str:
        """Return a decomposed name as the work spells it: macOS finds the file by that, unlike a node."""
        other = composed(last)
        is_found = other != last and prefix + other in self._rules.spelled and other not in names
        return other if is_found and os.path.lexists(f"{self._root}/{prefix}{other}") else last

    def _entry(self, name: str, last: str, state: int) -> Entry | None:
        path = f"{self._root}/{name}"
        try:
            status = os.lstat(path)
            if name in self._rules.left_out or (not stat.S_ISREG(status.st_mode) and is_cache(Path(path))):
                return None
            if last[0] == ".":
                self._note_hidden(name, last, state)
                if not self._rules.is_whole:
                    return None
            if stat.S_ISLNK(status.st_mode):
                if target := self._target_inside(path):
                    return Entry(status.st_mode, data=os.fsencode(target))
                status = os.stat(path)
                state = state or (ON_DEMAND if self._rules.is_whole and os.path.isfile(path) else OUTSIDE)
        except OSError:  # a broken link to the outside, or it has just been removed
            return None
        if stat.S_ISDIR(status.st_mode):
            return entry_of(path, status, state if os.access(path, os.R_OK | os.X_OK) else UNREADABLE)
        return entry_of(path, status, state) if stat.S_ISREG(status.st_mode) else None

    def _note_hidden(self, name: str, last: str, state: int) -> None:
        if not (state or last.startswith(_OF_TOOLS) or os.path.exists(f"{self._root}/{name}/CACHEDIR.TAG")):
            self.hidden.append(name)

    def _target_inside(self, path: str) -> str:
        """Return the relative target of a link to something that nodes see, else ""."""
        real, folder = Path(os.path.realpath(path)), os.path.dirname(path)
        if not real.is_relative_to(self._root):
            return ""
        inner = real.relative_to(self._root)
        for step in [inner, *inner.parents][:-1]:
            is_ignored = self._rules.is_whole and self._rules.ignore.is_ignored(
                self._root / step, step != inner
            )
            if step.name[0] == "." or is_ignored or is_cache(self._root / step):
                return ""
        return Path(os.path.relpath(real, folder)).as_posix()

    def _mark_private(self, listing: dict[str, Entry]) -> None:
        closed = [name for name, entry in listing.items() if not entry.mode & OTHERS_READ]
        for name in closed if len(closed) < len(listing) else ():
            if listing[name].state not in WITHHELD and composed(name) not in self._rules.named:
                listing[name] = listing[name]._replace(state=PRIVATE)
