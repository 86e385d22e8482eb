"""A job that any client has submitted, opened by its id."""

from __future__ import annotations

import io
import math
import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.console.stderr import say_line
from swarm.client.errors import Refused
from swarm.client.management.control import CANCEL, CONTINUE, SUSPEND, change_job, remove_jobs, retry_job
from swarm.client.management.info import JobInfo, LogEntry, TaskInfo, TaskResult
from swarm.client.management.queries import (
    ENDED,
    Say,
    asker,
    job_details,
    job_row,
    locate_task,
    started_jobs,
    task_rows,
    warn,
    whole_job,
    with_work,
)
from swarm.client.management.result_files import ResultFolder, output_path
from swarm.client.management.results import STDOUT, VALUE, Result, list_results, report_fetched
from swarm.client.management.session import Session
from swarm.client.views.scripts import as_one, folded
from swarm.core.errors import ConfigError
from swarm.core.ids import short
from swarm.exec.runtime.progress_reporting import step_aside
from swarm.serialization.folders.directories import read_directory
from swarm.wire.live import NO_TASK
from swarm.wire.messages import ENCODING_DIRECTORY

if TYPE_CHECKING:
    from swarm.client.management.debugging.local_task import LocalTask

POLL_MAX_S: Final = 1.0


def list_jobs(session: Session) -> list[JobInfo]:
    """Return the jobs of a mesh, oldest first; a script and the tasks that it started are one."""
    return [JobInfo.from_row(row) for row in folded(asker(session)("jobs", {}))]


def get_job(session: Session, identity: object) -> JobHandle:
    """Return the job whose id begins so; see :meth:`swarm.Mesh.get_job`."""
    if not isinstance(identity, str) or not identity:
        given = "a JobInfo: pass its `id`" if isinstance(identity, JobInfo) else f"{identity!r:.60}"
        raise ConfigError(f"a job's id is a text such as '3kq7', not {given}; see mesh.list_jobs()")
    return JobHandle(session, job_row(asker(session), identity)["job"])


