"""Whole nodes beside their keyrings: a device is removed while members are off or cut off, and work goes on.

The nodes are those of `sims.cluster`, and the keyrings those of `sims.keys.mesh`. Between two steps of the
cluster, this does what a daemon does. Two hosts reach each other while any key is open on both, which is more
than real ones do. Run as a script, it takes a range of seeds.

Invariants, for each member from the moment at which it knows of the removal:
    K4. It sends the device no message and pushes it no object, neither directly nor through a relay.
    K5. The device fetches from it no object of a later job.
    K6. It does not list the device as present.
    K7. Its jobs end without the device.
"""

from __future__ import annotations

import itertools
import sys
from typing import Final, final

from sims.client import SimulatedClient, simulated_task
from sims.cluster import Cluster, simple_cluster
from sims.keys.mesh import Host, KeyringMesh
from sims.mesh import host as simulated
from sims.mesh.observer import Observer
from swarm.core.effects import Effect, ForwardObject, PushObject, SendMessage
from swarm.core.ids import Address, JobId, NodeId, ObjectName
from swarm.core.rng import Rng
from swarm.wire.codec import unpack_frame_untrusted
from swarm.wire.job_part import JobPart
from swarm.wire.messages import RELAY

STEP_S: Final = 0.5
JOB_LIMIT_S: Final = 300.0
_OBJECT_BYTES: Final = 300_000
"""Too many to travel inside a message."""
_WIDTH: Final = 4


@final
class NodeMesh(KeyringMesh):
    """Hosts that each have a node and a keyring. Host 0 is the owner's, and stays on.

    Attributes:
        clients: of the jobs, each with the hosts that knew of the removal when it was submitted.
    """

    def __init__(self, count: int, seed: str) -> None:
        self.cluster: Final[Cluster] = simple_cluster(count, seed)
        self.clients: Final[dict[JobId, tuple[SimulatedClient, list[int]]]] = {}
        self._told: Final[dict[int, list[NodeId]]] = {}
        self._blocked: set[tuple[int, int]] = set()
        self.cluster.observers.append(_Checker(self))
        self.cluster.start_formed(list(range(count)))
        super().__init__(count, seed, step_s=STEP_S)

    def identity_of(self, number: int) -> tuple[NodeId, Address]:
        """Return the id and the address that the cluster has given a host."""
        host = self.cluster.hosts[number]
        return host.node_id, host.address

    def switch(self, host: Host, is_on: bool) -> None:
        """Cut the power of a host, or let it start again from its disk."""
        if is_on and host.is_asleep:
            host.start()
            self.cluster.start(host.number, [0])
        elif not is_on:
            self.cluster.kill(host.number, power=True)
            self._told.pop(host.number, None)
        host.is_asleep = not is_on
        self.apply_keys()

    def submit(self) -> None:
        """Submit on host 0 a job whose tasks pass large objects to each other."""
        name = f"job{len(self.clients)}"
        tasks = [simulated_task("first", 1.0, [_OBJECT_BYTES], []) for _ in range(_WIDTH)]
        for _ in range(3):
            layer = [number for task in range(len(tasks) - _WIDTH, len(tasks)) for number in (task, 0)]
            tasks += [simulated_task("next", 1.5, [_OBJECT_BYTES], layer, True) for _ in range(_WIDTH)]
        client = SimulatedClient(self.cluster, name, JobPart(0, {"name": name}, tasks), 0)
        self.clients[client.job] = (
            client,
            [host.number for host in self.hosts if host.ring.devices.removed()],
        )

    def run(self, seconds: float) -> None:
        """Let time pass."""
        until = self.now + seconds
        while self.now < until:
            self.apply_keys()
            for client, _ in self.clients.values():
                client.poll()
            self.now += self.step_s
            self.cluster.run_until(self.cluster.engine.now + self.step_s)
            for host in self.hosts:
                self._step(host)
        self.apply_keys()

    def _step(self, host: Host) -> None:
        node = self.cluster.hosts[host.number].node
        if node is None:
            return
        for node_id in self._told.get(host.number, []):
            assert node_id not in node.gossip.alive_ids(), f"K6: host {host.number} lists a removed device"
        for other in self.hosts:
            if not other.is_asleep and other.side == host.side and other.seals() in host.returning():
                host.ring.on_hint(other.node_id[:8], other.address, other.seals(), self.now)
        members = [member for member in node.gossip.members() if member.node_id != host.node_id]
        host.ring.on_members(members, self.now, self.now)
        host.ring.handle_deadline(self.now)
        host.perform()

    def tell_node(self, host: Host, removed: list[NodeId]) -> None:
        """Give a host's node the removed devices."""
        self.cluster.shut_out(host.number, removed)

    def tell_server(self, host: Host, removed: list[NodeId]) -> None:
        """Let a host serve objects as its keyring says."""
        refused = [node_id for node_id in removed if not host.ring.may_serve(node_id, host.seals(), False)]
        self.cluster.hosts[host.number].refused = set(refused)

    def apply_keys(self) -> None:
        """Let the nodes and the network follow what the keyrings know now."""
        for host in [host for host in self.hosts if not host.is_asleep]:
            if (removed := host.ring.devices.removed()) != self._told.get(host.number, []):
                self._told[host.number] = removed
                self.tell_node(host, removed)
                self.tell_server(host, removed)
        blocked = {
            (host.number, other.number)
            for host, other in itertools.permutations(self.hosts, 2)
            if host.side != other.side or {*host.opens()}.isdisjoint(other.opens())
        }
        for pair in sorted(blocked ^ self._blocked):
            change = self.cluster.network.block if pair in blocked else self.cluster.network.unblock
            change(*pair)
        if blocked != self._blocked:
            self.cluster.cut_links()
        self._blocked = blocked


