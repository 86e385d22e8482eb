"""A process as others see it: its pid, its state, what it prints and how it ends."""

from __future__ import annotations

import contextlib
import threading
import time
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final, NamedTuple, Protocol, final

from swarm.client.errors import CODE_NO_MESH, Refused
from swarm.client.jobs.job import ClientJob, Owner
from swarm.client.processes.errors import UnknownActor
from swarm.client.processes.mailbox import Site, process_box
from swarm.client.processes.pids import Pid
from swarm.exec.runtime.progress_reporting import step_aside
from swarm.wire import processes as words

LOOK_S: Final = 1.0
"""Between questions about a process of which there is no news: losing its node does not end its job."""
ASK_S: Final = 30.0
"""How long a question is asked again while the mesh has no leader."""
OUTPUT_S: Final = 3.0
"""How long output is waited for before its process is ended; a node leaves out part of a flood."""
BACKLOG_BYTES: Final = 1024 * 1024
"""The newest output that is kept for the first callback; the leader keeps as much."""
_PEERS_ONLY: Final = ("id", "node_id", "failure", "has_room", "calls")


class OpenMesh(Owner, Protocol):
    """What processes need of `swarm.Mesh`, which documents the methods."""

    def call(self, op: str, args: Mapping[str, object] | None = None, timeout: float | None = None) -> Any:
        """Return the mesh's answer to a question."""

    def run_trio(self, function: Callable[[], Awaitable[None]]) -> None:
        """Run an async function in the session's thread."""

    def process_environment(self, is_lasting: bool) -> bytes:
        """Return that of a process which is started now."""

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

    def __init__(self, mesh: OpenMesh, job: ClientJob, site: Site) -> None:
        self.pid: Final = Pid(job.job)
        self._mesh, self._job, self.site = mesh, job, site
        self._status: ExitStatus | None = None
        self._changed = threading.Event()
        self._callbacks: list[Callable[[int, bytes], object]] = []
        self._backlog: deque[tuple[int, bytes]] = deque()
        self._backlog_bytes = self._heard_bytes = self._attempt = 0
        job.on_change.append(self._on_change)
        job.on_output.append(self._on_output)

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
            if self._callbacks:
                self._read_log()
        return self._status

    def kill(self) -> None:
        """End it for good, with all that it has started on its node; harmless when it has ended."""
        self.wait_heard()
        row = self.wait_for(lambda row: "pid" in row or row["state"] != words.WAITING, ASK_S)
        if row["state"] in (*words.LIVING, words.LOST):  # before its job is at the leader, nothing would end
            with contextlib.suppress(Refused):  # it has ended meanwhile
                ask(self._mesh, "cancel", {"job": self.pid.bytes})

    def on_output(self, callback: Callable[[int, bytes], object]) -> None:
        """Have `callback(stream, data)` called with what it prints; stream 1 is stdout, 2 is stderr.

        The first callback gets everything from the start. Callbacks run in the thread of the session, and
        must not wait for the mesh.
        """

        async def add() -> None:
            self._callbacks.append(callback)
            while self._backlog:
                callback(*self._backlog.popleft())
            self._mesh.want_output(self._job)

        self._mesh.run_trio(add)
        self._read_log()  # no news come of a process that has ended

    def wait_heard(self, deadline: float = 0.0) -> None:
        """If its output is shown, wait for what it printed before its last message, or until a deadline."""
        mailbox = self.site.own or (process_box[0] if process_box else None)
        size = mailbox.printed.pop(self.pid.bytes, 0) if mailbox else 0
        deadline = deadline or time.monotonic() + OUTPUT_S
        is_shown = self._callbacks or (self._mesh.shows_output and self._job.builder.task_count())
        while is_shown and self._heard_bytes < size and time.monotonic() < deadline:
            if self._job.is_finished():
                break
            time.sleep(0.002)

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

    def _on_output(self, _task: int, attempt: int, stream: int, data: bytes) -> None:
        self._heard_bytes = len(data) + self._heard_bytes * (attempt == self._attempt)
        self._attempt = attempt
        for callback in self._callbacks:
            callback(stream, data)
        if not self._callbacks:
            self._backlog.append((stream, data))
            self._backlog_bytes += len(data)
            while self._backlog_bytes > BACKLOG_BYTES:
                self._backlog_bytes -= len(self._backlog.popleft()[1])

    def _read_log(self) -> None:
        """Hand on what the leader has of its output, as far as that is new."""

        async def take() -> None:
            keys = ("task", "attempt", "stream", "offset", "data", "node")
            self._job.on_output_rows([[row[key] for key in keys] for row in told if row["task"] >= 0])

        with contextlib.suppress(Refused):  # its job is still on the way, or its log went with it
            told = ask(self._mesh, "logs", {"job": self.pid.bytes})
            self._mesh.run_trio(take)


def ask(mesh: OpenMesh, op: str, args: dict[str, object]) -> Any:
    """Return the leader's answer, waiting up to `ASK_S` for a leader that can give one."""
    give_up_at = time.monotonic() + ASK_S
    while True:
        try:
            return mesh.call(op, args)
        except Refused as refusal:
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
