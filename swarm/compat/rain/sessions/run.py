"""What is known about the submitted tasks of a session."""

from __future__ import annotations

import contextlib
import datetime
import inspect
import json
import re
import threading
import time
import warnings
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from swarm.compat.rain.cluster.event_log import EventLog
from swarm.compat.rain.model.attributes import ObjectInfo, TaskInfo
from swarm.compat.rain.model.errors import RainException, RainWarning, SessionException, TaskException
from swarm.errors import Refused, SwarmError

if TYPE_CHECKING:
    from swarm import Mesh

# The classes of `swarm.compat.rain.client`, which imports this package.
Task = Any
DataObject = Any

POLL_S: Final = 0.25
DISCARD_TIMEOUT_S: Final = 5.0
UNFIT_S: Final = 1.0
"""How long no governor fits a task before the user is told."""
_LOST: Final = ("suspect", "dead")
_UNFIT: Final = re.compile(r"^waiting: no node can run|cores; no node has more than")


class End(NamedTuple):
    """How a task has finished.

    Attributes:
        report: see `swarm.compat.rain.executor.runner`; empty when it is not to be had.
        node: name of the node that ran it.
        duration_s: of that run.
        heard_at: when the client heard of it, in seconds since 1970; 0 when that was much later.
    """

    report: bytes
    node: str
    duration_s: float
    heard_at: float


class Run(ABC):
    """The submitted part of a session. Callbacks of the mesh write to it, and the user's threads read.

    Attributes:
        pending: the unfinished tasks, each with its number in the job.
    """

    def __init__(self, mesh: Mesh, job_id: str, session_id: int, log: EventLog) -> None:
        self.pending: Final[dict[Task, int]] = {}
        self._mesh = mesh
        self._job_id = job_id
        self._session_id = session_id
        self._log = log
        self._changed: Final = threading.Condition()
        self._error: tuple[type[RainException], str] | None = None
        self._addresses: dict[str, str] = {}

    @abstractmethod
    def submit(self, tasks: list[Task], dataobjs: list[DataObject]) -> None:
        """Send tasks, each after its producers, and data objects."""

    @abstractmethod
    def read(self, dataobj: DataObject) -> bytes:
        """Return the data of a finished, kept output; raises the errors of swarm."""

    @abstractmethod
    def release(self, dataobj: DataObject) -> None:
        """Take that an object is no longer kept."""

    @abstractmethod
    def end(self, cancel: bool) -> None:
        """Cancel the job and free its data, or let a detached one go on."""

    @abstractmethod
    def refresh(self) -> str:
        """Take in what is new, and return why the job stands still; "" when it does not."""

    def check(self) -> None:
        """Raise the error of a session that has failed or is closed, the same each time."""
        if self._error is not None:
            raise self._error[0](self._error[1])

    def close(self, cancel: bool) -> None:
        """End the session for this client."""
        if self._error is None and cancel:
            self._log.add("SessionClosed", self._session_id, reason="ClientClose", message="")
        with self._changed:
            self._error = RainException, "Session is closed"
            self._changed.notify_all()
        self.end(cancel)

    def wait_until(self, is_done: Callable[[], bool]) -> None:
        """Wait for a condition on the finished tasks; raises as `check`, and for a task that fits nowhere."""
        unfit_since, warned = time.monotonic(), ""
        while True:
            reason = self.refresh()
            with self._changed:
                if self._changed.wait_for(lambda: self._error is not None or is_done(), POLL_S):
                    break
            if not _UNFIT.search(reason):
                unfit_since = time.monotonic()
            elif reason != warned and time.monotonic() - unfit_since >= UNFIT_S:
                if not any([node["slots"] and node["state"] in _LOST for node in self._mesh.nodes()]):
                    raise RainException(f"{reason.removeprefix('waiting: ')}; start a governor that fits")
                warned = reason  # no error: the governor that fits may come back
                warnings.warn(reason, RainWarning, stacklevel=_level_of_program())
        self.check()

    def fetch(self, dataobj: DataObject) -> bytes:
        """Return the data of a kept output, waiting for it; raises as `check`."""
        self.wait_until(lambda: dataobj._producer._end is not None)
        try:
            return self.read(dataobj)
        except SwarmError as error:
            self.check()
            raise SessionException(f"{dataobj!r} cannot be fetched: {error}") from error

    def rows(self) -> dict[int, dict[str, Any]]:
        """Return what the mesh says about the tasks of the job, by their numbers."""
        try:
            return {row["task"]: row for row in self._mesh.call("job", {"job": self._job_id})["tasks_detail"]}
        except Refused:  # the job is still on its way
            return {}

    def info_of(self, end: End | None) -> TaskInfo:
        """Return the info of a task, an empty one while it has not finished."""
        if end is None:
            return TaskInfo()
        info = TaskInfo._from_json(json.loads(end.report)["task"] if end.report else {})
        info.governor, info.duration = self._governor(end.node), end.duration_s
        if end.heard_at:
            started = datetime.datetime.fromtimestamp(end.heard_at - end.duration_s, datetime.UTC)
            info.start_time = started.isoformat(timespec="microseconds")
        return info

    def _governor(self, node: str) -> str:
        if node not in self._addresses:
            self._addresses.update({row["name"]: row["address"] for row in self._mesh.nodes()})
        return self._addresses.setdefault(node, node)

    def _discard(self) -> None:
        """Cancel the job, and have every node forget it and its constants now instead of in a minute."""
        with contextlib.suppress(SwarmError, TimeoutError):  # it has no task, has expired, or will
            self._mesh.call("cancel", {"job": self._job_id, "discard": True}, DISCARD_TIMEOUT_S)

    def _finish(self, task: Task, end: End) -> None:
        with self._changed:
            task._end = end
            del self.pending[task]
            for given in task.inputs:
                given._consumers -= 1
            self._changed.notify_all()

    def _fail(self, message: str, task: Task = None, debug: str = "") -> None:
        """Fail the session, unless it has ended; with a task, because of that one."""
        lines = [f"Message: {message}"]
        if task is not None:
            lines = [f"Task {task} failed", *lines, f"Task created at:\n{task._stack}"]
        if debug:
            lines.append(f"Debug:\n{debug}")
        with self._changed:
            if self._error is None:
                self._log.add("SessionClosed", self._session_id, reason="Error", message=message)
                self._error = SessionException if task is None else TaskException, "\n".join(lines)
                self._changed.notify_all()


def _level_of_program() -> int:
    """Return the `stacklevel` at which the caller's warning points to the user's own line."""
    level, frame = 0, inspect.currentframe()
    while frame is not None and frame.f_globals.get("__name__", "").startswith("swarm.compat.rain."):
        level, frame = level + 1, frame.f_back
    return level


def object_info(dataobj: DataObject) -> ObjectInfo:
    """Return the info of a submitted data object, an empty one while it is not finished."""
    if dataobj._producer is None:
        return ObjectInfo(size=len(dataobj._data))
    end: End | None = dataobj._producer._end
    if end is None or not end.report:
        return ObjectInfo()
    return ObjectInfo._from_json(json.loads(end.report)["outputs"][dataobj._position])
