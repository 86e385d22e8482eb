"""The joblib backend; joblib's own tests are in `joblib_suite.py`."""

from __future__ import annotations

import functools
import operator
import os
import pickle
import sys
import threading
import time
import traceback
import uuid
import weakref
from types import SimpleNamespace

import numpy as np
import pytest
from joblib import Parallel, delayed, effective_n_jobs, parallel_config
from joblib.externals.loky.process_executor import TerminatedWorkerError

import swarm
from swarm.compat.joblib import register
from tests.mesh_processes import EXAMPLES, finished, finished_well, wait_for


@pytest.fixture(autouse=True)
def _backend(mesh):
    register()
    with parallel_config(backend="swarm"):
        yield


def joblib_jobs(mesh):
    return {job["job"]: job for job in mesh.jobs() if job["name"] == "joblib"}


@pytest.mark.gate
def test_calls_run_in_the_mesh_in_batches(mesh):
    parallel = Parallel(batch_size=10)
    results = parallel(delayed(lambda i: (i, swarm.this_task().node))(i) for i in range(100))
    assert [number for number, _ in results] == list(range(100))
    assert {node for _, node in results} <= {"local-1", "local-2"}
    assert parallel.n_dispatched_batches < 100


@pytest.mark.parametrize(("n_jobs", "meant"), [(-1, 2), (-2, 1), (-9, 1), (5, 5), (None, 2)])
def test_negative_n_jobs_count_from_the_slots(n_jobs, meant):
    assert effective_n_jobs(n_jobs) == meant


def test_n_jobs_limits_the_batches_in_the_mesh(mesh):
    before = joblib_jobs(mesh)
    results = Parallel(2, pre_dispatch="all", return_as="generator")(
        [delayed(time.sleep)(600) for _ in range(9)]
    )

    def new_job():
        return next((job for key, job in joblib_jobs(mesh).items() if key not in before), {})

    wait_for(lambda: new_job().get("tasks", {}).get("running") == 2)
    assert new_job()["tasks"]["total"] == 2
    with pytest.warns(UserWarning, match="cancelled"):
        results.close()
    wait_for(lambda: new_job()["state"] == "cancelled")


def test_one_generator_feeds_another():
    squares = Parallel(return_as="generator")(delayed(pow)(i, 2) for i in range(30))
    negated = Parallel(return_as="generator_unordered")(delayed(int.__neg__)(i) for i in squares)
    assert sorted(negated) == sorted(-(i**2) for i in range(30))


@pytest.mark.parametrize("backend", [None, "swarm"])
def test_nested_calls(backend):
    def inner(count):
        return sum(Parallel(-1, backend=backend)(delayed(abs)(-i) for i in range(count)))

    assert Parallel()(delayed(inner)(count) for count in range(5)) == [0, 0, 1, 3, 6]


def test_a_large_argument_is_sent_once(mesh):
    large = np.arange(100_000.0)
    before = {path for home in mesh.nodes_started.homes for path in home.store.iterdir()}
    with Parallel(batch_size=1, return_as="generator") as parallel:
        results = parallel(
            delayed(lambda job: job["data"][job["at"]])({"data": large, "at": i}) for i in range(20)
        )
        assert [next(results) for _ in range(19)] == list(range(19))
        stored = {path for home in mesh.nodes_started.homes for path in home.store.iterdir()} - before
        assert len({path.name for path in stored if not path.name.startswith(".")}) == 1
        assert list(results) == [19]


def test_a_large_argument_is_sent_again_by_the_next_call():
    large = list(range(100_000))
    with Parallel() as parallel:
        for first in (1, 2):
            large[0] = first
            assert parallel(delayed(lambda items: items[0])(large) for _ in range(3)) == [first] * 3


def test_a_large_argument_that_changes_during_a_call_is_sent_again():
    weights = np.zeros(20_000)
    results = Parallel(2, batch_size=1, pre_dispatch=2, return_as="generator")(
        delayed(lambda values: (time.sleep(0.05), values[0])[1])(weights) for _ in range(30)
    )
    assert next(results) == 0
    weights[0] = 1
    assert list(results)[-1] == 1


class Vertex:
    pass


def test_objects_in_several_arguments_stay_one():
    index = {Vertex(): place for place in [0, 1, 2, bytes(100_000)]}
    assert Parallel()(delayed(dict.get)(index, vertex) for vertex in list(index)[:3]) == [0, 1, 2]
    settings, owner = {"data": np.zeros(20_000)}, Vertex()
    assert Parallel()([delayed(operator.is_)(settings, settings)]) == [True]
    owner.settings = settings
    assert Parallel()([delayed(lambda one, other: one.settings is other)(owner, settings)]) == [True]


@functools.cache
def model():
    return uuid.uuid4().hex


class Predictor:
    loaded = None

    def predict(self):
        Predictor.loaded = Predictor.loaded or uuid.uuid4().hex
        return Predictor.loaded


@pytest.mark.parametrize(
    "function", [model, lambda: str(model()), functools.partial(model), Predictor().predict]
)
def test_a_model_is_loaded_once_per_executor(function):
    assert len(set(Parallel(2, batch_size=1)(delayed(function)() for _ in range(12)))) <= 2


