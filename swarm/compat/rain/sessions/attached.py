"""A detached session that another client has submitted. It is followed by asking the mesh."""

from __future__ import annotations

import json
import threading
from typing import TYPE_CHECKING, Any, final

from swarm.adapter import fetch_result
from swarm.compat.rain.cluster.event_log import EventLog
from swarm.compat.rain.model.errors import RainException
from swarm.compat.rain.sessions.own import MANIFEST, job_suffix
from swarm.compat.rain.sessions.run import DataObject, End, Run, Task

if TYPE_CHECKING:
    from swarm import Mesh


@final
class AttachedRun(Run):
    """See the module's text.

    Raises:
        RainException: the mesh has no such session.
    """

    def __init__(self, mesh: Mesh, session_id: int, log: EventLog) -> None:
        jobs = [job for job in mesh.jobs() if job["name"].endswith(job_suffix(session_id))]
        if not jobs or jobs[0]["state"] == "cancelled":
            raise RainException(
                f"there is no session {session_id}: it was closed, or its results have expired"
            )
        super().__init__(mesh, jobs[0]["job"], session_id, log)
        self._numbers: dict[Task, int] = {}
        self._refreshing = threading.Lock()

    def manifests(self) -> list[dict[str, Any]]:
        """Return the description of each submission; RainException for a session that is not detached."""
        found = [n for n, row in self.rows().items() if row["name"] == MANIFEST and row["state"] == "done"]
        if not found:
            raise RainException(f"session {self._session_id} has no graph to attach to: is it detached=True?")
        return [json.loads(self._output(number, 0)) for number in found]

    def adopt(self, task: Task, number: int) -> None:
        """Follow a task that has this number in the job."""
        self.pending[task] = self._numbers[task] = number
        for given in task.inputs:
            given._consumers += 1

    def submit(self, tasks: list[Task], dataobjs: list[DataObject]) -> None:
        if tasks or dataobjs:
            raise RainException(
                "an attached session takes no new tasks; use blob(….fetch()) in a new session"
            )

    def read(self, dataobj: DataObject) -> bytes:
        return self._output(self._numbers[dataobj._producer], dataobj._position + 1)

    def release(self, dataobj: DataObject) -> None:
        """Do nothing: the data goes with the job."""

    def end(self, cancel: bool) -> None:
        if cancel:
            self._discard()

    def refresh(self) -> str:
        with self._refreshing:
            rows = self.rows() if self.pending and self._error is None else {}
            known = [(task, rows[number]) for task, number in self.pending.items() if number in rows]
            for task, row in sorted(known, key=lambda pair: pair[1]["state"] != "failed"):
                if row["state"] == "done":
                    has_report = any([output.is_kept() for output in task.outputs])
                    report = self._output(row["task"], 0) if has_report else b""
                    self._finish(task, End(report, row["node"], row["duration_s"], 0.0))
                elif row["state"] == "failed":
                    self._fail(row["error"], task)
                elif row["state"] == "cancelled":
                    self._fail("the session was closed by another client")
        return ""

    def _output(self, number: int, output: int) -> bytes:
        return fetch_result(self._mesh, self._job_id, number, output)[0]
