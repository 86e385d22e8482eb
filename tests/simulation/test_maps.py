"""`swarm map` from a laptop that is a node, beside other machines on one channel. All times are simulated."""

import pytest

from sims.client import Rest, SimulatedClient, simulated_task
from sims.cluster import Cluster
from sims.lending import Lender
from sims.mesh.host import Host
from sims.mesh.settings import HostSpec, NodeSettings
from sims.mesh.trace import Trace
from sims.network import Network, NetworkConfig
from swarm.core.durability import Durability
from swarm.core.rng import Rng
from swarm.exec.runtime.cpu_share import TELL_S
from swarm.scheduler.leader.status.usage import usage_of
from swarm.wire.facts import Output, digest_of
from swarm.wire.job_part import JobPart, TaskOptions, TaskSpec, data_payload
from swarm.wire.messages import ENCODING_RAW, KIND_DATA
from tests.audit import check_scheduler
from tests.worker_audit import check_worker

COPIES_S = 2.0
"""How long the end of a job may wait for second copies of its results."""
SPEEDS = {"drawer": [1, 0.1, 0.1], "hobby": [1, 0.2, 0.2, 0.2], "family": [0.4, 1], "rack": [0.25] * 6}
SPEEDS["busy"] = [1] + [0.1] * 5
SPEEDS["uneven"] = [1, 0.05, 0.15, 0.2]
SIZE = 1_000_000
PLAIN = TaskOptions()


