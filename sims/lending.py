"""The inputs that a simulated client lends. It chooses their nodes as the real client does."""

from __future__ import annotations

from typing import Final, final

from sims.cluster import Cluster
from swarm.core.durability import Durability, Targets, borrowers
from swarm.core.ids import JobId
from swarm.node.members import view_of

ASK_S: Final = 1.0


@final
class Lender:
    """Uploads each input with its part, and again when the leader lacks it twice in a row.

    Args:
        durability: any but `REPLICATED`.
        inputs: task -> (part, digest, size).
        home: the host whose machine the client runs on, -1 for a machine without a node.

    Attributes:
        has_files, is_asleep: whether it can read its inputs; whether its own machine sleeps.
    """

    def __init__(self, durability: Durability, inputs: dict[int, tuple[int, bytes, int]], home: int) -> None:
        self.durability: Final = durability
        self.inputs: Final = inputs
        self.home = home
        self.has_files, self.is_asleep = True, False
        self._targets: Final = Targets()
        self._sent: Final[set[int]] = set()
        self._doubted: list[int] = []

    def is_away(self, cluster: Cluster) -> bool:
        """Return whether the client's machine sleeps or is off."""
        host = cluster.hosts[self.home]
        return self.is_asleep or (self.home >= 0 and (host.is_dark or host.is_asleep))

    def send_part(self, cluster: Cluster, job: JobId, number: int, attached: int) -> None:
        """Upload the inputs of a part, unless that was done."""
        if number not in self._sent:
            self._sent.add(number)
            for task in [task for task, row in self.inputs.items() if row[0] == number]:
                self._upload(cluster, job, task, attached)

    def take_answer(self, cluster: Cluster, job: JobId, lacking: list[int], attached: int) -> None:
        """Take which inputs the leader lacks."""
        for task in lacking:
            if task in self._doubted and self.has_files:
                self._upload(cluster, job, task, attached)
        self._doubted = [task for task in lacking if task not in self._doubted]

    def _upload(self, cluster: Cluster, job: JobId, task: int, attached: int) -> None:
        own, (_, digest, size) = cluster.hosts[attached], self.inputs[task]
        if own.node is None:
            return
        awake = {one.node_id: one for one in cluster.hosts if one.node is not None and not one.is_asleep}
        peers = {row[0]: row[4] for row in view_of(own.node.gossip.members(), own.node_id).peers}
        cores = {node: count for node in awake if isinstance(count := peers.get(node), float)}
        machine = cluster.hosts[self.home].machine() if self.home >= 0 else ""
        local = [node for node, host in awake.items() if host.machine() == machine]
        able = borrowers(self.durability, cores, local, own.node_id)
        target = awake.get(self._targets.choose(able, own.node_id, size, cluster.engine.now), own)
        for host in [target, own] if own.node_id in local and target is not own else [target]:
            if host.node is not None:
                cluster.put(host.index, (job, task, 0), digest, size)
                if self.durability is Durability.SESSION:
                    host.kept.pop((job, task, 0), None)
