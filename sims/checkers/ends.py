"""S6 of results: what a client is shown as done is on disks, those of keepers and, if large, of holders."""

from __future__ import annotations

from typing import Final

from sims.checkers.base import Checker, Truth
from sims.checkers.checkpoints import is_closed
from sims.checkers.frames import CLIENT_UPDATE, JOB_UPDATE, kind_of, read
from sims.checkers.ways import Ways
from sims.mesh.host import Host
from swarm.core.effects import Effect, ExecutorTask, SendMessage, SendToClient
from swarm.core.ids import ObjectName
from swarm.wire.messages import INLINE_SIZE_MAX

WELL_S: Final = 5.0
"""For how long a keeper and the network must have been well for the keeper to be waited for."""
LATE_S: Final = 0.5
"""What arrives so late is held up, and so is what was sent long ago."""
PATIENCE_S: Final = 20.0
"""For how long the end of a job waits at least for the holders of its large results."""


class EndChecker(Checker):
    """S6 when a client is shown that its job is done, a keeper that is there has every result it was shown.

    So a leader that dies in that moment, and the node that ran the last task with it, take nothing along.
    Keepers that do not answer are not waited for long: only those count with which all is well, and with the
    relays between them and the leader, if there are some. A stream may be held up for seconds after a cut
    has ended: what counts is the moment in which the leader says that the job is done. A leader that
    was in trouble itself is not judged: one whose clock jumps believes that it has waited. Nor is one
    that knows the job by its tombstone only: the results had their time, by the clock of who wrote that.
    """

    def __init__(self, truth: Truth) -> None:
        super().__init__(truth)
        self._shown: dict[bytes, dict[int, bool]] = {}
        self._done: dict[bytes, bool] = {}
        self._tellers: dict[bytes, Host] = {}
        self._held_up: dict[bytes, dict[int, bool]] = {}
        self._ways: Final = Ways(truth)

    def on_performed(self, host: Host, effect: Effect, now: float) -> None:
        if isinstance(effect, SendMessage):
            self._ways.note(host, effect)
            if kind_of(effect.payload) == JOB_UPDATE:
                job, state = read(effect.payload).body[:2]
                self._tellers[job] = host
                if state == "done" and self._has(host, "tombs", job):
                    self._done[job] = True
                elif state == "done":
                    self._held_up.setdefault(job, self._held_up_from(host, now))
            return
        if not isinstance(effect, SendToClient) or kind_of(effect.payload) != CLIENT_UPDATE:
            return
        body = read(effect.payload).body
        job, state = body[0], body[1]
        if job in self._done:
            return
        shown = self._shown.setdefault(job, {})
        for row in body[4]:
            if isinstance(row[5], list):
                shown[row[0]] = True
        if state == "done":
            self._done[job] = True
            self._judge(host, job, shown)

    def _held_up_from(self, teller: Host, now: float) -> dict[int, bool]:
        """Return the hosts between which and another one a stream holds something up."""
        network = self.cluster.network
        found: dict[int, bool] = {}
        for other in self.cluster.hosts:
            if self._ways.are_late(teller, other, now):
                found[other.index] = True
            for one, two in ((teller, other), (other, teller)):
                if network.arrived_s(one.index, two.index) > now + LATE_S or two.index in one.stuck:
                    found[other.index] = True
        return found

    def _judge(self, host: Host, job: bytes, shown: dict[int, bool]) -> None:
        # A leader tells its own clients without a message; the last one that was seen is of a leader before.
        is_leader = host.node is not None and host.node.election.leader() == host.node_id
        teller = host if is_leader else self._tellers.get(job, host)
        if not self.truth.is_steady(teller.index, WELL_S):
            return
        held_up = self._held_up.setdefault(job, self._held_up_from(teller, self.cluster.engine.now))
        keepers: list[Host] = []
        for other in self.cluster.hosts:
            if not self._has(other, "parts", job) and not self._has(other, "tombs", job):
                continue
            unsettled = [task for task in shown if not is_closed(other, job, task)]
            if {key[0] for key in other.disk.completions(job)}.issuperset(unsettled):
                return
            is_well = self.truth.is_well(other.index, WELL_S) and self._ways.are_sound(teller, other, WELL_S)
            if is_well and not other.disk.is_lying and other.index not in held_up:
                keepers.append(other)
        if keepers:
            names = ", ".join([keeper.spec.name for keeper in keepers])
            self.fail(
                "S6", f"{self.name(host)} shows that job {job.hex()[:6]} is done before {names} know it"
            )

    def _has(self, host: Host, table: str, prefix: bytes) -> bool:
        rows = host.disk.tables.get(table, {})
        return any([key.startswith(prefix) for key in rows])


class LargeResultChecker(Checker):
    """S6 when a client is shown that its job is done, each large result was synced by one of its holders.

    Holders that do not answer are waited for as long as `PATIENCE_S`, by the clock of a leader: so nothing is
    judged that long after the job's last task, nor when something was done to a host since then.

    Attributes:
        jobs: those that are judged: no sessions, and none that is cancelled.
    """

    def __init__(self, truth: Truth) -> None:
        super().__init__(truth)
        self.jobs: Final[dict[bytes, bool]] = {}
        self._synced: dict[ObjectName, bool] = {}
        self._shown: dict[bytes, dict[ObjectName, bool]] = {}
        self._first_done_s: dict[tuple[bytes, int], float] = {}
        self._complete_s: dict[bytes, float] = {}

    def on_task(self, host: Host, task: ExecutorTask, begin_s: float, end_s: float, how: str) -> None:
        if how == "done" and (task.job, task.task) not in self._first_done_s:
            self._first_done_s[(task.job, task.task)] = self._complete_s[task.job] = end_s

    def on_kept(self, host: Host, name: ObjectName, now: float) -> None:
        self._synced[name] = True

    def on_performed(self, host: Host, effect: Effect, now: float) -> None:
        if not isinstance(effect, SendToClient) or kind_of(effect.payload) != CLIENT_UPDATE:
            return
        body = read(effect.payload).body
        job: bytes = body[0]
        if job not in self.jobs:
            return
        shown = self._shown.setdefault(job, {})
        for row in body[4]:
            for number, output in enumerate(row[5] if isinstance(row[5], list) else []):
                if output[1] > INLINE_SIZE_MAX:
                    shown[(job, row[0], number)] = True
        if body[1] != "done":
            return
        del self.jobs[job]
        since_s = now - self._complete_s.get(job, 0.0)
        unsynced = [name[1] for name in shown if name not in self._synced]
        is_steady = all([self.truth.is_steady(other.index, since_s) for other in self.cluster.hosts])
        if unsynced and since_s < PATIENCE_S and is_steady:
            text = f"job {job.hex()[:6]} is done before the results of tasks {unsynced} are on a disk"
            self.fail("S6", f"{self.name(host)} shows that {text}")
