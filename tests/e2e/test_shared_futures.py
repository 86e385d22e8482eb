"""Futures that travel between clients, and the other things that the Ray adapter needs of the client."""

from __future__ import annotations

import concurrent.futures
import os
import pickle
import time

import pytest

import swarm
from swarm.client.errors import Refused


@pytest.fixture(scope="module")
def mesh():
    with swarm.local(nodes=1, cores=2, resources={"gpu": 1}) as opened:
        yield opened


def borrowed(shared):
    with swarm.connect() as mesh:
        return mesh.borrow(shared).result(timeout=60)


def late(value):
    time.sleep(0.3)
    return 1 / value if isinstance(value, int) else value


@pytest.mark.parametrize("value", ["small", bytes(200_000)], ids=["small", "large"])
def test_a_task_borrows_a_future_before_and_after_it_is_done(mesh, value):
    future = mesh.submit(late, value)
    assert mesh.submit(borrowed, mesh.share(future)).result(timeout=60) == value
    assert mesh.submit(borrowed, mesh.share(future)).result(timeout=60) == value


def test_a_borrower_gets_the_error(mesh):
    with pytest.raises(ZeroDivisionError):
        mesh.submit(borrowed, mesh.share(mesh.submit(late, 0))).result(timeout=60)


@pytest.mark.parametrize("outcome", [7, bytes(200_000), KeyError("k")], ids=["small", "large", "error"])
def test_any_future_can_be_shared(mesh, outcome):
    own = concurrent.futures.Future()
    loan = mesh.borrow(pickle.loads(pickle.dumps(mesh.share(own))))
    mesh.submit(int).result(timeout=60)
    assert not loan.done()
    if isinstance(outcome, Exception):
        own.set_exception(outcome)
        assert isinstance(loan.exception(timeout=60), KeyError)
    else:
        own.set_result(outcome)
        assert loan.result(timeout=60) == outcome


def test_a_borrower_is_told_when_the_job_ends_without_the_result(mesh):
    job = mesh.open_job("short")
    loan = mesh.borrow(job.share(concurrent.futures.Future()))
    job.close()
    with pytest.raises(Refused, match="ended without the shared result"):
        loan.result(timeout=60)


def start_late():
    with swarm.connect() as mesh:
        job = mesh.open_job("inner", owner=swarm.this_task().job)
        return job.share(job.submit(swarm.task(late, 4)))


def test_a_job_with_an_owner_goes_on_after_its_function(mesh):
    assert mesh.borrow(mesh.submit(start_late).result(timeout=60)).result(timeout=60) == 0.25


def test_the_mesh_cancels_a_task_that_another_needs(mesh):
    first = mesh.submit(time.sleep, 600)
    second = mesh.submit(str, first)
    mesh.cancel(first)
    with pytest.raises(swarm.TaskCancelled):
        second.result(timeout=60)


@pytest.mark.parametrize("retries", [0, 4])
def test_crash_retries(mesh, retries):
    with pytest.raises(swarm.TaskFailed, match=f"{retries + 1} executors that ran it died"):
        mesh.options(crash_retries=retries).submit(os._exit, 1).result(timeout=60)


def look_around():
    import helper

    return helper.NAME, os.environ["A"], os.environ["B"]


def nest_with(environment):
    with swarm.connect() as mesh:
        return mesh.options(environment=environment).submit(look_around).result(timeout=60)


def test_a_nested_task_can_inherit_the_environment(mesh, tmp_path):
    (tmp_path / "helper.py").write_text("NAME = 'mine'")
    outer = {"py_modules": [str(tmp_path / "helper.py")], "env_vars": {"A": "1", "B": "1"}}
    future = mesh.options(environment=outer).submit(nest_with, {"inherit": True, "env_vars": {"B": "2"}})
    assert future.result(timeout=60) == ("mine", "1", "2")


def test_local_nodes_have_resources(mesh):
    assert mesh.nodes()[0]["resources"] == {"gpu": 1}


def test_a_large_value_can_be_read_before_the_leader_knows_its_job(mesh):
    with mesh.open_job("new") as job, concurrent.futures.ThreadPoolExecutor() as threads:
        with job.bunch():  # nothing is sent before its end
            reading = threads.submit(mesh.borrow(job.share(job.put(bytes(200_000)))).result, 60)
            concurrent.futures.wait([reading], timeout=0.5)
        assert reading.result() == bytes(200_000)
