"""A simulated mesh and everything that a scenario can do to it.

The nodes are the daemon's own (`swarm.node.Node`); `sims.mesh.loop` drives them, `sims.mesh.carrier` carries
what they say, `sims.network` decides what arrives when. Everything random is decided by the seed.
"""

from __future__ import annotations

from typing import final

from sims.mesh import trace as kinds
from sims.mesh.disk import DESTROYED, DISK_FATES, KEEP
from sims.mesh.executors import outcome, spoilt
from sims.mesh.formation import Formation
from sims.mesh.host import Host
from sims.mesh.loop import Loop
from sims.mesh.settings import HostSpec, NodeSettings
from sims.mesh.stream import Arrival
from sims.mesh.trace import Trace
from sims.network import Network, NetworkConfig
from swarm.core.errors import ConfigError
from swarm.core.ids import Address, NodeId, ObjectName
from swarm.core.rng import Rng
from swarm.exec.worker.pause import DRAINING, GOES_ON
from swarm.gossip.table.interning import Interner
from swarm.node import Node
from swarm.wire.executor_frames import CPU_SHARE, OUTPUT
from swarm.wire.messages import ENCODING_RAW

PORT = 7117


@final
class Cluster(Loop):
    """A mesh of simulated hosts, all of them down at first.

    Args:
        specs: the hosts, numbered from 0; names differ.
        seed: decides everything that is random.
        network: of as many hosts.
        trace: where events are folded in.
        settings: of all nodes.

    Raises:
        ConfigError: two hosts have one name.
    """

    def __init__(
        self, specs: list[HostSpec], seed: str, network: Network, trace: Trace, settings: NodeSettings
    ) -> None:
        super().__init__(network, trace, Rng(f"{seed}:faults"))
        self._next_session = 1
        self._next_host = len(specs)
        interner = Interner(settings.gossip) if settings.is_sharing else None
        names: dict[str, bool] = {}
        for index, spec in enumerate(specs):
            if spec.name in names:
                raise ConfigError(f"two hosts are called {spec.name!r}; give each a name of its own")
            names[spec.name] = True
            host = Host(index, address_of(index), spec, settings, seed, interner)
            self.hosts.append(host)
            if network.topology.is_nat[index]:
                host.take_port_outside()
            self._by_address[host.outside] = index
            self._by_id[host.node_id] = index

    # Life

    def start(self, index: int, seeds: list[int] | None = None) -> None:
        """Start the node of a host now; `seeds` are hosts whose addresses it is given."""
        self._launch(self._boot(index), [] if seeds is None else seeds, None)

    def start_formed(self, indexes: list[int], seeds: list[int] | None = None) -> None:
        """Start nodes that list each other from the beginning; they still have to elect a leader."""
        hosts = [self._boot(index) for index in indexes]
        formation = Formation(hosts, self._rng)
        for host in hosts:
            self._launch(host, [] if seeds is None else seeds, formation)

    def _boot(self, index: int) -> Host:
        host = self.hosts[index]
        assert host.node is None, f"host {index} runs already"
        now = self.engine.now
        host.is_dark = False
        host.boot()
        self._by_id[host.node_id] = index
        self.trace.add(now, kinds.STARTED, index, -1, host.node_id)
        for observer in self.observers:
            observer.on_boot(host, now)
        return host

    def _launch(self, host: Host, seeds: list[int], formation: Formation | None) -> None:
        node, index, now = host.node, host.index, self.engine.now
        assert node is not None, f"host {index} has booted"
        local = host.now(now)
        node.start([self.hosts[seed].address for seed in seeds], local)
        if formation is not None and host.make_driver is None:
            formation.admit(host.node_id, node, local)
        for name in host.kept:
            held = host.store.get(name)
            if held is not None:
                node.on_object_put(name, held[0], held[1], ENCODING_RAW, local)
        self.engine.schedule(now + host.settings.flush_s, kinds.FLUSH, index, host.epoch, None)
        self._pump(host)
        if host.settings.start_s > 0:
            self.stall(host, now + host.settings.start_s)

    def kill(self, index: int, power: bool = False, disk: str = KEEP) -> None:
        """Kill a node's process: rows not synced yet are lost, its streams break, its port refuses.

        Args:
            index: which host.
            power: the whole host goes dark instead: nobody is told, and nothing there answers any more.
            disk: one of `DISK_FATES`; a destroyed disk takes the node's identity with it.
        """
        assert disk in DISK_FATES, f"no such fate of a disk: {disk!r}"
        host = self.hosts[index]
        if host.node is None:
            host.is_dark = host.is_dark or power
            host.is_renewing = False
            if disk == DESTROYED:
                host.end(disk, not host.is_dark, self._rng)
            return
        self._end_node(host, "power" if power else "kill", disk, self._rng)

    def leave(self, index: int, is_for_good: bool = False) -> None:
        """Let a node say goodbye, draining first when it is for good; it stops by itself shortly after."""
        host = self.hosts[index]
        assert host.node is not None, f"host {index} is down"
        if is_for_good:
            host.node.hold_back(DRAINING, GOES_ON, host.now(self.engine.now))
        host.node.leave(host.now(self.engine.now))
        self._pump(host)

    def move(self, index: int) -> None:
        """Give a host another address; its streams break, and its node tells the others."""
        host = self.hosts[index]
        del self._by_address[host.outside]
        host.address = host.outside = address_of(self._next_host)
        if self.network.topology.is_nat[index]:
            host.take_port_outside()
        self._next_host += 1
        self._by_address[host.outside] = index
        now = self.engine.now
        for other in list(host.links):
            self._break_link(host, self.hosts[other], now)
        if host.node is not None:
            host.node.set_addresses([host.address], host.now(now))
            self._pump(host)

    def hold_back(self, index: int, reason: str, frozen_s: float) -> None:
        """Let a running node's owner hold it back, or let it compute again (""); see `Node.hold_back`."""
        host = self.hosts[index]
        assert host.node is not None, f"host {index} is down"
        host.node.hold_back(reason, frozen_s, host.now(self.engine.now))
        self._pump(host)

    def describe(self, index: int, facts: dict[str, object]) -> None:
        """Let a running node tell everybody what changed about itself, None for what is no more."""
        host = self.hosts[index]
        assert host.node is not None, f"host {index} is down"
        host.node.update_facts(facts, host.now(self.engine.now))
        self._pump(host)

    def shut_out(self, index: int, removed: list[NodeId]) -> None:
        """Tell a running node which devices its keyring holds for removed."""
        host = self.hosts[index]
        assert host.node is not None, f"host {index} is down"
        host.node.shut_out(removed, host.now(self.engine.now))
        self._pump(host)

    def clone(self, source: int, target: int) -> None:
        """Start host `target`, which is down, with a copy of the identity and disk of `source`."""
        other = self.hosts[target]
        other.become(self.hosts[source])
        self._clones[other.node_id] = [source, target]
        self.start(target, [source])
        self._by_id[other.node_id] = source

    def end_clone(self, target: int) -> None:
        """Take a clone away: its host goes dark, and with its next start it is a new node with a new disk.

        It may have noticed before what it is, and have become a node of its own.
        """
        host = self.hosts[target]
        twins = self._clones.pop(host.node_id, None)
        if twins is not None:
            self._by_id[host.node_id] = twins[0]
        self.kill(target, power=True, disk=DESTROYED)

    # Processes, clocks, disks

    def pause(self, index: int, seconds: float) -> None:
        """Let a node's process stand still (SIGSTOP): its clock goes on, its datagrams wait in the socket."""
        self._note_fault(index, "pause")
        self.stall(self.hosts[index], self.engine.now + seconds)
        self._halt(self.engine.now, self.hosts[index])

    def suspend(self, index: int, seconds: float, counts: bool = True) -> None:
        """Let a host sleep: datagrams to it are lost, its tasks stand still.

        Args:
            index: which host.
            seconds: how long, > 0.
            counts: whether its clock counts the sleep, as CLOCK_BOOTTIME does.
        """
        self._note_fault(index, "suspend")
        host = self.hosts[index]
        now = self.engine.now
        wakes_s = max(now, host.stalled_until) if host.is_asleep else now
        for executor in host.executors.values():
            if executor.queue:
                executor.slept_s += max(0.0, now + seconds - wakes_s)
        host.is_asleep = True
        self._has_doubt = True
        if not counts:
            host.clock.stop(now, now + seconds)
        self.stall(host, now + seconds)
        self._halt(now, host)

    def set_pace(self, index: int, input_s: float) -> None:
        """Let every input keep a node's process busy for so long; 0 for a node of ordinary speed."""
        assert input_s >= 0, "an input takes no negative time"
        self.hosts[index].input_s = input_s

    def set_slowness(self, index: int, factor: float) -> None:
        """Let the tasks that begin on a host from now on take `factor` > 0 times as long."""
        assert factor > 0, "a task takes some time"
        self.hosts[index].slowness = factor

    def set_drift(self, index: int, drift_ppm: float) -> None:
        """Let a host's clock run faster than true time by so many parts per million."""
        host = self.hosts[index]
        host.clock.set_drift(drift_ppm, self.engine.now)
        self._replan(host)

    def jump_clock(self, index: int, seconds: float) -> None:
        """Let a host's clock jump forward."""
        self._note_fault(index, "jump")
        host = self.hosts[index]
        host.clock.jump(seconds, self.engine.now)
        self._replan(host)

    def flip_bit(self, index: int) -> str:
        """Damage a row on a host's disk, noticed at its next start; return the row's table, "" for none."""
        self._note_fault(index, "bit")
        return self.hosts[index].disk.flip_bit(self._rng)

    def flip_block_bit(self, index: int, name: ObjectName, chunk: int) -> None:
        """Damage one chunk of a block in a host's store; its node notices when it reads the block."""
        self._note_fault(index, "bit")
        store = self.hosts[index].store
        digest, size = store[name]
        store[name] = (self.damage.with_bad_chunks(digest, self.damage.bad_chunks(digest) | 1 << chunk), size)

    def scrub(self, index: int) -> None:
        """Let a node read all its blocks, if it runs."""
        host = self.hosts[index]
        node = host.node
        if node is not None:
            for name, (digest, size) in list(host.store.items()):
                known = node.exec.find_object(name)
                if known is not None and known.digest != digest and self.damage.bad_chunks(digest):
                    node.on_object_damaged(name, digest, size, host.now(self.engine.now))
                    self._pump(host)

    def send_from_executor(self, index: int, executor: int, frames: list[list[object]]) -> None:
        """Give a running node frames of one of its executors."""
        host = self.hosts[index]
        assert host.node is not None, f"host {index} is down"
        host.node.receive_executor_frames(executor, frames, host.now(self.engine.now))
        self._pump(host)

    def end_task(self, index: int, number: int, has_failed: bool) -> None:
        """End the task that an executor of a running node is in, before its time."""
        host, now = self.hosts[index], self.engine.now
        executor = host.executors[number]
        task = executor.queue.pop(0)
        self._see_task(host, task, executor.begun_s, now, "failed" if has_failed else "done")
        frame = spoilt(task) if has_failed else outcome(task, now - executor.begun_s)[0]
        if executor.queue:
            self._begin_task(host, number, executor, now)
        self.send_from_executor(index, number, executor.behind_held([frame]))

    def print_line(self, index: int, line: bytes) -> int:
        """Let the tasks that run on a host print a line; return how many they are."""
        host, count = self.hosts[index], 0
        for number, executor in host.executors.items():
            if host.node is not None and executor.queue:
                frame: list[object] = [OUTPUT, executor.queue[0].handle, 1, line]
                host.node.receive_executor_frames(
                    number, executor.behind_held([frame]), host.now(self.engine.now)
                )
                count += 1
        self._pump(host)
        return count

    def tell_cpu_shares(self, index: int, after_s: float) -> None:
        """Let the tasks that have run on a host for so long tell that they compute, at its slowness."""
        host, now = self.hosts[index], self.engine.now
        for number, executor in list(host.executors.items()):
            if host.node is not None and executor.queue and now >= executor.begun_s + after_s:
                share = min(1.0 / host.slowness, 1.0)
                frame: list[object] = [CPU_SHARE, executor.queue[0].handle, share, now - executor.begun_s]
                host.node.receive_executor_frames(number, executor.behind_held([frame]), host.now(now))
                self._pump(host)

    def cut_links(self) -> None:
        """Let streams break at once that the network does not carry any more."""
        now = self.engine.now
        for host in self.hosts:
            if host.node is not None:
                for other in list(host.links):
                    if not self.network.carries(host.index, other):
                        self._break_link(host, self.hosts[other], now)

    # Clients

    def attach(self, index: int) -> int:
        """Attach a client to a node; return its session. Its frames gather in `client_frames`."""
        host = self.hosts[index]
        assert host.node is not None, f"host {index} is down"
        session = self._next_session
        self._next_session += 1
        self.client_frames[(index, session)] = []
        host.node.on_client_opened(session, "client", host.now(self.engine.now))
        self._pump(host)
        return session

    def detach(self, index: int, session: int) -> None:
        """Close a client's session."""
        self.client_frames.pop((index, session), None)
        host = self.hosts[index]
        if host.node is not None:
            host.node.on_client_closed(session, host.now(self.engine.now))
            self._pump(host)

    def send_from_client(self, index: int, session: int, payload: bytes) -> None:
        """Give a frame of a client to the node it is attached to."""
        host = self.hosts[index]
        assert host.node is not None, f"host {index} is down"
        arrival = Arrival(host.epoch, session, payload)
        self.engine.schedule(self.engine.now, kinds.CLIENT, index, arrival, None)

    def take_client_frames(self, index: int, session: int) -> list[bytes]:
        """Return and clear the frames that a client was sent."""
        frames = self.client_frames[(index, session)]
        self.client_frames[(index, session)] = []
        return frames

    def put(self, index: int, name: ObjectName, digest: bytes, size: int) -> None:
        """Let a client put an object into the store of a running node."""
        host = self.hosts[index]
        assert host.node is not None, f"host {index} is down"
        host.store[name] = (digest, size)
        host.kept[name] = 1
        host.node.on_object_put(name, digest, size, ENCODING_RAW, host.now(self.engine.now))
        self._pump(host)

    def adopt(self, index: int, name: ObjectName, digest: bytes, size: int) -> None:
        """Let a running node give a cached result to a job."""
        host = self.hosts[index]
        assert host.node is not None, f"host {index} is down"
        host.store[name] = (digest, size)
        host.node.on_object_adopted(name, digest, size, ENCODING_RAW, host.now(self.engine.now))
        self._pump(host)

    # Looking

    def running(self) -> list[Node]:
        """Return the nodes that run, by host number."""
        return [host.node for host in self.hosts if host.node is not None]

    def leaders(self) -> list[int]:
        """Return the hosts whose nodes believe that they lead."""
        return [host.index for host in self.hosts if host.is_leader()]

    def is_converged(self) -> bool:
        """Return whether all running nodes list exactly each other and follow one leader that runs."""
        expected = sorted([host.node_id for host in self.hosts if host.node is not None])
        leader = b""
        for node in self.running():
            followed = node.election.leader()
            if not followed or (leader and followed != leader) or node.gossip.alive_ids() != expected:
                return False
            leader = followed
        return leader in expected

    def wait_converged(self, limit_s: float, step_s: float = 0.1) -> float:
        """Run until :meth:`is_converged`, asked every `step_s`; return the seconds it took, -1 for never."""
        begin = self.engine.now
        while self.engine.now - begin < limit_s:
            if self.is_converged():
                return self.engine.now - begin
            self.run_until(self.engine.now + step_s)
        return self.engine.now - begin if self.is_converged() else -1.0

    # Inside

    def _replan(self, host: Host) -> None:
        host.deadline = float("inf")
        if host.node is not None:
            self._plan_deadline(host)

    def _note_fault(self, index: int, what: str) -> None:
        self.trace.add(self.engine.now, kinds.FAULT, index, -1, what.encode())


def simple_cluster(
    count: int,
    seed: str,
    config: NetworkConfig | None = None,
    cores: float = 1.0,
    trace: Trace | None = None,
    settings: NodeSettings | None = None,
) -> Cluster:
    """Return a mesh of `count` equal hosts on one network, named n0, n1 and so on."""
    specs = [HostSpec(name=f"n{index}", cores=cores) for index in range(count)]
    network = Network(NetworkConfig() if config is None else config, count, Rng(f"{seed}:network"))
    return Cluster(
        specs,
        seed,
        network,
        Trace() if trace is None else trace,
        NodeSettings() if settings is None else settings,
    )


def address_of(number: int) -> Address:
    """Return the address of the host of a number, or of the number of a move."""
    return (f"10.{number // 62500}.{number // 250 % 250}.{number % 250 + 1}", PORT)
