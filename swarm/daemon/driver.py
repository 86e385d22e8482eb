"""The driver: owns a node, feeds it inputs with the time, performs its effects in order.

Readers (sockets, executors, the local API) call the input methods, which are plain functions: the node has
digested the input when they return. They also wake the one task of :meth:`Driver.run`, which takes a *turn*
as soon as every reader that was ready has had its say: due deadlines, then :meth:`Driver._pump`. A burst of
inputs so costs one turn. Nothing between an input and its effects awaits, hence there are no locks.

The barrier: behind a durable `Persist` effects wait until a worker thread has synced it. Inputs go on being
accepted; what they cause queues up behind. All rows that wait are committed together (a row may be written
before a packet that stands in front of it: a crash between the two looks like a lost packet). Heartbeats and
probes pass the rows that they do not depend on (`swarm.node.barrier`). A commit that
fails is tried again for a while, one that hangs is given as long; then the driver raises, because a node that
cannot remember what it promised must not go on: the daemon stands aside until :meth:`Driver.wait_writable`
returns. Nothing that depends on the rows has left the node by then.
"""

from __future__ import annotations

import gc
import math
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final, TypeVarTuple, final

import trio

from swarm.core.effects import (
    AnswerClaim,
    DropObject,
    Effect,
    Erase,
    FetchObject,
    ForwardObject,
    FreezeExecutors,
    GatherSlices,
    KeepObject,
    KillExecutor,
    LeaveFinished,
    Notify,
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
from swarm.core.errors import StorageError
from swarm.core.ids import Address, JobId, NodeId, ObjectName
from swarm.daemon.recorder import Recorder
from swarm.daemon.storage.journal import Journal, Write
from swarm.daemon.storage.journal_thread import JournalThread
from swarm.home.clock import Watch
from swarm.home.logs import Log
from swarm.node.barrier import Barrier
from swarm.node.capacity import SLOW_SYNC
from swarm.node.reports import TERM_ENDED
from swarm.wire.messages import CONTROL_SESSION

if TYPE_CHECKING:
    from swarm.daemon.backend_interface import World
    from swarm.daemon.node_interface import NodeFace

_Arguments = TypeVarTuple("_Arguments")

LONGEST_WAIT_S: Final = 1.0
"""The node's clock is read at least so often, so that a sleep of the machine is noticed soon after it."""

BATCH_DELAY_S: Final = 1.0
"""How long a row that is not durable may wait for company."""

COMMIT_RETRY_S: Final = 0.5
COMMIT_PATIENCE_S: Final = 10.0
"""How long a failing disk is asked again before the driver gives up."""

STAND_ASIDE_RETRY_S: Final = 2.0
"""How often a node that stands aside tries its disk."""

EFFECTS_WAITING_MAX: Final = 500_000
"""Effects that may wait behind a commit; more means that the disk does not keep up at all."""


@final
class Driver:
    """Drives one node.

    Args:
        node: the node; nothing else may call its inputs.
        journal: open; nothing else may commit to it while the driver runs.
        log: receives the node's `Notify` effects.
        watch: the node's time.
        recorder: keeps every input, None for none.

    Attributes:
        renewal: set when the node asks for a new identity; it says nothing more.
        left: set when the node has said goodbye, after :meth:`leave`.
        on_member_changed: is called when a member comes or goes.
        on_control: gets what the node sends in `CONTROL_SESSION`.
    """

    def __init__(
        self, node: NodeFace, journal: Journal, log: Log, watch: Watch, recorder: Recorder | None = None
    ) -> None:
        self._node = node
        self._journal = journal
        self._thread: Final = JournalThread(journal)
        self._log = log
        self._watch = watch
        self._recorder = recorder
        self._world: World | None = None
        self._parked: trio.lowlevel.Task | None = None
        self._has_input = False
        self._batch: list[Write] = []
        self._barrier: Final = Barrier()
        self._kept: list[tuple[ObjectName, bytes]] = []
        self._sync = 0
        self._is_shrink_wanted = False
        self._commit_wanted = trio.Event()
        self._durable_wanted = trio.Event()
        self.left: Final = trio.Event()
        self.renewal: Final = trio.Event()
        self.on_control: Callable[[bytes], None] = lambda _payload: None
        self.on_member_changed: Callable[[], None] = lambda: None
        self._journal_error = ""
        self._counts = {"inputs": 0, "turns": 0, "commit_failures": 0, "waiting_most": 0}

    # Running

    async def run(self, world: World, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Drive the node until cancelled.

        Raises:
            StorageError: the journal could not be written for `COMMIT_PATIENCE_S`, or a write hangs.
        """
        self._world = world
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._run_commits)
            task_status.started()
            while True:
                with trio.CancelScope() as timer:
                    await self._take_turns(timer)

    async def _take_turns(self, timer: trio.CancelScope) -> None:
        """Take a turn after each burst of inputs until the timer ends, which most turns leave as it is."""
        planned = math.nan
        while True:
            now = self._turn()
            due = min(self._node.next_deadline(), now + LONGEST_WAIT_S)
            if due != planned:
                planned = due
                timer.deadline = trio.current_time() + max(due - now, 0.0)
            await self._wait_for_input()

    def close(self) -> None:
        """Write the rows that wait for their batch, after :meth:`run` has ended; blocks, raises nothing.

        Rows of a durable commit that was still under way are among them; the effects behind those are not
        performed any more. Nothing is waited for when the disk hangs.
        """
        writes = self._take_writes()
        try:
            self._thread.close(writes)
        except StorageError as error:
            self._log.event("journal_failed", {"error": str(error)})
        if self._recorder is not None:
            self._recorder.close()

    async def wait_writable(self) -> None:
        """After :meth:`run` has failed: wait until all rows are written, or only a new start helps."""
        writes = self._batch = self._take_writes()
        while not self._journal.is_damaged:
            try:
                await self._thread.commit(writes, True)
            except StorageError as error:
                self._journal_error = str(error)
                await trio.sleep(STAND_ASIDE_RETRY_S)
            else:
                self._batch = []
                return

    def _take_writes(self) -> list[Write]:
        """Return and clear all rows that wait, and drop the effects behind them."""
        writes, self._batch = self._batch, []
        return writes + [one for one in self._barrier.take_waiting() if isinstance(one, (Persist, Erase))]

    def statistics(self) -> dict[str, object]:
        """Return counters of the driver and the journal."""
        return {
            **self._counts,
            "clock_gaps": self._watch.gap_count,
            "waiting": len(self._barrier.waiting),
            "journal_error": self._journal_error,
        }

    # Inputs

    def start(self, seeds: Sequence[Address]) -> None:
        """See `Node.start`; the time since the driver was made is no gap in the clock."""
        self._watch.restart()
        self._feed(self._node.start, list(seeds))

    def leave(self) -> None:
        """See `Node.leave`; `left` tells when it is over."""
        self._feed(self._node.leave)

    def hold_back(self, reason: str, frozen_s: float) -> None:
        """See `Node.hold_back`."""
        self._feed(self._node.hold_back, reason, frozen_s)

    def receive_packet(self, payload: bytes, source: Address) -> None:
        """See `Node.receive_packet`."""
        self._feed(self._node.receive_packet, payload, source)

    def receive_message(self, peer: NodeId, payload: bytes) -> None:
        """See `Node.receive_message`."""
        self._node.receive_message(peer, payload, self._input("receive_message", (peer, payload)))

    def on_peer_lost(self, peer: NodeId, was_refused: bool) -> None:
        """See `Node.on_peer_lost`."""
        self._feed(self._node.on_peer_lost, peer, was_refused)

    def on_packet_refused(self, address: Address) -> None:
        """See `Node.on_packet_refused`."""
        self._feed(self._node.on_packet_refused, address)

    def on_client_opened(self, session: int, role: str) -> None:
        """See `Node.on_client_opened`."""
        self._feed(self._node.on_client_opened, session, role)

    def receive_client(self, session: int, payload: bytes) -> None:
        """See `Node.receive_client`."""
        self._node.receive_client(session, payload, self._input("receive_client", (session, payload)))

    def on_client_closed(self, session: int) -> None:
        """See `Node.on_client_closed`."""
        self._feed(self._node.on_client_closed, session)

    def on_executor_ready(self, executor: int, pid: int) -> None:
        """See `Node.on_executor_ready`."""
        self._feed(self._node.on_executor_ready, executor, pid)

    def on_executor_exit(self, executor: int, reason: str, status: str, last_output: str) -> None:
        """See `Node.on_executor_exit`."""
        self._feed(self._node.on_executor_exit, executor, reason, status, last_output)

    def receive_executor_frames(self, executor: int, frames: list[list[object]]) -> None:
        """See `Node.receive_executor_frames`."""
        now = self._input("receive_executor_frames", (executor, frames))
        self._node.receive_executor_frames(executor, frames, now)

    def on_object_fetched(self, name: ObjectName, is_kept: bool) -> None:
        """See `Node.on_object_fetched`."""
        self._feed(self._node.on_object_fetched, name, is_kept)

    def on_object_missing(self, name: ObjectName, failed: list[NodeId]) -> None:
        """See `Node.on_object_missing`."""
        self._feed(self._node.on_object_missing, name, failed)

    def on_slices_missing(self, name: ObjectName, missing: list[ObjectName]) -> None:
        """See `Node.on_slices_missing`."""
        self._feed(self._node.on_slices_missing, name, missing)

    def on_object_put(self, name: ObjectName, digest: bytes, size: int, encoding: int) -> None:
        """See `Node.on_object_put`."""
        self._feed(self._node.on_object_put, name, digest, size, encoding)

    def on_object_adopted(self, name: ObjectName, digest: bytes, size: int, encoding: int) -> None:
        """See `Node.on_object_adopted`."""
        self._feed(self._node.on_object_adopted, name, digest, size, encoding)

    def on_object_forwarded(self, name: ObjectName, digest: bytes, size: int, encoding: int) -> None:
        """See `Node.on_object_forwarded`."""
        self._feed(self._node.on_object_forwarded, name, digest, size, encoding)

    def on_replica_put(self, name: ObjectName) -> None:
        """See `Node.on_replica_put`."""
        self._feed(self._node.on_replica_put, name)

    def on_object_damaged(self, name: ObjectName, digest: bytes, size: int) -> None:
        """See `Node.on_object_damaged`."""
        self._feed(self._node.on_object_damaged, name, digest, size)

    def on_object_kept(self, name: ObjectName, digest: bytes) -> None:
        """See `Node.on_object_kept`; the node is told when all rows so far, the object's too, are on disk."""
        self._kept.append((name, digest))
        self._commit_at_once()

    def on_object_pushed(self, name: ObjectName, target: NodeId, is_done: bool) -> None:
        """See `Node.on_object_pushed`."""
        self._feed(self._node.on_object_pushed, name, target, is_done)

    def on_object_read(self, name: ObjectName, data: bytes) -> None:
        """See `Node.on_object_read`."""
        self._feed(self._node.on_object_read, name, data)

    def evict(self, job: JobId) -> None:
        """See `Node.evict`."""
        self._feed(self._node.evict, job)

    def set_addresses(self, addresses: list[Address]) -> None:
        """See `Node.set_addresses`."""
        self._feed(self._node.set_addresses, addresses)

    def update_facts(self, changes: dict[str, object]) -> None:
        """See `Node.update_facts`."""
        self._feed(self._node.update_facts, changes)

    def greet(self, places: Sequence[Address]) -> None:
        """See `Node.greet`."""
        self._feed(self._node.greet, list(places))

    def shut_out(self, removed: list[NodeId]) -> None:
        """See `Node.shut_out`."""
        self._feed(self._node.shut_out, removed)

    def persist(self, write: Write) -> None:
        """Write a row of the daemon's own with the next batch: soon, and synced, when it is durable."""
        self._add_to_batch(write)
        if isinstance(write, Persist) and write.durable:
            self._durable_wanted.set()

    def shrink_journal(self) -> None:
        """Have the journal return the space of erased rows, after the next batch."""
        if self._journal.has_erased:
            self._is_shrink_wanted = True
            self._commit_wanted.set()

    def _feed(self, method: Callable[[*_Arguments, float], None], *arguments: *_Arguments) -> None:
        """Call a method of the node with the present time. Inputs that come for each task save this call."""
        method(*arguments, self._input(method.__name__, arguments))

    def _input(self, method: str, arguments: tuple[object, ...]) -> float:
        """Return the time at which the input happens; a gap in the clock is told to the node first."""
        now = self._read_clock()
        if self._recorder is not None:
            self._recorder.record(method, arguments, now)
        self._counts["inputs"] += 1
        self._wake()
        return now

    def _wake(self) -> None:
        """Let the driver take a turn."""
        self._has_input = True
        if self._parked is not None:
            task, self._parked = self._parked, None
            trio.lowlevel.reschedule(task)

    def _read_clock(self) -> float:
        now, gap_s = self._watch.read()
        if gap_s:
            self._log.event("clock_gap", {"gap_s": round(gap_s, 3)})
            slept_s = self._watch.slept_s
            if self._recorder is not None:
                if slept_s:
                    self._recorder.record("note_sleep", (slept_s,), now)
                self._recorder.record("wake", (), now)
            if slept_s:
                self._node.note_sleep(slept_s, now)
            self._node.wake(now)
        return now

    # Turns

    def _turn(self) -> float:
        now = self._read_clock()
        self._counts["turns"] += 1
        if self._node.next_deadline() <= now:
            if self._recorder is not None:
                self._recorder.record("handle_deadline", (), now)
            self._node.handle_deadline(now)
        self._pump()
        return now

    async def _wait_for_input(self) -> None:
        if not self._has_input:
            self._parked = trio.lowlevel.current_task()

            def forget(_: object) -> trio.lowlevel.Abort:
                self._parked = None
                return trio.lowlevel.Abort.SUCCEEDED

            await trio.lowlevel.wait_task_rescheduled(forget)
        else:
            await trio.lowlevel.checkpoint()
        self._has_input = False

    def _pump(self) -> None:
        """Take the node's effects and perform them, or queue them behind a commit."""
        effects = self._node.take_effects()
        if not self._barrier.is_closed:
            self._perform_until_durable(effects)
            return
        self._hold(effects)
        count = len(self._barrier.waiting)
        self._counts["waiting_most"] = max(self._counts["waiting_most"], count)
        if count > EFFECTS_WAITING_MAX:
            raise StorageError(f"the disk does not keep up: {count} effects wait for the journal")

    def _hold(self, effects: list[Effect]) -> None:
        for effect in self._barrier.hold(effects):
            self._perform(effect)

    def _perform_until_durable(self, effects: list[Effect]) -> None:
        for index, effect in enumerate(effects):
            if not isinstance(effect, Persist):
                self._perform(effect)
            elif not effect.durable:  # one for each task
                self._add_to_batch(effect)
            else:
                self._hold(effects[index:])
                self._commit_at_once()
                return

    def _perform(self, effect: Effect) -> None:
        world = self._world
        assert world is not None, "effects are performed while the driver runs"
        match effect:
            case SendMessage():
                world.send_message(effect.peer, effect.addresses, effect.payload)
            case RunTasks():
                world.run_tasks(effect)
            case ForwardObject():
                world.forward_object(effect)
            case SendPacket():
                world.send_packet(effect.destination, effect.payload)
            case SendToClient() if effect.session == CONTROL_SESSION:
                self.on_control(effect.payload)
            case SendToClient():
                world.send_to_client(effect.session, effect.payload)
            case SendHello():
                world.send_hello(effect.payload)
            case FetchObject() | GatherSlices() | RepairBlock():
                world.fetch_object(effect)
            case KeepObject():
                world.keep_object(effect)
            case SpillObject():
                world.spill_object(effect.name, effect.data)
            case DropObject():
                world.drop_object(effect.name, effect.cached_digest)
            case _:
                self._perform_work(world, effect)

    def _perform_work(self, world: World, effect: Effect) -> None:
        """Perform what concerns executors, and what is rare."""
        match effect:
            case SpawnExecutor():
                world.spawn_executor(effect.executor, effect.is_own)
            case RecallTasks():
                world.recall_tasks(effect)
            case AnswerClaim():
                world.answer_claim(effect)
            case KillExecutor():
                world.kill_executor(effect.executor, effect.reason)
            case PushObject():
                world.push_object(effect)
            case ReadObject():
                world.read_object(effect.name)
            case FreezeExecutors():
                world.freeze_executors(effect.is_frozen)
            case _:
                self._perform_here(effect)

    def _perform_here(self, effect: Effect) -> None:
        """Perform what needs no world."""
        match effect:
            case Persist() | Erase():
                self._add_to_batch(effect)
            case Sync():
                self._sync = effect.number
                self._commit_at_once()
            case Notify():
                self._note(effect)
            case LeaveFinished():
                self.left.set()
            case RenewIdentity():
                self.renewal.set()
            case _:
                raise AssertionError(f"an effect that no driver performs: {effect!r}")

    def _note(self, notice: Notify) -> None:
        self._log.event(notice.event, notice.values)
        if notice.event == TERM_ENDED:
            gc.collect()  # the leader's parts form cycles, and a full pass may be days away
        elif notice.event == "member_dead" or (
            notice.event in ("member_alive", "member_left") and notice.values["before"] != "suspect"
        ):
            self.on_member_changed()

    def _commit_at_once(self) -> None:
        self._commit_wanted.set()
        self._durable_wanted.set()

    def _add_to_batch(self, write: Write) -> None:
        if not self._commit_wanted.is_set():
            self._commit_wanted.set()
        self._batch.append(write)

    # Commits

    async def _run_commits(self) -> None:
        while True:
            await self._commit_wanted.wait()
            if not self._barrier.is_closed:
                with trio.move_on_after(BATCH_DELAY_S):
                    await self._durable_wanted.wait()
            slow_ms = self._thread.slow_sync_ms
            await self._commit()
            if self._thread.slow_sync_ms != slow_ms:
                self.update_facts({SLOW_SYNC: self._thread.slow_sync_ms or None})
            if self._is_shrink_wanted and not self._durable_wanted.is_set():
                self._is_shrink_wanted = False
                await self._thread.shrink()

    async def _commit(self) -> None:
        """Write the batch and all rows that wait, then perform what stood behind them."""
        was_blocked = self._barrier.is_closed
        writes = self._batch
        behind: list[Effect] = []
        for effect in self._barrier.take_waiting():
            if isinstance(effect, (Persist, Erase)):
                writes.append(effect)
            else:
                behind.append(effect)
        self._batch = []
        kept, self._kept = self._kept, []
        sync, self._sync = self._sync, 0
        self._commit_wanted = trio.Event()
        self._durable_wanted = trio.Event()
        try:
            is_durable = was_blocked or any(isinstance(row, Persist) and row.durable for row in writes)
            if writes:
                await self._commit_patiently(writes, is_durable or sync > 0)
        except BaseException:
            self._batch = writes + self._batch
            raise
        for name, digest in kept:
            self._feed(self._node.on_object_kept, name, digest)
        if sync:
            self._feed(self._node.on_synced, sync)
        if not was_blocked:
            return
        queued = self._barrier.open()
        for effect in behind:
            self._perform(effect)
        self._perform_until_durable(queued)

    async def _commit_patiently(self, writes: list[Write], is_durable: bool) -> None:
        give_up = trio.current_time() + COMMIT_PATIENCE_S
        while True:
            try:
                await self._thread.commit(writes, is_durable)
            except StorageError as error:
                self._counts["commit_failures"] += 1
                if str(error) != self._journal_error:
                    self._journal_error = str(error)
                    self._log.event("journal_failed", {"error": str(error)})
                if self._journal.is_damaged or trio.current_time() >= give_up:
                    raise
                await trio.sleep(COMMIT_RETRY_S)
            else:
                if self._journal_error:
                    self._log.event("journal_recovered", {"after": self._journal_error})
                self._journal_error = ""
                return
