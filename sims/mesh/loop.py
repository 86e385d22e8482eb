"""The loop of a simulated mesh: takes events from the heap, gives inputs to nodes, performs their effects.

What the daemon does with the effects of a node, this does under the virtual clock: packets and messages
travel (`sims.mesh.carrier`), durable writes take a while and hold back what stands behind them, executors
pretend to work. Times in events are true times; a node is told what its host's clock shows.

A process that stands still (paused, asleep, or busy with an input) takes nothing: its inputs wait in the
host's backlog, datagrams in a bounded number. A long step keeps it busy too: its inputs and what follows from
them are charged by the work that the cores count (`swarm.core.work`), whatever machine runs the simulation.
"""

from __future__ import annotations

import gc
from abc import ABC, abstractmethod
from hashlib import blake2b
from typing import Final

from sims.mesh import trace as kinds
from sims.mesh.carrier import EVERYBODY, PUSHED_NOTE, Fetch
from sims.mesh.damage import Damage
from sims.mesh.disk import KEEP
from sims.mesh.engine import Event
from sims.mesh.host import Host
from sims.mesh.observer import CLIENT, LINK_LOST, MESSAGE, PACKET, PACKET_REFUSED
from sims.mesh.stream import NEVER, Arrival
from sims.mesh.streams import REFUSED_NOTE, SILENT_NOTE
from sims.mesh.trace import Trace
from sims.mesh.workplace import Workplace
from sims.network import Network
from swarm.core.effects import (
    NOT_KEPT,
    DropObject,
    Effect,
    Erase,
    ExecutorTask,
    FetchObject,
    ForwardObject,
    FreezeExecutors,
    GatherSlices,
    KeepObject,
    KillExecutor,
    LeaveFinished,
    Persist,
    PushObject,
    ReadObject,
    RecallTasks,
    RenewIdentity,
    RepairBlock,
    RunTasks,
    SendHello,
    SendMessage,
    SendPacket,
    SendToClient,
    SpawnExecutor,
    SpillObject,
    Sync,
)
from swarm.core.rng import Rng
from swarm.core.work import WORK
from swarm.node import Node
from swarm.scheduler.records.archived_jobs import ARCHIVE_TASK
from swarm.wire.messages import ENCODING_RAW

RENEWAL_S: Final = 0.5
"""Between the end of a node that yields its identity and its start with a new one."""
LONG_STEP_S: Final = 0.01
"""Shorter steps take no time."""


