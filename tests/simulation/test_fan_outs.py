"""A job with fan-outs that are added in several slices, and whose tasks are packed."""

from dataclasses import replace

import pytest

from sims.client import Rest, SimulatedClient
from sims.cluster import simple_cluster
from sims.mesh.settings import NodeSettings
from sims.trials import fan_outs
from sims.trials.case import JobPlan
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.leader.retention.archive import pack_archive, read_head, read_page
from tests.audit import check_scheduler

NODES = 3
REPORT = 11


def started(seed, width, size):
    settings = NodeSettings()
    scheduler = replace(settings.scheduler, slice_tasks=10, unpacked_tasks_max=20)
    cluster = simple_cluster(NODES, seed, settings=replace(settings, scheduler=scheduler))
    for index in range(NODES):
        cluster.start(index)
    assert cluster.wait_converged(20.0) >= 0
    (leader,) = cluster.leaders()
    plan = JobPlan(
        at_s=0.0, host=0, shape="fan-out", width=width, task_s=0.2, size_bytes=size, reuse_seed=1, parts=2
    )
    first, *others = fan_outs.parts_of(plan)
    client = SimulatedClient(cluster, "job", first, (leader + 1) % NODES, Rest(others))
    return cluster, leader, client, plan


def audit(cluster):
    for leader in cluster.leaders():
        check_scheduler(cluster.hosts[leader].node.scheduler)


def check_end(cluster, client, plan):
    for _ in range(400):
        if client.wait_final(0.25):
            break
        audit(cluster)
    tasks = fan_outs.tasks_of(plan, client.job)
    assert (client.state, client.counts[:3]) == ("done", [len(tasks), len(tasks), 0])
    assert client.results[REPORT].outputs[0].digest == tasks[REPORT].output.digest


@pytest.mark.parametrize(("width", "size"), [(8, 8), (8, 200_000)])
@pytest.mark.parametrize("after_s", [0.05, 0.2, 0.6])
def test_the_leader_is_lost_at_any_stage(after_s, width, size):
    cluster, leader, client, plan = started(f"lost {after_s}", width, size)
    assert not client.wait_final(after_s * (1 + width / 2))
    cluster.kill(leader, power=True)
    check_end(cluster, client, plan)


def test_an_archive_has_the_items():
    def rows(job):
        return [
            (task.index, task.spec.name, task.state, task.spec.inputs)
            for task in job.tasks.values()
            if not task.is_data
        ]

    cluster, leader, client, plan = started("archive", 12, 8)
    check_end(cluster, client, plan)
    node = cluster.hosts[leader].node
    ended = node.scheduler.jobs[client.job]
    *pages, head = pack_archive(ended, node.records.record(client.job), {}, 0.0, page_bytes=500)
    read = Job(client.job, 0, -1.0, 10, 10)
    for page in pages:
        list(read_page(read, page))
    list(read_head(read, head, []))
    assert (rows(read), read.counts()) == (rows(ended), ended.counts())
    assert read.fan_outs.places(read.counters.tasks) == ended.fan_outs.places(ended.counters.tasks)
