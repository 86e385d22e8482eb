"""Describing a folder without reading its data, and deciding what may leave the computer."""

from __future__ import annotations

import contextlib
import itertools
import os
import stat
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple, final

from swarm.core.errors import ConfigError
from swarm.formats.file_names import IS_WINDOWS, mode_for_nodes
from swarm.formats.secrets import named_like_secrets
from swarm.trees.ignore_files import IGNORE_FILE, IGNORE_FILES, IgnoreRules, is_cache
from swarm.trees.layout import steps_to
from swarm.trees.privacy import OTHERS_READ, composed, leads_to_private
from swarm.trees.secrets import holds_password, is_settings
from swarm.workspace import manifest
from swarm.workspace.manifest import (
    HIDDEN,
    IGNORED,
    ON_DEMAND,
    ON_OPEN,
    OUTSIDE,
    PRIVATE,
    UNREADABLE,
    WITHHELD,
    Entry,
)
from swarm.workspace.paths import is_filled
from swarm.workspace.secret_marks import marked_secrets

WITHHELD_ENTRIES_MAX: Final = 20_000
"""Of one withheld folder. A larger one has no names inside, and looking into it fails the task."""
_SETTINGS_COUNT_MAX: Final = 500
"""So many are searched for passwords, those near the top first. Others are only if they would go ahead."""
_LITTER: Final = (".git", ".swarm", ".cache", ".ipynb_checkpoints", ".DS_Store", ".directory", ".localized")
_LITTER_PREFIXES: Final = (".swarm-", "._", ".Trash", ".Spotlight-", ".fseventsd")
"""With `_LITTER`, the hidden names that tools and file managers make for themselves."""


class Rules(NamedTuple):
    """What decides on the entries of a folder.

    Attributes:
        is_whole: the user has named the folder, so only what `ignore` names stays behind.
        named: the program and the folders that are arguments, in composed Unicode; they are never private.
        left_out: what tasks are not to find.
        spelled: the paths that the work names, as it spells them.
        is_on_node: the folder is a task's copy of a workspace, so what has arrived there may leave.
        asked: folders whose content is sent even if git ignores it, or if they are links.
        given: those of them in which nothing is ignored, and which may themselves be hidden.
    """

    ignore: IgnoreRules
    is_whole: bool
    named: Collection[str]
    left_out: Collection[str]
    spelled: Collection[str] = ()
    is_on_node: bool = False
    asked: Collection[str] = ()
    given: Collection[str] = ()


def entry_of(path: str, status: os.stat_result, state: int = ON_DEMAND, rank: float = 0) -> Entry:
    """Return the entry of a file or folder."""
    mode, mtime_ns = status.st_mode, status.st_mtime_ns
    if not 0 <= mtime_ns <= 2**62:
        mtime_ns = min(max(mtime_ns, 0), 2**62)
    if IS_WINDOWS:
        with contextlib.suppress(OSError):
            mode = stat.S_IFMT(mode) | mode_for_nodes(Path(path), mode)
    if stat.S_ISDIR(mode):
        return Entry(mode, 0, mtime_ns, 0, state, rank=rank)
    inode = hash((status.st_dev, status.st_ino)) if status.st_nlink > 1 and status.st_ino else 0
    fields = (
        mode,
        status.st_size,
        mtime_ns,
        (status.st_ctime_ns - mtime_ns) % 65521,
        state,
        b"",
        inode,
        rank,
    )
    return tuple.__new__(Entry, fields)  # twice as fast as the constructor


def is_unlisted(root: Path, name: str) -> bool:
    """Return whether a path is, or is in, what no workspace lists: a cache, ``.git`` and the like."""
    steps = [root / step for step in (Path(name), *Path(name).parents[:-1])]
    return any([_is_litter(step) or (os.path.isdir(step) and is_cache(step)) for step in steps])


def is_too_large(root: Path, ignore: IgnoreRules) -> bool:
    """Return whether a folder has more entries than a workspace may. It reads only names, so it is quick."""
    waiting, room = [root], manifest.ENTRIES_MAX
    for folder in waiting:
        with contextlib.suppress(OSError), os.scandir(folder) as found:
            entries = list(itertools.islice(found, room + 1))
            room -= len(entries)
            if room < 0:
                return True
            inner = [Path(one) for one in entries if one.is_dir(follow_symlinks=False) and one.name[0] != "."]
            waiting += [path for path in inner if not (is_cache(path) or ignore.is_excluded(path))]
    return False


