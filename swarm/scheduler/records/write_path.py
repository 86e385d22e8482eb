"""Parts on their way to their keepers: k copies on disk before a submission is acknowledged.

A keeper that dies is replaced by the next best. So is one that does not confirm in `record_retry_s`, but it
may only have a slow disk: while it answers probes, its answer still counts for `SLOW_DISK_S`. With nobody
left to ask, the copies there are must do, and the client is told which they are. One that has to fetch large
arguments is given the time for that: else all members would fetch them, one after the other, for no copy.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Effect, Message, Notify
from swarm.core.ids import JobId, NodeId, short
from swarm.core.timers import Timers
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.records.replica_selection import Keeper, choose_keepers
from swarm.wire.messages import RECORD_STORE

_TIMER_RETRY: Final = 1
SLOW_DISK_S: Final = 9.0
"""With `record_retry_s`, four syncs of 3 s: the one under way and the part's own, here and on the keeper."""


@final
class PartAccepted(Effect):
    """Tell the gateway that the part of a submission is on the disks of `holders`."""

    def __init__(self, token: int, job: JobId, number: int, holders: list[NodeId]) -> None:
        self.token: Final = token
        self.job: Final = job
        self.number: Final = number
        self.holders: Final = holders

    def fields(self) -> tuple[object, ...]:
        return (self.token, self.job, self.number, self.holders)


@final
class PartRefused(Effect):
    """Tell the gateway why the part of a submission is not kept."""

    def __init__(self, token: int, reason: str) -> None:
        self.token: Final = token
        self.reason: Final = reason

    def fields(self) -> tuple[object, ...]:
        return (self.token, self.reason)


@final
class Acceptance:
    """A part that waits for its keepers to confirm, each for `patience_s`."""

    def __init__(
        self, request: int, job: JobId, part: int, parts_total: int, blob: bytes, patience_s: float
    ) -> None:
        self.request: Final = request
        self.job: Final = job
        self.part: Final = part
        self.parts_total: Final = parts_total
        self.blob: Final = blob
        self.patience_s = patience_s
        self.fetch_s = 0.0
        self.first: NodeId = b""
        self.asked_at = 0.0
        self.tokens: list[int] = []
        self.waiting: list[NodeId] = []
        self.confirmed: list[NodeId] = []
        self.failed: list[NodeId] = []
        self.overdue: list[NodeId] = []  # among the failed, those that may yet confirm
        self.overdue_until = 0.0
        self.disconnected: dict[NodeId, bool] = {}


