"""The world of a node: the sockets, sessions, executors and objects on which its effects are performed.

The other way round, what happens in the world becomes inputs of the driver. Nothing here decides anything.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol, final

import trio

from swarm.core.effects import (
    NOT_KEPT,
    AnswerClaim,
    FetchObject,
    ForwardObject,
    GatherSlices,
    KeepObject,
    PushObject,
    RecallTasks,
    RepairBlock,
    RunTasks,
)
from swarm.core.errors import ConnectionLost, RemoteProtocolError, StorageError, TransportError
from swarm.core.ids import Address, NodeId, ObjectName, object_path
from swarm.daemon.api.server import LocalApi
from swarm.daemon.driver import Driver
from swarm.daemon.storage.block_files import repair
from swarm.daemon.storage.kept_objects import KeptObjects
from swarm.daemon.storage.result_keeper import ResultKeeper
from swarm.daemon.storage.scrubber import Scrubber
from swarm.daemon.storage.store_quota import StoreRoom
from swarm.exec.pool.executors import ExecutorPool
from swarm.home.logs import Log
from swarm.net.object_files import open_in_store, sync_file
from swarm.net.peers import PeerLinks
from swarm.net.security.seal import Sealer
from swarm.net.session import Sessions
from swarm.net.transfer.forwarding import Outgoing
from swarm.net.transfer.object_client import FetchFailed, ObjectClient
from swarm.net.transfer.partial_downloads import delete_draft, has_place
from swarm.net.transfer.slices import gather_slices
from swarm.net.udp import UdpEndpoint
from swarm.wire.channel_frames import FIRST_LINK_SESSION, SWITCH_SESSION
from swarm.wire.snapshots import is_segment

if TYPE_CHECKING:
    from swarm.net.channel_links import ChannelLinks

FETCH_COUNT_MAX: Final = 8
"""Objects copied at the same time; others wait their turn."""
UNWANTED_S: Final = 2.5
"""A copy that nobody here has wanted for so long is given up; a task that is taken back may come again."""


class Transfers(Protocol):
    """Who says when objects may be copied."""

    async def wait_for_transfers(self) -> str:
        """Wait until they may; return why they still may not after a while, "" when they may."""
        ...


@final
class MeshWorld:
    """Performs the effects of one node.

    Args:
        node_id: the own one.
        store: directory of the objects.
        kept: drops objects, and notes about them.
        sealer, udp, links, sessions, channels, objects, pool, api: what effects are performed on.
        driver: gets the answers.
        room: makes room for copies.
        results: brings objects onto the disk, copies that have come among them.
        scrubber: reads them back.
        log: gets what goes wrong.
        owner: says when objects may be copied.
        is_wanted: returns whether somebody here still needs an object.
    """

    def __init__(
        self,
        *,
        node_id: NodeId,
        store: Path,
        kept: KeptObjects,
        sealer: Sealer,
        udp: UdpEndpoint,
        links: PeerLinks,
        sessions: Sessions,
        objects: ObjectClient,
        pool: ExecutorPool,
        api: LocalApi,
        driver: Driver,
        room: StoreRoom,
        results: ResultKeeper,
        scrubber: Scrubber,
        log: Log,
        channels: Callable[[], ChannelLinks] | None = None,
        owner: Transfers,
        is_wanted: Callable[[ObjectName], bool] = lambda _name: True,
    ) -> None:
        self._node_id = node_id
        self._store = store
        self._kept = kept
        self._sealer = sealer
        self._udp = udp
        self._links = links
        self._sessions = sessions
        self._channels = channels
        self._objects = objects
        self._pool = pool
        self._api = api
        self._driver = driver
        self._owner = owner
        self._is_wanted = is_wanted
        self._room = room
        self._results = results
        self._scrubber = scrubber
        self._log = log
        self._fetches: trio.Nursery | None = None
        self._fetch_limit = trio.CapacityLimiter(FETCH_COUNT_MAX)
        self._repairs: dict[ObjectName, RepairBlock] = {}
        self._under_way: dict[ObjectName, trio.Event] = {}
        self._optional: dict[ObjectName, trio.CancelScope] = {}
        self._has_optional = trio.Event()
        self._outgoing: dict[NodeId, Outgoing] = {}

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Give a home to the copying of objects, until cancelled."""
        async with trio.open_nursery() as nursery:
            self._fetches = nursery
            task_status.started()
            await self._cancel_unwanted()

    def statistics(self) -> dict[str, int]:
        """Return counters."""
        return dict(self._room.counts)

    def send_packet(self, destination: Address, payload: bytes) -> None:
        """Seal and send one datagram."""
        self._udp.send_nowait(destination, self._sealer.seal(payload))

    def send_hello(self, payload: bytes) -> None:
        """Seal and send one datagram by every means of discovery."""
        self._udp.send_everywhere_nowait(self._sealer.seal(payload))

    def send_message(self, peer: NodeId, addresses: list[Address], payload: bytes) -> None:
        """Queue a message for a peer's stream."""
        self._links.send_nowait(peer, addresses, payload)

    def send_to_client(self, session: int, payload: bytes) -> None:
        """Queue a frame for a session of the network or of the local API."""
        if self._api.owns(session):
            self._api.deliver(session, payload)
        elif self._channels is not None and not SWITCH_SESSION < session < FIRST_LINK_SESSION:
            self._channels().send_nowait(session, payload)
        else:
            self._sessions.send_nowait(session, payload)

    def fetch_object(self, effect: FetchObject | GatherSlices | RepairBlock) -> None:
        """Begin to copy an object into the store."""
        assert self._fetches is not None, "objects are fetched while the world runs"
        if isinstance(effect, RepairBlock):
            if not self._repairs:
                self._fetches.start_soon(self._repair_all)
            self._repairs[effect.name] = effect
        else:
            self._fetches.start_soon(self._fetch_in_turn, effect)

    async def _repair_all(self) -> None:
        """Repair blocks one at a time, since each is held in memory. The leader repeats what fails."""
        while self._repairs:
            order = next(iter(self._repairs.values()))
            is_allowed = not await self._owner.wait_for_transfers()
            try:
                is_placed = (self._store / object_path(order.name)).exists()
                if is_allowed and (is_placed or await self._room.make_room(order.size)):
                    async with self._turn(order.name):
                        if await repair(self._objects, order, self._store):
                            await self._scrubber.adopt(order.name)
            except OSError as error:
                self._log.event("object_refused", {"object": object_path(order.name), "error": str(error)})
            del self._repairs[order.name]

    def push_object(self, effect: PushObject) -> None:
        """Begin to copy an object to another node."""
        assert self._fetches is not None, "objects are pushed while the world runs"
        self._fetches.start_soon(self._push, effect)

    async def _push(self, effect: PushObject) -> None:
        is_done = False
        try:
            is_done = await self._objects.push_object(effect, self._store)
            if not is_done:
                await self._scrubber.verify(effect.name)
        except (TransportError, RemoteProtocolError, StorageError, OSError) as error:
            self._log.event("object_not_pushed", {"object": object_path(effect.name), "error": str(error)})
        self._driver.on_object_pushed(effect.name, effect.target, is_done)

    def forward_object(self, effect: ForwardObject) -> None:
        """Queue a value for the stream to another node."""
        assert self._fetches is not None, "values are forwarded while the world runs"
        if effect.target in self._outgoing:
            self._outgoing[effect.target].put(effect)
        else:
            self._outgoing[effect.target] = Outgoing(self._store, effect)
            self._fetches.start_soon(self._forward, effect.target)

    async def _forward(self, target: NodeId) -> None:
        outgoing = self._outgoing[target]
        try:
            while not outgoing.is_empty():
                if refusal := await self._owner.wait_for_transfers():
                    raise ConnectionLost(f"its owner lets this node copy nothing now: {refusal}")
                await self._objects.forward(outgoing)
        except (TransportError, RemoteProtocolError, OSError) as error:
            name = outgoing.last.name
            self._log.event("object_not_pushed", {"object": object_path(name), "error": str(error)})
            self._driver.on_object_pushed(name, target, False)
        finally:
            del self._outgoing[target]

    def keep_object(self, effect: KeepObject) -> None:
        """Begin to bring an object of the store onto the disk."""
        keep = self._scrubber.confirm_soon if effect.must_verify else self._results.keep_soon
        keep(effect.name, effect.digest)

    def spill_object(self, name: ObjectName, data: bytes) -> None:
        """Write a small object into the store; a store that is full says so in the log."""
        target = self._store / object_path(name)
        fresh = target.with_name(f".spill-{target.name}")
        try:
            with open_in_store(fresh, "wb") as file:
                file.write(data)
            fresh.replace(target)
        except OSError as error:
            with contextlib.suppress(OSError):
                fresh.unlink(missing_ok=True)
            self._log.event("object_not_spilled", {"object": object_path(name), "error": str(error)})

    def read_object(self, name: ObjectName) -> None:
        """Begin to read an object of the own store."""
        assert self._fetches is not None, "objects are read while the world runs"
        self._fetches.start_soon(self._read, name)

    async def _read(self, name: ObjectName) -> None:
        def read() -> bytes:
            with contextlib.suppress(OSError), open_in_store(self._store / object_path(name)) as file:
                return file.read()
            return b""

        self._driver.on_object_read(name, await trio.to_thread.run_sync(read, abandon_on_cancel=True))

    def drop_object(self, name: ObjectName, cached_digest: bytes) -> None:
        """Delete an object of the own store, and what was noted about it."""
        self._kept.drop(name, cached_digest)

    def spawn_executor(self, executor: int, is_own: bool) -> None:
        """Begin to start an executor."""
        self._pool.spawn_nowait(executor, is_own)

    def run_tasks(self, effect: RunTasks) -> None:
        """Queue tasks for an executor."""
        self._results.check_inputs(effect.tasks)
        self._pool.run_nowait(effect.executor, effect.tasks)

    def answer_claim(self, effect: AnswerClaim) -> None:
        """Tell an executor which resources it has claimed."""
        self._pool.answer_claim_nowait(effect.executor, effect.names, effect.holder)

    def recall_tasks(self, effect: RecallTasks) -> None:
        """Take back tasks that an executor has not begun."""
        self._pool.recall_nowait(effect.executor, effect.handles, effect.is_begun, effect.is_starting)

    def kill_executor(self, executor: int, reason: str) -> None:
        """Kill an executor."""
        self._pool.kill_nowait(executor, reason, with_grace=True)

    def freeze_executors(self, is_frozen: bool) -> None:
        """Let all executors stand still, or go on."""
        self._pool.freeze_nowait(is_frozen)

    async def _fetch_in_turn(self, effect: FetchObject | GatherSlices) -> None:
        """Let an object that a task and the record of its job both want come once: the second finds it."""
        async with self._turn(effect.name):
            while not await self._fetch_while_wanted(effect):
                if not self._is_awaited(effect.name):  # else somebody came while the transfer was ended
                    if isinstance(effect, FetchObject):
                        delete_draft(self._store, object_path(effect.name), effect.digest)
                    self._driver.on_object_missing(effect.name, [self._node_id])
                    return

    @contextlib.asynccontextmanager
    async def _turn(self, name: ObjectName) -> AsyncIterator[None]:
        while name in self._under_way:
            await self._under_way[name].wait()
        self._under_way[name] = trio.Event()
        try:
            yield
        finally:
            self._under_way.pop(name).set()

    async def _fetch_while_wanted(self, effect: FetchObject | GatherSlices) -> bool:
        """Return whether the node was told how a fetch has ended; False when nobody wanted it any more."""
        with trio.CancelScope() as scope:
            # Others may be for the record of a job.
            if isinstance(effect, GatherSlices) or effect.kept_encoding == NOT_KEPT:
                self._optional[effect.name] = scope
                self._has_optional.set()
            try:
                await (self._gather(effect) if isinstance(effect, GatherSlices) else self._fetch(effect))
            finally:
                self._optional.pop(effect.name, None)
        return not scope.cancelled_caught

    async def _cancel_unwanted(self) -> None:
        """Give up the fetches that nobody has wanted for `UNWANTED_S`, until cancelled."""
        while True:
            if not self._optional:
                self._has_optional = trio.Event()
                await self._has_optional.wait()
            await trio.sleep(1)  # the core has no effect that says when its last user goes
            for name, scope in self._optional.items():
                given_up_at = min(scope.deadline, trio.current_time() + UNWANTED_S)
                scope.deadline = math.inf if self._is_awaited(name) else given_up_at

    def _is_awaited(self, name: ObjectName) -> bool:
        """Return whether the node wants an object that is under way, or another fetch waits for it."""
        return self._is_wanted(name) or self._under_way[name].statistics().tasks_waiting > 0

    async def _fetch(self, effect: FetchObject) -> None:
        async with self._fetch_limit:
            try:
                is_placed = has_place(self._store, object_path(effect.name), effect.digest, effect.size)
                if not is_placed and not await self._room.make_room(effect.size):
                    self._refuse(effect, "the store has no room for it")
                    return
                if not await self._may_copy(effect):
                    return
                may_share = effect.kept_encoding != NOT_KEPT or is_segment(effect.name[1])
                path = await self._objects.fetch_object(
                    effect.name, effect.digest, effect.size, effect.sources, self._store, may_share
                )
                if effect.kept_encoding != NOT_KEPT:
                    await trio.to_thread.run_sync(sync_file, path, abandon_on_cancel=True)
                    self._kept.note(effect.name, effect.digest, effect.size, effect.kept_encoding)
            except FetchFailed as error:
                self._missing(effect, error.failed, error)
            except OSError as error:
                self._refuse(effect, f"the store cannot be written: {error.strerror}")
            except TransportError as error:
                self._missing(effect, [node for node, _ in effect.sources], error)
            else:
                self._driver.on_object_fetched(effect.name, effect.kept_encoding != NOT_KEPT)
                self._results.look_soon()

    async def _gather(self, effect: GatherSlices) -> None:
        async with self._fetch_limit:
            is_remote = any([addresses for _, addresses, _ in effect.sources])
            if is_remote and not await self._may_copy(effect):
                return
            try:
                missing = await gather_slices(self._objects, effect, self._store, self._room.make_room)
            except OSError as error:
                self._refuse(effect, f"the store cannot be written: {error.strerror}")
                return
        if missing:
            self._log.event("object_missing", {"object": object_path(missing[0]), "error": "no slice came"})
            self._driver.on_slices_missing(effect.name, missing)
        else:
            self._driver.on_object_fetched(effect.name, False)

    async def _may_copy(self, effect: FetchObject | GatherSlices) -> bool:
        """Wait for the owner's leave to copy; without it, refuse the effect."""
        refusal = await self._owner.wait_for_transfers()
        if refusal:
            self._refuse(effect, f"its owner lets this node copy nothing now: {refusal}")
        return not refusal

    def _refuse(self, effect: FetchObject | GatherSlices, reason: str) -> None:
        """Say that this node, and no holder, is the reason why an object does not come."""
        self._room.counts["objects_refused"] += 1
        self._log.event("object_refused", {"object": object_path(effect.name), "error": reason})
        self._driver.on_object_missing(effect.name, [self._node_id])

    def _missing(self, effect: FetchObject, failed: list[NodeId], error: Exception) -> None:
        self._log.event("object_missing", {"object": object_path(effect.name), "error": str(error)})
        self._driver.on_object_missing(effect.name, failed)
