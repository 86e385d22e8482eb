"""Everything of a daemon that can be made before it serves: settings, identity, journal, sockets, the node.

Nothing in here waits for anybody. Whatever is wrong with the request or the host comes out as an error
with one line for people, and then nothing is left behind but the directories.
"""

from __future__ import annotations

import contextlib
import math
import secrets
import sys
import time
from collections.abc import Sequence
from dataclasses import replace
from typing import Final, cast, final

from swarm.core.effects import Persist
from swarm.core.errors import DecodeError, SwarmError
from swarm.core.ids import Address, ObjectName, short
from swarm.core.machines import ISOLATES, TRUSTS, key_id, machine_tags
from swarm.core.quorums import STRICT
from swarm.core.resources import plain_counts
from swarm.core.rng import Rng
from swarm.daemon.api.services import make_registry, service_facts
from swarm.daemon.config.config_file import (
    Settings,
    daemon_environment,
    settings_in,
    signing_environment,
)
from swarm.daemon.discovery.key_service import KeyService
from swarm.daemon.discovery.statistics import Hearing
from swarm.daemon.driver import Driver
from swarm.daemon.executor_starts import ExecutorStarts
from swarm.daemon.inputs import Inputs
from swarm.daemon.policy.owner import Owner
from swarm.daemon.recorder import Recorder
from swarm.daemon.sensors import host
from swarm.daemon.sensors.capacity import Capacity, CapacityKeeper, SystemSensors
from swarm.daemon.sensors.commands import PHONE_PAUSE_S, CommandSensors
from swarm.daemon.sensors.core_speeds import measure_cores
from swarm.daemon.sensors.power import MAINS_TAG, is_on_mains, tags_beside_power
from swarm.daemon.storage.block_files import blocks_in
from swarm.daemon.storage.disk_faults import DiskFaults
from swarm.daemon.storage.identity_renewal import identity_facts
from swarm.daemon.storage.journal import Journal, Row
from swarm.daemon.storage.kept_objects import KeptObject, KeptObjects
from swarm.daemon.storage.reserve import release_for_start
from swarm.daemon.storage.result_keeper import ResultKeeper
from swarm.daemon.storage.scrubber import Scrubber
from swarm.daemon.storage.store_quota import StoreRoom
from swarm.election.config import ElectionConfig
from swarm.election.voters.ledger import LEDGER_KEY, LEDGER_TABLE, founding_row
from swarm.exec.ipc.variables import (
    FREE_MIN_VARIABLE,
    NODE_ID_VARIABLE,
    NODE_VARIABLE,
    STORE_MAX_VARIABLE,
    TRAITS_VARIABLE,
)
from swarm.exec.isolation.android import EXECUTOR_IDLE_S, SCRIPT_COUNT_MAX, is_android
from swarm.exec.isolation.limits import ISOLATED
from swarm.exec.pool.executors import ExecutorPool
from swarm.exec.worker.config import ExecConfig
from swarm.gossip.config import GossipConfig
from swarm.home.clock import SystemClock, Watch
from swarm.home.directory import Home, HomeLock
from swarm.home.json_text import to_json
from swarm.home.logs import Log
from swarm.home.members_file import MembersFile
from swarm.home.mesh_file import MeshChoice, choose_mesh
from swarm.home.options import DaemonOptions
from swarm.net.security.identity import NodeKey
from swarm.net.security.keys import MeshKeys
from swarm.net.security.seal import Sealer
from swarm.net.sockets import NodeSockets, open_sockets
from swarm.net.udp import UdpEndpoint
from swarm.node import Node
from swarm.node.capacity import IDLE
from swarm.node.claims import claim_row
from swarm.node.config import NodeConfig
from swarm.node.facts import merged
from swarm.node.members import PRESENT
from swarm.node.restore import stored_row
from swarm.node.views import own_facts
from swarm.registry.registry import Registry
from swarm.scheduler.config import for_machine
from swarm.scheduler.leader.files.absences import amnesia_row
from swarm.scheduler.records.budget import limit_of
from swarm.wire.codec import pack, unpack_untrusted

NODE_TABLE: Final = "node"
INCARNATION_KEY: Final = b"incarnation"
_SEED_SIZE: Final = 16


