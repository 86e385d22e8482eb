"""A process as others see it: its pid, its state, what it prints and how it ends."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, NamedTuple, Protocol, final

from swarm.client.errors import CODE_NO_MESH, Refused
from swarm.client.jobs.job import ClientJob, Owner
from swarm.client.processes.errors import UnknownActor
from swarm.client.processes.pids import Pid
from swarm.exec.runtime.progress_reporting import step_aside
from swarm.wire import processes as words

LOOK_S: Final = 1.0
"""Between questions about a process of which there is no news: losing its node does not end its job."""
ASK_S: Final = 30.0
"""How long a question is asked again while the mesh has no leader."""
_PEERS_ONLY: Final = ("id", "node_id", "failure", "has_room", "calls")


class OpenMesh(Owner, Protocol):
    """What processes need of `swarm.Mesh`, which documents the methods."""

    def call(self, op: str, args: Mapping[str, object] | None = None, timeout: float | None = None) -> Any:
        """Return the mesh's answer to a question."""

    def run_trio(self, function: Callable[[], Awaitable[None]]) -> None:
        """Run an async function in the session's thread."""

    def start_job(self, job: ClientJob) -> None:
        """Send a job and follow it."""

    def follow_job(self, job: ClientJob) -> None:
        """Follow a job that somebody else submitted."""

    def wait_accepted(self, job: ClientJob) -> None:
        """Wait until a job is on the disks of its keepers."""


class ExitStatus(NamedTuple):
    """How a process has ended.

    Attributes:
        code: its exit code: 0 when its function returned, 1 when that raised; None when it did not exit.
        signal: name of the signal that ended it, "SIGKILL" also when it was killed through the mesh.
        error: one line about what went wrong, "" when nothing did.
    """

    code: int | None
    signal: str | None
    error: str

    @property
    def ok(self) -> bool:
        """Whether it exited with 0."""
        return self.code == 0


@final
class Process:
    """A long-lived process in the mesh; made by :meth:`swarm.Mesh.spawn` and :meth:`swarm.Mesh.process`.

    Attributes:
        pid: its mesh-wide id. Pass that to other processes, not this object.
    """

    def __init__(self, mesh: OpenMesh, job: ClientJob) -> None:
        self.pid: Final = Pid(job.job)
        self._mesh, self._job = mesh, job
        self._status: ExitStatus | None = None
        self._changed = threading.Event()
        self._shows_output = False
        job.on_change.append(self._on_change)

    def __repr__(self) -> str:
        return f"<Process {self.pid}>"

    def __reduce__(self) -> Any:
        raise TypeError(f"{self!r} belongs to its session; send its pid")

    def info(self) -> dict[str, Any]:
        """Return its row of :meth:`swarm.Mesh.processes`.

        Raises:
            UnknownActor: it ended more than a minute ago and was forgotten.
        """
        row = self.look()
        if "pid" not in row:
            raise UnknownActor(f"process {self.pid} has ended ({row['state']}) and was forgotten")
        return {key: value for key, value in row.items() if key not in _PEERS_ONLY}

    def wait_started(self, timeout: float | None = None) -> None:
        """Wait until a node has room for it and was given it, or it has ended.

        Raises:
            TimeoutError: it still waits after `timeout` seconds.
        """
        self.wait_for(lambda row: row["state"] != words.WAITING, timeout)

    def wait(self, timeout: float | None = None) -> ExitStatus:
        """Wait until it has ended for good, and return how; its output has been handed on by then.

        Raises:
            TimeoutError: it still lives after `timeout` seconds.
        """
        if self._status is None:
            self._status = _status_in(self.wait_for(lambda row: row["state"] not in words.LIVING, timeout))
        if self._shows_output:
            self._shows_output = False
            with contextlib.suppress(Refused):  # its log went with its job
                told = ask(self._mesh, "logs", {"job": self.pid.bytes})
                keys = ("task", "attempt", "stream", "offset", "data", "node")
                rows: list[object] = [[row[key] for key in keys] for row in told if row["task"] >= 0]
                self._mesh.run_trio(lambda: self._take_output(rows))
        return self._status

    def kill(self) -> None:
        """End it for good, with all that it has started on its node; harmless when it has ended."""
        row = self.wait_for(lambda row: "pid" in row or row["state"] != words.WAITING, ASK_S)
        if row["state"] in (*words.LIVING, words.LOST):  # before its job is at the leader, nothing would end
            with contextlib.suppress(Refused):  # it has ended meanwhile
                ask(self._mesh, "cancel", {"job": self.pid.bytes})

    def on_output(self, callback: Callable[[int, bytes], object]) -> None:
        """Have `callback(stream, data)` called with what it prints; stream 1 is stdout, 2 is stderr.

        The first callback gets everything from the start. Callbacks run in the thread of the session, and
        must not wait for the mesh.
        """
        self._job.on_output.append(lambda _task, _attempt, stream, data: callback(stream, data))
        self._shows_output = True
        self._mesh.in_session(lambda: self._mesh.want_output(self._job))

    def look(self) -> dict[str, Any]:
        """Return what the leader says about it; a process whose job is on its way there is waiting."""
        if self._job.builder.task_count():
            self._mesh.wait_accepted(self._job)
        row = dict(ask(self._mesh, words.FIND, {"pid": self.pid.bytes}))
        return {**row, "state": words.WAITING} if row["state"] == words.UNKNOWN else row

    def wait_for(self, is_so: Callable[[dict[str, Any]], bool], timeout: float | None) -> dict[str, Any]:
        """Return what :meth:`look` does, once a condition holds of it; TimeoutError when not in time."""
        deadline = time.monotonic() + (float("inf") if timeout is None else timeout)
        step_aside()
        while True:
            self._changed.clear()
            row = self.look()
            if is_so(row):
                return row
            if time.monotonic() >= deadline:
                reason = f": {row['reason']}" if row.get("reason") else ""
                raise TimeoutError(f"process {self.pid} is {row['state']} after {timeout} s{reason}")
            self._changed.wait(min(LOOK_S, deadline - time.monotonic()))

    def _on_change(self, _job: ClientJob) -> None:
        self._changed.set()

    async def _take_output(self, rows: list[object]) -> None:
        self._job.on_output_rows(rows)


def ask(mesh: OpenMesh, op: str, args: dict[str, object]) -> Any:
    """Return the leader's answer, waiting up to `ASK_S` for a leader that can give one."""
    give_up_at = time.monotonic() + ASK_S
    while True:
        try:
            return mesh.call(op, args)
        except Refused as refusal:
            if op in words.PROCESS_OPS and str(refusal).startswith(("unknown operation", "name a job")):
                raise Refused("a node runs a release without processes and actors; upgrade it") from None
            if refusal.code != CODE_NO_MESH or time.monotonic() > give_up_at:
                raise
        time.sleep(0.1)


def _status_in(row: dict[str, Any]) -> ExitStatus:
    if row["state"] == words.EXITED:
        return ExitStatus(0, None, "")
    if row["state"] == words.KILLED:
        return ExitStatus(None, "SIGKILL", "it was killed")
    status, error = (
        row.get("exit") or "",
        row.get("reason") or "it has failed, and the details were forgotten",
    )
    return (
        ExitStatus(int(status), None, error)
        if status.isdecimal()
        else ExitStatus(None, status or None, error)
    )
