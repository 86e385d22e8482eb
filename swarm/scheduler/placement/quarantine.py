"""Nodes on which everything fails are given nothing for a while.

A node may lack a library, have a full disk or bad memory, and then every task fails there at once: the
faster it fails, the more it gets. Whether the task or the node is to blame is known when the task succeeds
elsewhere.
When `quarantine_tasks` different tasks that failed on a node since its last success have succeeded on others,
the node is *quarantined*: what it has not started is taken back, and it gets no more. After `quarantine_s` it
is given one task as a *probe*: a success lets it out, a failure doubles the pause. That is a task that may be
retried, or any one where all that failed there was the node's own fault, which costs a task no retry. Where
nobody else fits, a quarantined node gets tasks as any other. Retries go to nodes on which the task has not
failed, as long as one of those has room; and where as many tasks have failed in a row, a task that failed
there waits for another node that fits.

A new leader knows of no such quarantine: it finds out anew. Nodes are also quarantined for wrong results, for
as long as `swarm.scheduler.validation.reputation` says.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Message, Notify
from swarm.core.ids import JobId, NodeId, short
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.term import Part, Term
from swarm.scheduler.workers import Worker
from swarm.wire.messages import ERROR_CANCELLED, ERROR_EXECUTOR_DIED, ERROR_NODE, QUARANTINED

FAILURES_MAX: Final = 1000
"""Failed tasks that are remembered of a node."""


@final
class Quarantine(Part):
    """Who fails what others do; see the module's text."""

    def __init__(self, term: Term) -> None:
        super().__init__(term)
        self._config: Final = term.config
        self._failed: dict[NodeId, dict[tuple[JobId, int], bool]] = {}
        self._pauses: dict[NodeId, tuple[float, float]] = {}  # -> how long, and until when
        self._effects: Final = term.effects

    def on_success(self, job: JobId, task: Task, node: NodeId, dispatcher: Dispatcher, now: float) -> None:
        """Take that an attempt on a node succeeded: that node is well; those that failed it may not be."""
        key = (job, task.index)
        self._failed.pop(node, None)
        worker = dispatcher.workers.get(node)
        if worker is not None:
            worker.failing = 0
            worker.blames_tasks = False
            if worker.quarantine and not worker.suspect_pause_s:
                self._let_out(worker)
        if not self._failed:
            return
        for other in list(self._failed):
            failed = self._failed[other]
            if key in failed:
                failed[key] = True
                self._judge(other, dispatcher, now)

    def on_failure(
        self, job: JobId, task: Task, node: NodeId, kind: int, dispatcher: Dispatcher, now: float
    ) -> None:
        """Take that an attempt on a node failed, in a way that is an ERROR_ of `swarm.wire.messages`."""
        if kind == ERROR_CANCELLED:
            return
        task.note_failed_on(node)
        failed = self._failed.setdefault(node, {})
        if len(failed) < FAILURES_MAX:
            failed.setdefault((job, task.index), False)
        worker = dispatcher.workers.get(node)
        if worker is not None:
            worker.failing = len(failed)
            worker.blames_tasks = worker.blames_tasks or kind not in (ERROR_NODE, ERROR_EXECUTOR_DIED)
            if worker.is_probed:
                self._put_in(worker, self._config.quarantine_tasks, dispatcher, now)

    def suspect(self, worker: Worker, reason: str, pause_s: float, dispatcher: Dispatcher) -> None:
        """Quarantine a node for wrong results, until `acquit`; a success alone does not let it out."""
        is_news = worker.quarantine != reason
        worker.quarantine, worker.suspect_pause_s, worker.is_probed = reason, pause_s, False
        self._pauses.pop(worker.node, None)
        if is_news:
            dispatcher.retract(worker.node, worker.loose())
            self._tell(worker, pause_s)

    def acquit(self, worker: Worker) -> None:
        """Let out a node that was suspected."""
        worker.suspect_pause_s = 0.0
        self._let_out(worker)

    def lose_node(self, node: NodeId, now: float) -> None:
        """Take that a node is gone; when it comes back it is another run of it."""
        self._failed.pop(node, None)
        self._pauses.pop(node, None)

    def forget_job(self, job: JobId) -> None:
        """Forget the failures of a job that is gone."""
        for failed in self._failed.values():
            for key in [key for key in failed if key[0] == job]:
                del failed[key]

    def _judge(self, node: NodeId, dispatcher: Dispatcher, now: float) -> None:
        worker = dispatcher.workers.get(node)
        proven = list(self._failed[node].values()).count(True)
        if worker is not None and not worker.quarantine and proven >= self._config.quarantine_tasks:
            self._put_in(worker, proven, dispatcher, now)

    def _put_in(self, worker: Worker, count: int, dispatcher: Dispatcher, now: float) -> None:
        node = worker.node
        pause_s = 2 * self._pauses[node][0] if node in self._pauses else self._config.quarantine_s
        pause_s = min(pause_s, self._config.quarantine_max_s)
        self._pauses[node] = (pause_s, now + pause_s)
        worker.quarantine = f"quarantined: {count} tasks failed here and not elsewhere"
        worker.is_probed = False
        self.wake_at(now + pause_s)
        dispatcher.retract(node, worker.loose())
        self._tell(worker, pause_s)

    def _let_out(self, worker: Worker) -> None:
        worker.quarantine = ""
        worker.is_probed = False
        self._pauses.pop(worker.node, None)
        self._tell(worker, 0.0)

    def _tell(self, worker: Worker, pause_s: float) -> None:
        self._effects.append(Message(worker.node, QUARANTINED, [worker.quarantine]))
        values: dict[str, object] = {
            "node": short(worker.node),
            "reason": worker.quarantine,
            "pause_s": pause_s,
        }
        self._effects.append(Notify("quarantine", values))

    def handle_deadline(self, now: float) -> None:
        """Let nodes be probed whose pause is over."""
        for node, (_, until) in self._pauses.items():
            if until > now:
                self.wake_at(until)
            else:
                self.term.workers[node].is_probed = True
