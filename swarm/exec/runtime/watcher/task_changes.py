"""What tasks change in the tree: it is undone, adopted or gathered."""

from __future__ import annotations

import os
import posixpath
import time
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, final

from swarm.exec.isolation.sandbox import TEMPORARY
from swarm.exec.isolation.usage import process_tree
from swarm.exec.runtime.watcher.workspace_files import WorkspaceFiles
from swarm.exec.runtime.workspace import locked_opens
from swarm.exec.runtime.workspace.open_files import OpenFiles, has_proc, held_among, open_in, written_in_group
from swarm.trees.changes import Written
from swarm.trees.layout import Layout
from swarm.trees.originals import CLAIMED, REPLACED, UPDATED, Original
from swarm.workspace.manifest import AHEAD, ON_DEMAND
from swarm.workspace.moved_files import Move, MovedFiles
from swarm.workspace.paths import Relocation, scratch_of
from swarm.workspace.tree import Changes
from swarm.workspace.writes import Notes, Writes, written_so_far

if TYPE_CHECKING:
    from swarm.workspace.steps.own_layers import OwnFiles, OwnLayers


class Gathered(NamedTuple):
    """What `Writes` tells.

    Attributes:
        held: of each file that stays open for writing, whether it is only appended to.
        moves: the files that may have left the folder, by the client's names.
    """

    originals: dict[str, Original]
    warnings: list[str]
    unrelocated: list[str]
    notes: Notes
    held: dict[str, bool]
    moves: list[Move]


@final
class TaskChanges:
    """Those of the task in progress.

    Attributes:
        moved: is to be told its system calls.
        are_calls_reported: whether it is told them even where the node cannot trace, as by a pool.
    """

    def __init__(self, files: WorkspaceFiles, own: tuple[str, ...]) -> None:
        self.moved: Final = MovedFiles(files.tree, own, str(scratch_of(files.tree.root) / TEMPORARY))
        self.are_calls_reported = False
        self._files = files
        self._tree = files.tree
        self._began = time.time()
        self._own: dict[int, OwnLayers] = {}  # of the last attempt that has asked

    def trust_disk(self) -> None:
        """Take that tasks share the disk of their user."""
        self.moved.is_on_users_disk = True

    def reset(
        self, keeps_changes: bool, may_return: bool = True, known: Mapping[str, bytes] = {}
    ) -> list[str]:
        """Undo or adopt all changes; return the visible files among them."""
        changes, root = self._tree.take_changes(), self._tree.root
        files = [name for name in changes if "/." not in f"/{name}" and Path(root, name).is_file()]
        if keeps_changes:
            self._tree.adopt(changes, may_return, known)
        else:
            self._tree.restore(changes)
        self._take_untraced_appends()
        self._files.gate.forget_task()
        self.moved.forget_task()
        return files

    def fill_inputs(self, inputs: Mapping[str, tuple[bytes, int]]) -> list[str]:
        """Fill the placeholders of some files, given their contents and times; return those that it has now.

        That costs less than laying an input over its placeholder, and restoring that afterwards.
        """
        tree = self._tree
        filled = []
        for place, (data, time_ns) in inputs.items():
            name = self._files.header.layout.tree_name(posixpath.normpath(place))
            entry = tree.entries.get(name)
            if not (entry and entry.is_file and entry.state in (AHEAD, ON_DEMAND)) or tree.is_locked:
                continue
            if (entry.size, entry.mtime_ns) == (len(data), time_ns):
                tree.build_deferred([name.partition("/")[0]])
                status = os.lstat(path := f"{tree.root}/{name}")
                if tree.placeholder_at(path, status):
                    tree.fill(path, status, data)
                filled.append(place)
        return filled

    def gather(
        self,
        target: Path,
        goes_on: bool,
        open_files: OpenFiles | None,
        outward: Relocation | None,
    ) -> Gathered:
        """Move what the task wrote to a folder, and restore the tree unless it `goes_on`."""
        tree = self._tree
        file_return = self._files.file_return
        changes, was_held = tree.take_changes(), tree.held
        moves = self._moves_among(changes)
        if open_files is not None and (changes or was_held):  # a call's helper may serve the next call
            open_files = self.with_those_of_children(open_files)
        held = held_among(tree.root, [*changes, *was_held], open_files or {})
        tree.held = {*held} & {*changes, *was_held}
        gate = self._files.gate
        appends = {**self._take_untraced_appends(), **gate.appends, **held}
        kept, tree.held = tree.held, tree.held.union(changes if goes_on else ())
        layout = Layout() if file_return.has_tree_names else self._files.header.layout
        writes = Writes(tree, target, appends if file_return.is_merged else None, layout)
        try:
            writes.gather(changes, [outward] if outward else [])
            for name, is_exclusive in gate.claims.items():
                # An empty file that anyone may open is there for `flock`.
                if (status := changes.get(name)) and (is_exclusive or status.st_size):
                    writes.originals.setdefault(layout.result_name(name), Original(b"", 0, CLAIMED))
            for name in gate.updates & writes.originals.keys():
                original = writes.originals[name]
                if original.change == REPLACED and original.mtime_ns:  # a folder has no time
                    writes.originals[name] = original._replace(change=UPDATED)
        finally:
            tree.adopt({name: status for name, status in changes.items() if name in tree.held})
            tree.held = kept
            if not goes_on:
                tree.restore(changes)
            gate.forget_task()
            self.moved.forget_task()
        still_open = {self._files.header.layout.own_name(name): held[name] for name in kept}
        return Gathered(
            writes.originals, writes.warnings, writes.unrelocated, writes.notes, still_open, moves
        )

    def _moves_among(self, changes: Changes) -> list[Move]:
        moves = self.moved.possible_moves()
        if self._tree.is_locked and not self.are_calls_reported:
            moves += self.moved.untraced_moves(changes)
        return [move._replace(name=self._files.header.layout.own_name(move.name)) for move in moves]

    def written(self, tails: Path) -> dict[str, Written | None]:
        """Return what `written_so_far` does."""
        rename = self._files.header.layout.result_name
        return {rename(name): one for name, one in written_so_far(self._tree, tails).items()}

    def own_files(self, attempt: int) -> OwnFiles:
        """Return the folder of the running script or task as layers, given the handle of its attempt."""
        from swarm.workspace.steps.own_layers import OwnLayers  # most tasks submit none

        if attempt not in self._own:
            files = self._files
            inherited = files.steps.inherited() if files.steps else []
            folder = scratch_of(self._tree.root) / "environment" / "layers"
            self._own = {attempt: OwnLayers(self._tree, files.header.layout, folder, inherited, self._began)}
        return self._own[attempt].update()

    def with_those_of_children(self, files: OpenFiles) -> OpenFiles:
        """Return the executor's open files, and those of the processes that it has started."""
        has_children = (
            self._tree.is_locked
            and (scratch_of(self._tree.root) / locked_opens.FOLDER / locked_opens.STARTED).exists()
        )
        if has_children and not has_proc():
            return written_in_group(files)
        return open_in({*process_tree(os.getppid())} - {os.getpid()}, files)

    def _take_untraced_appends(self) -> dict[str, bool]:
        """Return for each name that only Python has resized whether it has only appended."""
        tree = self._tree
        if not tree.is_locked:
            return {}
        sizes = locked_opens.take_appends(str(scratch_of(tree.root) / locked_opens.FOLDER))
        return {
            name: size >= 0
            for name, size in sizes.items()
            if size in (-1, (tree.original(name) or Original(b"", 0)).size)
        }
