"""S13: the lent inputs of a job that can outlive its client survive the loss of any one machine (P1)."""

from __future__ import annotations

from typing import Final

from sims.checkers.base import Checker, Truth
from sims.checkers.frames import CLIENT_ACCEPTED, kind_of, read
from sims.mesh.host import Host
from swarm.core.effects import Effect, SendToClient

COPIED_S: Final = 10.0
"""The manual's six seconds, and the time for the copies."""
REPAIRED_S: Final = 45.0
"""After a fault: it has to be noticed, and a transfer that it has hit has to time out."""


class InputChecker(Checker):
    """S13, clause by clause as docs/reference/guarantees.md has it. L3 demands that the job then ends.

    1. When its part is acknowledged, an input is on the disk of a node on another machine than the client.
    2. If it is still needed after `COPIED_S`, it is on the disks of nodes on two machines.
    3. A node that has drained does not take the last copy along.

    The second is judged while the network is whole and loses nothing, the first before the first fault.
    """

    def __init__(self, truth: Truth) -> None:
        super().__init__(truth)
        self._machines: Final[dict[bytes, str]] = {}
        self._unacknowledged: Final[dict[tuple[bytes, int], dict[int, list[int]]]] = {}
        self._inputs: Final[dict[tuple[bytes, int], tuple[list[int], float]]] = {}

    def on_lent(self, job: bytes, machine: str, part: int, task: int, consumers: list[int]) -> None:
        """Take that a client on a machine, "" for one without a node, is going to lend an input."""
        self._machines[job] = machine
        self._unacknowledged.setdefault((job, part), {})[task] = consumers

    def on_performed(self, host: Host, effect: Effect, now: float) -> None:
        if not isinstance(effect, SendToClient) or kind_of(effect.payload) != CLIENT_ACCEPTED:
            return
        body, truth = read(effect.payload).body, self.truth
        job: bytes = body[1]
        for task, consumers in self._unacknowledged.pop((job, body[2]), {}).items():
            self._inputs[(job, task)] = (consumers, now)
            others = [one for one in self.cluster.hosts if one.machine() != self._machines[job]]
            if others and not any(truth.troubled_at) and truth.was_calm() and self.cluster.is_converged():
                if not any([(job, task, 0) in one.kept for one in others]):
                    self.fail("S13", f"input {task} of job {job.hex()[:6]} is only on its client's machine")

    def on_down(self, host: Host, how: str, now: float) -> None:
        if how != "left" or not self.truth.drained.pop(host.index, False):
            return
        others = [one for one in self.cluster.hosts if one is not host]
        for job, task in self._inputs:
            is_last = (job, task, 0) in host.kept and not any([(job, task, 0) in one.store for one in others])
            if is_last and self._is_needed(job, task):
                self.fail("S13", f"{self.name(host)} leaves with input {task} of job {job.hex()[:6]}")

    def look(self, now: float) -> None:
        truth, hosts = self.truth, self.cluster.hosts
        if not self._inputs or self.cluster.network.config.loss or not truth.is_net_quiet(REPAIRED_S):
            return
        if not all([truth.is_steady(one.index, REPAIRED_S) for one in hosts if truth.troubled_at[one.index]]):
            return
        running = [one for one in hosts if one.node is not None]
        if len(truth.forgot) > 1:
            return  # the job itself may be lost
        for (job, task), (_, since_s) in list(self._inputs.items()):
            having = {one.machine() for one in running if (job, task, 0) in one.kept}
            if not having:  # its client has yet to send it again
                self._inputs[(job, task)] = (self._inputs[(job, task)][0], now)
            elif now > since_s + COPIED_S and len(having) < min(2, len({one.machine() for one in running})):
                if self._is_needed(job, task) and self.cluster.is_converged():
                    self.fail("S13", f"input {task} of job {job.hex()[:6]} stays on {min(having)} alone")

    def _is_needed(self, job: bytes, task: int) -> bool:
        """Return whether a job is kept, and a task that takes this input has not succeeded."""
        records = [node.records for node in self.cluster.running()]
        if any([one.verdict(job) != "" for one in records]):
            return False
        for consumer in self._inputs[(job, task)][0]:
            facts = [fact for one in records for fact in one.facts_of(job).of_task(consumer)]
            if not any([fact.outputs is not None for fact in facts]):
                return True
        return False