class Loop(Workplace, ABC):
    """Events, nodes and effects; `Cluster` adds what a scenario does to them.

    Attributes:
        client_frames: (host, session) -> frames that a client was sent and has not taken.
        damage: what flipped bits have done to copies of blocks.
        inputs: datagrams, messages, deadlines and other inputs that nodes took.
        overflowed: datagrams lost because a process that stood still had too many waiting.
    """

    def __init__(self, network: Network, trace: Trace, rng: Rng) -> None:
        super().__init__(network, trace)
        self.client_frames: dict[tuple[int, int], list[bytes]] = {}
        self._archives: dict[bytes, bytes] = {}  # by digest: the only objects whose bytes a node reads
        self.damage: Final = Damage()
        self.inputs = 0
        self.overflowed = 0
        self._counted = 0  # of the work in this process; clients and checkers do some too
        self._rng: Final = rng

    @abstractmethod
    def start(self, index: int, seeds: list[int] | None = None) -> None:
        """Start the node of a host now; `seeds` are hosts whose addresses it is given."""

    # Events

    def run_until(self, time_s: float) -> None:
        """Let everything happen up to virtual time `time_s`."""
        # Nodes leave no cycles of objects behind, and looking for some would take a tenth of the time.
        has_collector = gc.isenabled()
        gc.disable()
        try:
            engine = self.engine
            self._look_at_ways(engine.now)
            while engine.next_time() <= time_s:
                self._step(engine.pop())
            engine.now = max(engine.now, time_s)
        finally:
            if has_collector:
                gc.enable()

    def _step(self, event: Event) -> None:
        self._counted = WORK.units
        now = event.time_s
        kind = event.kind
        target = event.target
        first = event.first
        host = self.hosts[target]
        if kind == kinds.PACKET:
            self._take_packet(now, host, event)
        elif kind == kinds.DEADLINE:
            if first == host.epoch and now == host.deadline:
                host.deadline = NEVER
                if now >= host.stalled_until and not host.is_held(now):
                    self._take_deadline(now, host)
        elif kind == kinds.RESUME:
            if first == host.epoch and event.second == host.stall_number:
                self._resume(now, host)
        elif kind == kinds.TURN:
            if first == host.epoch:
                self._take_turn(now, host)
        elif kind == kinds.FLUSH:
            if first == host.epoch and host.node is not None:
                self._flush(now, host)
        elif not self._carry(now, host, event):
            self._take_event(now, host, event)

    def _flush(self, now: float, host: Host) -> None:
        if not (host.barrier.is_closed and host.slow_sync_s[1]):  # else a power cut could undo no slow sync
            host.disk.sync()
        self.engine.schedule(now + host.settings.flush_s, kinds.FLUSH, host.index, host.epoch, None)

    def _take_packet(self, now: float, host: Host, event: Event) -> None:
        payload = event.first
        source = event.second
        assert isinstance(payload, bytes), "a packet has bytes"
        assert isinstance(source, int), "a packet has a sender"
        is_refusable = source >= 0
        if not is_refusable:
            source = EVERYBODY - source
        node = host.node
        if node is None:
            # Nobody answers for a group: only what was meant for this host is refused.
            if is_refusable and not host.is_dark:
                self._refuse(now, host, source)
        elif now < host.stalled_until:
            self._hold(host, event)
        else:
            self.trace.add(now, kinds.PACKET, host.index, source, payload)
            if self.observers:
                for observer in self.observers:
                    observer.on_input(host, PACKET, source, payload, now)
            node.receive_packet(payload, self.hosts[source].outside, host.now(now))
            self._after_input(now, host)

    def _take_deadline(self, now: float, host: Host) -> None:
        node = host.node
        if node is None:
            return
        due = node.next_deadline()
        local = host.clock.reach(due, now)
        if due <= local:
            self.trace.add(now, kinds.DEADLINE, host.index, -1, b"")
            node.handle_deadline(local)
            self._after_input(now, host)
        else:
            self._plan_deadline(host)

    def _take_event(self, now: float, host: Host, event: Event) -> None:
        """Take an input that belongs to one start of a host."""
        arrival = event.first
        assert isinstance(arrival, Arrival), "every other event carries an arrival"
        node = host.node
        if node is None or arrival.epoch != host.epoch:
            if host.is_renewing and event.kind == kinds.RENEWED and arrival.epoch == host.epoch:
                self.start(host.index)
            return
        if event.kind == kinds.RESULT and self._is_put_off(now, host, arrival.source, event):
            return
        if now < host.stalled_until:
            self._hold(host, event)
            return
        kind = event.kind
        if kind == kinds.LINK_LOST and not self._lets_go(now, host, arrival):
            return
        if kind == kinds.MESSAGE and not self._is_heard(host, arrival):
            return
        self.trace.add(now, kind, host.index, arrival.source, arrival.payload)
        local = host.now(now)
        if kind == kinds.MESSAGE:
            self._see_input(host, MESSAGE, arrival.source, arrival.payload, now)
            peer = event.second
            assert isinstance(peer, bytes), "a message comes with its sender's id"
            node.receive_message(peer, arrival.payload, local)
        elif kind == kinds.LINK_LOST:
            self._see_input(host, LINK_LOST, arrival.source, arrival.payload, now)
            peer = event.second
            assert isinstance(peer, bytes), "a lost link had a peer"
            node.on_peer_lost(peer, arrival.payload == REFUSED_NOTE, local)
        elif kind == kinds.REFUSED:
            self._see_input(host, PACKET_REFUSED, arrival.source, b"", now)
            node.on_packet_refused(self.hosts[arrival.source].outside, local)
        elif kind == kinds.SYNCED:
            self._end_sync(now, host)
        elif kind == kinds.CLIENT:
            self._see_input(host, CLIENT, arrival.source, arrival.payload, now)
            node.receive_client(arrival.source, arrival.payload, local)
        else:
            self._take_local(now, local, host, node, arrival, event)
        self._after_input(now, host)

    def _take_local(
        self, now: float, local: float, host: Host, node: Node, arrival: Arrival, event: Event
    ) -> None:
        """Take what comes from the host itself: its executors and its store."""
        kind = event.kind
        extra = event.second
        if kind == kinds.RESULT:
            assert isinstance(extra, ExecutorTask), "a result belongs to a task"
            self._finish_task(now, local, host, node, arrival.source, extra)
        elif kind == kinds.FETCHED:
            assert isinstance(extra, Fetch), "the end of a fetch carries it"
            self._take_copy(now, local, host, node, arrival, extra)
        elif kind == kinds.KEPT:
            assert isinstance(extra, (KeepObject, ReadObject, RepairBlock, Sync)), "it carries its effect"
            self._end_disk_work(now, local, host, node, extra)
        elif kind == kinds.EXECUTOR:
            if arrival.source in host.executors:
                node.on_executor_ready(arrival.source, 1000 + arrival.source, local)
        elif kind == kinds.EXIT:
            node.on_executor_exit(arrival.source, "killed", "", "", local)
        elif kind == kinds.RECALL:
            assert isinstance(extra, RecallTasks), "a recall carries its effect"
            self._recall_tasks(now, local, host, node, extra)

    def _take_copy(
        self, now: float, local: float, host: Host, node: Node, arrival: Arrival, fetch: Fetch
    ) -> None:
        """Tell a node how a fetch or a push has ended."""
        name = fetch.effect.name
        if arrival.payload == PUSHED_NOTE and (value := fetch.forwarded) is not None:
            if host.store.get(name, (value.digest, 0))[0] == value.digest:  # it replaces no other bytes
                for observer in self.observers:
                    observer.on_copied(host, name, fetch.failed, True, now)
                host.place_copy(fetch.effect)
                node.on_object_forwarded(name, value.digest, value.size, value.encoding, local)
        elif arrival.payload == PUSHED_NOTE:
            node.on_replica_put(name, local)
        elif fetch.pusher_epoch >= 0:
            node.on_object_pushed(name, self.hosts[fetch.host].node_id, fetch.is_here, local)
        else:
            self._next_fetch(now, host)
            for observer in self.observers:
                observer.on_copied(host, name, fetch.failed, fetch.is_here, now)
            if fetch.is_here:
                host.place_copy(fetch.effect)
                node.on_object_fetched(name, fetch.effect.kept_encoding != NOT_KEPT, local)
            elif fetch.gathering is not None:
                node.on_slices_missing(name, list(fetch.lacking), local)
            else:
                node.on_object_missing(name, fetch.failed, local)

    def _end_disk_work(
        self,
        now: float,
        local: float,
        host: Host,
        node: Node,
        effect: KeepObject | ReadObject | RepairBlock | Sync,
    ) -> None:
        if isinstance(effect, Sync):
            self._sync_disk(now, host)
            node.on_synced(effect.number, local)
            return
        held = host.store.get(effect.name)
        if isinstance(effect, ReadObject):
            node.on_object_read(effect.name, b"" if held is None else self._archives[held[0]], local)
        elif isinstance(effect, RepairBlock):
            self._repair(local, host, node, effect)
        elif held is None:
            node.on_object_missing(effect.name, [], local)
        elif held[0] == effect.digest:
            host.kept[effect.name] = 1
            for observer in self.observers:
                observer.on_kept(host, effect.name, now)
            node.on_object_kept(effect.name, effect.digest, local)
        elif self.damage.bad_chunks(held[0]):
            node.on_object_damaged(effect.name, held[0], held[1], local)

    def _repair(self, local: float, host: Host, node: Node, effect: RepairBlock) -> None:
        """Merge the copies of a block that a host can reach into its own."""
        name, sources = effect.name, [source for source, _ in effect.sources]
        holders = [one for one in self.hosts if one.node is not None and one.node_id in sources]
        reached = [host] + [one for one in holders if self._is_carried(host, one)]
        digests = [one.store[name][0] for one in reached if name in one.store]
        if digests and not host.is_full:
            merged = self.damage.merged(digests)
            if host.store.get(name, (b"", 0))[0] != merged:
                host.store[name], host.kept[name] = (merged, effect.size), 1
                node.on_object_put(name, merged, effect.size, ENCODING_RAW, local)

    def remap(self, index: int) -> None:
        """Let the translator of a host give it another port; what is sent to the one before is lost."""
        host = self.hosts[index]
        assert self.network.topology.is_nat[index], f"host {index} has no translator"
        del self._by_address[host.outside]
        host.take_port_outside()
        self._by_address[host.outside] = index

    # Processes that stand still

    def stall(self, host: Host, until_s: float) -> None:
        """Let a process take no input before a true time."""
        if until_s > host.stalled_until:
            host.stalled_until = until_s
            host.stall_number += 1
            self.engine.schedule(until_s, kinds.RESUME, host.index, host.epoch, host.stall_number)

    def _hold(self, host: Host, event: Event) -> None:
        if event.kind == kinds.PACKET and (
            host.is_asleep or len(host.backlog) >= host.settings.socket_buffer_count
        ):
            self.overflowed += 1
        else:
            host.backlog.append(event)

    def _resume(self, now: float, host: Host) -> None:
        self._has_doubt = self._has_doubt or host.is_asleep
        host.is_asleep = False
        if host.is_halted:
            host.is_halted = False
            self._hold_flows(now, host.index)
        node = host.node
        if node is None:
            return
        if node.next_deadline() <= host.now(now) and not host.is_held(now):
            self._take_deadline(now, host)
        while host.backlog and now >= host.stalled_until and host.node is not None:
            event = host.backlog.pop(0)
            if event.kind == kinds.PACKET:
                self._take_packet(now, host, event)
            else:
                self._take_event(now, host, event)
        if host.node is not None and not host.backlog and now >= host.stalled_until:
            self._plan_deadline(host)

    def _after_input(self, now: float, host: Host) -> None:
        self.inputs += 1
        self._count_work(host)
        if host.settings.turn_s == 0:
            self._pump(host)
        elif not host.has_turn:
            host.has_turn = True
            self.engine.schedule(now + host.settings.turn_s, kinds.TURN, host.index, host.epoch, None)
        if host.input_s > 0:
            self.stall(host, now + host.input_s)

    def _take_turn(self, now: float, host: Host) -> None:
        """Let a node that gathers inputs say what follows from them, and from deadlines that are due."""
        if host.is_halted:
            self.engine.schedule(host.stalled_until, kinds.TURN, host.index, host.epoch, None)
            return
        host.has_turn = False
        node = host.node
        if node is not None and node.next_deadline() <= host.now(now) and not host.is_held(now):
            self.trace.add(now, kinds.DEADLINE, host.index, -1, b"")
            node.handle_deadline(host.now(now))
            self._count_work(host)
        self._pump(host)

    def _count_work(self, host: Host) -> None:
        host.work += WORK.units - self._counted
        self._counted = WORK.units

    def _charge_step(self, host: Host) -> None:
        """Keep a process busy for as long as the step takes that it has just ended."""
        self._count_work(host)
        if host.work == 0:
            return
        seconds, host.work = host.work * host.settings.work_s / host.spec.speed, 0
        if seconds > LONG_STEP_S:
            now = self.engine.now
            for observer in self.observers:
                observer.on_long_step(host, seconds, now)
            self.stall(host, max(now, host.stalled_until) + seconds)

    # Effects

    def _pump(self, host: Host) -> None:
        node = host.node
        if node is None:
            return
        self._counted = WORK.units
        effects = node.take_effects()
        self._charge_step(host)
        if effects:
            for observer in self.observers:
                observer.on_effects(host, effects, self.engine.now)
            if host.is_held(self.engine.now):
                host.barrier.waiting.extend(effects)
            else:
                self._perform(host, host.barrier.hold(effects) if host.barrier.is_closed else effects)
            self._counted = WORK.units
        if host.node is not None:
            self._plan_deadline(host)

    def _plan_deadline(self, host: Host) -> None:
        """See that the node is woken at its deadline; an earlier wake-up that is scheduled serves too."""
        node = host.node
        assert node is not None, "only a running node has a deadline"
        now = self.engine.now
        deadline = host.clock.true_time(node.next_deadline(), now)
        if deadline < host.deadline and now >= host.stalled_until and not host.is_held(now):
            host.deadline = deadline
            self.engine.schedule(deadline, kinds.DEADLINE, host.index, host.epoch, None)

    def _sync_disk(self, now: float, host: Host) -> None:
        host.disk.sync()
        for observer in self.observers:
            observer.on_synced(host, now)

    def _end_sync(self, now: float, host: Host) -> None:
        self._sync_disk(now, host)
        self._perform(host, host.barrier.open()[1:])
        if host.node is not None and now >= host.stalled_until:
            if host.node.next_deadline() <= host.now(now):
                self._take_deadline(now, host)
            else:
                self._plan_deadline(host)

    def _perform(self, host: Host, effects: list[Effect]) -> None:
        now = self.engine.now
        for position, effect in enumerate(effects):
            for observer in self.observers:
                observer.on_performed(host, effect, now)
            if isinstance(effect, SendPacket):
                target = self._by_address.get(effect.destination, -1)
                if target >= 0:
                    self._send_packet(now, host.index, target, effect.payload)
            elif isinstance(effect, SendMessage):
                self._send_message(now, host, effect)
            elif isinstance(effect, Persist):
                host.disk.write(effect)
                if effect.durable:
                    host.blocked_at = now
                    self._perform(host, host.barrier.hold(effects[position:]))
                    arrival = Arrival(host.epoch, -1, b"")
                    self.engine.schedule(host.commit_ends_at(now), kinds.SYNCED, host.index, arrival, None)
                    return
            elif isinstance(effect, SendHello):
                self._send_hello(now, host.index, effect.payload)
            elif isinstance(effect, (RunTasks, RecallTasks, SpawnExecutor, KillExecutor, FreezeExecutors)):
                self._perform_work(host, effect, now)
            else:
                self._perform_local(host, effect, now)
                if host.node is None:
                    return

    def _perform_local(self, host: Host, effect: Effect, now: float) -> None:
        if isinstance(effect, (FetchObject, GatherSlices)):
            self._begin_fetch(now, host, effect)
        elif isinstance(effect, (KeepObject, RepairBlock, Sync)):
            when = host.sync_ends_at(now)
            self.engine.schedule(when, kinds.KEPT, host.index, Arrival(host.epoch, -1, b""), effect)
        elif isinstance(effect, SpillObject):
            digest = blake2b(effect.data, digest_size=16).digest()
            host.store[effect.name] = (digest, len(effect.data))
            if effect.name[1] == ARCHIVE_TASK:
                self._archives[digest] = effect.data
        elif isinstance(effect, ReadObject):
            self.engine.schedule(now, kinds.KEPT, host.index, Arrival(host.epoch, -1, b""), effect)
        elif isinstance(effect, DropObject):
            host.store.pop(effect.name, None)
            host.kept.pop(effect.name, None)
        elif isinstance(effect, Erase):
            host.disk.write(effect)
        elif isinstance(effect, SendToClient):
            frames = self.client_frames.get((host.index, effect.session))
            if frames is not None:
                frames.append(effect.payload)
        else:
            self._perform_rare(host, effect, now)

    def _perform_rare(self, host: Host, effect: Effect, now: float) -> None:
        if isinstance(effect, (PushObject, ForwardObject)):
            self._begin_push(now, host, effect)
        elif isinstance(effect, LeaveFinished):
            self._end_node(host, "left", KEEP, self._rng)
        elif isinstance(effect, RenewIdentity):
            self._renew(host, now)

    def _renew(self, host: Host, now: float) -> None:
        """Let a node that yields its identity end, and start again soon as a new one."""
        host.disk.sync()  # a driver that ends in order writes what waits
        self._end_node(host, "kill", KEEP, self._rng)
        for index in self._clones.pop(host.node_id, []):
            if index != host.index:
                self._by_id[host.node_id] = index
        host.renew()
        host.is_renewing = True
        self.engine.schedule(now + RENEWAL_S, kinds.RENEWED, host.index, Arrival(host.epoch, -1, b""), None)

    # Seeing and ending

    def _see_input(self, host: Host, kind: str, source: int, payload: bytes, now: float) -> None:
        for observer in self.observers:
            observer.on_input(host, kind, source, payload, now)

    def _end_node(self, host: Host, how: str, fate: str, rng: Rng) -> None:
        """Let a node end: `how` as observers are told it, `fate` is that of its disk."""
        has_power = how != "power"
        now = self.engine.now
        self.trace.add(now, kinds.DOWN, host.index, -1, how.encode())
        self._has_doubt = True
        if has_power:
            self._end_links(now, host, SILENT_NOTE if how == "left" else REFUSED_NOTE)
        for executor in host.executors.values():
            if executor.queue:
                self._see_task(host, executor.queue[0], executor.begun_s, now, "killed")
        host.end(fate, has_power, rng)
        self._stop_flows(now, host.index, has_power)
        for observer in self.observers:
            observer.on_down(host, how, now)
