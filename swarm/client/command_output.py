"""Checks that all the output of streamed commands has arrived.

It travels as a log, which a broken connection or a flood can cut. The result of such a command is therefore
the number of bytes that it has printed, and results are not lost.
"""

from __future__ import annotations

import contextlib
from collections import Counter
from typing import TYPE_CHECKING, Any, Final, final

from swarm.client.jobs.futures import Future
from swarm.client.jobs.job import ClientJob
from swarm.client.management.queries import ASK_TIMEOUT_S
from swarm.core.errors import SwarmError
from swarm.exec.worker.output_buffer import CUT

if TYPE_CHECKING:
    from swarm.client.management.session import WorkSession

_ROW_KEYS: Final = ("task", "attempt", "stream", "offset", "data", "node")


@final
class CommandOutput:
    """Counts what arrives from a job of programs with `has_size`. Make it before the job starts."""

    def __init__(self, mesh: WorkSession, job: ClientJob) -> None:
        self._mesh = mesh
        self._job = job
        self._received: Counter[int] = Counter()
        self._flooded: set[int] = set()
        job.on_output.append(self._take)

    def why_incomplete(self, future: Future[Any]) -> str:
        """Return what is missing of a command that has succeeded, "" if nothing is.

        Raises:
            SwarmError: its result is out of reach.
        """
        if future.task in self._flooded:
            return "it printed too much at once; write to a file, and fetch that with `swarm cp`"
        printed = int(future.result() or 0)
        if self._received[future.task] < printed:
            self._read_log(future.task)
        received = self._received[future.task]
        if received < printed:
            return (
                f"only {received} of {printed} bytes of its output arrived; `swarm doctor` checks the network"
            )
        return ""

    def _take(self, task: int, _attempt: int, stream: int, data: bytes) -> None:
        self._received[task] += len(data)
        if stream == 2 and data.endswith(CUT):
            self._flooded.add(task)

    def _read_log(self, task: int) -> None:
        """Hand on the end of the output, if it has reached the leader but not this client."""
        with contextlib.suppress(SwarmError, TimeoutError):
            rows = self._mesh.call("logs", {"job": self._job.job, "task": task}, ASK_TIMEOUT_S)
            own = [row for row in rows if row["task"] == task]
            self._job.on_output_rows([[row[key] for key in _ROW_KEYS] for row in own])
