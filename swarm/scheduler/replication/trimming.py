"""The leader's word that nodes may drop what a checkpoint has replaced (JOB_TRIM).

A keeper gives up parts only for a checkpoint that is on its own disk with all its objects, or on the disks
of `replicas` others. Nodes that keep no part lose nothing that counts, and are told once all keepers have it.
A node that has reported anew is told again: it does not remember the word across a restart. So is one that
still offers replaced parts: it ignores the word while it fetches the objects of the checkpoint once more.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Effect, Message
from swarm.core.ids import JobId, NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.records.job_facts import Holding
from swarm.scheduler.term import Part, Term
from swarm.scheduler.workers import Worker
from swarm.wire.messages import JOB_TRIM


@final
class Trimming(Part):
    """Which node was told of which checkpoint."""

    def __init__(self, term: Term) -> None:
        super().__init__(term)
        self._replicas: Final = term.config.replicas
        self._told: Final[dict[JobId, dict[NodeId, int]]] = {}

    def tell(self, job: Job, workers: dict[NodeId, Worker]) -> list[Effect]:
        """Return the messages that are due for the last checkpoint of a job."""
        scope, number = job.checkpoints.scope, job.checkpoints.part
        having = [node for node, holding in job.replicas.holdings.items() if number in holding.parts]
        if scope is None or not having:
            return []
        is_replicated = len(having) >= self._replicas
        is_everywhere = len(having) == len(job.replicas.holdings)
        told = self._told.setdefault(job.job, {})
        effects: list[Effect] = []
        for node, worker in workers.items():
            is_free = is_replicated or is_everywhere or node in having
            if is_free and worker.has_reported and told.get(node) != number:
                told[node] = number
                effects.append(Message(node, JOB_TRIM, [job.job, number, scope.to_wire(), is_replicated]))
        return effects

    def take_holding(self, job: Job, node: NodeId, holding: Holding | None) -> None:
        """Take what a node keeps of a job, and tell it again if that includes replaced parts."""
        scope = job.checkpoints.scope
        if (
            scope is not None
            and holding is not None
            and not all([scope.needs_part(n) for n in holding.parts])
        ):
            self._told.get(job.job, {}).pop(node, None)

    def distrust(self, node: NodeId, now: float) -> None:
        """Take that what a node was told may be lost."""
        for told in self._told.values():
            told.pop(node, None)

    def forget_job(self, job: JobId) -> None:
        """Forget a job."""
        self._told.pop(job, None)
