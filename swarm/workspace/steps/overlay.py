"""On a node: the workspace with the layers of a step's ancestors, whose files are filled in when opened."""

from __future__ import annotations

import functools
import itertools
import os
import stat
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Final, cast, final

from swarm.core.errors import DecodeError
from swarm.core.ids import DIGEST_SIZE
from swarm.wire.facts import digest_of
from swarm.wire.layer_views import Entries, Watched
from swarm.wire.messages import ENCODING_REMOTE_LAYER
from swarm.workspace.errors import FileUnavailable
from swarm.workspace.manifest import AHEAD, ON_DEMAND, Entry, Manifest
from swarm.workspace.observations import Seen, seen_of, version_of
from swarm.workspace.steps import layers
from swarm.workspace.steps.layers import (
    FILE,
    FOLDER,
    LINK,
    NOTE,
    REMOVED,
    TAIL,
    TAILS,
    UNSENT,
    Change,
    is_recent,
)
from swarm.workspace.steps.listings import Listings
from swarm.workspace.steps.shown_layers import Given, NodeLayers, ShownLayers
from swarm.workspace.steps.wildcards import matching

if TYPE_CHECKING:
    from swarm.workspace.cache import ContentCache
    from swarm.workspace.tree import Tree

_STEP_NS: Final = 250_000
"""Inherited files get times by the numbers of their steps, since the clocks of nodes differ."""
_TICK_NS: Final = 250
"""Between two times within a step. The floats of `os.path.getmtime` still tell them apart."""


