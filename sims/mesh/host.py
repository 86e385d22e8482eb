"""One simulated host: a node, its clock, its disk, its object store and its executors."""

from __future__ import annotations

from collections.abc import Callable
from hashlib import blake2b
from typing import Final, final

from sims.mesh.clock import HostClock
from sims.mesh.custom_node import CustomNode
from sims.mesh.disk import Disk
from sims.mesh.engine import Event
from sims.mesh.executors import Executor
from sims.mesh.settings import HostSpec, NodeSettings
from sims.mesh.stream import NEVER, Stream
from swarm.core.effects import NOT_KEPT, FetchObject, GatherSlices, Persist
from swarm.core.ids import Address, NodeId, ObjectName
from swarm.core.quorums import STRICT
from swarm.core.resources import resources_of
from swarm.core.rng import Rng
from swarm.election.voters.ledger import LEDGER_KEY, LEDGER_TABLE, founding_row
from swarm.gossip.table.interning import Interner
from swarm.gossip.table.members import MemberEntry
from swarm.node import Node
from swarm.node.barrier import HANG_S, Barrier
from swarm.node.config import NodeConfig
from swarm.wire.codec import Body, pack, unpack_untrusted


@final
class Host:
    """A host and what it keeps over restarts of its node.

    Attributes:
        index: its number.
        address: where its node is reached.
        spec: what it is.
        node_id: the identity on its disk.
        node: the running node, None while it is down.
        clock: what its node takes for the time.
        epoch: number of starts; events for an earlier epoch are stale.
        is_dark: the whole host is without power, not only its node down.
        is_asleep: the host is suspended: its network card is off.
        outside: from where others hear it: its own address, or that which its translator gave it.
        is_halted: its process was paused or sleeps with it: it moves no objects.
        stalled_until: true time until which its process takes no input.
        disk_stuck_until: true time before which no durable write ends.
        slow_sync_s: the shortest and longest time of a sync on a worn card; zeros on a good one.
        slow_until: true time at which the last slow commit ends, also if the card has become good meanwhile.
        is_full: its store takes no further copy; there is still room for the journal.
        wall_offset_s: how far its wall clock is from its monotonic one.
        input_s: seconds for which an input keeps its process busy.
        work: units of `swarm.core.work` of the step that it is in.
        has_turn: whether it has taken inputs, and is about to say what follows from them.
        backlog: events that wait for the process.
        barrier: holds the effects behind a durable write.
        links: hosts -> the stream to them that its process holds.
        frozen_at: since when its executors stand still, infinity when they do not.
        is_spoilt: whether every task fails on it as soon as it begins: a library is missing, say.
        stuck: hosts -> messages that wait until the network carries them.
        failed_dials: hosts -> when the last dial to them failed.
        fetches: objects that are being copied here.
        fetch_queue: wishes for copies that wait for their turn.
        givers: hosts -> when the last copy from them ended; their connections are kept for a while.
        refused: the devices to which its daemon gives no object.
        deadline: true time of the wake-up that is scheduled, infinity for none.
        store: objects on disk: name -> (digest, size).
        kept: names of those that a client has put there, or that were synced; they survive a restart.
        slowness: factor on the run times of its tasks, beside its speed.
        runs: tasks that its executors ended.
        lied_as: the identities under which it has computed a wrong result.
        is_renewing: its node has ended and is about to start with a new identity.
        is_moved: its disk is a copy of another host's, which its node can tell.
        make_driver: returns the driver of a `CustomNode` at each start; None for swarm's own node.
        factors: (job, task) -> factor on the run time of a task that has its own time on this host.
    """

    def __init__(
        self,
        index: int,
        address: Address,
        spec: HostSpec,
        settings: NodeSettings,
        seed: str,
        interner: Interner | None = None,
    ) -> None:
        self.index: Final = index
        self.address = address
        self.outside = address
        self.spec: Final = spec
        self.settings: Final = settings
        self.seed: Final = seed
        self._interner: Final = interner
        self.node_id: NodeId = identity(seed, spec.name, 0)
        self.node: Node | None = None
        self.clock: Final = HostClock(spec.drift_ppm)
        self.disk: Disk = Disk()
        self.epoch = 0
        self.generation = 0
        self.is_dark = False
        self.is_asleep = False
        self.is_halted = False
        self.stalled_until = 0.0
        self.disk_stuck_until = 0.0
        self.frozen_at = NEVER
        self.is_spoilt = False
        self.stall_number = 0
        self.input_s, self.work = 0.0, 0
        self.has_turn = False
        self.backlog: list[Event] = []
        self.barrier = Barrier()
        self.slow_sync_s = (0.0, 0.0)
        self.slow_until = 0.0
        self._sync_rng: Final = Rng(f"{seed}:{spec.name}:syncs")
        self.is_full = False
        self.wall_offset_s = 0.0
        self._grouped = 0  # durable rows that the last slow sync has covered too
        self.blocked_at = 0.0
        self.links: dict[int, Stream] = {}
        self.stuck: dict[int, list[bytes]] = {}
        self.failed_dials: dict[int, float] = {}
        self.fetches = 0
        self.fetch_queue: list[FetchObject | GatherSlices] = []
        self.givers: dict[int, float] = {}
        self.refused: set[NodeId] = set()
        self.deadline = NEVER
        self.store: dict[ObjectName, tuple[bytes, int]] = {}
        self.kept: dict[ObjectName, int] = {}
        self.executors: dict[int, Executor] = {}
        self.slowness = 1.0
        self.runs = 0
        self.lied_as: Final[set[bytes]] = set()
        self.is_moved = False
        self.is_renewing = False
        self.make_driver: Callable[[], object] | None = None
        self._custom: CustomNode | None = None
        self.factors: dict[tuple[bytes, int], float] = {}

    def is_leader(self) -> bool:
        """Return whether its node runs and believes that it leads."""
        node = self.node
        if isinstance(node, CustomNode):
            return self.leader() == self.node_id
        return node is not None and node.election.is_leader()

    def leader(self) -> NodeId:
        """Return whom its node follows, b"" for nobody."""
        node = self.node
        if isinstance(node, CustomNode):
            leader: bytes = node.driver.leader
            return leader
        return b"" if node is None else node.election.leader()

    def place_copy(self, fetch: FetchObject) -> None:
        """Put a fetched object into the store, in place of other bytes under its name."""
        if self.store.get(fetch.name, (b"", 0))[0] != fetch.digest:
            self.store[fetch.name] = (fetch.digest, fetch.size)
            self.kept.pop(fetch.name, None)
        if fetch.kept_encoding != NOT_KEPT:
            self.kept[fetch.name] = 1

    def stick_disk(self, until_s: float) -> None:
        """Let no durable write end before that true time, as a worn SD card does; it may be stuck longer."""
        self.disk_stuck_until = max(until_s, self.disk_stuck_until)

    def set_lying_disk(self, is_lying: bool) -> None:
        """Let the disk acknowledge syncs that a loss of power will undo, or end that."""
        if is_lying:
            self.disk.is_lying = True
        else:
            self.disk.tell_the_truth()

    def take_port_outside(self) -> None:
        """Take the next port of this host's translator: others hear it from there."""
        self.outside = (f"11{self.address[0][2:]}", self.outside[1] + 1)

    def machine(self) -> str:
        """Return the name of its machine, which other hosts may share."""
        return self.spec.machine or self.spec.name

    def boot(self) -> Node:
        """Make a new node from what is on disk, as the daemon does at a start."""
        self.epoch += 1
        self.is_renewing = False
        incarnation = _stored_incarnation(self.disk) + 1
        self.disk.write(Persist("node", b"incarnation", pack(incarnation), True))
        if self.settings.quorum == STRICT and self.index == 0 and self.epoch == 1:
            row = founding_row(self.node_id, Rng(f"{self.seed}:founding"))
            self.disk.write(Persist(LEDGER_TABLE, LEDGER_KEY, row, True))
        self.disk.sync()
        rows = self.disk.load()
        spec = self.spec
        settings = self.settings
        facts: dict[str, object] = {
            "python": spec.python,
            "speed": spec.speed,
            "fitness": spec.fitness,
            "tags": list(spec.tags),
            "host": self.machine().encode(),
            "instance": identity(self.seed, spec.name, self.epoch)[:8],
        }
        if self.is_moved:
            facts["moved"] = True
        config = NodeConfig(
            node_id=self.node_id,
            name=spec.name,
            addresses=[self.address],
            incarnation=incarnation,
            cores=spec.cores,
            memory_bytes=spec.memory_bytes,
            facts=facts,
            resources=resources_of(spec.resources, f"resources of {spec.name}"),
            is_amnesiac=self.disk.is_damaged,
            quorum=settings.quorum,
            gossip=settings.gossip,
            election=settings.election,
            strict=settings.strict,
            scheduler=settings.scheduler,
            exec=settings.exec,
            wall_offset_s=self.wall_offset_s,
            interner=self._interner,
        )
        self.disk.is_damaged = False
        self._forget_run()
        kept: dict[ObjectName, tuple[bytes, int]] = {}
        for name in self.kept:
            held = self.store.get(name)
            if held is not None:
                kept[name] = held
        self.store = kept
        make_driver = self.make_driver
        if make_driver is None:
            node = Node(config, rows, Rng(f"{self.seed}:{spec.name}:{self.epoch}"))
        else:
            # Only the driver has state, and a long trace would spend its time on building unused cores.
            custom = self._custom
            if custom is None:
                custom = self._custom = CustomNode(config)
            custom.driver = make_driver()
            node = custom
        self.node = node
        return node

    def public_entry(self) -> MemberEntry:
        """Return the entry that other nodes hold of the running node, once they have heard of it."""
        own = None if self.node is None else self.node.gossip.entry(self.node_id)
        assert own is not None, f"host {self.index} is down"
        interner = self._interner
        return MemberEntry(own.description, True) if interner is None else interner.entry(own.description)

    def end(self, fate: str, has_power: bool, rng: Rng) -> None:
        """Let the node end; see `Disk.end`. With a destroyed disk its identity is gone too."""
        self.node = None
        self.is_dark = not has_power
        self.disk.end(fate, has_power, rng)
        self._forget_run()
        if fate == "destroyed":
            self.renew()
            self.store = {}
            self.kept = {}

    def renew(self) -> None:
        """Take a new identity, and keep everything else."""
        self.generation += 1
        self.node_id = identity(self.seed, self.spec.name, self.generation)
        self.is_moved = False

    def become(self, other: Host) -> None:
        """Take the identity and a copy of the disk of another host, as a cloned card does."""
        assert self.node is None, f"host {self.index} runs"
        self.node_id = other.node_id
        self.disk = other.disk.copy()
        self.is_moved = True

    def is_held(self, true_s: float) -> bool:
        """Return whether a write hangs. The node is then silent, as a daemon that is out of service."""
        return self.barrier.is_closed and true_s - self.blocked_at >= HANG_S

    def sync_ends_at(self, true_s: float) -> float:
        """Return the true time at which a sync ends that begins now."""
        least_s, most_s = self.slow_sync_s
        sync_s = self._sync_rng.uniform(least_s, most_s) if most_s else self.settings.sync_s
        return max(true_s + sync_s, self.disk_stuck_until)

    def commit_ends_at(self, true_s: float) -> float:
        """Return the same for the row that has closed the barrier; the rows behind it share a slow sync."""
        if self._grouped:
            self._grouped -= 1
            return max(true_s + self.settings.sync_s, self.disk_stuck_until)
        ends_at = self.sync_ends_at(true_s)
        if self.slow_sync_s[1]:
            rows = [one for one in self.barrier.waiting if isinstance(one, Persist) and one.durable]
            self._grouped = len(rows) - 1
            self.slow_until = ends_at
        return ends_at

    def now(self, true_s: float) -> float:
        """Return what the host's clock shows."""
        return self.clock.read(true_s)

    def _forget_run(self) -> None:
        self.barrier = Barrier()
        self._grouped = 0
        self.is_asleep = False
        self.is_halted = False
        self.stalled_until = 0.0
        self.has_turn = False
        self.backlog = []
        self.links = {}
        self.stuck = {}
        self.failed_dials = {}
        self.fetches = 0
        self.fetch_queue = []
        self.givers = {}
        self.executors = {}
        self.frozen_at = NEVER
        self.deadline = NEVER


def identity(seed: str, name: str, generation: int) -> NodeId:
    """Return the node id of a host; a new disk has a new one."""
    text = f"{seed}:{name}" if generation == 0 else f"{seed}:{name}:{generation}"
    return blake2b(text.encode(), digest_size=16).digest()


def _stored_incarnation(disk: Disk) -> int:
    value = disk.row("node", b"incarnation")
    return 0 if value is None else Body([unpack_untrusted(value)]).take_int()
