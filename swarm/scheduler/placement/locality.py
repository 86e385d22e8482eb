"""Running tasks where the blocks of their files are: delay scheduling (Zaharia et al., EuroSys 2010).

A task whose best nodes are full is passed over, so that free nodes get the tasks whose blocks they have. It
goes to any node once it has waited as long as its blocks would take to get there. A task that prefers some
nodes is treated alike, and waits for them for `PREFERRED_WAIT_S`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from swarm.core.ids import NodeId
from swarm.core.rounding import to_ms
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.workers import Worker
from swarm.wire.job_part import Read

PASSED_MAX: Final = 64
"""So many tasks of a kind are passed over in one pass."""
WAIT_MAX_S: Final = 10.0
PREFERRED_WAIT_S: Final = 60.0
NEARLY: Final = 0.75
"""A node counts as one of the best with this share of the bytes that the best has."""


def is_preferred(task: Task, worker: Worker) -> bool:
    """Return whether a node has the tag that a task prefers; any has if it prefers none."""
    hints = task.spec.hints
    return hints is None or not hints.prefer or hints.prefer in worker.tags + worker.machine_tags


def away_from_sender(job: Job, task: Task, workers: list[Worker], now: float) -> list[Worker]:
    """Return the nodes that a detached script prefers; [] once it has failed, perhaps for their size."""
    avoided = job.meta.avoided
    if avoided is None or task.failures or task.deaths or task.node_faults:
        return []
    task.local_until = task.local_until or now + PREFERRED_WAIT_S
    others = [one for one in workers if one.node not in avoided and one.node not in (task.failed_on or [])]
    return [one for one in others if one.could_run(task.spec.options) and not one.quarantine]


@final
class Locality:
    """See the module's text.

    Attributes:
        locate: returns how many bytes of some ranges of files each node has.
    """

    def __init__(self, bandwidth_bytes_s: float) -> None:
        self._bandwidth_bytes_s: Final = bandwidth_bytes_s
        self.locate: Callable[[tuple[Read, ...]], dict[NodeId, int]] | None = None

    def nearest(self, task: Task, workers: list[Worker], now: float) -> list[Worker]:
        """Return the best of some nodes for a task, [] if it prefers none and none has what it reads."""
        hints = task.spec.hints
        if hints is not None and hints.prefer:
            task.local_until = task.local_until or now + PREFERRED_WAIT_S
            return [one for one in workers if is_preferred(task, one) and one.could_run(task.spec.options)]
        if hints is None or not hints.reads or self.locate is None:
            return []
        held = self.locate(hints.reads)
        most = max([held.get(worker.node, 0) for worker in workers], default=0)
        if not task.local_until:
            task.local_until = now + to_ms(min(most / self._bandwidth_bytes_s, WAIT_MAX_S))
        task.why_bytes = most
        return [worker for worker in workers if most and held.get(worker.node, 0) >= NEARLY * most]
