"""One node: gossip, election, job records, scheduler, gateway and execution, composed.

Pure: the daemon and the simulator drive this same object through its inputs, one deadline and one list
of effects, and nothing else. What the parts say to each other (inner effects) is routed here, until
nothing is left to route; everything else is handed out, oldest first. Heavy work (a scheduling pass, the
council, the lists of peers) is done once per batch, when the effects are taken.

Every frame sent is stamped with this node's fence and the beat it knows; of every frame received the stamp
goes to election before its body goes anywhere. Orders below the fence are refused with the fence; facts
never are.

Invariants besides those of the parts:

N1 Routing ends: a batch causes a bounded number of rounds.
N2 A node gives orders only while it leads.
N3 Time never goes back.
N4 A node takes no frame of a device that it knows to be removed, and sends it no message and no object.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Sequence
from typing import Final

from swarm.core.effects import (
    DropObject,
    Effect,
    FetchObject,
    ForwardObject,
    KillExecutor,
    LeaderChanged,
    MemberChanged,
    Message,
    Notify,
    Packet,
    PushObject,
    RepairBlock,
    SendHello,
    SendPacket,
    SendToClient,
    SpillObject,
)
from swarm.core.errors import DecodeError
from swarm.core.ids import (
    EVERYWHERE,
    NO_BALLOT,
    NO_NODE,
    Address,
    Ballot,
    JobId,
    NodeId,
    ObjectName,
    object_path,
    parse_object_path,
)
from swarm.core.quorums import STRICT
from swarm.core.resources import RESOURCES_CLAIMED
from swarm.core.rng import Rng
from swarm.core.timers import Timers
from swarm.election.roster import Roster
from swarm.exec.worker.core import ExecCore
from swarm.exec.worker.frames import take_executor_frame
from swarm.exec.worker.pause import DRAINING
from swarm.gossip.core import Gossip
from swarm.gossip.discovery import is_multicast
from swarm.gossip.table.clones import instance_in
from swarm.node.capacity import COPIES_NOTHING, FROZEN, HELD, METERED, REASON, SHARE, STRAIN
from swarm.node.claims import Claims
from swarm.node.config import NodeConfig
from swarm.node.election import Foreigners, make_election, quorum_status, why_no_leader
from swarm.node.exchange import Brought, fill_in_results, pass_news, serve_gateway, tell_fetched
from swarm.node.facts import check_room, fitted, merged
from swarm.node.handover import Handover
from swarm.node.members import addresses_of, reachable, tell_absences, tell_election, tell_scheduler, view_of
from swarm.node.orders import obey
from swarm.node.reports import (
    TERM_ENDED,
    Asked,
    copy_rows,
    give_back,
    inventory_of,
    leadership_news,
    report_rows,
    take_snapshot_reports,
)
from swarm.node.restore import remembered_members
from swarm.node.routing import Router
from swarm.node.staying import REMEMBERED_FACTOR, REMEMBERED_MAX_S, with_fitness
from swarm.node.views import has_told, mesh_status, node_row, own_capacity, own_facts, work_status
from swarm.scheduler.gateway.core import Gateway
from swarm.scheduler.gateway.requests import Question
from swarm.scheduler.leader.core import Scheduler
from swarm.scheduler.leader.files.absences import AMNESIAC, Absences
from swarm.scheduler.leader.files.log import OWN_TOKEN
from swarm.scheduler.records.archived_jobs import ARCHIVE_TASK
from swarm.scheduler.records.budget import RECORDS_FACT
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.records.write_path import PartAccepted, PartRefused
from swarm.wire.channel_frames import SOURCE_AT, SWITCH_SESSION, TARGET_NODE_AT, is_channel_frame
from swarm.wire.codec import Body, list_of, pack, unpack_untrusted
from swarm.wire.facts import Output, digest_of
from swarm.wire.files import is_block
from swarm.wire.messages import (
    CHANNEL_FRAME,
    CLIENT_HELLO,
    CONTROL,
    CONTROL_SESSION,
    ENCODING_RAW,
    HELLO,
    JOB_ENDED,
    JOB_UPDATE,
    MORE_FACTS,
    NEWS_FROM_LEADER,
    OBJECT_COPIED,
    OBJECT_FORWARDED,
    OBJECT_KEPT,
    OBJECT_LOST,
    OBJECT_PUSHED,
    ORDERS,
    PUSH_PULL,
    RECORD_STORE,
    REFUSED,
    RELAY_PACKET,
    RELAYED_PACKET,
    RELAYING,
    REPORT_WANTED,
    REPORTS_TO_LEADER,
    RUMOURS,
    SPARING,
    STAND,
    TASK_CHECKPOINT,
    TASK_OUTPUT,
    VOTE_REQUEST,
)
from swarm.wire.orders import given_objects_untrusted

COUNTS: Final = (
    "malformed",
    "own_packets",
    "wrong_sender",
    "refused",
    "overtaken",
    "orders_late",
    "foreign",
)
"""What a node counts itself; the last three: orders that came behind a later question of their leader, those
that were kept back because no lease covered them any more, and what members of another kind of mesh said."""
LEAST_WAIT_S: Final = 0.001
REFRESH_PAUSE_S: Final = 0.02
PUSHED_WAIT_S: Final = 60.0
"""How long a pushed replica is kept without an order to take it."""

TIMER_COUNCIL: Final = 1
TIMER_REPORT: Final = 2
TIMER_MEMBERS: Final = 3
TIMER_LEAVE: Final = 4
TIMER_PUSHED: Final = 5
ROUNDS_MAX: Final = 10_000


class Node:
    """A member of the mesh; see the module's text. All times are seconds of one clock that counts sleep."""

    def __init__(self, config: NodeConfig, restored: Sequence[tuple[str, bytes, bytes]], rng: Rng) -> None:
        """Make a node from its settings and what an earlier run persisted.

        Args:
            config: identity, capacity and settings.
            restored: rows (table, key, value) of the journal, all of them intact.
            rng: source of every random choice.
        """
        rows = list(restored)
        self._config: Final = config
        self._me: Final = config.node_id
        self.absences: Final = Absences(rows, config.is_amnesiac)
        self._facts = merged(own_facts(config), {AMNESIAC: self.absences.is_amnesiac or None})
        self._sleep_counts_until = 0.0  # 0: it has not slept lately
        check_room(self._facts, config.gossip.facts_size_max_bytes)
        self.counts: dict[str, int] = dict.fromkeys(COUNTS, 0)
        self.with_absent: Callable[[list[object]], list[object]] = list
        self.absent_rows: Callable[[], list[object]] = list
        """The list of devices is kept beside the node: these add its absent ones to "nodes" and "status"."""
        self.gossip = Gossip(
            config.gossip,
            config.node_id,
            config.name,
            list(config.addresses),
            self._told(self._facts),
            config.incarnation,
            rng,
            remembered_members(rows),
            config.interner,
        )
        self.roster = Roster(config.election)
        self.election = make_election(config, rows, rng, self.gossip)
        self.foreigners: Final = Foreigners(config.quorum)
        self.records = JobRecords(config.scheduler, config.node_id)
        self.records.restore(rows)
        self.records.archived.wall_offset_s = config.wall_offset_s
        self.scheduler = Scheduler(config.scheduler, config.node_id, self.records)
        self.scheduler.ledger.restore(rows)
        self.scheduler.checkpoints.restore(rows)
        self.gateway = Gateway(config.scheduler, config.node_id, config.name, config.incarnation)
        self._own: Final[list[Effect]] = []
        self._router: Final = Router(
            config, self.gossip, self.election, self.scheduler, self.gateway, self.counts, self._own
        )
        self.relays: Final = self._router.relays
        self.handover = Handover()
        self.exec = ExecCore(
            config.exec,
            config.node_id,
            config.cores,
            config.memory_bytes,
            config.resources,
            instance_in(config.facts),
        )
        self.exec.lifecycle.wall_offset_s = config.wall_offset_s
        self._reported: tuple[Ballot, int] = (NO_BALLOT, 0)
        self._now = 0.0
        self._timers = Timers()
        self._members_changed = True
        self._is_reach_stale = False
        self._are_addresses_stale = False
        self._refreshed_at = -math.inf
        self._is_scheduler_new = False
        self._is_leaving = False
        self._records_mib = 0
        self._reported_at = self._report_at = -math.inf
        self._out: list[Effect] = []
        self._inbox: list[tuple[int, list[object]]] = []
        self._led_ballot: Ballot = NO_BALLOT
        self._brought: Final = Brought(self.gateway.awaits_part, Claims(rows))
        self._asked: Final = Asked()

    # Life

    def start(self, seeds: Sequence[Address], now: float) -> None:
        """Join: look for the mesh everywhere and at `seeds`, and stand for election when none leads."""
        self._advance(now)
        self.records.start(now)
        self.gossip.start(seeds, now)
        self.election.start(now)

    def leave(self, now: float) -> None:
        """Lead no more, and say goodbye: at once, or as soon as others do without this node's vote.

        A `LeaveFinished` effect tells when the driver may stop. Who drained leaves for good; who did not may
        be back in a minute, and stays a voter of a strict mesh.
        """
        self._advance(now)
        if not self._is_leaving:
            self._is_leaving = True
            self.scheduler.write_logs(now)
            self.records.save(now)
            self.election.resign(now, self._facts.get("draining") is True)
            wait_s = self._config.strict.leave_wait_s if self.election.is_needed() else 0.0
            self._timers.set(TIMER_LEAVE, b"", now + wait_s)

    def hold_back(self, reason: str, frozen_s: float, now: float) -> None:
        """Start no more tasks, for a reason, or go on when it is ""; everybody is told.

        Args:
            reason: for people. `DRAINING` is for good; `is_idle` in :meth:`status` tells when nothing runs.
            frozen_s: how long running tasks stand still before others get them; `GOES_ON` lets them run.
            now: the time.
        """
        self._advance(now)
        change: dict[str, object] = {"draining": True} if reason == DRAINING else {HELD: reason or None}
        change[FROZEN] = True if reason not in ("", DRAINING) and frozen_s >= 0 else None
        facts = merged(self._facts, change)
        if facts != self._facts and not self._is_leaving:
            self._facts = facts
            self.gossip.set_facts(self._told(facts), now)
        self.exec.hold_back(reason, frozen_s, now)
        self._members_changed = True

    def wake(self, now: float) -> None:
        """The clock jumped (the host slept): believe nothing about others' liveness, lead nobody."""
        self._advance(now)
        self.gossip.wake(now)
        self.election.wake(now)

    # Network

    def receive_packet(self, payload: bytes, source: Address, now: float) -> None:
        """Take a datagram that was sealed with the mesh's key."""
        self._advance(now)
        frame = self._router.decode_untrusted(payload)
        if frame is None:
            return
        if frame.stamp.sender == self._me:
            self.counts["own_packets"] += 1
            if frame.kind in (HELLO, RUMOURS):
                self.gossip.receive_packet(self._me, frame.kind, frame.body, source, now)
            return
        kind = frame.kind
        is_foreign = frame.stamp.sender in self.foreigners.ids
        if kind != CLIENT_HELLO and not is_foreign and not is_multicast(kind, frame.body):
            self.election.on_stamp(frame.stamp, now)
        if HELLO <= kind <= CLIENT_HELLO:
            self.gossip.receive_packet(frame.stamp.sender, kind, frame.body, source, now)
        elif is_foreign:
            self.counts["foreign"] += 1
        elif VOTE_REQUEST <= kind <= STAND:
            self.election.receive_packet(frame.stamp, kind, frame.body, source, now)
        elif kind in (RELAY_PACKET, RELAYED_PACKET):
            self._router.take_relay_packet(frame, now)
        else:
            self.counts["malformed"] += 1

    def receive_message(self, peer: NodeId, payload: bytes, now: float) -> None:
        """Take a message of a peer from its stream."""
        self._advance(now)
        frame = self._router.decode_untrusted(payload)
        if frame is None:
            return
        if frame.stamp.sender != peer:
            self.counts["wrong_sender"] += 1
            return
        if peer in self.foreigners.ids and frame.kind != PUSH_PULL:
            self.counts["foreign"] += 1
            return
        self._router.hear(peer, now)
        self.election.on_stamp(frame.stamp, now)
        self.relays.on_heard(peer, now)
        if frame.kind in RELAYING:
            frame = self._router.take_relaying(peer, frame, now)
            if frame is None:
                return
            peer = frame.stamp.sender
        if frame.kind in ORDERS and frame.stamp.ballot < self.election.stamp()[0]:
            self.counts["refused"] += 1
            fence = self.election.stamp()[0]
            self._own.append(Message(peer, REFUSED, [fence[0], fence[1]]))
            return
        if frame.kind in ORDERS and self._asked.has_overtaken(frame):
            self.counts["overtaken"] += 1
            return
        self._deliver(peer, frame.kind, frame.body, frame.stamp.ballot)

    def on_peer_lost(self, peer: NodeId, was_refused: bool, now: float) -> None:
        """A stream to a peer broke or could not be opened; `was_refused` proves that its process is gone."""
        self._advance(now)
        self._router.lose_peer(peer, was_refused, now)
        self.records.acceptances.on_link_lost(peer, now)

    def on_packet_refused(self, address: Address, now: float) -> None:
        """The host at `address` said that nobody listens on that port."""
        self._advance(now)
        self.gossip.on_packet_refused(address, now)

    def set_addresses(self, addresses: list[Address], now: float) -> None:
        """Take where others reach this node now, best first."""
        self._advance(now)
        self.gossip.set_addresses(addresses, now)
        self._members_changed = True

    def update_facts(self, changes: dict[str, object], now: float) -> None:
        """Take what changed about this machine: the mesh is told, at a bounded rate.

        `changes` has new values by fact, and None for those that are no more.

        Raises:
            ConfigError: the facts could not be told any more; nothing changed.
        """
        self._advance(now)
        if self.exec.holding.reason and changes.get(REASON) == self.capacity()[REASON]:
            changes = merged(changes, {REASON: ""})  # `HELD` says it, and is taken back at once
        facts = merged(self._facts, changes)
        self.gossip.update_facts(self._told(facts), now)
        self._facts = facts
        self.exec.copies_nothing = facts.get(COPIES_NOTHING) is True
        share = facts.get(SHARE, 1.0)
        if isinstance(share, float):
            self.exec.holding.throttle(share, now)
        self._members_changed = True

    def greet(self, places: Sequence[Address], now: float) -> None:
        """Say hello to addresses at which a member may be."""
        self._advance(now)
        self.gossip.greet(places, now)

    def shut_out(self, removed: list[NodeId], now: float) -> None:
        """Take which devices are removed from the mesh now. They may still have a key that opens."""
        self._advance(now)
        self.gossip.shut_out(removed, now)
        self._members_changed = True

    # Clients

    def on_client_opened(self, session: int, role: str, now: float) -> None:
        """A client attached itself to this node."""
        self._advance(now)
        self._refresh_members()
        self._tell_view()
        self.gateway.on_opened(session, now)

    def receive_client(self, session: int, payload: bytes, now: float) -> None:
        """Take a frame of a client, or one of a channel that the switch has for another node."""
        self._advance(now)
        if session == CONTROL_SESSION:
            fields = list_of(unpack_untrusted(payload))  # from this node's own daemon
            peer = Body(fields).take_bytes()
            if self._router.is_listed(peer):
                self._own.append(Message(peer, CONTROL, fields[1:]))
        elif not is_channel_frame(payload):
            self.gateway.receive(session, payload, now)
        elif self._router.is_listed(payload[TARGET_NODE_AT:SOURCE_AT]):
            self._own.append(Message(payload[TARGET_NODE_AT:SOURCE_AT], CHANNEL_FRAME, [payload]))

    def on_client_closed(self, session: int, now: float) -> None:
        """A client went away."""
        self._advance(now)
        self.gateway.on_closed(session, now)

    # Executors and objects

    def on_executor_ready(self, executor: int, pid: int, now: float) -> None:
        """An executor runs."""
        self._advance(now)
        self.exec.on_executor_ready(executor, pid, now)

    def on_executor_exit(self, executor: int, reason: str, status: str, last_output: str, now: float) -> None:
        """An executor ended, whyever."""
        self._advance(now)
        self.exec.on_executor_exit(executor, reason, status, last_output, now)
        self._tell_claims(now)

    def receive_executor_frames(self, executor: int, frames: list[list[object]], now: float) -> None:
        """Take what an executor reported; one that talks nonsense is killed."""
        self._advance(now)
        for fields in frames:
            try:
                take_executor_frame(self.exec, executor, fields, now)
            except DecodeError as error:
                self.counts["malformed"] += 1
                self._out.append(KillExecutor(executor, f"it sent a frame that is none: {error}"))
                return
        self._tell_claims(now)

    def _tell_claims(self, now: float) -> None:
        if self.exec.units.has_new_claims:
            self.exec.units.has_new_claims = False
            self.update_facts({RESOURCES_CLAIMED: self.exec.claims.fact()}, now)

    def on_object_fetched(self, name: ObjectName, is_kept: bool, now: float) -> None:
        """A `FetchObject` ended well; `is_kept`: it was for an object that outlives a restart."""
        self._advance(now)
        self.exec.on_object_fetched(name, now)
        output = self.records.on_object_fetched(name, now) if is_kept else None
        if output is not None:
            self._own.extend(self._brought.take(self.exec, name, output, self.election.leader(), now))
        else:
            self._drop_unless_held(name)  # given up on its way: nobody else would delete it
        self.gateway.on_object_here(name)

    def on_object_missing(self, name: ObjectName, failed: list[NodeId], now: float) -> None:
        """A `FetchObject` failed at these holders."""
        self._advance(now)
        entry = self.exec.find_entry(name)
        is_replica = entry is not None and entry.is_to_stay and not entry.is_present
        self.exec.on_object_missing(name, failed, now)
        self.records.on_object_missing(name, now)
        if (is_replica or is_block(name[0])) and failed == [self._me]:  # a writer or a job may be waiting
            self._answer_order(OBJECT_LOST, [[[*name, self._me]]])
            if damaged := copy_rows(self.exec, [name]):
                self._answer_order(OBJECT_COPIED, [damaged])
        if self.records.keeping.take_spared(name):
            self._drop_unless_held(name)

    def _drop_unless_held(self, name: ObjectName) -> None:
        if self.exec.find_object(name) is None:
            self._out.append(DropObject(name))

    def on_object_damaged(self, name: ObjectName, digest: bytes, size: int, now: float) -> None:
        """The file of an object has changed, and has this digest and size now.

        A result is dropped and made again. A block stays, since its other chunks may be the last ones.
        """
        if is_block(name[0]):
            self.on_object_put(name, digest, size, ENCODING_RAW, now)
        else:
            self.on_object_missing(name, [], now)

    def on_slices_missing(self, name: ObjectName, missing: list[ObjectName], now: float) -> None:
        """A `GatherSlices` failed for these members."""
        self._advance(now)
        self.exec.on_slices_missing(name, missing, now)

    def on_object_put(self, name: ObjectName, digest: bytes, size: int, encoding: int, now: float) -> None:
        """A client put an object into the own store, or one was found there at start."""
        self._advance(now)
        output = Output(digest, size, encoding, None)
        if self.records.verdict(name[0]) and name[0] not in self.records.archived.jobs:
            self._out.append(DropObject(name))  # and the part that it is for will be refused
        else:
            self._own.extend(self._brought.take(self.exec, name, output, self.election.leader(), now))
        if not is_block(name[0]):
            self.gateway.on_object_put(name)

    def on_object_adopted(
        self, name: ObjectName, digest: bytes, size: int, encoding: int, now: float
    ) -> None:
        """A result of an earlier job has become an output of a job that reuses it."""
        self._advance(now)
        self.exec.adopt_object(name, Output(digest, size, encoding, None), now)

    def on_replica_put(self, name: ObjectName, now: float) -> None:
        """Another node pushed an object into the own store.

        The leader then orders this node to fetch it, which finds it there. No order comes if the pusher or
        the leader has died, or the object was released meanwhile; then the file is deleted.
        """
        self._advance(now)
        self._timers.set(TIMER_PUSHED, object_path(name).encode(), now + PUSHED_WAIT_S)

    def on_object_forwarded(
        self, name: ObjectName, digest: bytes, size: int, encoding: int, now: float
    ) -> None:
        """Another node has forwarded a value into the own store."""
        self._advance(now)
        if self.records.verdict(name[0]):
            self._drop_unless_held(name)
        else:
            self.exec.take_forwarded(name, Output(digest, size, encoding, None), now)

    def on_object_kept(self, name: ObjectName, digest: bytes, now: float) -> None:
        """A `KeepObject` ended well; a leader that is not the one who asked will ask for itself."""
        self._advance(now)
        self._own.extend(self._brought.claims.add(name))
        self._answer_order(OBJECT_KEPT, [[[*name, digest]]])

    def on_object_pushed(self, name: ObjectName, target: NodeId, is_done: bool, now: float) -> None:
        """A `PushObject` ended, well or not; or a `ForwardObject` has failed."""
        self._advance(now)
        self._answer_order(OBJECT_PUSHED, [*name, target, is_done])

    def on_object_read(self, name: ObjectName, data: bytes, now: float) -> None:
        """A `ReadObject` ended: the leader asked for the archive of a job."""
        self._advance(now)
        self._tell_scheduler_news(now)
        self.scheduler.archivist.reader.on_read(name[0], data, now)

    def on_synced(self, number: int, now: float) -> None:
        """A `Sync` ended."""
        self._advance(now)
        self.records.on_synced(number, now)

    def evict(self, job: JobId, now: float) -> None:
        """The store is full: drop one of :meth:`fetched_jobs` from all nodes."""
        self._advance(now)
        self.records.evict(job, self._config.name, now)

    def fetched_jobs(self) -> list[tuple[JobId, int]]:
        """Return the jobs whose results a client has, oldest first, and their bytes here."""
        found: list[tuple[JobId, int]] = []
        for job in self.records.archived.fetched():
            size = sum([one[2] for one in self.exec.inventory([job])[1]])
            if size:
                found.append((job, size))
        return found

    # Time

    def handle_deadline(self, now: float) -> None:
        """Let everything that is due happen."""
        self._advance(now)
        self.election.pace = self.gossip.pace()
        self._handle_parts_deadline(now)
        self._router.handle_deadline(now)
        due = self._timers.pop_due(now)
        while due is not None:
            if due[0] == TIMER_LEAVE:
                self.gossip.leave(now)
            elif due[0] == TIMER_PUSHED:
                name = parse_object_path(due[1].decode())
                self._drop_unless_held(name)
            elif due[0] != TIMER_REPORT:
                self._members_changed = True
            due = self._timers.pop_due(now)

    def next_deadline(self) -> float:
        """Return when `handle_deadline` is wanted next, `math.inf` for never."""
        # Compiled, `min` of two floats is a comparison, and that of more is a call.
        mesh = min(self.gossip.next_deadline(), self.election.next_deadline())
        jobs = min(self.records.next_deadline(), self.scheduler.next_deadline())
        work = min(self.gateway.next_deadline(), self.exec.next_deadline())
        own = min(self._timers.next_deadline(), self._router.next_deadline())
        first, second = min(mesh, jobs), min(work, own)
        return min(first, second)

    def take_effects(self) -> list[Effect]:
        """Finish the batch and return its effects, to be performed in this order."""
        if self.records.budget.fact() != self._records_mib and not self._is_leaving:
            self._records_mib = self.records.budget.fact()
            self.update_facts({RECORDS_FACT: self._records_mib or None}, self._now)
        for _ in range(ROUNDS_MAX):
            if self._members_changed:
                self._refresh_members()
            self._route()
            is_busy = False
            if self.scheduler.is_leading:
                self.scheduler.run_pass(self._now)
                is_busy = self._route() and self.scheduler.needs_pass()
            if not is_busy and not self._members_changed:
                if self._is_free_to_leave():
                    self.gossip.leave(self._now)
                    continue
                if self._is_reach_stale and self.election.wants_members():
                    self._is_reach_stale = False
                    self.election.on_members(reachable(self.gossip, self._me, self.foreigners.ids), self._now)
                effects = self._out
                self._out = []
                return effects
        raise AssertionError("N1: routing does not end")

    # Routing

    def _advance(self, now: float) -> None:
        assert now >= self._now, f"N3: time went back from {self._now} to {now}"
        gap_s, self._now = now - self._now, now
        if gap_s > self._config.election.lease_s or 0 < self._sleep_counts_until < now:
            self._judge_staying(gap_s, now)
        self._take_election()

    def _judge_staying(self, gap_s: float, now: float) -> None:
        """Tell a lower fitness when a gap between inputs was sleep, and the whole one long afterwards."""
        before = self._sleep_counts_until
        until = before if before >= now else 0.0
        if now - self.gossip.next_deadline() > self._config.election.lease_s:
            until = max(until, now + min(REMEMBERED_FACTOR * gap_s, REMEMBERED_MAX_S))
        self._sleep_counts_until = until
        if bool(until) != bool(before) and not self._is_leaving:
            self.gossip.set_facts(self._told(self._facts), now)
            self._members_changed = True

    def _told(self, facts: dict[str, object]) -> dict[str, object]:
        """Return the own facts as others are told them."""
        told = with_fitness(facts, self._sleep_counts_until > 0)
        return fitted(told, self._config.gossip.facts_size_max_bytes)

    def _take_election(self) -> None:
        """Let every part know who leads before it takes or says more: an old leader would keep it to itself.

        So what the election persists stands before anything that is stamped with the raised fence.
        """
        while self.election.has_effects():
            for effect in self.election.take_effects():
                self._route_one(effect)

    def _route(self) -> bool:
        """Move what the parts have to say, until they are quiet; return whether there was anything."""
        moved = False
        for _ in range(ROUNDS_MAX):
            effects = self._gather()
            self._send_reports()
            if not effects and not self._inbox and not self._own:
                return moved
            moved = True
            for effect in effects:
                self._route_one(effect)
            if self._inbox:
                inbox = self._inbox
                self._inbox = []
                for kind, body in inbox:
                    self._deliver(self._me, kind, body, self.election.ballot())
        raise AssertionError("N1: routing does not end")

    def _gather(self) -> list[Effect]:
        """Return what the parts want done; of most inputs, most parts want nothing."""
        self._take_election()
        effects = self.gossip.take_effects() if self.gossip.has_effects() else []
        if self._own:
            effects.extend(self._own)
            self._own.clear()
        told: list[Effect] | None = None
        if self.gateway.has_effects():
            told = serve_gateway(self.gateway, self.records, self.exec, self._now)
        self._tell_scheduler_news(self._now)
        if self.records.has_effects():
            effects.extend(self.records.take_effects())
        if self.scheduler.has_effects():
            effects.extend(self.scheduler.take_effects())
        if told is not None:
            effects.extend(told)
        if self.exec.is_dirty:
            if self._are_addresses_stale and len(self.exec.fetches) > 0:
                self._are_addresses_stale = False
                self.exec.set_addresses(addresses_of(self.gossip.members()))
            effects.extend(self.records.keeping.without_drops(self.exec.take_effects()))
            if self.exec.told:
                tell_fetched(self.gateway, self.exec)
                effects.extend(self.gateway.take_effects())
        return effects

    def _route_one(self, effect: Effect) -> None:
        if isinstance(effect, Packet):
            if effect.destination == EVERYWHERE:
                self._out.append(SendHello(self._router.pack(effect.kind, effect.body)))
            elif VOTE_REQUEST <= effect.kind <= STAND and self.gossip.go_betweens():
                self._out.extend(self._router.packets_for(effect))
            else:
                self._out.append(SendPacket(effect.destination, self._router.pack(effect.kind, effect.body)))
        elif isinstance(effect, Message):
            self._send_message(effect.peer, effect.kind, effect.body)
        elif isinstance(effect, PartAccepted) and effect.token == OWN_TOKEN:
            self.scheduler.files.on_accepted(effect.job, effect.holders, self._now)
        elif isinstance(effect, PartAccepted):
            self.gateway.on_accepted(effect.token, effect.job, effect.number, effect.holders)
        elif isinstance(effect, PartRefused):
            self.gateway.on_refused(effect.token, effect.reason)
        elif isinstance(effect, Question):
            self.gateway.answer(effect, self._own_answer(effect))
        elif isinstance(effect, MemberChanged):
            self._router.note_way(effect)
            self._note_members()
        elif isinstance(effect, LeaderChanged):
            self._take_leader(effect)
        else:
            self._route_object(effect)

    def _route_object(self, effect: Effect) -> None:
        if isinstance(effect, FetchObject):
            sources = [(node, places or self.gossip.addresses_of(node)) for node, places in effect.sources]
            kept = effect.kept_encoding
            self._out.append(FetchObject(effect.name, effect.digest, effect.size, sources, kept))
        elif isinstance(effect, RepairBlock):
            sources = [(node, self.gossip.addresses_of(node)) for node, _ in effect.sources]
            self._out.extend(self._brought.claims.add(effect.name))
            self._out.append(RepairBlock(effect.name, effect.size, effect.starts, sources))
        elif isinstance(effect, (PushObject, ForwardObject)) and self.gossip.is_removed(effect.target):
            self._answer_order(OBJECT_PUSHED, [*effect.name, effect.target, False])
        elif isinstance(effect, ForwardObject):
            effect.addresses.extend(self.gossip.addresses_of(effect.target))
            self._out.append(effect)
        elif isinstance(effect, PushObject):
            places = self.gossip.addresses_of(effect.target)
            self._out.append(PushObject(effect.name, effect.digest, effect.target, places))
        elif isinstance(effect, SpillObject) and effect.name[1] == ARCHIVE_TASK:
            self._out.append(effect)
            archive = Output(digest_of(effect.data), len(effect.data), ENCODING_RAW, None)
            self.exec.put_object(effect.name, archive, self._now)
        elif isinstance(effect, DropObject):
            self._out.extend([effect, *self._brought.claims.remove(effect.name)])
        else:
            self._out.append(effect)

    def _send_message(self, peer: NodeId, kind: int, body: list[object]) -> None:
        if kind in ORDERS and not self.election.may_order(self._now):
            self.counts["orders_late"] += 1
        elif peer == self._me:
            self._inbox.append((kind, body))
        elif not self.gossip.is_removed(peer):
            self._out.append(self._router.message_to(peer, kind, body, self._now))

    def _deliver(self, sender: NodeId, kind: int, body: list[object], ballot: Ballot) -> None:
        self._take_election()
        now = self._now
        if kind == PUSH_PULL:
            self.gossip.receive_message(sender, kind, body, now)
        elif RECORD_STORE <= kind <= JOB_ENDED or kind in SPARING or kind in MORE_FACTS:
            self.records.receive_message(sender, kind, body, now)
        elif kind in REPORTS_TO_LEADER:
            self._tell_scheduler_news(now)
            self.scheduler.receive_message(sender, kind, body, now)
        elif kind in NEWS_FROM_LEADER:
            news = fill_in_results(self.records, body) if kind == JOB_UPDATE else body
            self.gateway.receive_message(sender, kind, news, ballot, now)
        elif kind == CHANNEL_FRAME and body and isinstance(body[0], bytes) and is_channel_frame(body[0]):
            self._out.append(SendToClient(SWITCH_SESSION, body[0]))
        elif kind == CONTROL and all([isinstance(field, (bytes, str)) for field in body]):
            self._out.append(SendToClient(CONTROL_SESSION, pack([sender, *body])))
        elif kind in ORDERS or kind in (REFUSED, OBJECT_FORWARDED):
            try:
                self._obey(sender, kind, Body(body))
            except DecodeError:
                self.counts["malformed"] += 1
        else:
            self.counts["malformed"] += 1

    def _obey(self, sender: NodeId, kind: int, body: Body) -> None:
        now, ballot = self._now, self.election.ballot()
        if kind == REFUSED:
            self.election.observe_ballot(body.take_ballot(), now)
        elif kind == REPORT_WANTED:
            self._report(sender, body.take_int())
        elif kind == OBJECT_FORWARDED:
            for name, output in given_objects_untrusted(body.take_list()):
                if not self.records.verdict(name[0]):
                    self.exec.take_forwarded(name, output, now)
        else:
            self._own.extend(obey(self.exec, self.records, self._brought, sender, ballot, kind, body, now))

    def _answer_order(self, kind: int, body: list[object]) -> None:
        """Tell the owner of the fence: its orders are obeyed, also before its first heartbeat is heard."""
        owner = self.election.ballot()[1]
        if owner:
            self._own.append(Message(owner, kind, body))

    # Leadership and members

    def _take_leader(self, change: LeaderChanged) -> None:
        now = self._now
        leads, before = change.leader == self._me, self.scheduler
        if leads and not (self.scheduler.is_leading and change.ballot == self._led_ballot):
            self._led_ballot = change.ballot
            self.scheduler = self.scheduler.lead(now)
            self._is_scheduler_new = True
            self.scheduler.files.absences = self.absences
        elif not leads:
            self.scheduler = self.scheduler.follow(change.leader == NO_NODE)
        self._router.scheduler = self.scheduler
        self._members_changed = True
        self._out.append(leadership_news(change))
        if before.is_leading and before is not self.scheduler:
            self._out.append(Notify(TERM_ENDED, {}))
        self._router.leader_stream.follow(change.leader, now)
        self._own.extend(self._brought.follow(self.exec, change))
        self.records.on_leader(change.leader, now)
        self.gateway.on_leader(change.leader, now)

    # Members

    def _note_members(self) -> None:
        """Let the change of a member be seen at the end of the batch, or soon when one was seen just before.

        While a large mesh forms, each of its nodes learns of hundreds of others within a second.
        """
        if self._now - self._refreshed_at >= REFRESH_PAUSE_S:
            self._members_changed = True
        elif not self._timers.is_set(TIMER_MEMBERS, b""):
            self._timers.set(TIMER_MEMBERS, b"", self._refreshed_at + REFRESH_PAUSE_S)

    def _refresh_members(self) -> None:
        """Tell every part who is there; done once per batch."""
        self._members_changed = False
        now = self._now
        self._refreshed_at = now
        self._timers.cancel(TIMER_MEMBERS, b"")
        touched = self.gossip.take_touched()
        if touched:
            self._is_reach_stale = True
            self._are_addresses_stale = True
            self._own.extend(self.foreigners.look(self.gossip, touched))
            others = [node for node in touched if node != self._me]
            self._own.extend(tell_absences(self.absences, self.gossip, others))
        foreign = self.foreigners.ids
        if self.scheduler.is_leading:
            whom = None if self._is_scheduler_new else touched
            tell_scheduler(self.scheduler, self.gossip, whom, foreign, now)
            self._is_scheduler_new = False
        grace_s = tell_election(self.roster, self.gossip, touched, foreign, self.election, now)
        is_strained = bool(self._facts.get(STRAIN) or METERED in self._facts or self._sleep_counts_until)
        handover_s = self.handover.look(self.election, is_strained, now)
        again_s = min(grace_s, handover_s, self.absences.age(self._own, now))
        self._timers.set(TIMER_COUNCIL, b"", now + max(again_s, LEAST_WAIT_S))
        if AMNESIAC in self._facts and not self.absences.is_amnesiac:
            self._facts = merged(self._facts, {AMNESIAC: None})
            self.gossip.update_facts(self._told(self._facts), now)
        if (
            self.gateway.session_count() > 0
            or self.records.acceptances.has_open()
            or self.scheduler.is_leading
        ):
            self._tell_view()

    def _tell_view(self) -> None:
        """Tell records and gateway of everybody; only clients need it, and a leader for files."""
        view = view_of(self.gossip.members(), self._me, self.foreigners.ids)
        self.records.acceptances.on_keepers(view.mine, view.keepers, self._now)
        self.records.acceptances.on_suspects(view.suspects, self._now)
        budget = self.records.budget
        budget.note_members(self._config.name, view.memories, view.records_mib)
        free = {node: min(size, budget.memory_free()) for node, size in view.free.items()}
        self.gateway.set_peers(view.peers, view.names, free, view.levels, view.has_zones)

    def _is_free_to_leave(self) -> bool:
        """Return whether the goodbye is due: the wait is over, or its reason is."""
        if not self._is_leaving or not self._timers.is_set(TIMER_LEAVE, b"") or self.election.is_needed():
            return False
        self._timers.cancel(TIMER_LEAVE, b"")
        return True

    # Reports to the leader

    def _report(self, leader: NodeId, request: int) -> None:
        # What has not started goes back: where its inputs are to come from, another leader decided.
        self._own.extend(give_back(self.exec, leader, self.election.ballot(), self._now))
        self._own.extend(self.scheduler.checkpoints.messages_for(leader))
        self.exec.tell_checkpoints_again()
        self._tell(leader)  # What has ended is not in the inventory, and would be given out again.
        self.records.offer(leader)
        self.scheduler.ledger.send_all(leader)
        # A leader that believed this node dead has forgotten who watches here, and waits for the inventory.
        self.gateway.say_watches()
        told = serve_gateway(self.gateway, self.records, self.exec, self._now)
        self._own.extend(self.records.take_effects() + told)
        self._own.extend(inventory_of(self.exec, leader, request, self._now))

    def _send_reports(self) -> None:
        """Tell the leader what happened here: at once, or with the next batch while there is more to do."""
        leader = self.election.leader() if self.exec.may_report else NO_NODE
        if not leader:
            return
        due = self._reported_at + self.exec.report_pause_s()
        if due <= self._now:
            self._tell(leader)
        elif due != self._report_at:
            self._report_at = due
            self._timers.set(TIMER_REPORT, b"", due)

    def _tell(self, leader: NodeId) -> None:
        self.exec.printed.follow(self.election.ballot())
        if self.exec.saved:  # before the end of the task, which may be a failure with a retry
            for (job, task), saved in self.exec.saved.items():
                self._own.append(Message(leader, TASK_CHECKPOINT, [job, task, saved.to_wire()]))
            self.exec.saved.clear()
        if self.exec.snapshots or self.exec.segments:
            self._own.extend(take_snapshot_reports(self.exec, leader))
        if self.exec.cpu_shares:
            self._own.append(Message(leader, TASK_OUTPUT, [[], list(self.exec.cpu_shares.values())]))
            self.exec.cpu_shares.clear()
        if self.exec.has_other_executors and (warm := self.exec.take_warm_environments()) is not None:
            self._own.append(Message(leader, TASK_OUTPUT, [[], [], warm]))
        reports = self.exec.take_reports()
        if reports.is_empty():
            return
        self._reported_at = self._now
        self._reported = self.election.stamp()
        if leader != self._me:
            for job, completion in reports.completions:
                self.records.add_completion(job, completion)
        for kind, rows in report_rows(self.exec, reports):
            self._own.append(Message(leader, kind, [rows]))

    # The parts

    def note_sleep(self, slept_s: float, now: float) -> None:
        """The host slept until `now`, and its tasks with it: that counts for none of their time limits."""
        self.exec.holding.note_sleep(slept_s, now)

    def _handle_parts_deadline(self, now: float) -> None:
        """Let everything that is due in a part happen."""
        if self.gossip.next_deadline() <= now:
            self.gossip.handle_deadline(now)
        if self.election.next_deadline() <= now:
            self.election.handle_deadline(now)
        if self.records.next_deadline() <= now:
            self.records.handle_deadline(now)
        if self.scheduler.next_deadline() <= now and self.election.is_leader():
            self._tell_scheduler_news(now)  # who was deposed in this very batch decides nothing more
            self.scheduler.handle_deadline(now)
        if self.gateway.next_deadline() <= now:
            self.gateway.why_no_leader = self.why_no_leader()
            self.gateway.handle_deadline(now)
        if self.exec.next_deadline() <= now:
            self.exec.handle_deadline(now)

    def _tell_scheduler_news(self, now: float) -> None:
        """Let the scheduler know what the records know, before it hears anything else.

        A driver may bring many inputs before it takes the effects: the facts of a node, say, and then its
        report, which may be the last that a new leader waits for.
        """
        if self.records.has_news():
            pass_news(self.gateway, self.records, self.exec, self.scheduler, now)

    def _own_answer(self, question: Question) -> object:
        if question.op == "status":
            return {**self.status(), "absent": self.absent_rows()}
        rows = self.node_rows()
        return self.with_absent(rows) if question.args.get("absent") is True else rows

    def status(self) -> dict[str, object]:
        """Return what `swarm status --json` shows, without what only the daemon knows."""
        members = self.gossip.members()
        value = mesh_status(self._me, members, self.election)
        value["quorum"] = quorum_status(self.election, self._config.quorum, members, self.foreigners.ids)
        value.update(work_status(self.scheduler, self.records, self.exec))
        value.update(self.capacity())
        value["draining"] = self._facts.get("draining") is True
        clients = self.gateway.session_count()
        value["clients"] = clients
        value["has_told"] = has_told(self.election, self._reported, self.scheduler, self.exec, clients)
        return value

    def why_no_leader(self) -> str:
        """Return why nobody dispatches in a strict mesh, "" while somebody does, and in every other mesh."""
        if self._config.quorum != STRICT:
            return ""
        return why_no_leader(self.election, self.gossip.members())

    def node_rows(self) -> list[object]:
        """Return what `swarm nodes --json` shows, a row for each member."""
        leader = self.election.leader()
        ledger, wall_s = self.scheduler.ledger, self._now + self._config.wall_offset_s
        return [node_row(one, leader, ledger.find(one.node_id), wall_s) for one in self.gossip.members()]

    def capacity(self) -> dict[str, object]:
        """Return what this node could do now, and the reason when it runs nothing; cheap in a large mesh."""
        return own_capacity(self._facts, self.exec)

    def statistics(self) -> dict[str, object]:
        """Return the counters of all parts, by part."""
        return {
            "node": {**self.counts, **self.relays.counts},
            "gossip": self.gossip.statistics(),
            "election": self.election.statistics(),
            "records": dict(self.records.counts),
            "scheduler": dict(self.scheduler.counts),
            "gateway": dict(self.gateway.counts),
            "exec": self.exec.statistics(),
        }
