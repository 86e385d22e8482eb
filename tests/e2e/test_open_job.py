"""Jobs beside that of the session, and the mesh that libraries use."""

from __future__ import annotations

import operator
import subprocess
import sys
import time

import pytest

import swarm
from swarm.client.mesh import current_mesh, default_mesh
from swarm.client.views.scripts import shown_total
from swarm.core.errors import LocalProtocolError
from tests.mesh_processes import wait_for


@pytest.fixture(scope="module")
def mesh():
    with swarm.local(nodes=1, cores=2) as mesh:
        yield mesh


def states(mesh, name):
    return [job["state"] for job in mesh.jobs() if job["name"] == name]


def test_a_job_ends_when_it_is_closed(mesh):
    with mesh.open_job("sum") as job:
        total = job.submit(swarm.task(sum, job.put([1, 2, 3])))
    assert total.result() == 6
    assert states(mesh, "sum") == ["done"]
    with pytest.raises(LocalProtocolError, match="this job is closed"):
        job.put(1)


def test_a_cancel_right_after_the_submission_ends_only_its_job(mesh):
    other = mesh.submit(time.sleep, 0.2)
    job = mesh.open_job("sleep")
    sleeping = job.submit(swarm.task(time.sleep, 600))
    job.close(cancel=True)
    assert sleeping.cancelled()
    wait_for(lambda: states(mesh, "sleep") == ["cancelled"])
    assert other.result(60) is None


def test_gather_raises_the_error_of_the_task_that_failed_first(mesh):
    with mesh.open_job("failure") as job:
        last = job.submit(swarm.task(abs, swarm.task(operator.truediv, 1, 0)))
        with pytest.raises(swarm.TaskFailed, match="ZeroDivisionError"):
            job.gather([last])


def test_the_default_is_the_innermost_mesh(mesh):
    with default_mesh() as found:
        assert found is mesh
        assert found.slots() == 2


def test_without_an_open_mesh_the_default_is_a_connection_that_nobody_else_finds(mesh):
    def inside():
        with default_mesh() as own:
            try:
                return current_mesh().name
            except LocalProtocolError:
                return own.slots()

    assert mesh.submit(inside).result(60) == 2


def test_closing_a_mesh_ends_its_open_jobs(mesh):
    inner = swarm.connect(mesh=mesh.nodes_started.invitation.to_text())
    inner.open_job("empty")
    future = inner.open_job("left open").submit(swarm.task(abs, -1))
    inner.close()
    assert future.result() == 1
    assert states(mesh, "left open") == ["done"]


def test_the_first_failure_of_a_fail_fast_job_cancels_the_other_tasks(mesh):
    with mesh.open_job("fail fast", fail_fast=True) as job:
        sleeping = job.submit(swarm.task(time.sleep, 600))
        failing = job.submit(swarm.task(operator.truediv, 1, 0))
        assert isinstance(sleeping.exception(60), swarm.TaskCancelled)
        assert "division by zero" in job.reason
        assert isinstance(failing.exception(60), swarm.TaskFailed)


def test_a_detached_job_outlives_its_client(mesh, tmp_path):
    def wait_for_file(path):
        while not path.exists():
            time.sleep(0.01)

    inner = swarm.connect(mesh=mesh.nodes_started.invitation.to_text())
    job = inner.open_job("detached", detached=True)
    job.submit(swarm.task(wait_for_file, tmp_path / "go"))
    inner.close(cancel=True)
    assert mesh.call("job", {"job": job.id})["state"] == "running"
    (tmp_path / "go").touch()
    wait_for(lambda: states(mesh, "detached") == ["done"])


def test_a_future_knows_where_and_how_long_its_task_ran(mesh):
    future = mesh.submit(time.sleep, 0.05)
    future.result(60)
    assert future.ran[0] == "local-1"
    assert future.ran[1] >= 0.05


def test_a_job_that_is_cancelled_with_discard_is_forgotten_even_after_its_end(mesh):
    with mesh.open_job("discarded") as job:
        job.submit(swarm.task(abs, -1))
    mesh.call("cancel", {"job": job.id, "discard": True})
    wait_for(lambda: not states(mesh, "discarded"), 10)


def test_reported_items_are_counted_in_place_of_tasks(mesh, capfd):
    def row_after(done, total):
        job.report_items(done, total)
        rows = wait_for(lambda: [one for one in mesh.jobs() if one["tasks"]["done"] == done])
        assert rows[0]["chunks"]["total"] == 2
        return rows[0]

    job = mesh.open_job("items", auxiliary=True)
    job.report_items(0, None)  # the mesh does not know the job yet
    job.submit(swarm.task(int, "x"))
    sleeping = job.submit(swarm.task(time.sleep, 600))
    wait_for(lambda: any(one["job"] == job.id and one["tasks"]["failed"] for one in mesh.jobs()))
    wait_for(sleeping.running)
    row = row_after(70, None)
    assert (shown_total(row["tasks"]), row.get("left_s")) == ("?", None)
    row = row_after(100, 400)
    assert (shown_total(row["tasks"]), row["tasks"]["failed"]) == (400, 0)
    (row,) = wait_for(lambda: [one for one in mesh.jobs() if one["job"] == job.id and one.get("left_s")])
    assert row["left_s"] == pytest.approx(3 * row["wall_s"], abs=1.1)  # it is rounded up to seconds
    job.report_items(400, 400)
    job.close(cancel=True)
    wait_for(lambda: states(mesh, "items") == ["done"])
    assert "ValueError" not in capfd.readouterr().err


def test_an_auxiliary_job_expires_first_when_its_program_dies(mesh):
    program = """import os, swarm, sys, time
mesh = swarm.connect(home=sys.argv[1])
for name in ("ordinary", "auxiliary"):
    job = mesh.open_job(name, auxiliary=name == "auxiliary")
    job.submit(swarm.task(time.sleep, 0)).result()
os._exit(0)"""
    subprocess.run([sys.executable, "-c", program, mesh.nodes_started.homes[0].root], check=True)
    wait_for(lambda: states(mesh, "auxiliary") == ["cancelled"], 40.0)
    assert states(mesh, "ordinary") == ["running"]
