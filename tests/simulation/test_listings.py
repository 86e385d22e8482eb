"""Lists are whole, or say that they are not; a long history of ended jobs is taken over in slices."""

from __future__ import annotations

import pytest

from swarm.core.ids import short
from tests.simulation.test_long_history import leader_of, replace_leader
from tests.simulation.test_retention import Mesh


def listed(mesh):
    return sorted(row["job"] for row in mesh.ask("jobs", b""))


@pytest.mark.parametrize("seconds", [0.1, 1000.0])
def test_a_list_is_whole_right_after_a_failover(seconds):
    mesh = Mesh(6, archive_s=300.0, slice_jobs=2)
    jobs = [mesh.submit(f"job {number}", seconds).job for number in range(10)]
    replace_leader(mesh)
    assert listed(mesh) == sorted(map(short, jobs))
    assert mesh.gaps == {}


@pytest.mark.parametrize("stop", ["kill", "leave"])
def test_the_first_node_that_is_back_names_those_that_it_misses(stop):
    mesh = Mesh(5)
    jobs = [mesh.submit(f"job {number}", 1000.0).job for number in range(4)]
    for index in range(4):
        getattr(mesh.cluster, stop)(index)
    mesh.wait(2.0)
    for host in mesh.hosts():
        mesh.cluster.kill(host.index)
    mesh.start([4])
    for op in ("jobs", "processes", "job", "results"):
        for job in jobs:
            mesh.ask(op, job)
            assert mesh.gaps == {"down": 4, "absent": ["n0", "n1", "n2", "n3"]}
    mesh.start(range(4))
    assert listed(mesh) == sorted(map(short, jobs))
    assert mesh.gaps == {}


@pytest.mark.parametrize("nodes", [3, 5])
def test_ended_jobs_are_taken_over_in_slices_and_none_runs_again(nodes):
    mesh = Mesh(nodes, archive_s=300.0, slice_jobs=1)
    jobs = [mesh.run(f"job {number}") for number in range(12)]
    before = mesh.answers(jobs[0])
    replace_leader(mesh)
    runs = [node.exec.statistics()["done"] for node in mesh.cluster.running()]
    assert jobs[0] in leader_of(mesh).records.history.named
    assert mesh.answers(jobs[0]) == before
    mesh.wait(20.0)
    assert [row["state"] for row in mesh.ask("jobs", b"")] == ["failed"] * 12
    assert [node.exec.statistics()["done"] for node in mesh.cluster.running()] == runs
    assert all(
        len(job.replicas.holdings) == min(3, nodes - 1) for job in leader_of(mesh).scheduler.jobs.values()
    )
