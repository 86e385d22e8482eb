"""Keeps an update of a workflow from applying a change twice that the earlier job has saved."""

from __future__ import annotations

import os
from collections import defaultdict
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, final

from swarm.client.management.results import list_results
from swarm.client.steps.graph_changes import saved_position
from swarm.client.steps.results import StepResults
from swarm.core.errors import SwarmError
from swarm.home.directory import Home, default_home
from swarm.results.save_log import SaveLog
from swarm.workspace.observations import digest_at
from swarm.workspace.steps.layers import TAIL, Change, histories

if TYPE_CHECKING:
    from swarm.client.management.session import Session


class _Removed(NamedTuple):
    path: Path
    tails: list[Change]


@final
class SavedChanges:
    """Those of one ended job in a folder.

    The new job saves the appends of its reused steps too, so the earlier ones are taken out of their files.
    A replaced input cannot be had back, so the steps that have read it must be reused.

    Attributes:
        job: its short id.
        own: the names that are as the job has left them.
        consumed: by file that a result has replaced or deleted, the names of the tasks that had read it.

    Raises:
        SwarmError: the mesh is out of reach.
    """

    def __init__(self, mesh: Session, job: str, root: Path) -> None:
        self.job = job
        self.consumed = defaultdict[str, set[str]](set)
        self._root = root
        self._results = StepResults(mesh)  # has the content of the changes
        self._appends = defaultdict[str, list[Change]](list)
        self._removed: list[_Removed] = []
        steps = [outputs[-1] for outputs in list_results(mesh, job)[1] if outputs[-1].step]
        each = zip(steps, self._results.changes(steps), strict=True)
        changes = [(step, change) for step, some in each for change in some]
        by_name = histories([change for _, change in changes])
        self.own = {name for name, history in by_name.items() if saved_position(history, root / name) >= 0}
        log = SaveLog(Home(default_home()).saved)
        for step, change in changes:
            if all([other.kind == TAIL for other in by_name[change.name]]):
                if log.has_appended(root / change.name, step.recomputes or step.save_key):
                    self._appends[change.name].append(change)
        for step in steps:
            for run in self._results.records(step):
                for name in run.seen.keys() & self.own - self._appends.keys():
                    seen = run.seen[name]
                    is_input = seen.is_read and seen.version[1:] and not seen.is_inherited
                    if is_input and (not seen.digest or digest_at(root / name) != seen.digest):
                        self.consumed[name].add(step.name)

    def refuse_second_change(self, running: dict[str, str | None]) -> None:
        """Raise SwarmError if a task that may run has lost its input, given the reasons by their names."""
        for file, readers in self.consumed.items():
            for name in sorted(readers & running.keys()):
                raise SwarmError(
                    f"step {name!r} must run again ({running[name] or 'a step before it does'}), but its "
                    f"input {file!r} is already changed or deleted; restore that file and retry"
                )

    def remove_appends(self) -> None:
        """Give the files to which the job has appended their earlier ends; raises SwarmError and OSError."""
        for name, tails in self._appends.items():
            path = self._root / name
            if not path.is_file():
                continue
            _, size, mtime_ns = tails[0].original or (b"", 0, 0)
            start = path.stat().st_size - sum([tail.size for tail in tails])
            if not _has_at(path, start, tails):
                raise SwarmError(
                    f"job {self.job} has appended to {name!r}, which has changed since; "
                    "delete that file, or submit the workflow again"
                )
            if start or tails[0].original:
                os.truncate(path, start)
                if start == size and mtime_ns:  # so that its readers are reused
                    os.utime(path, ns=(mtime_ns, mtime_ns))
            else:
                path.unlink()
            self._removed.append(_Removed(path, tails))

    def restore_appends(self) -> None:
        """Undo :meth:`remove_appends`, unless the new job is on its way; raises OSError."""
        for path, tails in self._removed:
            with path.open("ab") as file:
                file.writelines(piece for tail in tails for piece in tail.pieces())
        self.hand_over()

    def hand_over(self) -> None:
        """Take that the new job will save the appends."""
        self._removed.clear()


def _has_at(path: Path, start: int, tails: list[Change]) -> bool:
    with path.open("rb") as file:
        file.seek(max(start, 0))
        return all(file.read(len(piece)) == piece for tail in tails for piece in tail.pieces())
