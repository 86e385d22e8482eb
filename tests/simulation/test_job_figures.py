"""What is said of a job (attempts, duplicates, how long it took) does not change with the leader."""

from __future__ import annotations

from typing import Any

import pytest

from sims.client import SimulatedClient, simulated_task
from sims.cluster import Cluster, simple_cluster
from swarm.scheduler.leader.status.subscriptions import details_of
from swarm.wire.job_part import JobPart, TaskOptions

COUNT = 4


def mesh() -> Cluster:
    cluster = simple_cluster(COUNT, "figures")
    for index in range(COUNT):
        cluster.start(index)
    assert cluster.wait_converged(20.0) >= 0
    return cluster


def figures(cluster: Cluster, client: SimulatedClient) -> dict[str, Any]:
    """Return what `swarm job` says, by the one leader."""
    (leader,) = cluster.leaders()
    host = cluster.hosts[leader]
    assert host.node is not None
    return details_of(host.node.scheduler.jobs[client.job], host.now(cluster.engine.now), {})


def end_leader(cluster: Cluster, power: bool = False) -> None:
    """Kill the leader and wait until another one leads."""
    cluster.kill(cluster.leaders()[0], power)
    assert cluster.wait_converged(30.0) >= 0
    cluster.run_until(cluster.engine.now + 3.0)


def test_a_later_leader_tells_of_an_ended_job_what_the_first_one_told() -> None:
    cluster = mesh()
    tasks = [simulated_task("work", 0.5, [8], [], True) for _ in range(20)]
    options = TaskOptions(retries=2)
    tasks.append(simulated_task("bad", 0.01, [8], [], True, options, fails=True))
    part = JobPart(0, {"name": "job", "on_error": "continue"}, tasks)
    client = SimulatedClient(cluster, "job", part, cluster.leaders()[0])
    assert client.wait_final(60.0)
    cluster.run_until(cluster.engine.now + 1.0)
    before = figures(cluster, client)
    assert before["attempts"] == 23
    assert before["wall_s"] > 2.5
    end_leader(cluster)
    after = figures(cluster, client)
    for name in ("state", "tasks", "attempts", "duplicates"):
        assert after[name] == before[name], name
    assert after["wall_s"] == pytest.approx(before["wall_s"], abs=0.2)


def test_the_attempts_of_a_job_are_those_of_its_tasks() -> None:
    cluster = mesh()
    tasks = [simulated_task("work", 1.0, [8], [], True) for _ in range(24)]
    client = SimulatedClient(
        cluster, "job", JobPart(0, {"name": "job"}, tasks), (cluster.leaders()[0] + 1) % 4
    )
    client.poll()
    cluster.run_until(cluster.engine.now + 2.5)
    end_leader(cluster)
    assert client.wait_final(60.0)
    told = figures(cluster, client)
    rows = told["tasks_detail"]
    assert told["attempts"] == sum([row["attempts"] for row in rows])
    assert told["attempts"] >= 24


def test_how_long_a_job_took_is_unknown_where_nobody_saw_it_end() -> None:
    cluster = mesh()
    task = simulated_task("work", 1.0, [8], [], True)
    client = SimulatedClient(cluster, "job", JobPart(0, {"name": "job"}, [task]), 0)
    assert client.wait_final(60.0)
    cluster.run_until(cluster.engine.now + 1.0)
    for index in range(COUNT):
        cluster.kill(index, power=True)
    for index in range(COUNT):
        cluster.start(index)
    assert cluster.wait_converged(30.0) >= 0
    cluster.run_until(cluster.engine.now + 3.0)
    told = figures(cluster, client)
    assert (told["state"], told["attempts"], told["wall_s"]) == ("done", 1, None)


def test_how_long_a_job_takes_is_unknown_to_a_leader_that_got_its_record_later() -> None:
    cluster = simple_cluster(COUNT, "later")
    cluster.start(0)
    assert cluster.wait_converged(20.0) >= 0
    task = simulated_task("work", 300.0, [8], [], True)
    client = SimulatedClient(cluster, "job", JobPart(0, {"name": "job"}, [task]), 0)
    client.poll()
    cluster.run_until(cluster.engine.now + 30.0)
    assert figures(cluster, client)["wall_s"] == pytest.approx(30.0, abs=1.0)
    for index in range(1, COUNT):
        cluster.start(index, [0])
    assert cluster.wait_converged(20.0) >= 0
    cluster.run_until(cluster.engine.now + 20.0)
    cluster.kill(0, power=True)
    assert cluster.wait_converged(30.0) >= 0
    cluster.run_until(cluster.engine.now + 5.0)
    told = figures(cluster, client)
    assert (told["state"], told["wall_s"]) == ("running", None)
