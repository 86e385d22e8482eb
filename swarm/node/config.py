"""Everything a node is told when it is made."""

from __future__ import annotations

from dataclasses import dataclass, field

from swarm.core.errors import ConfigError
from swarm.core.ids import NODE_ID_SIZE, Address
from swarm.core.quorums import AVAILABLE, QUORUMS, STRICT
from swarm.core.resources import Resources
from swarm.election.config import ElectionConfig
from swarm.election.voters.config import StrictConfig
from swarm.exec.worker.config import ExecConfig
from swarm.gossip.config import GossipConfig
from swarm.gossip.table.interning import Interner
from swarm.scheduler.config import SchedulerConfig


@dataclass(frozen=True, kw_only=True)
class NodeConfig:
    """Identity, capacity and settings of one node.

    Attributes:
        node_id: 16 bytes, see `swarm.core.ids`.
        name: what people call it; also the tag ``node=<name>``.
        addresses: where others reach it, best first; may change (`Node.set_addresses`).
        incarnation: higher than that of any earlier start.
        cores: that tasks may occupy together, >= 0.
        memory_bytes: that tasks may ask for together, 0 for no bound.
        resources: that tasks may hold, each unit one at a time.
        facts: what the mesh is told about it (python, arch, platform, speed, tags, host, fitness …); cores,
            memory and resources are added.
        is_amnesiac: rows of the journal are lost, so that this node may have promised what it does not know.
        quorum: of the mesh, one of `QUORUMS`.
        gossip, election, scheduler, exec: settings of the cores.
        strict: settings of the election in a strict mesh, besides `election`.
        wall_offset_s: Unix time less the node's time, to date what people read; 0 where there is none.
        interner: for many nodes in one process, which then hold equal things once; None in a daemon.
    """

    node_id: bytes
    name: str
    addresses: list[Address]
    incarnation: int
    cores: float
    memory_bytes: int
    facts: dict[str, object]
    resources: Resources = ()
    is_amnesiac: bool = False
    quorum: str = AVAILABLE
    gossip: GossipConfig = field(default_factory=GossipConfig)
    election: ElectionConfig = field(default_factory=ElectionConfig)
    strict: StrictConfig = field(default_factory=StrictConfig)
    scheduler: SchedulerConfig = field(default_factory=SchedulerConfig)
    exec: ExecConfig = field(default_factory=ExecConfig)
    wall_offset_s: float = 0.0
    interner: Interner | None = None

    def __post_init__(self) -> None:
        if len(self.node_id) != NODE_ID_SIZE:
            raise ConfigError(f"a node id has {NODE_ID_SIZE} bytes, not {len(self.node_id)}")
        if self.quorum not in QUORUMS:
            raise ConfigError(f"quorum is {self.quorum!r}, it must be {AVAILABLE} or {STRICT}")
        if self.cores < 0 or self.memory_bytes < 0:
            raise ConfigError(f"cores and memory are at least 0, not {self.cores} and {self.memory_bytes}")
        if not self.name:
            raise ConfigError("a node needs a name")