@final
class Assembly:
    """The parts of one daemon. Close it in any case; that may be done twice.

    Args:
        options: how it was started.
        invitation_text: "" for none.

    Raises:
        SwarmError: one line for people; everything is closed again.
    """

    def __init__(self, options: DaemonOptions, invitation_text: str) -> None:
        self.options: Final = options
        self.home: Final = Home(options.home)
        self._exit = contextlib.ExitStack()
        self._started = time.monotonic()
        with contextlib.ExitStack() as undo:
            undo.callback(self.close)
            self._make(invitation_text)
            undo.pop_all()

    def close(self) -> None:
        """Write what waits to be written and close everything, the lock last."""
        self._exit.close()

    def _make(self, invitation_text: str) -> None:
        host.allow_descriptors()
        self.home.create()
        release_for_start(self.home.root)
        lock = HomeLock(self.home)
        lock.acquire()
        self._exit.callback(lock.release)
        self.home.ready.unlink(missing_ok=True)
        self.settings: Settings = settings_in(self.home, self.options)
        chosen = choose_mesh(self.home, invitation_text, self.options.new, self.settings.quorum)
        own = chosen.invitation.placed(chosen.invitation.addresses, self.settings.use_multicast)
        self.mesh: MeshChoice = chosen._replace(invitation=own)
        echo = sys.stderr if self.options.foreground else None
        self.log: Log = Log(self.home.log, echo, self.options.log_json)
        self._exit.callback(self.log.close)
        try:
            self._make_parts()
        except SwarmError as error:  # under a supervisor, standard error goes elsewhere
            self.log.event("daemon_failed", {"error": str(error)})
            raise

    def _make_parts(self) -> None:
        self.key: NodeKey = NodeKey.load_or_create(self.home.root)
        self.sealer: Sealer = Sealer(MeshKeys(self.mesh.invitation.secret), self.key.node_id)
        self.keys: KeyService = KeyService(self.home, self.key, self.mesh.invitation, self.sealer, self.log)
        self.sockets: NodeSockets = open_sockets(self.settings.port, self.settings.listen)
        self._exit.callback(self.sockets.close)
        journal = Journal(self.home.journal, limit_of(host.memory_bytes()))
        loaded = journal.open()
        self._exit.callback(journal.close)
        stored = _stored_incarnation(loaded.rows)
        self.damage: str = loaded.damage
        if not self.damage and not stored and not self.mesh.is_new_here:
            self.damage = f"the journal {self.home.journal} is gone or empty: this node forgot its jobs"
        self.incarnation: int = stored + 1
        first = [
            Persist(NODE_TABLE, INCARNATION_KEY, pack(self.incarnation), True),
            *self._first_ledger(loaded.rows),
        ]
        if self.damage:  # any block may have lost its claim
            first += [amnesia_row(), *map(claim_row, blocks_in(self.home.store))]
        journal.commit([*first], durable=True)
        rows = merge_rows(loaded.rows, first)
        journal.on_committed = MembersFile(self.home.members, rows).on_committed
        self.log.bind(self.key.node_id, self.incarnation)
        if self.damage:
            self.log.event("journal_damaged", {"damage": self.damage, "lost": loaded.lost_count})
        self._make_node(journal, rows)
        self._make_store(rows, DiskFaults(rows, self.driver, bool(loaded.damage)))

    def _first_ledger(self, rows: list[Row]) -> list[Persist]:
        """Return the ledger of whoever founds a strict mesh, and a void one in place of another mesh's."""
        if not self.mesh.is_first:
            return []
        if self.mesh.is_founded and self.mesh.invitation.quorum == STRICT:
            row = founding_row(self.key.node_id, Rng(secrets.token_hex(_SEED_SIZE)))
            return [Persist(LEDGER_TABLE, LEDGER_KEY, row, True)]
        is_there = [row for row in rows if (row[0], row[1]) == (LEDGER_TABLE, LEDGER_KEY)]
        return [Persist(LEDGER_TABLE, LEDGER_KEY, b"", True)] if is_there else []

    def _make_node(self, journal: Journal, rows: list[Row]) -> None:
        seed = secrets.token_hex(_SEED_SIZE)
        gossip = GossipConfig.named(self.settings.preset)
        self.hearing: Hearing = Hearing(time.monotonic, gossip.hello_interval_max_s)
        self.inputs: Inputs = Inputs(self.sealer, self.hearing, self.log)
        self.udp: UdpEndpoint = UdpEndpoint(
            self.sockets,
            self.inputs.on_packet,
            self.inputs.on_packet_refused,
            interfaces=self.settings.interfaces,
            use_multicast=self.settings.use_multicast,
            on_addresses=self.inputs.on_addresses,
            on_hello=self.inputs.on_hello,
        )
        self.addresses: list[Address] = self.udp.addresses() or [("127.0.0.1", self.sockets.port)]
        has_marcopolo = self.settings.marcopolo is not None
        self.registry: Registry = make_registry(self.settings.services, has_marcopolo, self.log)
        self.registry.look()
        speeds = measure_cores(self.settings.cores)
        machine = host.facts(list(self.settings.tags)) | speeds.facts()
        machine.update(identity_facts(self.home))
        if self.settings.trusted_keys:
            machine[TRUSTS] = [key_id(key) for key in self.settings.trusted_keys]
        if self.settings.limits.sandbox == ISOLATED:
            machine[ISOLATES] = True
        sensors = SystemSensors(self.home.store)
        slots = math.ceil(self.settings.cores)
        readings = sensors.read()
        fitness = host.fitness(self.settings.memory_bytes, readings.network == "wired")
        capacity = Capacity(host.memory_bytes(), fitness)
        told = capacity.facts(readings, slots, IDLE, time.monotonic())
        facts = merged(merged(machine, service_facts(self.registry)), told)
        config = NodeConfig(
            node_id=self.key.node_id,
            name=self.settings.name,
            addresses=self.addresses,
            incarnation=self.incarnation,
            cores=self.settings.cores,
            memory_bytes=self.settings.memory_bytes,
            facts=facts,
            resources=self.settings.resources,
            is_amnesiac=bool(self.damage),
            quorum=self.mesh.invitation.quorum,
            gossip=gossip,
            election=self._election_config(),
            scheduler=for_machine(host.memory_bytes(), self.settings.keep_s),
            wall_offset_s=time.time() - SystemClock().now(),
            exec=_exec_config(self.settings.memory_bytes),
        )
        tags = tags_beside_power(config)
        if tags is not None and is_on_mains(readings):  # from the start, so that it costs no rumour
            facts = {**facts, "tags": [MAINS_TAG, *self.settings.tags]}
            config = replace(config, facts=facts)
        self._traits = _traits(config)
        recorder = None
        if self.settings.record:
            recorder = Recorder(self.home.recording, [seed, rows, _recorded(config)])
        self.node: Node = Node(config, rows, Rng(f"{seed}:{self.settings.name}"))
        self.keys.attach(self.node.gossip.members, self.udp)
        if not self.mesh.is_first:  # else the journal's members are those of another mesh
            self.keys.inherit(rows)
        self.node.with_absent = self.keys.with_absent
        self.node.absent_rows = self.keys.absent_rows
        self.driver: Driver = Driver(self.node, journal, self.log, Watch(SystemClock()), recorder)
        self.driver.on_member_changed = self.keys.on_member_changed
        self._exit.callback(self.driver.close)
        self._make_keeper(sensors, capacity, told, speeds.mean, tags)

    def _election_config(self) -> ElectionConfig:
        """Return the settings of the election; the first node of a new mesh has nobody to wait for."""
        config = ElectionConfig.lan()
        if self.settings.preset == "wan":
            # Followers with other presets, and the leases of a strict mesh, count on the usual heartbeat.
            config = replace(ElectionConfig.wan(), beat_interval_s=config.beat_interval_s)
        if self.mesh.is_founded or (self.options.temporary and self.mesh.is_first and not self.seeds()):
            return replace(config, start_wait_s=0.0, alone_wait_s=0.0)
        return config

    def _make_keeper(
        self,
        sensors: SystemSensors,
        capacity: Capacity,
        told: dict[str, object],
        speed: float,
        tags: list[str] | None,
    ) -> None:
        """Make what watches the machine, and the owner's policy, which decides by it."""
        self.starts: ExecutorStarts = ExecutorStarts(
            self.driver.on_executor_ready, self.driver.on_executor_exit
        )
        self.owner: Owner = Owner(
            home=self.home,
            given=self.settings.policy,
            read_given=lambda: settings_in(self.home, self.options).policy,
            hold_back=self.driver.hold_back,
            tell=self._tell,
            is_busy=lambda: len(self.node.exec.attempts) > 0,
            why_no_executor=self.starts.why_none,
            memory_bytes=self.settings.memory_bytes,
            speed=speed,
            log=self.log,
        )
        self.keeper: CapacityKeeper = CapacityKeeper(
            sensors=sensors,
            commands=self._make_commands(),
            capacity=capacity,
            told=told,
            view=self.node.capacity,
            tell=self.driver.update_facts,
            log=self.log,
            listener=self.owner,
            tags=tags,
        )

    def _make_commands(self) -> CommandSensors:
        if not is_android():
            return CommandSensors()
        return CommandSensors(urgent_pause_s=PHONE_PAUSE_S, has_room=self._lacks_executors)

    def _lacks_executors(self) -> bool:
        """Return whether there are fewer executors than there may be."""
        counts = self.node.exec.statistics()
        return counts["executors_now"] < counts["slots"] + SCRIPT_COUNT_MAX

    def _tell(self, changes: dict[str, object]) -> None:
        self.keeper.tell(changes)  # it is made after those who call this

    def make_pool(self) -> ExecutorPool:
        """Return the executors of this node, which tell its driver."""
        settings, home = self.settings, self.home
        environment = daemon_environment(home, settings.limits, settings.executors)
        return ExecutorPool(
            home.store,
            home.scratch,
            {
                **environment,
                **signing_environment(home, settings),
                STORE_MAX_VARIABLE: str(settings.store_bytes_max),
                FREE_MIN_VARIABLE: str(settings.limits.free_bytes_min),
                NODE_VARIABLE: settings.name,
                NODE_ID_VARIABLE: short(self.key.node_id),
                TRAITS_VARIABLE: self._traits,
            },
            self.starts.on_ready,
            self.starts.on_exit,
            self.results.watching(self.driver.receive_executor_frames),
            settings.limits.inside(home.root, home.guests),
        )

    def _make_store(self, rows: list[Row], faults: DiskFaults) -> None:
        """Make what looks after the objects, and find those that an earlier run has kept."""
        self.kept: KeptObjects = KeptObjects(self.home.store, self.driver.persist)
        self.restored_objects: list[KeptObject] = []
        records = self.node.records
        archived = records.archived.jobs
        for kept in self.kept.restore(rows, lambda job: records.record(job) is not None or job in archived):
            if records.verdict(kept[0][0]) and kept[0][0] not in archived:
                self.kept.drop(kept[0])  # its job was forgotten just before this node ended
            else:
                self.restored_objects.append(kept)
        store = self.home.store
        self.room: StoreRoom = StoreRoom(
            store,
            self.settings.store_bytes_max,
            self._spare_copies,
            self.driver.on_object_missing,
            self.settings.limits.free_bytes_min,
            self.node.fetched_jobs,
            self.driver.evict,
        )
        find = self.node.exec.find_object
        self.results: ResultKeeper = ResultKeeper(
            store, self.kept, find, self.room, self.driver, self.log, self._is_replica
        )
        self.scrubber: Scrubber = Scrubber(store, self.kept, find, self.driver, faults, self.log)

    def _is_replica(self, name: ObjectName) -> bool:
        entry = self.node.exec.find_entry(name)
        return entry is not None and entry.is_to_stay

    def is_wanted(self, name: ObjectName) -> bool:
        """Return whether a task of this node, a client or the leader needs an object here."""
        entry = self.node.exec.find_entry(name)
        return entry is not None and bool(entry.users)

    def living_members(self) -> dict[bytes, object]:
        """Return what decides which processes each living member can run, by its id."""
        return {
            member.node_id: [member.facts.get(key) for key in ("tags", "cores", "memory", "version")]
            for member in self.node.gossip.members()
            if member.state in PRESENT
        }

    def _spare_copies(self) -> list[tuple[ObjectName, int]]:
        alive = [member.node_id for member in self.node.gossip.members() if member.state == "alive"]
        return self.node.exec.spare_copies(alive)

    def seeds(self) -> list[Address]:
        """Return the addresses to try: given now, kept in the mesh file, in the invitation."""
        found = list(self.settings.peers)
        for address in self.mesh.invitation.addresses:
            if address not in found:
                found.append(address)
        return found

    def uptime_s(self) -> float:
        """Return for how long this daemon has run."""
        return time.monotonic() - self._started