@final
class Overlay:
    """Serves the steps of one job, and stands in for the tree's `ContentCache`.

    Changes and records have the client's names, and all else has the tree's.

    Args:
        open_remote: opens a layer that other nodes have, given its digest and description.
        node: see there.
    """

    def __init__(
        self,
        tree: Tree,
        manifest: Manifest,
        open_remote: Callable[[bytes, bytes], IO[bytes]],
        node: NodeLayers,
    ) -> None:
        self._tree, self._content, self._base = tree, tree.content, manifest.entries
        tree.content = cast("ContentCache", self)
        self._layout = manifest.header.layout
        self._open_remote = open_remote
        self._given: Change | None = None
        self._matches: dict[tuple[str, ...], list[str]] = {}
        self._inherited: dict[str, list[Change]] = {}
        self._notes: dict[str, Change] = {}
        self._linked: set[str] = set()  # the names whose notes tell of hard links
        self._inside = defaultdict[str, set[str]](set)  # of each folder, all that has been inherited
        self.listings = Listings(tree.root)
        self._layers = ShownLayers(self._changes_in, node)
        # What steps write is newer than the submitted files, whatever this node's clock says.
        self._since_ns = max([time.time_ns() - 3 * 10**9, *[one.mtime_ns for one in self._base.values()]])
        self._until_ns = self._since_ns  # the inherited files are older

    def show(self, given: Sequence[tuple[bytes, Path | bytes, int]], is_stack: bool = False) -> int:
        """Bring the tree to the state after some layers, and return their number; raises as `Tree.update`.

        Args:
            given: the fields of each `Given`.
            is_stack: whether they are ordered by their positions; see `layers.stacked`.
        """
        self.listings = Listings(self._tree.root)
        shown = self._layers
        shown.follow(list(map(Given._make, given)), not is_stack)
        if shown.changed:
            self._change_tree()
        steps = [len(shown) - 1] if is_stack else [change.order[0] for change in self.inherited()]
        self._until_ns = self._start_of(max(steps, default=-1) + 1)
        if self._since_ns < (now_ns := time.time_ns()) < self._until_ns:  # what it writes has to be newer
            time.sleep((self._until_ns - now_ns) / 1e9)
        return len(shown)

    def _change_tree(self) -> None:
        names = set[str]()
        for own in self._layers.changed:
            names.add(name := self._layout.tree_name(own.removesuffix("/")))
            parts = self._layers.parts_of(own)
            if not parts:
                (self._notes if own.endswith("/") else self._inherited).pop(name, None)
            elif own.endswith("/"):
                self._notes[name] = parts[-1]
                self._linked.update([name] if parts[-1].digest else ())
            else:
                self._inherited[name] = parts
                self._inside[name.rpartition("/")[0]].add(name)
        if not self._linked.isdisjoint(names):
            names |= self._linked
        entries: dict[str, Entry | None] = {}
        for name in sorted(names):
            self._place(name, entries)
        self._apply_notes(entries)
        if self._tree.entries is self._base:
            self._tree.entries = self._base.copy()
        self._matches = {}
        self._tree.change(entries)
        self._layers.changed.clear()

    def _place(self, name: str, entries: dict[str, Entry | None]) -> None:
        """Add the new entry of a name, and those of its content if it becomes a folder or ends being one."""
        folder, _, last = name.rpartition("/")
        was_folder = self._is_folder(name, entries)
        if name not in self._inherited:
            entries[name] = self._base.get(name)
        elif last in ("", ".", "..") or layers.kind_of(self._inherited[name]) == REMOVED:
            entries[name] = None
        else:
            entries[name] = self._entry_of(name) if name == last or self._is_folder(folder, entries) else None
        if was_folder != self._is_folder(name, entries):
            for inner in self._inside[name] - {name}:
                self._place(inner, entries)

    def _is_folder(self, name: str, entries: dict[str, Entry | None]) -> bool:
        entry = entries[name] if name in entries else self._tree.entries.get(name)
        return entry is not None and entry.is_folder

    def view_of(self, watched: Watched) -> Entries:
        """Return what a task has seen of the layers."""
        return self._layers.view_of(watched)

    def inherited(self) -> list[Change]:
        """Return the changes that are shown."""
        return [*itertools.chain(*self._inherited.values()), *self._notes.values()]

    def fill(self, name: str, digest: bytes, source: Path | bytes) -> None:
        """Give a submitted file the content that has come as an input; raises OSError."""
        name = self._layout.tree_name(name)
        status = os.lstat(path := f"{self._tree.root}/{name}")
        if self._tree.placeholder_at(path, status):
            self._given = Change((0, 0), name, FILE, size=self._base[name].size, digest=digest, source=source)
            try:
                self._tree.fill(path, status)
            finally:
                self._given = None

    def _apply_notes(self, entries: dict[str, Entry | None]) -> None:
        links: dict[bytes, dict[str, Entry]] = {}
        for name, entry in entries.items():
            if entry is None or (note := self._notes.get(name)) is None:
                continue
            if not note.digest and entry.is_folder:
                entries[name] = entry._replace(mtime_ns=self._time_of(note))
            elif note.digest and note.order >= self._last_order(name):  # else it was replaced since
                links.setdefault(note.digest, {})[name] = entry
        for digest, twins in links.items():
            inode, mtime_ns = int(digest), min([entry.mtime_ns for entry in twins.values()])
            entries.update(
                {name: one._replace(inode=inode, mtime_ns=mtime_ns) for name, one in twins.items()}
            )

    def _last_order(self, name: str) -> tuple[int, int]:
        return self._inherited[name][-1].order if name in self._inherited else (-1, 0)

    def _time_of(self, change: Change) -> int:
        return change.mtime_ns or self._start_of(self._layers.step_of(change))

    def _start_of(self, step: int) -> int:
        return self._since_ns + _STEP_NS * (1 + step)

    def _changes_in(self, given: Given) -> list[Change]:
        digest, source, encoding = given
        if encoding != ENCODING_REMOTE_LAYER:
            return layers.layer_untrusted(source)
        place = source if isinstance(source, bytes) else source.read_bytes()
        try:
            return layers.layer_untrusted(functools.partial(self._open_remote, digest, place))
        except DecodeError as error:  # the node's fault, so the next attempt gets a whole copy
            raise OSError(str(error)) from None

    def _entry_of(self, name: str) -> Entry:
        (start, parts), last = self._parts_of(name), self._inherited[name][-1]
        mtime_ns, rank = self._time_of(last), self._base.get(name, Entry(0)).rank
        if last.kind == FOLDER:
            return Entry(stat.S_IFDIR | last.mode, mtime_ns=mtime_ns, rank=rank)
        if last.kind == UNSENT:
            return Entry(stat.S_IFREG | last.mode, int(last.digest), mtime_ns, rank=rank)
        if last.kind == LINK:
            return Entry(stat.S_IFLNK | 0o777, data=last.read(), rank=rank)
        if not last.mtime_ns and (note := self._notes.get(name)) and note.order == last.order:
            mtime_ns += note.mtime_ns
        size, key = start.size + sum([one.size for one in parts]), last.digest
        if start.size or len(parts) != 1:
            key = digest_of(ascii([start[:4], *[one.digest for one in parts]]).encode())
        state = AHEAD if self._tree.is_locked and not start.size else ON_DEMAND
        return Entry(stat.S_IFREG | last.mode, size, mtime_ns, 0, state, key, rank=rank)

    def _parts_of(self, name: str) -> tuple[Entry, list[Change]]:
        """Return the submitted file with which an inherited one begins, if any, and what follows that."""
        parts = self._inherited[name]
        if parts[0].kind in TAILS:
            return self._base.get(name, Entry(0)), [one for one in parts if one.kind == TAIL]
        return Entry(0), parts

    # As a `ContentCache`

    def __getattr__(self, name: str) -> Any:
        return getattr(self._content, name)

    def recipe(self, name: str) -> bytes:
        """Return that of a file; an inherited one has only its digest."""
        if name not in self._inherited:
            return self._given.digest if self._given else self._content.recipe(name)
        start, parts = self._parts_of(name)
        if parts and parts[0].kind == UNSENT:  # it has no parts if all appends are saved
            raise FileUnavailable(
                f"the task needs {self._layout.own_name(name)!r}, but its submitter has written too much to "
                "send it along; use swarm.connect(workspace=True)"
            )
        return (
            layers.digest_of_pieces(self.read(name, b""))
            if start.size or len(parts) != 1
            else parts[0].digest
        )

    def read(self, name: str, recipe: bytes) -> Iterator[bytes]:
        """Yield the content of a file."""
        if name not in self._inherited:
            given = self._given
            yield from (
                self._content.scanned(name, given.pieces()) if given else self._content.read(name, recipe)
            )
            return
        start, parts = self._parts_of(name)
        if start.size:
            yield from self._content.read(name, self._content.recipe(name))
        try:
            for one in parts:
                yield from one.pieces()
        except FileNotFoundError:  # which would be taken for the death of the process that opens the file
            raise OSError(f"this node has evicted the layer with {name!r}") from None

    def prefetch(self, names: list[str]) -> None:
        """Fetch the submitted ones among some files."""
        self._content.prefetch([name for name in names if name not in self._inherited])

    # For the step in progress

    def matching(self, patterns: Sequence[str]) -> list[str]:
        """Return the items of a fan-out."""
        if (key := tuple(patterns)) not in self._matches:
            self._matches[key] = matching(
                patterns, {self._layout.own_name(name): one for name, one in self._tree.entries.items()}
            )
        return self._matches[key]

    def is_inherited(self, name: str) -> bool:
        """Return whether an earlier step has changed a name."""
        return name in self._inherited

    def inherited_at(self, name: str) -> Seen | None:
        """Return what a run finds at a name that earlier steps have changed or dated, else None."""
        entry = self._tree.entries.get(name)
        if entry and entry.is_folder and name in self._notes and (time_ns := self._notes[name].mtime_ns):
            return Seen(version_of(entry), b"%d" % time_ns, is_inherited=True)
        if name not in self._inherited:
            return None
        if entry is None:
            return Seen((), b"", is_inherited=True)
        if not entry.is_file:
            return seen_of(entry)._replace(is_inherited=True)
        time_ns = self._inherited[name][-1].mtime_ns
        link_count = len(self._tree.twins.get(name, ()))
        return Seen((entry.mode, entry.size, time_ns, link_count), entry.data, is_inherited=True)

    def time_offsets(self, step: int, times: dict[str, int], began: float) -> dict[str, int]:
        """Return when a run has written its files, in nanoseconds from the start of its step.

        Files that it has given a date of their own are left out.

        Args:
            step: its number.
            times: of those files.
            began: the `time.time` at which the run began.
        """
        offsets = {  # of inherited files that it has moved, or copied with their times
            name: time_ns - self._start_of(step)
            for name, time_ns in times.items()
            if self._since_ns < time_ns < self._until_ns
        }
        own = {name: times[name] for name in times.keys() - offsets.keys() if is_recent(times[name], began)}
        ranks = {time_ns: rank for rank, time_ns in enumerate(sorted(set(own.values())))}
        tick_ns = min(_TICK_NS, _STEP_NS // (len(ranks) + 1))
        return offsets | {name: ranks[time_ns] * tick_ns for name, time_ns in own.items()}

    def link_notes(self, order: tuple[int, int], files: list[dict[str, bool]]) -> list[Change]:
        """Return those for `Notes.links`. Unordered runs that link the same file give it the same digest."""
        found = []
        for names in files:
            given = self._layout.tree_name(min([one for one in names if names[one]] or names))
            is_given = any(names.values()) and given in self._tree.entries
            origin = digest_of(ascii((given, self._last_order(given) if is_given else order)).encode())
            inode = (is_given and self._tree.entries[given].inode) or int.from_bytes(origin[:7], "little")
            found += [Change(order, f"{name}/", NOTE, digest=b"%d" % inode) for name in names]
        return found

    def placed(self, changes: list[Change], is_reused: bool) -> list[tuple[Change, bool]]:
        """Return those that change anything, with their originals, and whether a name comes or goes."""
        found = []
        for one in changes:
            name = self._layout.tree_name(one.name)
            given, base = self._tree.entries.get(name), self._base.get(name)
            is_there = one.kind == FOLDER and (name == "." or (given and given.is_folder))
            if is_there and not (is_reused or one.is_new_mode):
                continue
            original: tuple[Any, ...] = () if base is None else (b"", 0, 0)
            if base is not None and base.is_file:
                original = (base.data[:DIGEST_SIZE], base.size, base.mtime_ns)
            found.append((one._replace(original=original), (given is None) != (one.kind == REMOVED)))
        return found
