"""The object replicator: one table of stored objects, and one loop that repairs their replicas.

It does not know what an object is for. An `Owner` tracks an object and says, whenever the loop looks at it,
how many replicas it wants. The loop then

* has missing replicas made (`routes`), and tells the holders that count not to evict theirs;
* has holders write the object to disk and confirm that, where the owner needs it;
* relays the object for *takers*, nodes that need it and cannot reach any holder;
* drops surplus replicas of an idle object, after those that stay have been confirmed on disk. Both steps are
  orders, so a node that has confirmed to one leader cannot be told to drop by an earlier one.

No step depends on the size of the table. A replica refers to its node's `Worker` and to the number of that
node's last report, so it lapses by itself when the node is lost, and its confirmations when its stream
breaks. After a change of members, the table is swept `LOOKED_MAX` entries at a time.
"""

from __future__ import annotations

import heapq
import math
from typing import Final, TypeAlias, final

from swarm.core.effects import Message
from swarm.core.ids import JobId, NodeId, ObjectName
from swarm.scheduler.recovery.inventory import Found
from swarm.scheduler.replication.routes import Route, can_fetch, choose_route
from swarm.scheduler.term import Part, Term
from swarm.scheduler.workers import Worker
from swarm.wire.batches import cut_rows
from swarm.wire.messages import OBJECT_KEEP, OBJECT_PUSH, OBJECT_WANTED, RELEASE_OBJECTS
from swarm.wire.orders import InputRef

ALL_OUTPUTS: Final = -1
"""In a key, in place of an output: the entry stands for several outputs of a task, which stay together."""
LOOK_S: Final = 1.0
"""From a change of members to the sweep."""
SOON_S: Final = 0.05
LOOKED_MAX: Final = 1000
"""Entries that one step looks at; the next step follows after `SOON_S`."""
TRANSFERS_MAX: Final = 16
"""Replicas on their way at a time; as many more may be relayed, or urgent."""
FETCH_S: Final = 20.0
SLOWEST_BYTES_S: Final = 100_000
"""A transfer is waited for so long, and as long as that rate takes."""
PAUSE_FIRST_S: Final = 2.0
PAUSE_MAX_S: Final = 60.0
"""Before a route or a node is tried again that has failed: doubles from the first to this."""
TAKER_S: Final = 30.0
"""An object is relayed for so long after it was last asked for, with pauses of half that at most."""
IDLE_S: Final = 60.0
"""For so long an object is unused before its surplus replicas go."""

_NEVER: Final = -1
_ALWAYS: Final = -2

_Orders: TypeAlias = dict[tuple[NodeId, int, bool], list[object]]


@final
class Replica:
    """A copy of an object on one node.

    Attributes:
        pinned_in, asked_in: under which of its reports the node was told not to evict it, and to sync it.
        unsynced: the outputs that it has not confirmed since.
    """

    __slots__ = ("asked_in", "digest", "pinned_in", "unsynced", "worker")

    def __init__(self, worker: Worker, digest: bytes, is_pinned: bool) -> None:
        self.worker: Final = worker
        self.digest: Final = digest
        self.pinned_in = _ALWAYS if is_pinned else _NEVER
        self.asked_in = _NEVER
        self.unsynced: list[int] = []


@final
class Entry:
    """One object, or the stored outputs of one task.

    Attributes:
        key: (job, task, output or `ALL_OUTPUTS`).
        owner, refs: who tracks it, and its objects; None and [] while only its holders are known.
        wanted, most: how many replicas it is to have at least, and when idle at most (0 for any number).
        must_sync, is_draft: whether all holders are to confirm it on their disks; whether none is, yet.
        is_urgent: whether somebody waits for its replicas, so that they do not queue behind repairs.
        is_optional: whether its replicas only spare work, so that a full store may evict or refuse them.
        tracked_at: since when it is looked after.
        weight: for how many of the `TRANSFERS_MAX` transfers one of it counts.
        level, not_before: the feature level that a new holder needs, and the earliest time for one.
        preferred: the nodes that are tried first for a new replica, if they are on other hosts.
        uses: changes whenever the object is used, and is -1 while it is.
        takers: for whom it is relayed -> until when.
        failures, is_stuck: transfers that failed since one succeeded; whether no untried route is left.
    """

    def __init__(self, key: ObjectName) -> None:
        self.key: Final = key
        self.owner: Owner | None = None
        self.refs: list[InputRef] = []
        self.wanted, self.most, self.must_sync, self.is_draft = 0, 0, False, False
        self.is_urgent, self.is_optional, self.weight = False, False, 1
        self.tracked_at = math.inf
        self.not_before, self.uses = 0.0, 0
        self.preferred: list[NodeId] = []
        self.replicas: dict[NodeId, Replica] = {}
        self.takers: dict[NodeId, float] = {}
        self.failures, self.is_stuck = 0, False
        self.route: Route | None = None  # of the transfer under way
        self.last_target: NodeId = b""  # whose complaints are about a transfer that has just been ended
        self.refusals: dict[NodeId, float] = {}  # did not take it in time -> when it is asked again
        self.pause_s, self.retry_at, self.transfer_until = PAUSE_FIRST_S, 0.0, 0.0
        self.idle_uses, self.idle_at = -1, math.inf
        self.look_at = math.inf

    def pinned_count(self) -> int:
        """Return how many of its holders are not to evict it."""
        return 0 if self.is_optional else self.wanted

    def size(self) -> int:
        """Return the bytes of its objects."""
        return sum([ref.size for ref in self.refs])


