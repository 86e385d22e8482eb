"""Compares the files that a finished task has used with those that it would get now."""

from __future__ import annotations

import functools
import posixpath
import stat
from collections import defaultdict
from collections.abc import Callable, Container, Mapping
from fnmatch import fnmatchcase
from pathlib import Path, PurePosixPath
from typing import Final, NamedTuple, final

from swarm.client.specs.environments import workspace_entries, workspace_of
from swarm.core.ids import DIGEST_SIZE
from swarm.exec.runtime.reuse.script_environment import is_written_by_script
from swarm.wire.layer_views import FILE, REMOVED, encoded
from swarm.workspace.manifest import WITHHELD, Entry
from swarm.workspace.observations import Seen, digest_at, seen_of, version_at, version_of
from swarm.workspace.paths import is_withheld
from swarm.workspace.steps.dependencies import Dependencies, digest_of_names


class Unlisted(NamedTuple):
    """The `results` of a graph change a task's listing of a folder only if they match its `patterns`."""

    results: frozenset[bytes] = frozenset()
    patterns: Mapping[str, tuple[str, ...]] = {}


_ALL_LISTED: Final = Unlisted()


@final
class WorkspaceVersion:
    """The workspace that tasks would get in an environment, given the script that submits them.

    The `saved` names have the results of the job that is updated.
    """

    def __init__(self, environment: bytes, script: Path, saved: Container[str] = ()) -> None:
        self._saved = saved
        self._entries, self._layout = workspace_entries(environment)
        self._root, self._script = Path.cwd(), script.absolute()
        if own := workspace_of(environment):
            self._root = own.root  # whose entries have the client's names
        self._names = defaultdict[str, list[str]](list)
        for folder, name in map(posixpath.split, self._entries):
            self._names[folder or "."].append(name)
        self._digests_of = functools.cache(self._digests_of_folder)

    def is_folder(self, name: str) -> bool:
        """Return whether it has a folder at a name."""
        place = self._layout.tree_name(name)
        return place == "." or self._entries.get(place, Entry(0)).is_folder

    def has_entry(self, name: str, wanted: bytes, may_fetch: bool) -> bool:
        """Return whether it has at a name what an entry of a view says.

        The content of a file that was not sent ahead is unknown, unless it `may_fetch` that.
        """
        entry = self._entries.get(self._layout.tree_name(name))
        if entry is None or wanted[:1] != FILE:
            return entry is None and wanted == REMOVED
        may_fetch = may_fetch and not is_withheld(self._root / name)  # reading it would stop this script
        digest = entry.data[:DIGEST_SIZE] or (digest_at(self._root / name) if may_fetch else b"")
        return wanted == FILE or wanted[1 : 1 + DIGEST_SIZE] == digest

    def first_change(
        self, record: Dependencies, skipped: Callable[[str], bool], unlisted: Unlisted = _ALL_LISTED
    ) -> str:
        """Return a name at which a function would observe something else, "" if there is none.

        Args:
            record: of the function. The layers are taken to be as it has seen them.
            skipped: returns whether a change at a name does not count.
            unlisted: what it has not seen in its listings.
        """
        changed = [
            name for name, seen in record.files.items() if not (self._is_as_seen(name, seen) or skipped(name))
        ]
        for ending, digests in (("", record.listed), (".py", record.modules)):
            for folder, digest in digests.items():
                above = [
                    (last.decode(errors="surrogatepass"), entry != REMOVED)
                    for name, entry in record.inherited.items()
                    for start, _, last in [name.rpartition(b"/")]
                    if start == encoded(folder)
                ]
                patterns = ("*",) if ending else unlisted.patterns.get(folder, ("*",))
                if digest not in self._digests_of(folder, ending, tuple(above), unlisted.results, patterns):
                    changed.append(f"{folder}/*{ending}" if ending else folder)
        return min(changed, default="")

    def _digests_of_folder(
        self,
        folder: str,
        ending: str,
        above: tuple[tuple[str, bool], ...],
        results: frozenset[bytes],
        patterns: tuple[str, ...],
    ) -> set[bytes]:
        """Return the digests of a folder's names, with and without what the job itself has saved there."""
        now = self._names[self._layout.tree_name(folder)]
        before = []
        for name in now:
            path = posixpath.normpath(f"{folder}/{name}")
            is_unseen = encoded(path) in results and not any([fnmatchcase(name, one) for one in patterns])
            if not (is_unseen or path in self._saved):
                before.append(name)
        listings = [dict.fromkeys(names, True) | dict(above) for names in (now, before)]
        return {
            digest_of_names(
                [name for name, is_there in listing.items() if is_there and name.endswith(ending)]
            )
            for listing in listings
        }

    def _is_as_seen(self, name: str, seen: Seen) -> bool:
        place, before = self._layout.tree_name(name), seen.version
        if name.rpartition("/")[2] == "..":  # resolving a path tests the folders above the project
            return True
        entry = Entry(stat.S_IFDIR) if place == "." else self._entries.get(place)
        if entry is not None and stat.S_ISLNK(entry.mode):
            return before == seen_of(entry).version
        if entry is None:
            above = filter(None, map(self._entries.get, map(str, PurePosixPath(place).parents)))
            return not before and all([parent.is_folder for parent in above])  # else a link may lead to it
        if not before and entry.is_folder and name in self._saved:
            return True
        path, version = self._root / name, version_of(entry)
        if before == version or (before and path == self._script and not seen.is_read):
            return True  # a traceback tests the script, and so does `Path(__file__).resolve()`
        if seen.is_read and (entry.state in WITHHELD or version_at(path)[:3] != version[:3]):
            return False  # the script has changed it, unlike what its tasks get
        return seen.matches(path, version, name in self._saved or is_written_by_script(entry.mtime_ns))