def _is_litter(path: Path) -> bool:
    if path.name in _LITTER or path.name.startswith(_LITTER_PREFIXES):
        return True
    return path.name.startswith(".") and os.path.exists(path / "CACHEDIR.TAG")


@dataclass(slots=True)
class _Folder:
    """A folder that has been listed: the state that its entries inherit, and how many others may read."""

    state: int
    public_count: int = 0
    has_closed: bool = False


@final
class Capture:
    """Describes a folder, and keeps that description up to date.

    Args:
        root: the folder, without links.
        rules: for its entries.
        watch: is told the path and the name of each folder before that is listed.
    """

    def __init__(self, root: str, rules: Rules, watch: Callable[[str, str], object] | None = None) -> None:
        self._root, self._rules, self._watch = root, rules, watch
        self._folders: dict[str, _Folder] = {}
        self._unread_count = _SETTINGS_COUNT_MAX

    def entries(self, used: int = 0) -> dict[str, Entry]:
        """Return everything below the folder; ConfigError if that is too much beside `used` other entries."""
        return self._content("", Entry(stat.S_IFDIR), manifest.ENTRIES_MAX - used)

    def changes(self, entries: Mapping[str, Entry], touched: Iterable[str]) -> dict[str, Entry | None] | None:
        """Return what is now at some names and below them, given the last version; raises as `entries`.

        Returns:
            An entry or None for each name. None in place of all if other names may be affected.
        """
        by_folder: dict[str, set[str]] = {}
        for name in touched:
            folder, _, last = name.rpartition("/")
            by_folder.setdefault(folder, set()).add(last)
        found: dict[str, Entry | None] = {}
        for folder in sorted(by_folder):
            if folder in self._folders and folder not in found:
                if not self._update(folder, by_folder[folder], entries, found):
                    return None
        return found

    def _update(
        self, folder: str, lasts: set[str], entries: Mapping[str, Entry], found: dict[str, Entry | None]
    ) -> bool:
        path, prefix, known = f"{self._root}/{folder}", f"{folder}/" if folder else "", self._folders[folder]
        has_accents = self._rules.spelled and not "".join(lasts).isascii()
        if (
            has_accents
            or lasts & {*IGNORE_FILES}
            or (folder and (folder not in entries or is_cache(Path(path))))
        ):
            return False
        old = {prefix + last: entries[prefix + last] for last in lasts if prefix + last in entries}
        new = self._described(folder, dict.fromkeys(lasts, 0), known.state)
        was_public, had_closed = known.public_count > 0, known.has_closed
        known.public_count -= _count_public(old)
        self._mark_private(new, known)
        has_twins = any([one.inode for one in (*old.values(), *new.values())])
        if has_twins or (had_closed and was_public != (known.public_count > 0)):
            return False
        try:
            if folder and (old or new):
                found[folder] = entries[folder]._replace(mtime_ns=entry_of(path, os.stat(path)).mtime_ns)
            ranks = _ranks(os.listdir(path), prefix, new, entries) if new else {}
        except OSError:
            return False
        found.update(dict.fromkeys(old))
        if gone := tuple([f"{name}/" for name, one in old.items() if one.is_folder]):
            found.update(dict.fromkeys([name for name in entries if name.startswith(gone)]))
            self._folders = {key: one for key, one in self._folders.items() if not f"{key}/".startswith(gone)}
        if ranks is None:
            return False
        for name in new.keys() & ranks.keys():
            found[name] = entry = new[name]._replace(rank=ranks[name])
            if entry.is_folder and not self._stays_sealed(name, entry, known.state):
                found.update(self._content(name, entry, manifest.ENTRIES_MAX))
        return True

    def _content(self, top: str, entry: Entry, room: int) -> dict[str, Entry]:
        """Return a folder and all below it. Withheld folders come last, and stay sealed if they are large."""
        found, waiting = {top: entry}, [top]
        for name in waiting:
            seal, left = self._seal_of(name, found[name]), room + 1 - len(found)
            inside = self._below(
                name, found[name], min(WITHHELD_ENTRIES_MAX, left) if seal else left, waiting
            )
            if inside is None and not seal:
                raise ConfigError(
                    f"{self._root} has more than {manifest.ENTRIES_MAX:,} files and folders; name the "
                    f"folders that the work does not need in {IGNORE_FILE}, or use a smaller folder"
                )
            found[name] = found[name]._replace(state=seal if inside is None else ON_DEMAND)
            found.update(inside or {})
        found.pop("", None)
        return found

    def _seal_of(self, name: str, folder: Entry) -> int:
        """Return why the content of a folder is withheld, apart from what git tracks; 0 if it is not."""
        if folder.state or self._rules.is_whole:
            return folder.state
        if self._rules.ignore.is_excluded(Path(self._root, name)) and not self._is_asked(name):
            return IGNORED
        return HIDDEN if "/." in f"/{name}"[len(self._given_around(name)) :] else ON_DEMAND

    def _given_around(self, folder: str) -> str:
        """Return the innermost given folder at or above a folder, after a slash; "" if there is none."""
        steps = steps_to(folder) if self._rules.given else ()
        return next((f"/{step}" for step in reversed(steps) if step in self._rules.given), "")

    def _is_asked(self, folder: str) -> bool:
        return any([step in self._rules.asked for step in steps_to(folder)]) if self._rules.asked else False

    def _stays_sealed(self, name: str, folder: Entry, inherited: int) -> bool:
        # A link behind a link may lead in a circle.
        return folder.state == UNREADABLE or bool(inherited and os.path.islink(f"{self._root}/{name}"))

    def _below(self, top: str, own: Entry, room: int, later: list[str]) -> dict[str, Entry] | None:
        """Return what is below a folder, None if it has no room. Folders of another kind go to `later`."""
        found: dict[str, Entry] = {}
        waiting, others, kind = [top], [], (own.state, self._seal_of(top, own))
        for folder in waiting:
            listing = self._listing(folder, own.state, room - len(found))
            if listing is None:
                for name in waiting:
                    self._folders.pop(name, None)
                return None
            found.update(listing)
            for name, entry in listing.items():
                if stat.S_ISDIR(entry.mode) and not self._stays_sealed(name, entry, own.state):
                    if (entry.state, self._seal_of(name, entry)) != kind:
                        others.append(name)
                    else:
                        found[name] = entry._replace(state=ON_DEMAND)
                        waiting.append(name)
        later += others
        return found

    def _listing(self, folder: str, state: int, room: int) -> dict[str, Entry] | None:
        path, prefix = f"{self._root}/{folder}", f"{folder}/" if folder else ""
        if self._watch is not None:
            self._watch(path, folder)
        try:
            names = os.listdir(path)
        except OSError:  # it has just been removed
            return {}
        if len(names) > room and not self._rules.is_whole:
            return None
        names = [one if one.isascii() else self._as_spelled(prefix, one, names) for one in names]
        found = self._described(folder, dict(zip(names, itertools.count(1))), state)
        self._folders[folder] = _Folder(state)
        self._mark_private(found, self._folders[folder])
        return found if len(found) <= room else None

    def _described(self, folder: str, ranks: dict[str, int], state: int) -> dict[str, Entry]:
        """Return the entries for some names in a folder, given the state that they inherit."""
        prefix, rules = f"{folder}/" if folder else "", self._rules
        given = self._given_around(folder)
        is_free = state == IGNORED or given or "." in rules.given or (rules.is_on_node and not rules.is_whole)
        ignore = rules.ignore.without_git() if self._is_asked(folder) else rules.ignore
        is_ignored = None if is_free else ignore.matcher(Path(self._root, folder))
        found: dict[str, Entry] = {}
        in_hidden = "/." in f"/{folder}"[len(given) :]
        for last in sorted(ranks):
            if (entry := self._entry(name := prefix + last, last, state, ranks[last])) is None:
                continue
            if name in rules.asked and entry.state != UNREADABLE:
                entry = entry._replace(state=ON_DEMAND)
            elif is_ignored and is_ignored(last, entry.is_folder):
                if rules.is_whole:
                    continue
                entry = entry._replace(state=IGNORED)
            elif (in_hidden or last[0] == ".") and entry.size and not entry.state and self._is_hidden(name):
                entry = entry._replace(state=HIDDEN)
            found[name] = entry
        return found

    def _is_hidden(self, name: str) -> bool:
        path, rules = Path(self._root, name), self._rules
        return not rules.is_whole and (
            not is_filled(path) if rules.is_on_node else rules.ignore.is_hidden(path)
        )

    def _as_spelled(self, prefix: str, last: str, names: list[str]) -> str:
        """Return a decomposed name as the work spells it: macOS finds the file by that, unlike a node."""
        other = composed(last)
        is_found = other != last and prefix + other in self._rules.spelled and other not in names
        return other if is_found and os.path.lexists(f"{self._root}/{prefix}{other}") else last

    def _entry(self, name: str, last: str, state: int, rank: int) -> Entry | None:
        path = f"{self._root}/{name}"
        try:
            status = os.lstat(path)
            if stat.S_ISREG(status.st_mode) and last[0] != "." and name not in self._rules.left_out:
                return entry_of(path, status, state, rank)
            if name in self._rules.left_out or (not stat.S_ISREG(status.st_mode) and is_cache(Path(path))):
                return None
            if last[0] == "." and name not in self._rules.given and self._is_litter(Path(path)):
                return None
            if stat.S_ISLNK(status.st_mode):
                if target := self._target_inside(path):
                    return Entry(status.st_mode, data=os.fsencode(target), rank=rank)
                status = os.stat(path)
                state = state or self._state_of_link(name)
        except OSError:  # a broken link to the outside, or it has just been removed
            return None
        if stat.S_ISDIR(status.st_mode):
            return entry_of(path, status, state if os.access(path, os.R_OK | os.X_OK) else UNREADABLE, rank)
        return entry_of(path, status, state, rank) if stat.S_ISREG(status.st_mode) else None

    def _is_litter(self, path: Path) -> bool:
        rules = self._rules
        if path.name.startswith(".swarm-files-"):
            return True
        return not rules.is_whole and _is_litter(path) and (rules.is_on_node or rules.ignore.is_hidden(path))

    def _state_of_link(self, name: str) -> int:
        """Return the state of a link to something that nodes do not see."""
        path = Path(self._root, name)
        return (
            ON_DEMAND if self._rules.is_whole and path.is_file() and not leads_to_private(path) else OUTSIDE
        )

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
            if self._is_litter(self._root / step) or is_ignored or is_cache(self._root / step):
                return ""
        return Path(os.path.relpath(real, folder)).as_posix()

    def _mark_private(self, listing: dict[str, Entry], folder: _Folder) -> None:
        """Count some entries into their folder, and withhold those that are more private than the rest."""
        if self._rules.is_whole:
            return
        closed = [name for name, entry in listing.items() if not entry.mode & OTHERS_READ]
        folder.public_count += _count_public(listing)
        folder.has_closed |= bool(closed)
        for name in closed if folder.public_count > 0 else ():
            if listing[name].state not in WITHHELD and composed(name) not in self._rules.named:
                listing[name] = listing[name]._replace(state=PRIVATE)
        for name in self._may_be_secret(listing):
            if listing[name].size and not listing[name].state and composed(name) not in self._rules.named:
                listing[name] = listing[name]._replace(state=ON_OPEN)

    def _may_be_secret(self, listing: dict[str, Entry]) -> list[str]:
        """Return the names that look like credentials, and the settings files with a password."""
        if self._rules.is_on_node:
            return marked_secrets(self._root, listing)
        found = named_like_secrets(listing)
        if self._unread_count > 0 and len(listing) <= _SETTINGS_COUNT_MAX:
            names = [
                name for name, entry in listing.items() if not entry.state and is_settings(name, entry.size)
            ]
            self._unread_count -= len(names)
            found += [name for name in names if holds_password(f"{self._root}/{name}")]
        return found


