"""A mesh that begins formed behaves like one whose nodes have joined."""

import pytest

from sims import Fault, HostGroup, Scenario, run, with_settings
from sims.cluster import simple_cluster
from sims.lab.statistics import mean_interval
from sims.mesh.settings import NodeSettings
from swarm.core.errors import SwarmError
from tests.audit import check_node


def test_shared_tables_choose_the_councils_that_whole_ones_do():
    digests = set()
    for is_sharing in (True, False):
        cluster = simple_cluster(40, "councils", settings=NodeSettings(is_sharing=is_sharing))
        cluster.start_formed(list(range(39)), [0])
        for _ in range(2):
            assert cluster.wait_converged(20) >= 0
            cluster.kill(cluster.leaders()[0])
        cluster.start(39)
        cluster.run_until(cluster.engine.now + cluster.hosts[0].settings.election.council_grace_s + 5)
        assert cluster.is_converged()
        fittest = sorted(host.node_id for host in cluster.hosts if host.node)[:5]
        for node in cluster.running():
            check_node(node)
            assert sorted(member for member, _ in node.roster.council()) == fittest
        digests.add(cluster.trace.digest())
    assert len(digests) == 1


def test_the_start_takes_as_many_inputs_per_node_at_any_size():
    small, large = (
        run(with_settings(Scenario(formed=True, seconds=2), {"mesh.nodes": nodes})) for nodes in (30, 240)
    )
    assert {sample.share for sample in large.samples} == {1.0}
    assert large.samples[-1].following == 1.0
    assert large.counts["inputs"] < 10 * small.counts["inputs"]


def test_a_node_that_restarts_without_multicast_remembers_members():
    hosts = (HostGroup(name="n", count=4, is_deaf=True),)
    away = Fault(at_s=3, kind="leave", targets="n1", for_s=3)
    last = run(Scenario(hosts=hosts, formed=True, seconds=12, faults=(away,))).samples[-1]
    assert (last.running, last.share, last.following) == (4, 1.0, 1.0)


def test_hosts_behind_nat_are_refused():
    with pytest.raises(SwarmError, match="NAT"):
        Scenario(hosts=(HostGroup(name="n", count=2, is_nat=True),), formed=True)


@pytest.mark.soak
@pytest.mark.timeout(1200)
def test_failures_are_detected_as_soon_as_after_a_real_start():
    failures = Fault(at_s=10, kind="power-off", targets="random", every_s=1.7, until_s=43)
    formed, joined = (
        [run(Scenario(nodes=200, formed=is_formed, seed=seed, faults=(failures,))) for seed in range(2)]
        for is_formed in (True, False)
    )
    for which in ("suspect", "first", "all"):
        one, other = (
            mean_interval([took_s for outcome in runs for took_s in outcome.detection_s(which)])
            for runs in (formed, joined)
        )
        print(f"{which}: formed {one}, joined {other}")
        assert one.runs == other.runs == 40
        assert max(one.low, other.low) <= min(one.high, other.high)
