"""A new leader serves new work while it reads a long history; large jobs are archived and read in pages."""

from __future__ import annotations

import pytest

from sims.client import Rest, SimulatedClient, simulated_task
from sims.mesh.disk import DESTROYED
from swarm.core.ids import short
from swarm.scheduler.leader.retention.periods import LARGE_TASKS
from swarm.scheduler.records.archived_jobs import ARCHIVE_TASK
from swarm.wire.job_part import JobPart
from tests.simulation.test_retention import Mesh

pytestmark = pytest.mark.slow

PART_TASKS = 100
TASKS = 6 * PART_TASKS


def submit(mesh, name, last_s=0.001, **meta):
    """Submit tasks of which each needs one of the part before; the last one takes `last_s`."""
    tasks = [
        simulated_task("t", 0.001, [500], [index - PART_TASKS, 0] if index >= PART_TASKS else [], True)
        for index in range(TASKS - 1)
    ]
    tasks.append(simulated_task("last", last_s, [8], [TASKS - 2, 0], True))
    parts = [
        JobPart(first, {} if first else {"name": name, **meta}, tasks[first : first + PART_TASKS])
        for first in range(0, TASKS, PART_TASKS)
    ]
    return SimulatedClient(mesh.cluster, name, parts[0], mesh.hosts()[0].index, Rest(parts[1:]))


def leader_of(mesh):
    return mesh.cluster.hosts[mesh.cluster.leaders()[0]].node


def replace_leader(mesh):
    mesh.cluster.kill(mesh.cluster.leaders()[0], disk=DESTROYED)
    while not mesh.cluster.leaders() or leader_of(mesh).scheduler.is_collecting:
        mesh.cluster.run_until(mesh.cluster.engine.now + 0.001)


@pytest.mark.parametrize("nodes", [3, 6])
def test_a_running_job_is_read_in_slices_and_nothing_runs_twice(nodes):
    mesh = Mesh(nodes, slice_tasks=20, unpacked_tasks_max=100)
    client = submit(mesh, "long", last_s=60.0)
    while client.counts[1] < TASKS - 1:
        client.poll()
        mesh.cluster.run_until(mesh.cluster.engine.now + 0.1)
    mesh.wait(1.0)
    replace_leader(mesh)
    job = leader_of(mesh).scheduler.jobs[client.job]
    assert job.pause.is_loading
    assert job.counters.done < TASKS // 2
    assert mesh.ask("job", client.job, task=0)["tasks"]["done"] == TASKS - 1, "a question waits for the end"
    assert client.wait_final(120.0)
    assert (client.state, len(client.results)) == ("done", TASKS)
    assert client.attempts <= TASKS + 1


def ended(**settings):
    mesh = Mesh(slice_tasks=20, unpacked_tasks_max=100, **settings)
    client = submit(mesh, "ended")
    assert client.wait_final(60.0)
    client.close()
    mesh.wait(1.0)
    return mesh, client.job


def test_an_ended_job_is_listed_and_removed_without_being_read():
    mesh, job = ended(archive_s=300.0)
    (row,) = mesh.ask("jobs", job)
    mesh.restart(mesh.cluster.leaders()[0])
    assert mesh.run("small")
    assert row in mesh.ask("jobs", job)
    assert leader_of(mesh).scheduler.jobs[job].counters.tasks == 0
    assert mesh.ask("remove", job) == {"job": short(job)}
    assert "removed with `swarm rm`" in mesh.ask("results", job)
    assert not mesh.is_in_memory(job)


def test_an_ended_job_is_read_when_asked_for_and_archived_in_pages():
    mesh, job = ended(archive_s=300.0)
    before = mesh.answers(job)
    assert len(before["results"]["results"]) == TASKS < LARGE_TASKS
    mesh.restart()
    assert mesh.answers(job) == before
    mesh.restart()
    mesh.wait(400.0)
    assert not mesh.is_in_memory(job)
    assert min(len([name for name in host.store if name[1] == ARCHIVE_TASK]) for host in mesh.hosts()) > 1
    mesh.restart(mesh.cluster.leaders()[0])
    assert mesh.answers(job) == before
