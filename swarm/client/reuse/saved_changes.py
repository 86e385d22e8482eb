"""Keeps an update from applying a change twice that the earlier job has saved."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Collection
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
    from swarm.workspace.steps.records import StepRecord


class _Removed(NamedTuple):
    path: Path
    tails: list[Change]


@final
class SavedChanges:
    """Those of one ended job in a folder. A replaced input cannot be had back, so its readers must be reused.

    Args:
        runs: the record of each finished run, with the name of its task.
        changes: of those runs.
        removed: the files whose appends are taken out before the new job begins.

    Attributes:
        job: its short id.
        own: the names that are as the job has left them.
        appended: the files in which its appends stay.
        consumed: by file that a result has replaced or deleted, the names of the tasks that had read it.
    """

    def __init__(
        self,
        job: str,
        root: Path,
        runs: list[tuple[str, StepRecord]],
        changes: list[Change],
        removed: Collection[str] = (),
    ) -> None:
        self.job = job
        self.appended = {name for _, run in runs for name in run.first_lines}
        by_name = histories(changes)
        self.own = {name for name, history in by_name.items() if saved_position(history, root / name) >= 0}
        self.consumed = defaultdict[str, set[str]](set)
        for task, run in runs:
            for name in run.seen.keys() & self.own:
                seen = run.seen[name]
                is_input = seen.is_read and (seen.version[1:] or seen.digest) and not seen.is_inherited
                is_intact = seen.digest and digest_at(root / name) == seen.digest
                if is_input and name not in removed and not is_intact:
                    self.consumed[name].add(task)
        self.own |= self.appended

    def refuse_second_change(self, running: dict[str, str | None]) -> None:
        """Raise SwarmError if a task that may run has lost its input, given the reasons by their names."""
        for file, readers in self.consumed.items():
            for name in sorted(readers & running.keys()):
                raise SwarmError(
                    f"task {name!r} must run again ({running[name] or 'a task before it does'}), but its "
                    f"input {file!r} is already changed or deleted; restore that file and retry"
                )


@final
class SavedWorkflow:
    """What one ended workflow has saved in a folder.

    The new job saves the appends of its reused steps too, so the earlier ones are taken out of their files.

    Raises:
        SwarmError: the mesh is out of reach.
    """

    def __init__(self, mesh: Session, job: str, root: Path) -> None:
        self._job = job
        self._root = root
        self._results = StepResults(mesh)  # has the content of the changes
        self._appends = defaultdict[str, list[Change]](list)
        self._removed: list[_Removed] = []
        steps = [outputs[-1] for outputs in list_results(mesh, job)[1] if outputs[-1].step]
        each = zip(steps, self._results.changes(steps), strict=True)
        changes = [(step, change) for step, some in each for change in some]
        by_name = histories([change for _, change in changes])
        log = SaveLog(Home(default_home()).saved)
        for step, change in changes:
            if all([other.kind == TAIL for other in by_name[change.name]]):
                if log.has_appended(root / change.name, step.recomputes or step.save_key):
                    self._appends[change.name].append(change)
        runs = [(step.name, run) for step in steps for run in self._results.records(step)]
        self.changes = SavedChanges(job, root, runs, [change for _, change in changes], self._appends)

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
                    f"job {self._job} has appended to {name!r}, which has changed since; "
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