@final
class Acceptances:
    """All parts that this node is having kept; `effects` takes the messages and the acceptances."""

    def __init__(self, config: SchedulerConfig, node_id: NodeId, effects: list[Effect]) -> None:
        self._config: Final = config
        self._me = Keeper(node_id, b"", 0)
        self._others: list[Keeper] = []
        self._suspects: list[NodeId] = []
        self._open: dict[tuple[JobId, int], Acceptance] = {}
        self._requests: dict[int, Acceptance] = {}
        self._next_request = 1
        self._timers = Timers()
        self._effects: Final = effects

    def on_keepers(self, me: Keeper, others: list[Keeper], now: float) -> None:
        """Take the members that could keep copies now: `others` without this node."""
        self._me = me
        self._others = others
        alive = [keeper.node for keeper in others]
        for acceptance in list(self._open.values()):
            gone = [node for node in acceptance.waiting + acceptance.overdue if node not in alive]
            if gone:
                self._replace(acceptance, gone, now)

    def on_suspects(self, suspects: list[NodeId], now: float) -> None:
        """Take the members that do not answer probes: no slow disk explains their silence."""
        self._suspects = suspects
        for acceptance in list(self._open.values()):
            gone = [node for node in acceptance.overdue if not self._may_answer(acceptance, node)]
            if gone:
                self._replace(acceptance, gone, now)

    def on_link_lost(self, peer: NodeId, now: float) -> None:
        """Note that the requests to a peer, or its answers, may be lost."""
        for acceptance in self._open.values():
            acceptance.disconnected[peer] = True
        self.on_suspects(self._suspects, now)

    def _may_answer(self, acceptance: Acceptance, node: NodeId) -> bool:
        return node not in self._suspects and node not in acceptance.disconnected

    def begin(
        self,
        token: int,
        job: JobId,
        part: int,
        parts_total: int,
        blob: bytes,
        fetch_s: float,
        now: float,
        first: NodeId = b"",
    ) -> list[NodeId]:
        """Have a part kept that this node has written already; return who was asked to.

        `fetch_s`: how long a keeper may take to get the part, if it is large, and what that refers to.
        `first`: the node that is to be a keeper if it can.
        """
        acceptance = self._open.get((job, part))
        if acceptance is not None:
            acceptance.tokens.append(token)
            return acceptance.waiting[:]
        acceptance = Acceptance(self._next_request, job, part, parts_total, blob, self._config.record_retry_s)
        acceptance.fetch_s, acceptance.first = fetch_s, first
        self._next_request += 1
        acceptance.tokens.append(token)
        self._open[(job, part)] = acceptance
        self._requests[acceptance.request] = acceptance
        self._ask(acceptance, now)
        if fetch_s:
            self._share_link()
        asked = acceptance.waiting[:]
        self._settle(acceptance)
        return asked

    def on_answer(self, request: int, job: JobId, part: int, sender: NodeId, ok: bool, now: float) -> bool:
        """Take a keeper's answer; return whether one was expected.

        An earlier run of this node had the same numbers for requests about other parts.
        """
        acceptance = self._requests.get(request)
        if acceptance is None or (sender not in acceptance.waiting and sender not in acceptance.overdue):
            return False
        if (job, part) != (acceptance.job, acceptance.part):
            return False
        if not ok:
            self._replace(acceptance, [sender], now)
            return True
        (acceptance.waiting if sender in acceptance.waiting else acceptance.overdue).remove(sender)
        acceptance.confirmed.append(sender)
        self._settle(acceptance)
        return True

    def handle_deadline(self, now: float) -> None:
        """Replace keepers that have not confirmed in time."""
        while True:
            due = self._timers.pop_due(now)
            if due is None:
                return
            acceptance = self._requests.get(int.from_bytes(due[1], "big"))
            if acceptance is not None:
                self._time_out(acceptance, now)

    def _time_out(self, acceptance: Acceptance, now: float) -> None:
        late, acceptance.waiting = acceptance.waiting, []
        acceptance.failed += late
        acceptance.overdue += [node for node in late if self._may_answer(acceptance, node)]
        if late:
            acceptance.overdue_until = now + SLOW_DISK_S
        self._replace(acceptance, acceptance.overdue[:] if now >= acceptance.overdue_until else [], now)

    def next_deadline(self) -> float:
        """Return when `handle_deadline` is wanted next."""
        return self._timers.next_deadline()

    def has_open(self) -> bool:
        """Return whether a part waits for its keepers."""
        return len(self._open) > 0

    def _ask(self, acceptance: Acceptance, now: float) -> None:
        having = acceptance.waiting + acceptance.confirmed
        copies = self._config.replicas
        if len(having) >= copies - 1:
            return
        fields: list[object] = [
            acceptance.request,
            acceptance.job,
            acceptance.part,
            acceptance.parts_total,
            acceptance.blob,
        ]
        job, first = acceptance.job, acceptance.first
        for node in choose_keepers(job, self._me, self._others, copies, acceptance.failed, having, first):
            acceptance.waiting.append(node)
            self._effects.append(Message(node, RECORD_STORE, fields))
        acceptance.asked_at = now
        self._set_timer(acceptance)

    def _share_link(self) -> None:
        """Give each part with large arguments the time for all of them, since they leave by one link."""
        fetched = [one for one in self._open.values() if one.fetch_s]
        total_s = sum([one.fetch_s for one in fetched])
        for acceptance in fetched:
            if total_s > acceptance.patience_s:
                acceptance.patience_s = total_s
                self._set_timer(acceptance)

    def _set_timer(self, acceptance: Acceptance) -> None:
        deadline = acceptance.asked_at + acceptance.patience_s
        if not acceptance.waiting:
            deadline = max(acceptance.asked_at, acceptance.overdue_until)
        self._timers.set(_TIMER_RETRY, acceptance.request.to_bytes(8, "big"), deadline)

    def _replace(self, acceptance: Acceptance, gone: list[NodeId], now: float) -> None:
        acceptance.waiting = [node for node in acceptance.waiting if node not in gone]
        acceptance.overdue = [node for node in acceptance.overdue if node not in gone]
        acceptance.failed += gone
        self._ask(acceptance, now)
        self._settle(acceptance)

    def _settle(self, acceptance: Acceptance) -> None:
        lacks_copies = len(acceptance.confirmed) < self._config.replicas - 1
        if lacks_copies and (acceptance.waiting or acceptance.overdue):
            return
        del self._open[(acceptance.job, acceptance.part)]
        del self._requests[acceptance.request]
        self._timers.cancel(_TIMER_RETRY, acceptance.request.to_bytes(8, "big"))
        holders = [self._me.node, *acceptance.confirmed]
        for token in acceptance.tokens:
            self._effects.append(PartAccepted(token, acceptance.job, acceptance.part, holders))
        if len(holders) < min(self._config.replicas, len(self._others) + 1):
            values: dict[str, object] = {"job": short(acceptance.job), "copies": len(holders)}
            self._effects.append(Notify("few_copies", values))
