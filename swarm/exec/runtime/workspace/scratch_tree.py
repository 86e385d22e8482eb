"""The tree of a task that has no workspace: its scratch folder, with an empty manifest and adopted inputs.

Nothing arrives on demand, so the executor keeps it without a watcher. The inputs are copies, often under
other paths than the client's, so their deletion is no change.
"""

from __future__ import annotations

import itertools
import os
import stat
from collections.abc import Callable, Collection, Iterator
from pathlib import Path
from typing import IO, final

from swarm.exec.ipc.environment import entered_folder
from swarm.exec.isolation.scratch_removal import remove_folder
from swarm.exec.runtime.data.files import AsSent
from swarm.trees.changes import Written
from swarm.trees.layout import Layout
from swarm.trees.originals import Original, digest_and_size, original_of
from swarm.workspace.inotify import FolderEvents
from swarm.workspace.tree import Changes, Tree
from swarm.workspace.writes import Writes, written_so_far


@final
class ScratchTree:
    """Stands for a `TaskTree` during one task, once its inputs are in `folder`.

    Args:
        as_sent: opens those inputs. Only the ones that change are hashed.
        working_dir: the executor's, which the task reaches by links and imports. Writes there count too.
    """

    def __init__(self, folder: Path, as_sent: AsSent, working_dir: Path | None = None) -> None:
        self.named: list[str] = []
        self.unrelocated: list[str] = []
        self.root, self._as_sent = folder, as_sent
        self._trees = [Tree(one, FolderEvents(is_wanted=False)) for one in (folder, working_dir) if one]
        for tree in self._trees:
            tree.adopt(tree.all_changes(), with_digests=False)

    def written(self, tails: Path) -> dict[str, Written | None]:
        """Return what the running task has created or changed so far."""
        found: dict[str, Written | None] = {}
        for tree in reversed(self._trees):
            changes = self._changes(tree)
            found |= {
                name: one for name, one in written_so_far(tree, tails).items() if one and name in changes
            }
        return found

    def gather(self, target: Path, warn: Callable[[str], object]) -> dict[str, Original]:
        """Leave only what the task wrote in its folder, `target`, and return the versions that it had."""
        (gathered := target.with_name(f"{target.name}.files")).mkdir()
        sources: dict[str, Tree] = {}
        try:
            for tree in self._trees:
                changes = {name: one for name, one in self._changes(tree).items() if name not in sources}
                sources |= dict.fromkeys(changes, tree)
                tree.held = set() if tree is self._trees[0] else set(changes)  # for the next tasks
                (writes := Writes(tree, gathered, None, Layout())).gather(changes)
                mark = os.fsencode(self.root.name)
                self.unrelocated += [name for name in changes if writes.has_path(name, mark)]
                for line in writes.warnings:
                    warn(line)
        finally:
            remove_folder(target)
            gathered.rename(target)
        return self._originals(target, sources)

    def _changes(self, tree: Tree) -> Changes:
        """Editors of tags may keep the size and time of an input, so then its content decides."""
        touched = {name: one for name, one in tree.all_changes().items() if one}
        same = {name for name, one in touched.items() if not _is_written(tree, name, one)}
        # Other tasks touch the read-only ones, by linking them.
        unsure = {name for name in same if tree is self._trees[0] and touched[name].st_mode & stat.S_IWUSR}
        for name, file in self._as_sent(unsure):
            if name in unsure and not Original(*digest_and_size(file)).begins(Path(tree.root, name)):
                same.discard(name)
        return {name: one for name, one in touched.items() if name not in same}

    def _originals(self, folder: Path, sources: dict[str, Tree]) -> dict[str, Original]:
        names = {name for name, tree in sources.items() if tree.original(name)}
        shared = {name for tree in self._trees[1:] for name in names if tree.original(name)}
        found: dict[str, Original] = {}
        for name, file in itertools.chain(self._as_sent(names), _in_working_dir(shared)):
            if name in names and name not in found and (folder / name).is_file():
                sent = digest_and_size(file)
                is_own = sources[name] is self._trees[0]  # else it may have the appends of others too
                found[name] = original_of(folder / name, *sent) if is_own else Original(*sent)
        return found


def _is_written(tree: Tree, name: str, status: os.stat_result) -> bool:
    """Return whether a change is more than a new mode or link of an input."""
    as_now = Original(b"", status.st_size, mtime_ns=status.st_mtime_ns)
    return tree.original(name) != as_now or not tree.has_inode(name, status)


def _in_working_dir(names: Collection[str]) -> Iterator[tuple[str, IO[bytes]]]:
    if names:
        import zipfile

        with zipfile.ZipFile(Path(entered_folder(), "0")) as archive:
            for name in [name for name in archive.namelist() if name in names]:
                with archive.open(name) as file:
                    yield name, file