@final
class JobHandle:
    """A job in the mesh, whoever submitted it; made by :meth:`swarm.Mesh.get_job`.

    Every method asks the mesh. It raises `Refused` if the job has expired, `ConnectionLost` if no node
    answers, and `TimeoutError` after 30 s without an answer. A `task` is a name as `swarm job` shows it.

    Attributes:
        id: as `swarm jobs` shows it.
    """

    def __init__(self, session: Session, identity: str, say: Say = warn) -> None:
        self.id: Final = identity
        self._session: Final = session
        self._ask: Final = asker(session)
        self._say: Final = say

    def __repr__(self) -> str:
        return f"<JobHandle {self.id}>"

    def info(self) -> JobInfo:
        """Return its state and counts."""
        return JobInfo.from_row(as_one(with_work(self._ask, job_row(self._ask, self.id))))

    def tasks(self) -> list[TaskInfo]:
        """Return its tasks, and those that it started if it is a script; warn if some are left out."""
        details = with_work(self._ask, job_details(self._ask, self.id))
        jobs = [details, *[job_details(self._ask, job) for job in started_jobs(details)]]
        found = [TaskInfo.from_row(row) for job in jobs for row in job["tasks_detail"]]
        total = as_one(details)["tasks"]["total"]
        total += sum([job["chunks"]["total"] - job["tasks"]["total"] for job in jobs if "chunks" in job])
        if len(found) < total:
            self._say(f"job {self.id} has {total} tasks, but the mesh lists only {len(found)}")
        return found

    def wait(self, timeout: float | None = None) -> JobInfo:
        """Wait until it has ended, for `timeout` seconds at most; raises TimeoutError if it has not."""
        deadline = time.monotonic() + (math.inf if timeout is None else timeout)
        pause_s = 0.02
        step_aside()
        while (row := job_row(self._ask, self.id))["state"] not in ENDED:
            if (left_s := deadline - time.monotonic()) <= 0:
                raise TimeoutError(
                    f"job {self.id} is not done after {timeout} s: {row['reason'] or row['state']}"
                )
            time.sleep(min(pause_s := min(2 * pause_s, POLL_MAX_S), left_s))
        return self.info()

    def logs(self) -> list[LogEntry]:
        """Return what its tasks have printed, task by task: the last 1 MiB, and the output of commands."""
        rows = sorted(
            self._ask("logs", {"job": self.id, "task": None, "stdout": True}), key=lambda row: row["task"]
        )
        names = {row["task"]: row["name"] for row in task_rows(self._session, self.id)}
        large: dict[int, Result] = {}
        if any([row["data"] is None for row in rows]):
            tasks = list_results(self._session, self.id, say=self._say)[1]
            large = {one.order: one for results in tasks for one in results if one.role == STDOUT}
        return [
            LogEntry(
                "" if row["task"] == NO_TASK else names.get(row["task"], "?"),
                row["attempt"],
                "stdout" if row["stream"] == 1 else "stderr",
                (large[row["task"]].fetched(self._session).data if row["data"] is None else row["data"])
                or b"",
            )
            for row in rows
        ]

    def results(self) -> list[TaskResult]:
        """Fetch what its tasks have produced, in their order; warn if the job is not done."""
        return [_task_result([one.fetched(self._session) for one in task]) for task in self._listed()[1]]

    def save(self, folder: str | os.PathLike[str]) -> int:
        """Write its results as ``folder/TASK/FILE``, and count the tasks.

        Files of these names are replaced. It warns as :meth:`results` does.

        Raises:
            StorageError: the folder cannot be written.
        """
        state, tasks = self._listed()
        saved = ResultFolder(Path(folder), self._say, "save()")
        for results in tasks:
            saved.save([one.fetched(self._session, is_lazy=True) for one in results])
        if state in ENDED:
            report_fetched(self._session, tasks)
        return len(tasks)

    def fetch_task(self, task: str | None = None, *, update: bool = False) -> LocalTask:
        """Load a task on this computer, with its `function`, `args` and `kwargs`, and its files in `folder`.

        Args:
            task: by default the first one that has failed.
            update: use the functions, constants and files as they are on disk now.

        Raises:
            SwarmError: there is no such task, or an input is no longer stored; it says what would rebuild it.
        """
        from swarm.client.management.debugging.local_task import LocalTask  # it loads pdb

        return LocalTask(self._session, self.id, task, update, say_line)

    def debug(
        self, task: str | None = None, *, update: bool = False, function: Callable[..., Any] | None = None
    ) -> Any:
        """Run a task in this process as `swarm debug` does, and return its result.

        At an error it stops in pdb, and raises that error afterwards. `function` is called in place of the
        task's own; the other arguments and errors are those of :meth:`fetch_task`.
        """
        local = self.fetch_task(task, update=update)
        local.function = function or local.function
        return local.run(debug=True)

    def cancel(self, task: str | None = None) -> None:
        """Kill its running tasks and start no more, or fail one task and those that need it."""
        self._change(CANCEL, task)

    def suspend(self, task: str | None = None, *, finish: bool = False) -> None:
        """Hold the job or one task until :meth:`resume`; running tasks are stopped unless `finish`."""
        self._change(SUSPEND, task, finish)

    def resume(self, task: str | None = None) -> None:
        """Continue a suspended job or task."""
        self._change(CONTINUE, task)

    def retry(self) -> JobHandle:
        """Start and return a job for the tasks that did not succeed; its results include this job's.

        Raises:
            Refused: the job has not ended, or nothing of it has failed.
        """
        job = retry_job(self._session, whole_job(self._ask, self.id))[0]
        self._session.start_job(job)
        self._session.wait_accepted(job)
        return JobHandle(self._session, short(job.job), self._say)

    def remove(self) -> None:
        """Delete its results and logs; raises Refused if it has not ended, or its retry needs them."""
        refusals: list[Refused] = []
        remove_jobs(self._session, [self.id], refusals.append)
        if refusals:
            raise refusals[0]

    def _change(self, op: str, task: str | None, finish: bool = False) -> None:
        job, row = locate_task(self._ask, self.id, task, self._say)
        change_job(self._ask, op, job, row.get("task"), finish)

    def _listed(self) -> tuple[str, list[list[Result]]]:
        state, tasks = list_results(self._session, self.id, True, self._say)
        if state != "done":
            self._say(f"job {self.id} is in the state {state!r}, so some results are missing")
        return state, list(tasks)


def _task_result(results: list[Result]) -> TaskResult:
    values = [one.load() for one in results if one.role == VALUE]
    files: dict[str, bytes] = {}
    for one in [one for one in results if one.role not in (VALUE, STDOUT) and (one.path or one.size)]:
        path, data = output_path(one), one.data or b""
        if one.encoding == ENCODING_DIRECTORY:
            files |= {
                f"{path}/{name}".lstrip("/"): part for name, part in read_directory(io.BytesIO(data)).items()
            }
        else:
            files[path] = data
    stdout = b"".join([one.data or b"" for one in results if one.role == STDOUT])
    return TaskResult(results[0].name, values[0] if len(values) == 1 else values or None, stdout, files)
