"""Holds back the results of a graph until the files of its tasks are in the program's folder.

Nothing is held while no task has written a file. Afterwards the files are saved once, when the job has ended
and its edges are checked. Only for a program that looks at single futures are they saved as tasks end.
"""

from __future__ import annotations

import threading
from collections.abc import Collection
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, final

from swarm.client.jobs.job import FINAL_STATES, Update
from swarm.client.jobs.task_errors import SharedUpdates, unsaved_error
from swarm.core.errors import SwarmError
from swarm.wire.facts import completion_untrusted
from swarm.wire.job_part import LEFT_OUT
from swarm.wire.step_outputs import has_step_outputs

if TYPE_CHECKING:
    from swarm.client.jobs.job import ClientJob
    from swarm.client.management.session import WorkSession
    from swarm.client.steps.saving import FileSaver
    from swarm.workspace.project import Workspace


@final
class GraphFiles:
    """Those of one job. Its methods run in the session's thread, unless they say otherwise.

    Args:
        folder: the live workspace, or the folder of the script or task that this program is.
    """

    def __init__(self, mesh: WorkSession, job: ClientJob, folder: Workspace | Path) -> None:
        self._mesh = mesh
        self._job = job
        self._folder = folder
        self._saver: FileSaver | None = None
        self._held: list[Update] = []
        # The reads of a task's graph count as that task's.
        self._has_files = "caller" in job.meta
        self._is_eager = False
        self._is_saving = False
        self._has_ended = False
        self._saving = threading.Lock()

    def holds(self, update: Update) -> bool:
        """Return whether the outcomes in an update have to wait; it is applied later then."""
        if not self._has_files:
            is_checked = LEFT_OUT in self._job.meta or self._job.news.missed_data
            self._has_files = bool(is_checked) or any(map(_has_written, update.completions))
        if not self._has_files or self._has_ended:
            return False
        self._held.append(update)
        self._save_if_due()
        return True

    def save_early(self) -> None:
        """Have each of the job's futures settled as soon as its task has ended; any thread."""
        if not self._is_eager:
            self._is_eager = True
            self._mesh.in_session(self._save_if_due)

    def _save_if_due(self) -> None:
        if self._is_saving or not self._held:
            return
        final = [update.state for update in self._held if update.state in FINAL_STATES]
        tasks = [row[0] for update in self._held for row in update.completions] if self._is_eager else []
        if final or any(map(self._job.table.is_wanted, tasks)):
            self._is_saving = True
            state = final[0] if final else ""
            threading.Thread(target=self._save, args=(len(self._held), state), name="swarm saving").start()

    def _save(self, count: int, state: str) -> None:
        """In a thread of its own: save the files, then have the first so many updates applied."""
        error = self.save_without((), state, True)
        self._mesh.in_session(partial(self._release, count, bool(state), error))

    def save_without(self, skipped: Collection[int], state: str, has_layers: bool) -> SwarmError | None:
        """Save the files of all but some tasks, and return any error; not in the session's thread.

        `state` is as for `FileSaver.save`, and `has_layers` is False if no task has written a file.
        """
        if not (has_layers or self._has_files or LEFT_OUT in self._job.meta or self._job.news.missed_data):
            return None
        try:
            with self._saving:
                return self._file_saver().save(state, skipped)
        except Exception as cause:  # the program would wait for ever
            return unsaved_error(cause, str(self._job.meta["name"]), "the mesh", True)

    def _file_saver(self) -> FileSaver:
        from swarm.client.steps.saving import FileSaver  # most graphs write no file

        self._saver = self._saver or FileSaver(self._mesh, self._job, self._folder)
        return self._saver

    def _release(self, count: int, has_ended: bool, error: SwarmError | None) -> None:
        self._is_saving = False
        self._has_ended = has_ended or error is not None
        count = len(self._held) if self._has_ended else count
        updates = self._held[:count]
        del self._held[:count]
        if error is None:
            for update in updates:
                self._job.apply_update(*update)
            self._save_if_due()
        elif isinstance(error, SharedUpdates) and self._job.watch is not None:
            self._job.watch.take_over(error.places)
        else:
            self._job.fail_with(error)
        self._mesh.engine.notify()


def _has_written(row: Any) -> bool:
    outputs = row[5] if isinstance(row, list) and len(row) > 5 else None
    is_long = isinstance(outputs, list) and len(outputs) > 2
    return is_long and has_step_outputs(completion_untrusted(row).outputs or [])
