"""What simulated hosts are, and which settings their nodes run with."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from sims.mesh.config_checks import check_config
from swarm.core.errors import ConfigError
from swarm.core.quorums import AVAILABLE
from swarm.election.config import ElectionConfig
from swarm.election.voters.config import StrictConfig
from swarm.exec.worker.config import ExecConfig
from swarm.gossip.config import GossipConfig
from swarm.gossip.table.rumours import NAME_SIZE_MAX
from swarm.scheduler.config import SchedulerConfig

DRIFT_MAX_PPM: Final = 1e8
"""A hundred times as fast as true time; a run with more would hardly end."""
FLUSH_MIN_S: Final = 0.0001
"""Disks are flushed again and again; with much less a run would never end."""
NUMBER_MAX: Final = 1 << 62
"""Below it are the numbers that a node may tell others about itself."""


@dataclass(frozen=True, kw_only=True)
class HostSpec:
    """One simulated host.

    Attributes:
        name: what its node is called, 1 to 64 printable characters.
        cores: that tasks may occupy together, >= 0.
        memory_bytes: that tasks may ask for together, >= 0; 0 for no bound.
        speed: run times of tasks are divided by it, > 0; 1.0 is the machine that run times are stated for.
        fitness: how well it suits the council, >= 0.
        tags: of the node.
        resources: what its tasks may hold, as words such as ``gpu=1``.
        python: version told to the mesh.
        drift_ppm: how much faster than true time its clock runs, parts per million, above -500,000 and at
            most 1e8.
        machine: equal for hosts that are one machine, and so lose their disks together; "" for its own.
        lie_share: of the results of tasks with a quorum that it gets wrong, 0 to 1.
    """

    name: str
    cores: float = 1.0
    memory_bytes: int = 1 << 30
    speed: float = 1.0
    fitness: int = 100
    tags: tuple[str, ...] = ()
    resources: tuple[str, ...] = ()
    python: str = "3.11"
    drift_ppm: float = 0.0
    machine: str = ""
    lie_share: float = 0.0

    def __post_init__(self) -> None:
        if not 0 < len(self.name) <= 64:
            raise ConfigError(f"a host's name has 1 to 64 characters, not {len(self.name)}")
        if self.cores < 0 or self.memory_bytes < 0 or self.fitness < 0:
            raise ConfigError(
                "cores, memory_bytes and fitness are at least 0: "
                f"{self.cores}, {self.memory_bytes}, {self.fitness}"
            )
        if not self.speed > 0:
            raise ConfigError(f"speed must be > 0, not {self.speed}")
        for what, texts in (("name", [self.name]), ("python", [self.python]), ("tags", self.tags)):
            for text in texts:
                if len(text) > NAME_SIZE_MAX or not text.isprintable():
                    raise ConfigError(
                        f"{what} has {text[:80]!r}, it must be at most {NAME_SIZE_MAX} printable characters"
                    )
        for what in ("cores", "memory_bytes", "speed", "fitness"):
            if getattr(self, what) >= NUMBER_MAX:
                raise ConfigError(f"{what} is {getattr(self, what)}, it must be below {NUMBER_MAX}")
        if self.drift_ppm <= -500_000:
            raise ConfigError(f"drift_ppm must be above -500000, not {self.drift_ppm}")
        if self.drift_ppm > DRIFT_MAX_PPM:
            raise ConfigError(f"drift_ppm must be at most {DRIFT_MAX_PPM:g}, not {self.drift_ppm}")


@dataclass(frozen=True, kw_only=True)
class NodeSettings:
    """Settings of the cores of every node of a cluster, and of what its driver costs.

    Attributes:
        gossip, election, scheduler, exec, strict, quorum: as for a real node; host 0 founds a strict mesh.
        sync_s: seconds of a durable write, >= 0; two milliseconds is a good SD card.
        flush_s: seconds after which other writes are on disk, >= 0.0001.
        spawn_s: seconds of the start of an executor, >= 0.
        import_s: seconds at speed 1 that an executor imports before its first task, >= 0.
        copy_byte_s: processor seconds at speed 1 that each end of a copy spends on a byte, >= 0.
        turn_s: seconds for which a node gathers inputs before it takes its effects, as a busy daemon does;
            0 for effects after every input.
        start_s: seconds for which a process that starts is busy with itself before it takes an input, >= 0.
        handshake_s: seconds that each end of a new stream computes for its handshake at speed 1, >= 0.
        work_s: seconds at speed 1 for each task or completion that a step decodes, packs or adds to a graph,
            >= 0. A step that takes over 10 ms by this keeps the process busy for so long.
        is_sharing: equal things that nodes hold are one object; the run is the same without, and larger.
        socket_buffer_count: datagrams that wait for a process that stands still, >= 0; more are lost.
    """

    gossip: GossipConfig = field(default_factory=GossipConfig)
    election: ElectionConfig = field(default_factory=ElectionConfig)
    scheduler: SchedulerConfig = field(default_factory=SchedulerConfig)
    exec: ExecConfig = field(default_factory=ExecConfig)
    strict: StrictConfig = field(default_factory=StrictConfig)
    quorum: str = AVAILABLE
    sync_s: float = 0.002
    flush_s: float = 0.5
    spawn_s: float = 0.02
    import_s: float = 0.0
    copy_byte_s: float = 0.0
    turn_s: float = 0.0
    start_s: float = 0.0
    handshake_s: float = 0.005
    work_s: float = 0.000005
    socket_buffer_count: int = 256
    is_sharing: bool = True

    def __post_init__(self) -> None:
        for config in (self.gossip, self.election, self.scheduler, self.exec):
            check_config(config)
        waits = (self.sync_s, self.spawn_s, self.turn_s, self.start_s, self.handshake_s)
        if min(waits) < 0 or not self.flush_s >= FLUSH_MIN_S:
            raise ConfigError(
                "sync_s, spawn_s, turn_s, start_s and handshake_s are at least 0 and flush_s at least 0.0001"
                f": {', '.join([str(value) for value in waits])}, {self.flush_s}"
            )
        for name in ("work_s", "import_s", "copy_byte_s"):
            if not getattr(self, name) >= 0:
                raise ConfigError(f"{name} is at least 0, not {getattr(self, name)}")
        if self.socket_buffer_count < 0:
            raise ConfigError(f"socket_buffer_count is at least 0, not {self.socket_buffer_count}")
