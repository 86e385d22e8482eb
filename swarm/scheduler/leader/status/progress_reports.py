"""Sends the progress of a job to the nodes whose clients show it, twice a second at most."""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, Message
from swarm.core.ids import JobId, NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.leader.status.job_rows import is_script
from swarm.scheduler.leader.status.time_left import children_of, is_working, whole_outlook
from swarm.scheduler.recovery.script_starts import restarts_of
from swarm.scheduler.term import Term
from swarm.wire.live import NO_TASK, STREAM_JOB_PROGRESS
from swarm.wire.messages import WATCHED_OUTPUT
from swarm.wire.progress import ProgressReport

PAUSE_S: Final = 0.5
PAUSE_NODE_S: Final = 0.01
"""Is added for each node, since a report names them all."""
DEPARTED_MAX: Final = 100


@final
class ProgressReports:
    """Who has subscribed to the progress of which job, and what each was sent last."""

    def __init__(self, term: Term, effects: list[Effect]) -> None:
        self._term: Final = term
        self._me: Final = term.me
        self._records: Final = term.records
        self._effects: Final = effects
        self._sent: Final[dict[JobId, dict[NodeId, bytes]]] = {}
        self._departed: list[NodeId] = []
        self._due_at = -math.inf

    def subscribe(self, job: JobId, node: NodeId) -> None:
        """Send a node the next report on a job, and each later one that differs."""
        self._sent.setdefault(job, {})[node] = b""

    def unsubscribe(self, job: JobId, node: NodeId) -> None:
        """Send a node no more reports on a job."""
        subscribers = self._sent.get(job, {})
        subscribers.pop(node, None)
        if not subscribers:
            self._sent.pop(job, None)

    def note_removed(self, node: NodeId, has_left: bool) -> None:
        """Forget the subscriptions of a node that is lost, or has left on purpose."""
        for job in list(self._sent):
            self.unsubscribe(job, node)
        self._departed = [other for other in self._departed[-DEPARTED_MAX:] if other != node]
        if has_left:
            self._departed.append(node)

    def send_due(self, now: float) -> float:
        """Send the reports if it is time; return when to call this again, infinity without subscribers."""
        if not self._sent:
            return math.inf
        if now < self._due_at:
            return self._due_at
        self._due_at = now + PAUSE_S + PAUSE_NODE_S * len(self._term.workers)
        for job_id, subscribers in list(self._sent.items()):
            job = self._term.jobs.get(job_id)
            if self._records.verdict(job_id) or (job is not None and job.end.verdict):
                del self._sent[job_id]
            elif job is not None and job.parts.added and not job.pause.is_loading:
                data = self._report(job, now).packed()
                row: list[object] = [NO_TASK, 0, STREAM_JOB_PROGRESS, 0, data, self._me]
                for node in [node for node, sent in subscribers.items() if sent != data]:
                    subscribers[node] = data
                    self._effects.append(Message(node, WATCHED_OUTPUT, [job_id, [row]]))
        return self._due_at

    def _report(self, job: Job, now: float) -> ProgressReport:
        workers = self._term.workers
        outlook = whole_outlook(job, children_of(self._term.jobs), workers, now)
        facts = self._records.facts_of(job.job).of_task(job.counters.tasks - 1) if is_script(job) else []
        return ProgressReport(
            stages=outlook.stages,
            left_s=outlook.left_s,
            is_lower_bound=outlook.is_lower_bound,
            leader=self._me,
            nodes={node: self._term.names.get(node, "") for node in workers},
            departed=self._departed,
            working_count=len([worker for worker in workers.values() if is_working(worker)]),
            restarts=restarts_of(facts),
        )