@final
class _Checker(Observer):
    """Checks K4 and K5."""

    def __init__(self, mesh: NodeMesh) -> None:
        self._mesh: Final = mesh

    def on_effects(self, host: simulated.Host, effects: list[Effect], now: float) -> None:
        if not self._mesh.cluster.engine.now:  # the keyrings are yet to be made
            return
        removed = self._mesh.hosts[host.index].ring.devices.removed()
        for effect in effects if removed else []:
            receivers: list[object] = (
                [effect.target] if isinstance(effect, (PushObject, ForwardObject)) else []
            )
            if isinstance(effect, SendMessage):
                frame = unpack_frame_untrusted(effect.payload)
                receivers = [effect.peer, frame.body[0]] if frame.kind == RELAY else [effect.peer]
            is_for_removed = any([receiver in removed for receiver in receivers])
            assert not is_for_removed, f"K4: at {now:.1f} s host {host.index} sends to a removed device"

    def on_copied(
        self, host: simulated.Host, name: ObjectName, failed: list[NodeId], is_here: bool, now: float
    ) -> None:
        if is_here and host.node_id in self._mesh.removed and host.givers:
            giver = next(reversed(host.givers))
            knowing = self._mesh.clients[name[0]][1]
            is_from_giver = name in self._mesh.cluster.hosts[giver].store and name not in host.store
            assert not (is_from_giver and giver in knowing), (
                f"K5: at {now:.1f} s host {giver} gives an object"
            )


def run_trial(seed: int) -> NodeMesh:
    """Run the trial of a seed, and return its mesh.

    Raises:
        AssertionError: an invariant is broken; the message begins with its name.
    """
    rng = Rng(f"removed node:{seed}")
    mesh = NodeMesh(3 + rng.below(2), str(seed))
    others = mesh.hosts[1:]
    mesh.run(3.0)
    if rng.below(2):
        mesh.submit()
    for host in others:
        mesh.switch(host, rng.below(3) > 0)
        host.side = rng.below(3) // 2
    mesh.run(rng.choose([0.5, 3.0, 10.0]))
    mesh.rotate(0, rng.choose(others).number)
    mesh.run(rng.choose([0.0, 1.0, 12.0]))
    for host in others:
        host.side = rng.below(3) % 2 if host.is_asleep else host.side
        mesh.switch(host, True)
    mesh.run(rng.choose([0.0, 5.0]))
    rival = rng.choose(others)
    if not rng.below(4) and rival.ring.is_settled:
        mesh.rotate(rival.number)
    mesh.submit()
    mesh.run(rng.choose([0.0, 2.0]))
    for host in others:
        host.side = 0
    mesh.run(rng.choose([1.0, 6.0]))
    mesh.submit()
    give_up = mesh.now + JOB_LIMIT_S
    while not all([client.is_final() for client, _ in mesh.clients.values()]) and mesh.now < give_up:
        mesh.run(1.0)
    states = [client.state for client, _ in mesh.clients.values()]
    assert set(states) == {"done"}, f"K7: the jobs are {states}"
    return mesh


def failures(seeds: range) -> dict[int, str]:
    """Return what each trial that fails says, by its seed."""
    found = {}
    for seed in seeds:
        try:
            run_trial(seed)
        except AssertionError as error:
            found[seed] = str(error)
    return found


if __name__ == "__main__":
    tried = range(*map(int, sys.argv[1:]))
    failed = failures(tried)
    sys.stdout.writelines([f"seed {seed}: {text}\n" for seed, text in failed.items()])
    sys.stdout.write(f"{len(failed)} of {len(tried)} seeds fail\n")
    sys.exit(bool(failed))
