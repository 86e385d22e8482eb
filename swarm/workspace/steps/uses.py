"""On a node: what a run has found in its tree, for its `StepRecord`."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple, final

from swarm.trees.layout import Layout, is_within, steps_to
from swarm.wire.facts import digest_of
from swarm.workspace.manifest import Entry
from swarm.workspace.observations import Observations, Seen, seen_of, version_of

if TYPE_CHECKING:
    from swarm.workspace.steps.listings import Listings
    from swarm.workspace.steps.overlay import Overlay
    from swarm.workspace.steps.records import StepRecord
    from swarm.workspace.tree import Tree


class Uses(NamedTuple):
    """Those fields of a `StepRecord`."""

    seen: dict[str, Seen] = {}  # noqa: RUF012 - records are never changed
    listed: dict[str, dict[str, bool]] = {}  # noqa: RUF012
    wildcards: dict[str, tuple[str, ...]] = {}  # noqa: RUF012
    made: tuple[str, ...] = ()

    def added_to(self, record: StepRecord, private: Iterable[str] = ()) -> StepRecord:
        """Return a record with them, except at the `private` paths, which are no files of the workspace."""
        seen = self.seen
        for path in private:
            seen = {name: found for name, found in seen.items() if not is_within(name, path)}
        return record._replace(seen=seen, listed=self.listed, wildcards=self.wildcards, made=self.made)


def has_uses(observed: Observations) -> bool:
    """Return whether a run may have used anything in its tree."""
    return bool(observed.versions.keys() - {"."} or observed.created or "." in observed.listed)


@final
class TreeUses:
    """Looks up observations in a tree, given its overlay if it shows the layers of steps."""

    def __init__(self, tree: Tree, layout: Layout, overlay: Overlay | None) -> None:
        self._tree = tree
        self._layout = layout
        self._overlay = overlay

    def of_run(self, observed: Observations, listings: Listings | None) -> Uses:
        """Return those of the run that has ended."""
        entries = self._tree.entries
        own = self._layout.own_name
        read = self._behind_links(observed.read)
        missed = self._behind_links(observed.missed)
        names = self._behind_links(observed.versions) - {"."}
        for name in self._behind_links(observed.written):  # a write changes the file's hard links too
            names.update(self._tree.twins.get(name, ()))
        moved = [name for name in read & observed.written if entries.get(name, Entry(0)).is_folder]
        inside = [name for folder in moved for name in entries if is_within(name, folder)]
        read.update(inside)
        seen = {
            own(name): self._seen_at(name)._replace(is_read=name in read, is_missed=name in missed)
            for name in sorted(names.union(inside))
        }
        folders = [name for name in inside if entries[name].is_folder]
        has_links = any([stat.S_ISLNK(found.version[0]) for found in seen.values() if found.version])
        patterns = (listings.patterns(has_links) if listings else {}) | dict.fromkeys(folders, ("*",))
        listed = self._listings(patterns.keys() & {*observed.listed, *folders})
        wildcards = {own(name): some for name, some in patterns.items() if own(name) in listed}
        made = sorted(map(own, self._behind_links(observed.created)))
        return Uses(seen, listed, wildcards, tuple(made))

    def _seen_at(self, name: str) -> Seen:
        if self._overlay is not None and (inherited := self._overlay.inherited_at(name)):
            return inherited
        entry = self._tree.entries.get(name)
        if entry is not None and not entry.is_file:
            return seen_of(entry)
        # An input of the task lies over the workspace, which may lack its name.
        original = self._tree.original(name)
        if entry is None:
            return Seen((), original.digest if original else b"")
        return Seen(version_of(entry), original.digest if original and entry.size else digest_of(b""))

    def _behind_links(self, names: Iterable[str]) -> set[str]:
        """Return the names in the tree to which some paths lead, and the links on their way."""
        root = self._tree.root
        found = set[str]()
        for name in [name for name in names if name[0] != "/"]:
            links = [step for step in steps_to(name) if os.path.islink(f"{root}/{step}")]
            found.update(links)
            found.add(os.path.relpath(os.path.realpath(f"{root}/{name}"), root) if links else name)
        return {name for name in found if not is_within(name, "..")}

    def _listings(self, folders: set[str]) -> dict[str, dict[str, bool]]:
        found: dict[str, dict[str, bool]] = {folder: {} for folder in sorted(folders)}
        # Without layers all runs are given the same names, and a map would repeat them for each task.
        if found and self._overlay is not None:
            for name in self._tree.entries:
                folder, _, last = name.rpartition("/")
                if (folder or ".") in found:
                    found[folder or "."][last] = self._overlay.is_inherited(name)
        return {self._layout.own_name(folder): names for folder, names in found.items()}