class Owner(Part):
    """A part of the leader that has objects replicated."""

    def update(self, entry: Entry, now: float) -> bool:
        """Set what is wanted of an entry before the loop looks at it; return False to have it dropped."""
        raise NotImplementedError

    def before_transfer(self, entry: Entry, target: NodeId) -> None:
        """Tell a node what it must know before it gets a replica."""

    def note_synced(self, entry: Entry, now: float) -> None:
        """Handle a holder's confirmation that the entry is on its disk."""

    def note_trimmed(self, entry: Entry, nodes: list[NodeId]) -> None:
        """Handle the removal of surplus replicas."""

    def note_stuck(self, entry: Entry, now: float) -> None:
        """Handle the failure of all routes to a taker. They are tried again, ever more seldom."""


@final
class Replicator(Part):
    """The table and the repair loop; see the module's text."""

    def __init__(self, term: Term) -> None:
        super().__init__(term)
        self._workers: Final = term.workers
        self._table: Final[dict[JobId, dict[tuple[int, int], Entry]]] = {}
        self._heap: Final[list[tuple[float, int, Entry]]] = []
        self._pushed = 0
        self._transfers: Final[dict[ObjectName, Entry]] = {}
        self._waiting: Final[dict[ObjectName, Entry]] = {}  # for a transfer to end
        self._refused: Final[dict[ObjectName, Entry]] = {}  # by a node, since their last new replica
        self._unswept: Final[dict[JobId, bool]] = {}
        self._sweeping: list[Entry] = []
        self._sweep_at = math.inf
        self._orders: Final[_Orders] = {}

    # The table

    def track(self, owner: Owner, key: ObjectName, refs: list[InputRef], now: float) -> Entry:
        """Have objects looked after, from now on; what is known of their holders is kept."""
        entry = self._entry(key)
        if entry.refs and [ref.digest for ref in entry.refs] != [ref.digest for ref in refs]:
            self.drop(entry)
            entry = self._entry(key)
        entry.owner, entry.refs, entry.tracked_at = owner, refs, min(entry.tracked_at, now)
        self.look(entry, now)
        return entry

    def find(self, name: ObjectName) -> Entry | None:
        """Return the entry that an object belongs to, None if there is none."""
        entries = self._table.get(name[0])
        if entries is None:
            return None
        return entries.get((name[1], name[2])) or entries.get((name[1], ALL_OUTPUTS))

    def entries(self, job: JobId) -> list[Entry]:
        """Return the entries of a job."""
        return list(self._table.get(job, {}).values())

    def untrack(self, entry: Entry) -> None:
        """Stop looking after an entry, but remember its holders."""
        self._end_transfer(entry)
        entry.owner, entry.refs = None, []
        self._refused.pop(entry.key, None)

    def drop(self, entry: Entry) -> None:
        """Forget an entry. Its replicas stay where they are."""
        job, task, output = entry.key
        self.untrack(entry)
        del self._table[job][(task, output)]
        if not self._table[job]:
            del self._table[job]

    def holders(self, entry: Entry, digest: bytes | None = None) -> list[Worker]:
        """Return the members that have an entry, oldest first; give the digest if it may be untracked."""
        digest = digest or entry.refs[0].digest
        replicas = [one for one in entry.replicas.values() if one.digest == digest]
        return [one.worker for one in replicas if self._workers.get(one.worker.node) is one.worker]

    def differing(self, entry: Entry) -> list[Worker]:
        """Return the members that have other bytes under the name of a tracked entry."""
        replicas = [one for one in entry.replicas.values() if one.digest != entry.refs[0].digest]
        return [one.worker for one in replicas if self._workers.get(one.worker.node) is one.worker]

    def holders_of(self, job: JobId, ref: InputRef) -> list[NodeId]:
        """Return the members that have one object, tracked or not."""
        entry = self._table.get(job, {}).get((ref.task, ref.output))
        return [] if entry is None else [worker.node for worker in self.holders(entry, ref.digest)]

    def synced(self, entry: Entry) -> list[Worker]:
        """Return the holders that have confirmed an entry on their disks."""
        asked = [
            one for one in self.holders(entry) if entry.replicas[one.node].asked_in == one.report_request
        ]
        return [one for one in asked if not entry.replicas[one.node].unsynced]

    def without_room(self) -> list[JobId]:
        """Return the jobs with an object that has one holder, because the other nodes do not take it."""
        single = [one for one in self._refused.values() if one.pinned_count() > len(self.holders(one)) == 1]
        return list({one.key[0]: True for one in single if one.failures >= len(self._able(one)) - 1})

    def _entry(self, key: ObjectName) -> Entry:
        entries = self._table.setdefault(key[0], {})
        entry = entries.get((key[1], key[2]))
        if entry is None:
            entry = entries[(key[1], key[2])] = Entry(key)
        return entry

    # What nodes report

    def note_found(self, found: Found, now: float) -> None:
        """Note that a node has an object, tracked or not yet, and does not evict it."""
        entry = self._entry((found.job, found.task, found.output))
        self._add(entry, found.node, found.digest, True)
        self.look(entry, now)

    def set_holders(self, entry: Entry, nodes: list[NodeId], maker: NodeId) -> None:
        """Take the holders from an owner that keeps them itself. The `maker` never evicts its replica."""
        entry.replicas = {node: one for node, one in entry.replicas.items() if node in nodes}
        for node in nodes:
            self._add(entry, node, entry.refs[0].digest or b"", node == maker)

    def _add(self, entry: Entry, node: NodeId, digest: bytes, is_pinned: bool) -> None:
        worker, known, route = self._workers.get(node), entry.replicas.get(node), entry.route
        if worker is not None and (known is None or known.worker is not worker or known.digest != digest):
            entry.replicas[node] = Replica(worker, digest, is_pinned)
            if known is not None and known.digest != digest and entry.failures:  # it was not the network
                self._forget_cuts(node)
        if worker is None or route is None or route.target is not worker or digest != entry.refs[0].digest:
            return
        self._end_transfer(entry)
        entry.failures, entry.is_stuck, entry.pause_s = 0, False, PAUSE_FIRST_S
        self._refused.pop(entry.key, None)
        sources = [one for one in entry.replicas if one != node]
        if route.pusher is not None:
            route.pusher.cut_to.pop(node, None)
        elif len(sources) == 1:
            worker.cut_from.pop(sources[0], None)
        worker.has_relayed = worker.has_relayed or (len(entry.takers) > 0 and node not in entry.takers)
        if entry.pinned_count():
            entry.replicas[node].pinned_in = _ALWAYS if is_pinned else worker.report_request
            self._sync(entry, [worker])

    def note_synced(self, found: Found, now: float) -> None:
        """Note that a node has an object on its disk; it counts only if the node was asked."""
        entry = self.find((found.job, found.task, found.output))
        replica = None if entry is None else entry.replicas.get(found.node)
        if entry is None or entry.owner is None or replica is None or found.output not in replica.unsynced:
            return
        if any([ref.output == found.output and ref.digest == found.digest for ref in entry.refs]):
            replica.unsynced.remove(found.output)
            self.look(entry, now)
            entry.owner.note_synced(entry, now)

    def note_lost(self, name: ObjectName, sender: NodeId, holder: NodeId, now: float) -> None:
        """Note that `sender` did not get an object from `holder`, or does not have it if both are one node.

        Only its own word removes a holder, so it is asked for that. Meanwhile the object is relayed.
        """
        entry = self.find(name)
        if entry is None:
            return
        self.look(entry, now)
        route = entry.route
        if holder == sender and entry.replicas.pop(holder, None) is not None:
            if entry.failures:  # so it was not the network
                self._forget_cuts(holder)
        elif route is not None and route.target.node == sender:
            self._fail(entry, route, holder == sender, now)
        elif entry.owner is not None and sender not in (holder, entry.last_target):
            entry.failures += 1
            entry.retry_at = now + entry.pause_s
            self.relay(entry, sender, now)
        worker = self._workers.get(holder)
        if holder != sender and worker is not None and worker.has_reported and holder in entry.replicas:
            self._order_sync(entry, holder)

    def note_pushed(
        self, name: ObjectName, sender: NodeId, target: NodeId, is_done: bool, now: float
    ) -> None:
        """Note how a push has ended. The target is then told to fetch the object, and finds it there."""
        entry = self.find(name)
        route = None if entry is None else entry.route
        if entry is None or route is None or route.pusher is None:
            return
        if (route.pusher.node, route.target.node) == (sender, target):
            if is_done:
                self._want(entry, [ref for ref in entry.refs if ref.output == name[2]], target)
            else:
                self._fail(entry, route, False, now)
            self.look(entry, now)

    def note_members(self, now: float) -> None:
        """Sweep the table soon."""
        if self._table:
            self._unswept.update(dict.fromkeys(self._table, True))
            self._sweep_at = min(self._sweep_at, now + LOOK_S)
            self.wake_at(self._sweep_at)

    def distrust(self, node: NodeId, now: float) -> None:
        """Give up the transfers that a node may not have heard of."""
        for entry in list(self._transfers.values()):
            route = entry.route
            if route is not None and node in (route.target.node, (route.pusher or route.target).node):
                self._end_transfer(entry)
                self.look(entry, now + SOON_S)

    def lose_node(self, node: NodeId, now: float) -> None:
        """Forget the transfers that failed because a node was dying."""
        self._forget_cuts(node)

    def _forget_cuts(self, node: NodeId) -> None:
        for worker in self._workers.values():
            worker.cut_from.pop(node, None)
            worker.cut_to.pop(node, None)

    # What owners ask for

    def relay(self, entry: Entry, taker: NodeId, now: float) -> None:
        """See to it that a node can fetch an entry; to be repeated while it waits for that."""
        if entry.takers.get(taker, now) <= now:
            self.look(entry, now)
        entry.takers[taker] = now + TAKER_S

    def fetch(self, entry: Entry, node: NodeId, now: float) -> None:
        """Have one node fetch an entry, through a relay if need be; to be repeated until it has it."""
        worker, holders = self._workers.get(node), self.holders(entry)
        if worker is None or not holders or worker in holders:
            return
        if not can_fetch(worker, holders, now):
            self.relay(entry, node, now)
        elif entry.route is None:
            self._start(entry, Route(worker, None, 0.0, 0.0, b""), now)
            self.look(entry, now)

    def release(self, entry: Entry, nodes: list[NodeId], unless_claimed: bool = False) -> None:
        """Have holders delete their replicas; see `swarm.node.claims` for the exception."""
        for node in nodes:
            del entry.replicas[node]
            rows = self._rows(node, RELEASE_OBJECTS, unless_claimed)
            rows.extend([[entry.key[0], ref.task, ref.output] for ref in entry.refs])

    def reconfirm(self, entry: Entry, holders: list[Worker]) -> None:
        """Have holders confirm an entry anew; what they have confirmed so far no longer counts."""
        for worker in holders:
            entry.replicas[worker.node].asked_in = _NEVER
        self._sync(entry, holders)

    def look(self, entry: Entry, when: float) -> None:
        """Have the loop look at an entry at this time at the latest."""
        if when < entry.look_at and entry.owner is not None:
            entry.look_at = when
            self._pushed += 1
            heapq.heappush(self._heap, (when, self._pushed, entry))
            self.wake_at(when)

    # The loop

    def next_deadline(self) -> float:
        """Return when :meth:`handle_deadline` is wanted next; never while the leader collects."""
        return math.inf if self.term.is_collecting else self.due_at

    def handle_deadline(self, now: float) -> None:
        """Repair the entries that are due, as many as one step may, and send the orders."""
        room = LOOKED_MAX
        while room > 0 and (entry := self._next_due(now)) is not None:
            room -= 1
            if entry.owner is not None and entry.owner.update(entry, now):
                self.look(entry, self._repair(entry, now))
            elif entry.owner is not None:
                self.drop(entry)
        for (node, kind, flag), rows in self._orders.items():
            more: list[object] = [True] if flag else []
            self.term.effects.extend([Message(node, kind, [batch, *more]) for batch in cut_rows(rows)])
        self._orders.clear()
        first = min(self._heap[0][0] if self._heap else math.inf, self._sweep_at)
        self.due_at = first if room else now + SOON_S

    def _next_due(self, now: float) -> Entry | None:
        while self._heap and self._heap[0][0] <= now:
            when, _, entry = heapq.heappop(self._heap)
            if entry.look_at == when:
                entry.look_at = math.inf
                return entry
        if self._waiting and self._load() < TRANSFERS_MAX:
            return self._waiting.pop(next(iter(self._waiting)))
        while self._sweep_at <= now and not self._sweeping and self._unswept:
            job = next(iter(self._unswept))
            del self._unswept[job]
            self._sweeping = self.entries(job)[::-1]
        if self._sweeping:
            return self._sweeping.pop()
        if not self._unswept:
            self._sweep_at = math.inf
        return None

    def _load(self) -> int:
        return sum([entry.weight for entry in self._transfers.values()])

    def _repair(self, entry: Entry, now: float) -> float:
        """Order what an entry lacks; return when to look at it again."""
        holders = self.holders(entry)
        staying = _across_hosts([one for one in holders if not one.is_draining])
        entry.last_target = b""
        for worker in staying[: entry.pinned_count()]:
            replica = entry.replicas[worker.node]
            if worker.has_reported and replica.pinned_in not in (_ALWAYS, worker.report_request):
                replica.pinned_in = worker.report_request
                self._want(entry, entry.refs, worker.node)
        if entry.must_sync:
            self._sync(entry, holders)
        takers = [
            self._workers[node] for node, end in entry.takers.items() if end > now and node in self._workers
        ]
        takers = [one for one in takers if not can_fetch(one, holders, now)]
        entry.takers = {one.node: entry.takers[one.node] for one in takers}
        if entry.route is not None and holders:
            if now < entry.transfer_until:
                return entry.transfer_until
            self._fail(entry, entry.route, True, now)
        self._end_transfer(entry)
        if holders and takers:
            return self._transfer(entry, holders, takers[entry.failures % len(takers)], now)
        if holders and (len(staying) < entry.wanted or self._other_hosts(entry, staying)):
            return entry.not_before if now < entry.not_before else self._transfer(entry, holders, None, now)
        return self._trim(entry, holders, now) if 0 < entry.most < len(holders) else math.inf

    def _other_hosts(self, entry: Entry, staying: list[Worker]) -> list[Worker]:
        """Return the nodes of other hosts that could keep an entry, if all its replicas share one host."""
        if not 1 < entry.wanted <= len(staying) or any([one.host != staying[0].host for one in staying]):
            return []
        return [one for one in self._able(entry) if one.host != staying[0].host]

    def _able(self, entry: Entry) -> list[Worker]:
        return [one for one in self._workers.values() if one.takes_replicas()]

    def _transfer(self, entry: Entry, holders: list[Worker], taker: Worker | None, now: float) -> float:
        """Order one more replica, for a taker or not; return when to look again."""
        if self._load() >= (TRANSFERS_MAX if taker is None and not entry.is_urgent else 2 * TRANSFERS_MAX):
            self._waiting[entry.key] = entry
            return math.inf
        entry.refusals = {node: end for node, end in entry.refusals.items() if end > now}
        staying = [one for one in holders if not one.is_draining]
        able = (self._other_hosts(entry, staying) if taker is None else []) or self._able(entry)
        targets = [one for one in able if one not in holders and one.node not in entry.refusals]
        if entry.preferred and taker is None and not entry.failures:
            hosts = [one.host for one in holders]
            targets = [
                one for one in targets if one.node in entry.preferred and one.host not in hosts
            ] or targets
        seed = entry.key[0] + entry.key[1].to_bytes(8, "big")
        route = choose_route(seed, holders, targets, taker, now)
        is_tried = route is None or route.cut_until > 0
        if is_tried and taker is not None and entry.failures and entry.owner is not None:
            entry.is_stuck, taker.unrouted_at = True, now
            entry.owner.note_stuck(entry, now)
            if not self.holders(entry):
                return math.inf
        if route is None:
            return min(entry.refusals.values(), default=math.inf)
        if is_tried and now < entry.retry_at:
            return min([entry.retry_at, *entry.refusals.values()])
        if is_tried:
            entry.pause_s = min(2 * entry.pause_s, PAUSE_MAX_S)
        self._start(entry, route, now)
        return entry.transfer_until

    def _start(self, entry: Entry, route: Route, now: float) -> None:
        assert entry.owner is not None, "only what is tracked is transferred"
        target = route.target.node
        entry.route, entry.transfer_until = route, now + FETCH_S + entry.size() / SLOWEST_BYTES_S
        self._transfers[entry.key] = entry
        entry.owner.before_transfer(entry, target)
        if route.pusher is None:
            self._want(entry, entry.refs, target)
        else:
            rows = self._rows(route.pusher.node, OBJECT_PUSH)
            rows.extend([[entry.key[0], ref.task, ref.output, ref.digest, target] for ref in entry.refs])

    def _fail(self, entry: Entry, route: Route, is_refused: bool, now: float) -> None:
        """End a transfer that has failed; `is_refused`: because of its target, not of the network."""
        self._end_transfer(entry)
        entry.failures += 1
        pause_s = min(entry.pause_s, TAKER_S / 2) if entry.takers else entry.pause_s
        entry.last_target, entry.retry_at = route.target.node, now + pause_s
        if route.pusher is not None:
            route.pusher.note_cut(route.target.node, True, now)
        elif is_refused:
            self._refused[entry.key] = entry
            entry.refusals[route.target.node] = entry.retry_at + (FETCH_S if entry.takers else 0.0)
            entry.pause_s = min(2 * entry.pause_s, PAUSE_MAX_S)

    def _end_transfer(self, entry: Entry) -> None:
        if entry.route is not None:
            entry.route = None
            del self._transfers[entry.key]
            if self._waiting:
                self.wake_at(0.0)

    def _trim(self, entry: Entry, holders: list[Worker], now: float) -> float:
        """Keep the oldest holders that make enough replicas on enough hosts; return when to look again."""
        staying: list[Worker] = []
        hosts: dict[bytes, bool] = {}
        for worker in holders:
            adds = len(staying) < entry.most or (worker.host not in hosts and len(hosts) < entry.most)
            if adds and worker.has_reported and not worker.is_draining:
                staying.append(worker)
                hosts[worker.host] = True
        if not entry.most <= len(staying) < len(holders) or entry.owner is None:
            return math.inf
        if entry.uses < 0 or entry.uses != entry.idle_uses:
            entry.idle_uses, entry.idle_at = entry.uses, now + IDLE_S
            for replica in entry.replicas.values() if not entry.must_sync else []:
                replica.asked_in = _NEVER  # an old confirmation does not count
        if now < entry.idle_at:
            return entry.idle_at
        self._sync(entry, staying)
        synced = self.synced(entry)
        if not all([worker in synced for worker in staying]):
            return now + IDLE_S
        surplus = [worker.node for worker in holders if worker not in staying]
        self.release(entry, surplus)
        entry.idle_uses = -1
        entry.owner.note_trimmed(entry, surplus)
        return math.inf

    def _want(self, entry: Entry, refs: list[InputRef], node: NodeId) -> None:
        """Tell a node to have objects. What it only relays, it may evict when its store is full."""
        cut = self._workers[node].cut_from
        holders = [one.node for one in self.holders(entry)]
        holders = [one for one in holders if one not in cut] + [one for one in holders if one in cut]
        rows = self._rows(node, OBJECT_WANTED, entry.pinned_count() == 0)
        for ref in refs:
            about = InputRef(ref.task, ref.output, ref.digest, ref.size, ref.encoding, None, holders)
            rows.append([entry.key[0], about.to_wire()])

    def _sync(self, entry: Entry, holders: list[Worker]) -> None:
        """Ask holders to confirm an entry on their disks, unless they were asked."""
        for worker in [] if entry.is_draft else holders:
            replica = entry.replicas[worker.node]
            if worker.has_reported and replica.asked_in != worker.report_request:
                replica.asked_in, replica.unsynced = worker.report_request, [ref.output for ref in entry.refs]
                self._order_sync(entry, worker.node)

    def _order_sync(self, entry: Entry, node: NodeId) -> None:
        rows = self._rows(node, OBJECT_KEEP)
        rows.extend([[entry.key[0], ref.task, ref.output, ref.digest] for ref in entry.refs])

    def _rows(self, node: NodeId, kind: int, flag: bool = False) -> list[object]:
        """Return the rows of an order that the loop sends at the end of its next step, and `flag` if set."""
        self.wake_at(0.0)
        return self._orders.setdefault((node, kind, flag), [])


def _across_hosts(workers: list[Worker]) -> list[Worker]:
    """Return nodes in their order, but the first of each host before all others."""
    firsts: dict[bytes, Worker] = {}
    others = [one for one in workers if firsts.setdefault(one.host, one) is not one]
    return [*firsts.values(), *others]