def merge_rows(rows: list[Row], writes: Sequence[Persist]) -> list[Row]:
    """Return the rows of a journal after some were written."""
    written = {(write.table, write.key): write.value for write in writes}
    kept = [row for row in rows if (row[0], row[1]) not in written]
    return kept + [(table, key, value) for (table, key), value in written.items()]


def _traits(config: NodeConfig) -> str:
    """Return the value of `TRAITS_VARIABLE`."""
    facts = own_facts(config)
    tags = [*cast("list[str]", facts["tags"]), *machine_tags(facts)]
    units = plain_counts(dict(config.resources))
    return to_json([tags, {**units, "cores": config.cores, "memory": config.memory_bytes}])


def _recorded(config: NodeConfig) -> dict[str, object]:
    """Return what a replay needs to know of a node."""
    return {
        "node_id": config.node_id,
        "name": config.name,
        "addresses": config.addresses,
        "incarnation": config.incarnation,
        "cores": config.cores,
        "memory_bytes": config.memory_bytes,
        "resources": config.resources,
        "facts": config.facts,
        "is_amnesiac": config.is_amnesiac,
        "quorum": config.quorum,
        "start_waits_s": [config.election.start_wait_s, config.election.alone_wait_s],
        "keep_s": config.scheduler.keep_s,
        "machine_bytes": config.scheduler.memory_bytes,
        "wall_offset_s": config.wall_offset_s,
    }


def _stored_incarnation(rows: list[Row]) -> int:
    with contextlib.suppress(DecodeError):
        number = unpack_untrusted(stored_row(rows, INCARNATION_KEY))
        return number if isinstance(number, int) else 0
    return 0


def _exec_config(memory_bytes: int) -> ExecConfig:
    count = host.script_count(memory_bytes)
    if is_android():
        return ExecConfig(script_count_max=count, executor_idle_s=EXECUTOR_IDLE_S)
    return ExecConfig(script_count_max=count)
