"""Ten quiet minutes of whole nodes: one leader soon, the same one all along, little traffic (L1, L4, L5).

Trials judge these after a minute of faults, by wider bounds (docs/internals/simulation-testing.md).
"""

from __future__ import annotations

import pytest

from sims.cluster import Cluster, simple_cluster
from sims.network import NetworkConfig
from swarm.version import is_compiled

SEEDS = 2 if is_compiled() else 1
QUIET_S = 600.0
SETTLING_S = 60.0
LEADER_LIMIT_S = 10.0
LINKS = ("whole", "leader unheard", "leader deaf", "bridge")


def blocked(cluster: Cluster, links: str) -> list[tuple[int, int]]:
    """Return the ways that carry nothing, as (from, to)."""
    leader = cluster.leaders()[0]
    first, _, *others = [host.index for host in cluster.hosts if host.index != leader]
    if links == "leader unheard":
        return [(leader, first)]
    if links == "leader deaf":
        return [(first, leader)]
    if links == "bridge":
        ways = [(one, other) for one in (leader, first) for other in others]
        return ways + [(other, one) for one, other in ways]
    return []


def sent_bytes(cluster: Cluster) -> int:
    return sum(cluster.network.sent_bytes) + sum(cluster.network.stream_bytes)


def ballots(cluster: Cluster) -> set[tuple[int, bytes]]:
    return {node.election.ballot() for node in cluster.running()}


def wait_for_leader(cluster: Cluster) -> None:
    """L1: within ten seconds everybody knows one leader, which runs."""
    limit_s = cluster.engine.now + LEADER_LIMIT_S
    while cluster.engine.now < limit_s:
        cluster.run_until(cluster.engine.now + 0.1)
        running = [host for host in cluster.hosts if host.node is not None]
        said = {host.node.election.leader() for host in running if host.node is not None}
        if len(said) == 1 and said <= {host.node_id for host in running}:
            return
    pytest.fail(f"L1: no one leader known to all after {LEADER_LIMIT_S:g} s: {cluster.leaders()}")


@pytest.mark.parametrize("seed", range(SEEDS))
@pytest.mark.parametrize(
    ("count", "links", "loss", "bytes_per_node_s"),
    [
        (20, "whole", 0.0, 400),
        (5, "whole", 0.0, 600),
        (5, "leader unheard", 0.0, 900),
        (5, "leader deaf", 0.0, 900),
        (5, "bridge", 0.0, 1200),
        (5, "whole", 0.2, 1100),
        (5, "leader unheard", 0.2, 1400),
        (5, "leader deaf", 0.2, 1400),
        (5, "bridge", 0.2, 2400),
    ],
)
def test_ten_quiet_minutes(count: int, links: str, loss: float, bytes_per_node_s: int, seed: int) -> None:
    cluster = simple_cluster(count, f"quiet:{seed}", NetworkConfig(loss=loss))
    for index in range(count):
        cluster.start(index)
    wait_for_leader(cluster)
    for source, target in blocked(cluster, links):
        cluster.network.block(source, target)
    cluster.run_until(cluster.engine.now + SETTLING_S)

    led, sent = ballots(cluster), sent_bytes(cluster)
    assert len(led) == 1
    cluster.run_until(cluster.engine.now + QUIET_S)
    assert ballots(cluster) == led, "L4: the leader changed while nothing happened"
    rate = (sent_bytes(cluster) - sent) / QUIET_S / count
    assert rate <= bytes_per_node_s, f"L5: a node sends {rate:.0f} B/s while nothing happens"

    cluster.kill(cluster.leaders()[0], power=True)
    wait_for_leader(cluster)