class Map:
    """A map of files. Unless the speeds `are_told`, all nodes look alike, as under quotas or busy owners."""

    def __init__(
        self,
        house,
        seconds,
        are_told=True,
        options=PLAIN,
        computes=True,
        file_count=0,
        cores=1,
        others_speed=1,
        others_spawn_s=0.0,
        stages=None,
    ):
        speeds, count, self.computes = SPEEDS[house], len(seconds), computes
        specs = [
            HostSpec(name=f"n{at}", cores=cores, speed=one if are_told else others_speed if at else 1)
            for at, one in enumerate(speeds)
        ]
        network = Network(NetworkConfig(topology="wifi"), len(specs), Rng(house))
        self.cluster = cluster = Cluster(specs, house, network, Trace(), NodeSettings())
        for old in cluster.hosts[1:] if others_spawn_s else ():
            settings = NodeSettings(spawn_s=others_spawn_s)
            cluster.hosts[old.index] = Host(old.index, old.address, old.spec, settings, house, None)
        for host, speed in zip(cluster.hosts, speeds, strict=True):
            host.wall_offset_s = 1e9
            cluster.start(host.index)
            cluster.set_slowness(host.index, host.spec.speed / (speed if computes else 1))
        assert cluster.wait_converged(30.0) >= 0
        cluster.run_until(cluster.engine.now + 3)
        files = {at: (0, digest_of(b"%d" % at), SIZE) for at in range(file_count or count)}
        payloads = [data_payload(Output(digest, SIZE, ENCODING_RAW, None)) for _, digest, _ in files.values()]
        tasks = [TaskSpec(KIND_DATA, "data", -1, payload, [], 1, PLAIN, False) for payload in payloads]
        names = [f"{stages[at]}[{at}]" if stages else f"{at}.log" for at in range(count)]
        tasks += [
            simulated_task(names[at], seconds[at], [SIZE // 4], [at % len(files), 0], True, options)
            for at in range(count)
        ]
        meta = {"steps" if stages else "in_order": True, "lent": True, "home": [cluster.hosts[0].node_id]}
        rest = Rest([], lender=Lender(Durability.DEFERRED, files, 0))
        self.client = SimulatedClient(cluster, "map", JobPart(0, meta, tasks), 0, rest)

    def run(self, limit_s=600.0):
        """Return the seconds until the end, or the limit."""
        cluster, began = self.cluster, self.cluster.engine.now
        while cluster.engine.now < began + limit_s and not self.client.wait_final(0.2, 0.1):
            for host in cluster.hosts if self.computes else ():
                cluster.tell_cpu_shares(host.index, TELL_S)
        for node in cluster.running():
            check_scheduler(node.scheduler)
        return cluster.engine.now - began

    def busy_hosts(self):
        return [host for host in self.cluster.hosts if any(one.queue for one in host.executors.values())]

    def hosts(self):
        indexes = {host.node_id: host.index for host in self.cluster.hosts}
        return [indexes[one.node] for one in self.client.results.values()]


@pytest.mark.parametrize("are_told", [True, False])
@pytest.mark.parametrize("house", ["drawer", "hobby"])
def test_three_long_commands_take_no_longer_than_on_the_laptop(house, are_told):
    job = Map(house, [4.0] * 3, are_told)
    assert job.run() < 12.7
    assert (job.hosts(), job.client.attempts) == ([0] * 3, 3 if are_told else 5)


@pytest.mark.parametrize("are_told", [True, False])
@pytest.mark.parametrize("house", ["drawer", "hobby"])
def test_a_short_map_sends_only_the_files_that_other_nodes_are_given(house, are_told):
    job = Map(house, [0.07] * 60, are_told)
    assert job.run() < 4.7 + COPIES_S
    copies = [name for host in job.cluster.hosts[1:] for name in host.store if name[1] < 60]
    assert len(copies) <= job.client.attempts - job.hosts().count(0)


@pytest.mark.parametrize(
    ("house", "are_told"), [("hobby", True), ("hobby", False), ("family", False), ("rack", False)]
)
def test_a_long_map_uses_the_whole_house(house, are_told):
    seconds = [0.6 + at * 7 % 10 / 12 for at in range(60)]
    assert sum(seconds) / sum(SPEEDS[house]) / (Map(house, seconds, are_told).run() - COPIES_S) > 0.88


def test_a_command_that_was_taken_over_counts_if_it_ends_first():
    job = Map("hobby", [2.0] * 2, are_told=False)
    while len(job.busy_hosts()) < 2:
        job.run(0.1)
    home, slow = job.busy_hosts()
    home.factors = {(job.client.job, task): 50.0 for task in (2, 3)}
    assert job.run() < 11 + COPIES_S
    assert (sorted(job.hosts()), job.client.attempts) == ([0, slow.index], 4)
    assert not any(node.exec.statistics()["kills"] for node in job.cluster.running())


@pytest.mark.parametrize("seed", range(12))
def test_races_end_whatever_fails(seed):
    rng = Rng(f"races {seed}")
    job = Map("busy", [1.0 + 3 * rng.unit() for _ in range(4)], are_told=False)
    cluster = job.cluster
    cluster.hosts[0].factors = {(job.client.job, task): 1.0 + 20 * rng.unit() ** 3 for task in range(4, 8)}
    job.run(0.5 + 6 * rng.unit())
    leader = next(host.index for host in cluster.hosts if host.node.election.is_leader())
    cluster.kill(leader or 1 + seed % 5, power=True)
    job.run()
    cluster.run_until(cluster.engine.now + 1)
    assert (job.client.state, len(job.client.results)) == ("done", 4)
    for node in cluster.running():
        check_worker(node.exec)
    assert not [host for host in job.busy_hosts() if host.node]


def test_a_node_is_not_taken_for_faster_than_home_because_it_was_never_measured():
    job = Map("drawer", [4.0] * 3, are_told=False, cores=4)
    for node in job.cluster.running():
        for worker in node.scheduler.dispatcher.workers.values():
            if worker.node == job.cluster.hosts[0].node_id:  # as an earlier map has left it
                worker.cpu_share, worker.cpu_share_until = 0.33, 1e18
    job.run()
    assert (job.hosts(), job.client.attempts) == ([0] * 3, 3)


def test_home_takes_over_although_it_has_run_nothing_and_its_benchmark_is_the_lowest():
    job = Map("drawer", [4.0] * 3, are_told=False, cores=4, others_speed=2.0)
    assert job.run() < 6 + COPIES_S
    assert job.hosts() == [0] * 3


def test_the_inputs_of_a_long_map_reach_one_other_node_each():
    job = Map("hobby", [1.0] * 60)
    job.run()
    copies = [name for host in job.cluster.hosts[1:] for name in host.store if name[1] < 60]
    assert job.hosts().count(0) < 45
    assert len(copies) <= len(set(copies)) + 4, "the last tasks go to whoever is free"


def test_a_map_goes_on_when_the_laptop_closes_with_results_in_place_of_inputs():
    job = Map("hobby", [0.5] * 60)
    job.run(22.0)
    assert not any([(job.client.job, 0, 0) in host.store for host in job.cluster.hosts[1:]])
    job.cluster.kill(0, power=True)
    job.client.lender.home, job.client.lender.has_files = -1, False
    job.run()
    assert (job.client.state, len(job.client.results)) == ("done", 60)


def test_home_does_not_wait_for_a_node_that_is_slow_to_start_an_executor():
    job = Map("drawer", [4.0] * 3, are_told=False, cores=4, others_speed=2.0, others_spawn_s=12.0)
    assert job.run() < 7.5 + COPIES_S
    assert job.hosts() == [0] * 3


def test_a_long_task_stays_among_equal_nodes():
    job = Map("rack", [0.5, 0.5, 10.0, 0.5], are_told=False)
    assert job.run() < 42
    assert job.client.attempts == 4


def test_slow_nodes_get_commands_that_only_wait():
    assert Map("hobby", [30.0] * 4, computes=False).run() < 34


def test_tasks_that_name_their_node_stay_there():
    job = Map("hobby", [1.0] * 3, options=TaskOptions(tags=("node=n1",)))
    assert job.run() < 17
    assert (job.hosts(), job.client.attempts) == ([1] * 3, 3)


@pytest.mark.parametrize(("count", "task_s", "closed_s"), [(20, 2.0, 7.0), (10, 1.5, 6.0)])
def test_a_long_map_goes_on_when_the_laptop_closes(count, task_s, closed_s):
    job = Map("hobby", [0.2] + [task_s] * (count - 1))
    job.run(closed_s)
    job.cluster.kill(0, power=True)
    job.client.lender.home, job.client.lender.has_files = -1, False  # someone watches from elsewhere
    job.run()
    assert (job.client.state, len(job.client.results)) == ("done", count)


def test_a_shared_file_reaches_every_node():
    job = Map("rack", [1.0] * 12, file_count=1)
    assert job.run() < 10 + COPIES_S
    assert (set(job.hosts()), job.client.attempts) == (set(range(6)), 12)


def test_a_map_goes_on_without_the_node_that_passes_on_a_shared_file():
    job = Map("rack", [1.0] * 12, file_count=1)
    while not (first := [host for host in job.cluster.hosts[1:] if any(name[1] == 0 for name in host.store)]):
        job.run(0.1)
    job.cluster.kill(first[0].index, power=True)
    job.run(60.0)
    assert (job.client.state, len(job.client.results)) == ("done", 12)


def test_a_command_does_not_use_up_its_moves_among_nodes_that_have_become_slow():
    job = Map("busy", [6.0] * 2, are_told=False)
    for node in job.cluster.running():
        for worker in node.scheduler.dispatcher.workers.values():  # as an earlier map has left them
            worker.cpu_share_until = 1e18
    assert job.run() < 14 + COPIES_S
    assert job.hosts() == [0, 0]


def test_the_last_move_of_a_command_is_kept_for_a_fast_node_that_is_still_busy():
    assert Map("uneven", [4.0] * 26, are_told=False, cores=2).run() < 46


def test_the_gain_of_a_workflow_does_not_depend_on_the_last_share_of_a_core():
    seconds = [0.5] * 40 + [2.0] * 40
    job = Map("hobby", seconds, are_told=False, stages=["pack"] * 40 + ["recode"] * 40)
    job.run()
    [leader] = [node.scheduler for node in job.cluster.running() if node.scheduler.dispatcher.maps.times]
    for worker in leader.dispatcher.workers.values():
        worker.cpu_share = 1.0  # as when a last command has run alone
    times = leader.dispatcher.maps.times[job.client.job]
    name, alone_s = usage_of(times.job, False, {}, leader.dispatcher)["alone"]
    assert (name, alone_s) == ("n0", pytest.approx(sum(seconds), rel=0.05))