def fill(target, value):
    target[...] = value


@pytest.mark.parametrize("width", [3, 10_000])
@pytest.mark.parametrize(
    "call",
    [
        lambda out, row: delayed(operator.setitem)(out, row, row),
        lambda out, row: delayed(fill)(out[row, ::-1], row),
        lambda out, row: delayed(fill)(np.asarray(out).T[:, row], row),
        lambda out, row: delayed(lambda: (fill(out[row], row), out.flush()))(),
        lambda out, row: delayed(lambda box: fill(box.out[row], row))(SimpleNamespace(out=out)),
    ],
)
def test_tasks_write_into_a_memmap(tmp_path, call, width):
    out = np.lib.format.open_memmap(tmp_path / "out.npy", "w+", float, (4, width))
    Parallel(2)(call(out, row) for row in range(4))
    assert (out == np.arange(4)[:, None]).all()


@pytest.mark.parametrize("path", ["deleted", "private"])
def test_a_memmap_that_nodes_cannot_see_is_read_but_not_written(tmp_path, path):
    out = np.memmap(tmp_path / "out", float, "w+", shape=4)
    out[:] = 1
    with (tmp_path / "out").open() as file:
        if path == "deleted":
            (tmp_path / "out").unlink()
        else:  # in a task this is another file, or none
            out.filename = f"/dev/fd/{file.fileno()}"
        assert Parallel(2)(delayed(np.sum)(out[:count]) for count in range(4)) == [0, 1, 2, 3]
        with pytest.raises(ValueError, match="cannot see its file"):
            Parallel(2)([delayed(fill)(out, 2)])
        with pytest.raises(ValueError, match="cannot see its file"):  # it ignores the flag `writeable`
            Parallel(2)([delayed(np.add.at)(out, 2, 1)])


def test_no_argument_is_read_after_the_call_has_raised():
    events = []

    class Slow:
        def __reduce__(self):
            time.sleep(0.3)
            events.append("read")
            return int, ()

    with pytest.raises(ZeroDivisionError):
        Parallel(4, batch_size=1)([delayed(divmod)(1, 0), *[delayed(abs)(Slow()) for _ in range(7)]])
    events.append("raised")
    time.sleep(1)
    assert events[-1] == "raised"


def test_large_arguments_from_a_generator_are_not_kept():
    alive, most = weakref.WeakValueDictionary(), []

    def calls():
        for number in range(30):
            alive[number] = array = np.full(10_000, number)
            most.append(len(alive))
            yield delayed(np.max)(array)

    assert Parallel(2, batch_size=1)(calls()) == list(range(30))
    assert max(most) < 15


def test_an_error_is_raised_as_itself_with_the_remote_traceback():
    def look_up(key):
        return {}[key]

    with Parallel() as parallel:
        with pytest.raises(KeyError) as caught:
            parallel(delayed(look_up)("missing") for _ in range(4))
        assert type(caught.value) is KeyError
        assert caught.value.args == ("missing",)
        assert "in look_up" in "".join(traceback.format_exception(caught.value))
        assert parallel([delayed(abs)(-1)]) == [1]


@pytest.mark.parametrize(
    ("wrong", "error"),
    [
        (lambda: Parallel(0)([delayed(abs)(1)]), ValueError),
        (lambda: Parallel(backend="swarm", require="sharedmem"), ValueError),
        (lambda: parallel_config(backend="swarm", workers=3), TypeError),
        (lambda: Parallel()([delayed(abs)(1, 2)]), TypeError),
        (lambda: Parallel()([abs]), TypeError),
        (
            lambda: Parallel()(delayed(id)(threading.Lock() if i == 30 else i) for i in range(40)),
            pickle.PicklingError,
        ),
        pytest.param(
            lambda: Parallel()([delayed(os._exit)(1)]), TerminatedWorkerError, marks=pytest.mark.slow
        ),
    ],
)
def test_wrong_use(wrong, error):
    with pytest.raises(error):
        wrong()


PROGRAM = """
import joblib, swarm, swarm.compat.joblib
swarm.compat.joblib.register()
with joblib.parallel_config(backend="swarm"):
    print(joblib.Parallel()(joblib.delayed(lambda: swarm.this_task().node[:5])() for _ in range(2)))
"""


@pytest.mark.slow
def test_without_an_open_mesh_it_connects(mesh, host):
    login = {"SWARM_MESH": mesh.nodes_started.invitation.to_text()}
    assert (
        finished_well(host.spawn(sys.executable, "-c", PROGRAM, environment=login)) == "['local', 'local']\n"
    )
    code, _, error = finished(host.spawn(sys.executable, "-c", PROGRAM))
    assert code == 1
    assert "ConnectFailed" in error


@pytest.mark.slow
def test_the_example_of_a_grid_search(mesh, host):
    login = {"SWARM_MESH": mesh.nodes_started.invitation.to_text()}
    before = joblib_jobs(mesh)
    example = host.spawn(sys.executable, str(EXAMPLES / "grid_search.py"), "--folds", "2", environment=login)
    assert "'gamma': 0.001}, accuracy 0.9" in finished_well(example)
    assert [job["state"] for key, job in joblib_jobs(mesh).items() if key not in before] == ["done"]
