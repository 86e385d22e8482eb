"""The process of one node: makes the parts, runs them in one nursery, and ends them in order.

Start: the pool of executors, which has no process yet, then sockets and links, the local API, the
driver, the node; only then the ready file. Stop, by a signal or through the API: finish running tasks if that
was asked for, say goodbye, cancel the nursery, write the journal, free the lock. A second signal cuts all
that short. A SIGKILL leaves nothing either: executors die with the fork server, which dies with us, and the
lock is the kernel's. A node whose journal cannot be written stands aside: it is no member any more and runs
nothing, but its local API and /control say why, until the disk can be written again; then it starts anew. A
node that was started for as long as its starter lives (`swarm up`) holds the end of a pipe, its lifeline, and
stops when the other end is gone.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import os
import shutil
import signal
import sys
import time
import traceback
from collections.abc import Sequence
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

import trio

from swarm.core.errors import ConfigError, StorageError, SwarmError
from swarm.core.hosts import address_for_others, is_numeric
from swarm.core.ids import Address, NodeId, short
from swarm.daemon import housekeeping
from swarm.daemon.api.operations import Operations, ready_fields
from swarm.daemon.api.server import LocalApi, Operation
from swarm.daemon.assembly import Assembly
from swarm.daemon.backend import MeshWorld
from swarm.daemon.config.config_file import keep_options
from swarm.daemon.control.server import Control
from swarm.daemon.discovery.pairing_server import Admission
from swarm.daemon.discovery.peer_scan import Seeker
from swarm.daemon.discovery_view import DiscoveryView, NodeGround
from swarm.daemon.drain import Leaving
from swarm.daemon.gc_tuning import calm_collector
from swarm.daemon.maintenance import Maintenance
from swarm.daemon.sensors.host import core_count
from swarm.daemon.service_parts import ServiceParts
from swarm.daemon.storage import cache_copies, reserve
from swarm.daemon.storage.identity_renewal import renew_identity
from swarm.daemon.storage.result_cache import ResultCache
from swarm.daemon.storage_failure import StandIn, wait_for_room
from swarm.exec.ipc.result_cache import cache_size
from swarm.home.api_client import call_local
from swarm.home.directory import write_private
from swarm.home.guests import Doorkeeper, make_guest_home
from swarm.home.json_text import to_json
from swarm.home.logs import Log
from swarm.home.mesh_file import MeshIsNear, keep_mesh, uses_multicast
from swarm.home.options import DaemonOptions, parse_arguments
from swarm.home.start_report import StartReport, begin_again, first_error, read_invitation
from swarm.net.peers import PeerLinks
from swarm.net.security.invitation import Invitation
from swarm.net.security.pairing import question
from swarm.net.server import Server
from swarm.net.session import Sessions
from swarm.net.transfer.object_client import ObjectClient
from swarm.net.transfer.object_server import ObjectServer
from swarm.net.transfer.ranges import fetch_range
from swarm.node.views import hardware_notices
from swarm.version import __version__, is_compiled

if TYPE_CHECKING:
    from swarm.daemon.storage.wheel_store import WheelStore
    from swarm.net.channel_links import ChannelLinks

CODE_INTERRUPTED: Final = 130
GOODBYE_TIMEOUT_S: Final = 7.0
FOLLOWER_TIMEOUT_S: Final = 10.0
"""How long a drained node stays for `swarm leave --on` to hear how that ended."""
PRELOAD_TIMEOUT_S: Final = 10.0
NEARBY_LISTEN_S: Final = 1.0
"""How long a first start listens for other meshes before it founds one."""
KNOWN_ADDRESS_COUNT: Final = 8
TRACEBACK_SIZE_MAX: Final = 4000


def main(arguments: Sequence[str], preload: Sequence[str] = (), is_abrupt: bool = False) -> int:
    """Run a node until it is stopped; return the exit code of the process. See `Daemon` for the options."""
    housekeeping.use_one_heap()
    options, descriptors = parse_arguments(arguments)
    report = StartReport(descriptors.status)
    try:
        in_environment = os.environ.pop("SWARM_MESH", "")  # a secret: tasks must not see it
        invitation = read_invitation(descriptors.mesh) if descriptors.mesh >= 0 else in_environment
        assembly = Assembly(options, invitation)
    except SwarmError as error:
        return report.failed(error)
    daemon = Daemon(assembly, report, descriptors.lifeline, preload, is_abrupt)
    try:
        code = daemon.run()
    except SwarmError as error:
        assembly.log.event("daemon_failed", {"error": str(error)})
        return report.failed(error)
    finally:
        assembly.close()
        if options.temporary and not daemon.begins_again:
            shutil.rmtree(assembly.home.root, ignore_errors=True)
    if not daemon.begins_again and daemon.maintenance.order is None:
        return code
    try:
        if daemon.maintenance.order is not None:
            daemon.maintenance.hand_over(daemon.maintenance.order)
        if daemon.is_renewing:
            _renew(options, assembly)
        begin_again(daemon.options, descriptors.lifeline, report)
    except SwarmError as error:
        return report.failed(error)


@final
class Daemon:
    """The running parts of one node.

    Args:
        assembly: its parts that do not serve yet.
        report: is told when it is ready.
        lifeline: descriptor of a pipe with whose end the node ends, -1 for a node that stands on its own.
        preload: modules for the executors of a temporary node, which is ready only when they are imported.
        is_abrupt: on SIGTERM it sends its goodbye and exits at once, leaving its home as a crash would.

    Attributes:
        options: those of its next start in this process.
        begins_again: it ended only to be started anew in the same process.
        is_renewing: it does so because its identity is another process's.
        maintenance: has the order, such as an upgrade, for which it ended.
    """

    def __init__(
        self, assembly: Assembly, report: StartReport, lifeline: int, preload: Sequence[str], is_abrupt: bool
    ) -> None:
        self._preload = preload
        self._is_abrupt = is_abrupt
        self._assembly = assembly
        self._report = report
        self._lifeline = lifeline
        if lifeline >= 0:
            os.set_inheritable(lifeline, False)
        self._stop_wanted = trio.Event()
        self._drain_s: float | None = None
        self._draining = trio.CancelScope()
        self._exit_code = 0
        self._is_ready = self._is_aside = False
        self.options = assembly.options
        self._leaving: Leaving | None = None
        self._drain_told = trio.Event()
        self._is_drain_followed = False
        self.begins_again = False
        self.is_renewing = False
        self._channels: ChannelLinks | None = None
        self.maintenance = Maintenance(assembly, self.stop, self._stop_wanted.is_set)
        self._make_parts()

    def channels(self) -> ChannelLinks:
        """Return the links of channels; a node that no process talks through does not load their code."""
        if self._channels is None:
            from swarm.net.channel_links import ChannelLinks

            self._channels = ChannelLinks(self._assembly.key.node_id, *self._on_session)
        return self._channels

    def _make_parts(self) -> None:
        parts = self._assembly
        driver, credentials = parts.driver, parts.keys.tls
        self.pool = parts.make_pool()
        self.pool.fetch_wheels = lambda wanted: self._wheels.fetch(wanted)  # noqa: PLW0108 - made when needed
        self.pool.fetch_range = self._fetch_range
        self.pool.members = parts.living_members
        name_at = lru_cache(1)(lambda _digest: parts.node.gossip.names()[parts.key.node_id])
        self.pool.node_name = lambda: name_at(parts.node.gossip.digest())
        self.links = PeerLinks(credentials, driver.receive_message, driver.on_peer_lost)
        self._on_session = (parts.inputs.on_session_opened, driver.receive_client, driver.on_client_closed)
        self.sessions = Sessions(*self._on_session)
        self.object_client = ObjectClient(credentials, parts.node.gossip.addresses_of)
        self.services = ServiceParts(parts, self.object_client)
        self.object_server = ObjectServer(
            parts.home.store,
            parts.inputs.on_object_put,
            parts.settings.store_bytes_max,
            self._health,
            {
                **self.services.answers(),
                "watch": self._answer_watcher,
                "packages": lambda subject: self._wheels.answer(subject),  # noqa: PLW0108 - likewise
                "verify": parts.scrubber.answer,
                "cache": ResultCache(parts).answer,
            },
            parts.owner.why_no_transfers,
            self.object_client.drafts,
            parts.room.make_room,
            self.object_client.rates,
            parts.settings.limits.free_bytes_min,
            lambda word: self._control.pause_or_resume(word),  # noqa: PLW0108 - made below
            parts.inputs.on_draft_put,
            parts.inputs.on_replica_put,
            parts.inputs.on_object_forwarded,
        )
        cores = core_count()
        self.object_server.compression.is_cpu_taken = lambda: self.pool.own_count() >= cores
        self.seeker = Seeker(
            NodeGround(parts),
            parts.hearing,
            [address for address in parts.seeds() if not is_numeric(address[0])],
            interfaces=parts.settings.interfaces,
            is_scanning=parts.settings.use_scan,
            port=parts.sockets.port,
        )
        self.view = DiscoveryView(parts)
        self.ready = ready_fields(parts.key.node_id, parts.settings.name, parts.addresses[0])
        self.admission = Admission(
            parts.key, self._newcomers_invitation, parts.keys.on_admitted, parts.udp.send_nowait, parts.log
        )
        operations = Operations(
            keys=parts.keys,
            ready=self.ready,
            invitation=self._newcomers_invitation,
            admission=self.admission,
            statistics=self.statistics,
            discovery=lambda: self.view.discovery(self.seeker),
            stop=self.stop,
        )
        self._attach_owner()
        by_name = operations.by_name() | self.services.operations.by_name() | parts.owner.by_name()
        by_name |= self.maintenance.by_name()
        by_name |= {
            "leave": functools.partial(self._leave, by_name["leave"]),
            "drain": self._drain_state,
            "restart": self._restart,
        }
        self._control: Control = Control(parts, by_name)
        by_name |= self._control.by_name()
        served = (self.links, self.sessions, self.object_server, parts.keys.serve, self.channels)
        self.server = Server(parts.sockets, credentials, *served, self._control.serve)
        self.server.may_serve = parts.keys.may_serve
        parts.keys.on_removed = self._shut_out
        doorkeeper = Doorkeeper(parts.settings.limits, self.pool.server_pid)
        self.api = LocalApi(parts.home, driver, by_name, self._about, doorkeeper)
        self.world = self._make_world()

    def _make_world(self) -> MeshWorld:
        parts = self._assembly
        return MeshWorld(
            node_id=parts.key.node_id,
            store=parts.home.store,
            kept=parts.kept,
            sealer=parts.sealer,
            udp=parts.udp,
            links=self.links,
            sessions=self.sessions,
            channels=self.channels,
            objects=self.object_client,
            pool=self.pool,
            api=self.api,
            driver=parts.driver,
            owner=parts.owner,
            is_wanted=parts.is_wanted,
            room=parts.room,
            results=parts.results,
            scrubber=parts.scrubber,
            log=parts.log,
        )

    def _attach_owner(self) -> None:
        pool, rates = self.pool, self.object_client.rates
        of_tasks = (pool.throttle_nowait, pool.bound_memory_nowait, pool.server_pid)
        self._assembly.owner.attach(*of_tasks, self._bytes_copied, rates.change, self._meter)

    def _meter(self, is_metered: bool) -> None:
        rates = self.object_client.rates
        rates.up.is_closed = rates.down.is_closed = is_metered
        self.sessions.bar_other_hosts(is_metered)

    def run(self) -> int:
        """Run until stopped; return the exit code.

        Raises:
            SwarmError: it could not start, or could not go on.
        """
        try:
            trio.run(self._main)
        except (Exception, BaseExceptionGroup) as raised:
            error = first_error(raised)
            if isinstance(error, SwarmError):
                raise error from None
            lines = "".join(traceback.format_exception(error))
            self._assembly.log.event(
                "daemon_bug", {"error": repr(error), "traceback": lines[-TRACEBACK_SIZE_MAX:]}
            )
            raise
        finally:
            self._remove_ready()
        return self._exit_code

    def stop(self, drain_s: float | None) -> None:
        """Begin to end, after running tasks have ended (at most `drain_s` seconds) or, with None, at once."""
        if drain_s is None:
            self._draining.cancel()
        self.maintenance.order = None  # the owner's word comes first
        self.begins_again = False
        self._drain_s = drain_s
        self._stop_wanted.set()

    async def _leave(self, leave: Operation, args: dict[str, object]) -> object:
        await leave(args)
        self._is_drain_followed |= args.get("is_followed") is True
        return await self._drain_state(args)

    async def _drain_state(self, _args: dict[str, object]) -> object:
        state = {"tasks": [], "only_here": {}, "is_done": self._is_aside}
        if self._leaving is not None:
            state = self._leaving.state()
        if state["is_done"]:
            self._drain_told.set()
        return {**state, "pid": os.getpid()}

    async def _restart(self, args: dict[str, object]) -> object:
        """Stop, and start anew in this process with the daemon's ``arguments``."""
        words = args.get("arguments")
        try:
            given, _ = parse_arguments(list(map(str, words)) if isinstance(words, list) else [])
        except SystemExit:
            raise ConfigError(f"a node cannot be started with {words!r}") from None
        of_process = ("home", "foreground", "log_json", "temporary")
        self.options = dataclasses.replace(
            given, **{name: getattr(self.options, name) for name in of_process}
        )
        self.stop(None)
        self.begins_again = True
        self._remove_ready()
        return None

    def statistics(self) -> dict[str, object]:
        """Return the counters of all parts, by part."""
        parts = self._assembly
        return {
            "version": __version__,
            "compiled": is_compiled(),
            "uptime_s": round(parts.uptime_s(), 3),
            "node": parts.node.statistics(),
            "driver": parts.driver.statistics(),
            "world": {**self.world.statistics(), **parts.results.statistics()},
            "api": self.api.statistics(),
            "seal": parts.sealer.statistics(),
            "udp": parts.udp.statistics(),
            "seeker": self.seeker.statistics(),
            "hearing": parts.hearing.view(parts.udp.usable_interfaces()),
            "keys": parts.keys.statistics(),
            "pairing": self.admission.statistics(),
            "peers": self.links.statistics(),
            "sessions": self.sessions.statistics(),
            "channels": {} if self._channels is None else self._channels.statistics(),
            "server": self.server.statistics(),
            "objects": self.object_server.statistics(),
            "fetches": self.object_client.statistics(),
            "services": self.services.statistics(),
            "capacity": parts.keeper.statistics(),
        }

    def _bytes_copied(self) -> int:
        """Return the bytes of objects that went to, and came from, other hosts."""
        return self.object_server.statistics()["bytes_far"] + self.object_client.statistics()["bytes_far"]

    async def _main(self) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._obey_signals, nursery.cancel_scope)
            if self._lifeline >= 0:
                nursery.start_soon(self._watch_lifeline)
            try:
                await self._serve(nursery)
            except BaseExceptionGroup as raised:
                error = first_error(raised)
                if not self._is_ready or not isinstance(error, StorageError):
                    raise
                await self._stand_aside(str(error))
            nursery.cancel_scope.cancel()

    async def _serve(self, outer: trio.Nursery) -> None:
        """Be a node until stopped; the local API, which outlives a node that fails, runs in `outer`.

        Raises:
            StorageError: in a group: what the node has to keep cannot be written.
        """
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._watch_identity, nursery.cancel_scope)
                await nursery.start(self.pool.run)
                if self._assembly.options.temporary and self._assembly.settings.cores:
                    self.pool.warm_up_nowait(self._preload)
                await self._start(nursery, outer)
                self._is_ready = True
                await self._stop_wanted.wait()
                self._remove_ready()
                await self._say_goodbye()
                nursery.cancel_scope.cancel()
        finally:
            with trio.CancelScope(shield=True):
                await self.pool.aclose()
                await self.object_client.aclose()

    async def _drive(self, task_status: trio.TaskStatus[None]) -> None:
        """Drive the node; when its disk fails, say so before waiting for parts that may hang on that disk."""
        try:
            await self._assembly.driver.run(self.world, task_status)
        except BaseExceptionGroup as raised:
            error = first_error(raised)
            if self._is_ready and isinstance(error, StorageError):
                self._say_why_aside(str(error))
            raise

    def _say_why_aside(self, reason: str) -> None:
        if not self._is_aside:
            self._is_aside = True
            self.api.stand_in(StandIn(self.ready, reason, self.api.deliver))
            self._assembly.log.event("standing_aside", {"reason": reason})
            self._remove_ready()

    async def _stand_aside(self, reason: str) -> None:
        """Be nobody's member, and say why, until the disk can be written again; then begin again."""
        parts = self._assembly
        self._say_why_aside(reason)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._cancel_when_stopped, nursery.cancel_scope)
            self.server.is_aside = True
            nursery.start_soon(self.server.run)
            await parts.driver.wait_writable()
            await wait_for_room(parts.home.root)
            parts.log.event("disk_writable", {"after": reason})
            self.begins_again = True
            nursery.cancel_scope.cancel()

    async def _cancel_when_stopped(self, scope: trio.CancelScope) -> None:
        await self._stop_wanted.wait()
        scope.cancel()

    async def _start(self, nursery: trio.Nursery, outer: trio.Nursery) -> None:
        parts = self._assembly
        for part in (parts.udp, self.links, self.server, self.world, parts.results):
            await nursery.start(part.run)
        await outer.start(self.api.run)
        await self._listen_for_meshes()
        seeds = [address for address in parts.seeds() if is_numeric(address[0])]
        parts.inputs.attach(parts.driver, parts.kept, parts.keys, self.admission)
        parts.driver.start(seeds)  # before the first turn, in which the node would not know the time yet
        parts.keys.tell_removed()
        await nursery.start(self._drive)
        for service in (self.services, self.seeker, parts.keeper):
            await nursery.start(service.run)
        for name, digest, size, encoding in parts.restored_objects:
            parts.driver.on_object_put(name, digest, size, encoding)
        parts.restored_objects.clear()
        nursery.start_soon(parts.scrubber.run)
        nursery.start_soon(ResultCache(parts).run)
        nursery.start_soon(self._control.relay.run)
        if parts.mesh.is_new_here or uses_multicast(parts.home) != parts.settings.use_multicast:
            keep_mesh(parts.home, parts.mesh.invitation, parts.mesh.invitation.addresses)
        keep_options(parts.home.options, parts.options)
        make_guest_home(
            parts.home, parts.keys.invitation, parts.sockets.local_address(), parts.settings.limits
        )
        await nursery.start(parts.keys.run)
        with trio.move_on_after(PRELOAD_TIMEOUT_S if self._preload else 0):
            await self.pool.prepared.wait()
        self._write_ready()
        if not parts.options.temporary:
            nursery.start_soon(reserve.keep_filled, parts.home.root)
        nursery.start_soon(cache_copies.run, parts.home.store, lambda mark: self._wheels.copy_out(mark))  # noqa: PLW0108 - made when needed
        calm_collector()
        nursery.start_soon(housekeeping.run, parts.driver.shrink_journal)

    async def _listen_for_meshes(self) -> None:
        """Before founding a mesh without having been told to, make sure that none is near.

        Raises:
            MeshIsNear: one is.
        """
        parts = self._assembly
        if not parts.mesh.is_founded or parts.options.new or not parts.settings.use_multicast:
            return
        parts.udp.send_everywhere_nowait(question().to_datagram())
        await trio.sleep(NEARBY_LISTEN_S)
        heard = parts.hearing.foreign_hosts()
        if heard:
            raise MeshIsNear(
                f"a mesh was heard nearby (from {', '.join(heard[:3])}): join it with"
                " `swarm join INVITATION`, which `swarm invite` prints on one of its nodes;"
                " or found another one with --new"
            )

    def _write_ready(self) -> None:
        parts = self._assembly
        text = to_json(self.ready) + "\n"
        for path in self._ready_files():
            write_private(path, text)
        mesh = parts.mesh.invitation.mesh
        parts.log.event("daemon_ready", {**self.ready, "mesh": mesh, "version": __version__})
        self._report.ready(self.ready, mesh, parts.mesh.is_founded, parts.damage)

    def _ready_files(self) -> list[Path]:
        given = self._assembly.options.ready_file
        return [self._assembly.home.ready] + ([given] if given is not None else [])

    def _remove_ready(self) -> None:
        for path in self._ready_files():
            with contextlib.suppress(OSError):
                path.unlink(missing_ok=True)

    async def _obey_signals(self, scope: trio.CancelScope) -> None:
        with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT, signal.SIGHUP) as signals:
            async for number in signals:
                if number == signal.SIGTERM and self._is_abrupt:
                    if self._is_ready and not self._is_aside:
                        self._assembly.driver.leave()
                        for _ in range(2):  # the driver's turn is in the next round, before or after ours
                            await trio.lowlevel.checkpoint()
                    os.closerange(3, 4096)  # the kernel would free the ports only after the memory
                    os._exit(0)
                if self._stop_wanted.is_set() and self._drain_s is None:
                    scope.cancel()
                if number == signal.SIGINT:
                    self._exit_code = CODE_INTERRUPTED
                self._assembly.log.event("daemon_signal", {"signal": signal.Signals(number).name})
                self.stop(None)

    async def _watch_lifeline(self) -> None:
        """Stop when whoever started this node for a while has ended, however that happened."""
        await trio.lowlevel.wait_readable(self._lifeline)
        self._assembly.log.event("daemon_orphaned", {"pid": os.getpid()})
        self.stop(None)

    async def _watch_identity(self, scope: trio.CancelScope) -> None:
        """End at once, without a goodbye in the name of somebody else, when our identity is another's."""
        await self._assembly.driver.renewal.wait()
        self.begins_again = self.is_renewing = True
        scope.cancel()

    async def _say_goodbye(self) -> None:
        driver = self._assembly.driver
        await self.pool.stop_processes()  # before the leader hears of it, and starts them elsewhere
        if self._drain_s is not None:
            parts = self._assembly
            ask = functools.partial(call_local, parts.home, "only_on", {"node": parts.key.node_id})
            rate = parts.owner.decision.upload_rate
            is_for_good = self.maintenance.order is None
            self._leaving = Leaving(
                parts.node.status,
                driver.hold_back,
                ask,
                parts.log,
                rate,
                is_for_good,
                lambda: [run.assignment.name[:100] for run in parts.node.exec.attempts.all()],
                self.pool.server_pid,
            )
            with self._draining:
                await self._leaving.drain(self._drain_s)
                with trio.move_on_after(FOLLOWER_TIMEOUT_S if self._is_drain_followed else 0):
                    await self._drain_told.wait()
        await self.pool.stop_processes()  # those that have started meanwhile
        driver.leave()
        with trio.move_on_after(GOODBYE_TIMEOUT_S):
            await driver.left.wait()
        if not self._assembly.options.temporary:
            await self._assembly.results.keep_all()
        self._assembly.log.event("daemon_stopped", {"pid": os.getpid()})

    def _shut_out(self, removed: list[NodeId]) -> None:
        self._assembly.driver.shut_out(removed)
        self.server.close_unwelcome()

    def _newcomers_invitation(self) -> Invitation:
        """Return the invitation for a new node, with addresses that it can try.

        Raises:
            LocalProtocolError: the mesh is just going over to a new key.
        """
        current = self._assembly.keys.newcomers_invitation()
        return current.placed(self._known_addresses())

    def _known_addresses(self) -> list[Address]:
        """Return where to reach the mesh: here, and at other members for when this one is off."""
        own = self._assembly.udp.addresses()
        members = [address_for_others(places) for places in NodeGround(self._assembly).members() if places]
        half = KNOWN_ADDRESS_COUNT // 2
        found = [*own[:half], *members[:half], *own[half:], *self._assembly.seeds()]
        return list(dict.fromkeys(found))[:KNOWN_ADDRESS_COUNT]

    def _about(self) -> dict[str, object]:
        """Return what only the daemon knows, for the answer to "status"."""
        parts = self._assembly
        return {
            "mesh": parts.mesh.invitation.mesh,
            "host": self.ready["host"],
            "port": self.ready["port"],
            "pid": self.ready["pid"],
            "home": str(parts.home.root),
            "uptime_s": round(parts.uptime_s(), 3),
            "version": __version__,
            "compiled": is_compiled(),
            "preset": parts.settings.preset,
            "limits": self.pool.limits_held(),
            "cache_bytes": cache_size(parts.home.store),
            "journal_error": parts.driver.statistics()["journal_error"],
            "notices": self.view.notices(self.seeker),
        }

    @functools.cached_property
    def _wheels(self) -> WheelStore:
        from swarm.daemon.storage.wheel_store import WheelStore  # many nodes are never sent a package

        parts = self._assembly
        rules = (parts.room.make_room, parts.room.bound, parts.owner.why_no_transfers)
        return WheelStore(
            parts.key.node_id,
            parts.home.store,
            parts.node.gossip.members,
            self.object_client,
            *rules,
            self.pool.programs_of,
        )

    async def _fetch_range(self, fields: list[object]) -> bytes | str:
        if reason := self._assembly.owner.why_no_transfers():
            return f"its owner lets it copy nothing now: {reason}"
        return await fetch_range(self.object_client, self._assembly.node.gossip.addresses_of, fields)

    async def _answer_watcher(self, subject: str) -> object:
        from swarm.daemon.watchers import answer_watcher  # most nodes are never watched

        return await answer_watcher(self._assembly, self.pool, subject)

    def _health(self) -> dict[str, object]:
        return {
            "id": short(self._assembly.key.node_id),
            "name": self._assembly.settings.name,
            "time": round(time.time(), 3),
            "disks": hardware_notices(self._assembly.node.gossip.members()),
        }


def _renew(options: DaemonOptions, assembly: Assembly) -> None:
    """Give the home an identity of its own.

    Raises:
        StorageError: the home cannot be written.
    """
    was = assembly.key.node_id
    made = renew_identity(assembly.home)
    log = Log(assembly.home.log, sys.stderr if options.foreground else None, options.log_json)
    log.bind(made, assembly.incarnation)
    log.event("identity_renewed", {"was": was, "pid": os.getpid()})
    log.close()
