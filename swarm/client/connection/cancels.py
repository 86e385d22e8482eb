"""Telling the mesh which tasks their submitter has cancelled: one question at a time for each job."""

from __future__ import annotations

from typing import Final, final

from swarm.client.connection.session import Session
from swarm.client.errors import CODE_NO_MESH, Refused
from swarm.client.jobs.job import ClientJob
from swarm.client.jobs.reruns import is_left_to_next_attempt

TASKS_MAX: Final = 50_000
"""In one question."""


@final
class Cancels:
    """The cancelled tasks of one job on their way to the leader (thread of the session)."""

    def __init__(self, job: ClientJob, session: Session) -> None:
        self._job = job
        self._session = session
        self._is_asking = self._is_paused = False
        self._needed: list[int] = []  # by other tasks, which a later cancel may take away
        self._later: list[int] = []  # see `JobBuilder.not_cancellable`
        self._parts = 0

    def send(self) -> None:
        """Ask for what was cancelled since the last time, or had to wait for a part that has left since."""
        table, builder = self._job.table, self._job.builder
        if self._is_asking or self._is_paused:
            return
        if not table.unsent and not (self._later and builder.parts_taken > self._parts):
            return
        tasks = [*self._later, *[table.unsent.popleft() for _ in range(len(table.unsent))]]
        tasks = [task for task in tasks if table.is_given_up(task)]
        self._later, self._parts = builder.not_cancellable(tasks), builder.parts_taken
        tasks = sorted(set(tasks).difference(self._later))
        table.unsent.extend(tasks[TASKS_MAX:])
        if tasks and not is_left_to_next_attempt(self._job):
            tasks, self._needed, self._is_asking = self._needed + tasks[:TASKS_MAX], [], True
            question = {"job": self._job.job, "task": tasks, "parts": self._parts}
            self._session.call("cancel", question, lambda answer: self._on_answer(tasks, answer))

    def retry(self) -> None:
        """Let a question that nobody could answer be asked again; call it about every second."""
        self._is_paused = False

    def _on_answer(self, tasks: list[int], answer: object) -> None:
        table = self._job.table
        self._is_asking = False
        if isinstance(answer, Refused) and answer.code == CODE_NO_MESH:
            table.unsent.extend(tasks)
            self._is_paused = True
        elif isinstance(answer, dict) and isinstance(needed := answer.get("needed"), list):
            self._needed = [task for task in needed if isinstance(task, int)]
            for task in set(tasks).difference(self._needed):
                table.cancelled.pop(task, None)
