"""A task goes where most bytes of its inputs are: five situations that Rain's scheduler is tested with."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from sims.client import SimulatedClient, simulated_task
from sims.cluster import Cluster
from sims.mesh.settings import HostSpec, NodeSettings
from sims.mesh.trace import Trace
from sims.network import Network, NetworkConfig
from swarm.core.rng import Rng
from swarm.wire.job_part import JobPart, TaskOptions, TaskSpec

SMALL, BIG, HUGE = 10_000, 50_000_000, 500_000_000
TASK_S = 1.0


class Situation:
    """A mesh with objects on chosen hosts, and tasks that become ready at once when all objects are there."""

    def __init__(self, cores: Sequence[float], seed: str) -> None:
        specs = [HostSpec(name=f"n{index}", cores=count) for index, count in enumerate(cores)]
        network = Network(NetworkConfig(), len(specs), Rng(seed))
        self._cluster = Cluster(specs, seed, network, Trace(), NodeSettings())
        self._tasks: list[TaskSpec] = []
        self._gate = -1

    def _add(
        self, name: str, seconds: float, sizes: list[int], inputs: list[int], options: TaskOptions
    ) -> int:
        self._tasks.append(simulated_task(name, seconds, sizes, inputs, name == "task", options))
        return len(self._tasks) - 1

    def put(self, size: int, *hosts: int) -> int:
        """Return an object that the first of the hosts makes, and that the others read."""
        first, *others = [TaskOptions(tags=(f"node=n{host}",)) for host in hosts]
        made = self._add("make", 0.01 + len(self._tasks) / 1e6, [8, size], [], first)  # no two are equal
        for there in others:
            self._add("read", 0.01, [8], [made, 1], there)
        return made

    def task(self, *objects: int, cpus: float = 1.0) -> int:
        """Return a task that needs objects, or the small outputs of other tasks."""
        if self._gate < 0:
            every = [number for task in range(len(self._tasks)) for number in (task, 0)]
            self._gate = self._add("gate", 0.01, [8], every, TaskOptions())
        inputs = [number for task in objects for number in (task, 1)]
        return self._add("task", TASK_S, [8, 8], [*inputs, self._gate, 0], TaskOptions(cpus=cpus))

    def run(self) -> dict[int, int]:
        """Return the host on which each task ran."""
        cluster = self._cluster
        for host in cluster.hosts:
            cluster.start(host.index)
        assert cluster.wait_converged(30.0) >= 0
        client = SimulatedClient(cluster, "placed", JobPart(0, {"name": "placed"}, self._tasks), 0)
        assert client.wait_final(600.0), client.reason
        assert client.state == "done", client.reason
        hosts = {host.node_id: host.index for host in cluster.hosts}
        return {task: hosts[completion.node] for task, completion in client.results.items()}


pytestmark = pytest.mark.parametrize("seed", ["one", "two", "three"])


def test_each_of_twenty_tasks_goes_to_its_object(seed: str) -> None:
    situation = Situation([1] * 20, seed)
    objects = {host * 7 % 20: situation.put(BIG, host * 7 % 20) for host in range(20)}
    expected = {situation.task(made): host for host, made in objects.items()}
    assert situation.run() == expected


def test_a_big_input_counts_more_than_a_small_one_that_is_needed_twice(seed: str) -> None:
    situation = Situation([1] * 20, seed)
    small = [situation.put(SMALL, (host + 3) % 20) for host in range(20)]
    big = [situation.put(BIG, host) for host in range(20)]
    hosts = [index * 7 % 20 for index in range(20)]
    expected = {situation.task(small[host], big[host], small[host]): host for host in hosts}
    assert situation.run() == expected


def test_tasks_of_one_to_six_cores_go_to_the_hosts_of_their_size(seed: str) -> None:
    cores = [4, 1, 6, 3, 5, 2]
    situation = Situation(cores, seed)
    expected = {situation.task(cpus=count): cores.index(count) for count in [2, 5, 1, 6, 3, 4]}
    assert situation.run() == expected


def test_huge_objects_that_all_have_do_not_count(seed: str) -> None:
    situation = Situation([2] * 3, seed)
    first, second, rare = situation.put(HUGE, 0, 1, 2), situation.put(HUGE, 2, 0, 1), situation.put(BIG, 1)
    bound = [situation.task(first, second, rare) for _ in range(2)]
    free = situation.task(first)
    for _ in range(8):
        situation.task()
    ran = situation.run()
    assert [ran[task] for task in bound] == [1, 1]
    assert ran[free] != 1


def test_a_small_result_goes_to_a_huge_object(seed: str) -> None:
    situation = Situation([2] * 3, seed)
    here, there = situation.put(HUGE, 2), situation.put(HUGE, 1)
    first = situation.task(here)
    second = situation.task(first, there)
    assert situation.run() == {first: 2, second: 1}