def _count_public(listing: dict[str, Entry]) -> int:
    """Return how many visible entries of one folder others may read."""
    at = next(iter(listing), "").rfind("/") + 1
    return len([name for name, entry in listing.items() if entry.mode & OTHERS_READ and name[at] != "."])


def _ranks(
    names: list[str], prefix: str, new: Collection[str], entries: Mapping[str, Entry]
) -> dict[str, float] | None:
    """Return ranks for the `new` paths of a folder that lie between those of their neighbours in its listing.

    So the other entries stay as they are. It is None when there is no room between two ranks.
    """
    lasts = {name[len(prefix) :] for name in new}

    def nearest(places: range) -> tuple[int, float]:
        for at in places:
            if names[at] not in lasts and (entry := entries.get(prefix + names[at])) and entry.rank:
                return at, entry.rank
        return places.stop, 0

    found: dict[str, float] = {}
    end, low, high = -1, 0.0, 0.0
    places = itertools.compress(itertools.count(), map(lasts.__contains__, names))
    for at in itertools.islice(places, len(lasts)):
        if at > end:
            low, (end, high) = nearest(range(at, -1, -1))[1], nearest(range(at, len(names)))
            high = high or low + end - at + 1
        old = entries.get(prefix + names[at], Entry(0)).rank
        rank = old if low < old < high else low + (high - low) / (end - at + 1)
        if not low < rank < high:
            return None
        low = found[prefix + names[at]] = rank
    return found
