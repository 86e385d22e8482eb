"""The dask scheduler, and dask's own tests of schedulers from the installed package."""

from __future__ import annotations

import operator
import threading
import time
import traceback

import dask
import dask.array as da
import dask.bag as db
import dask.dataframe as dd
import numpy as np
import pandas as pd
import pytest
from dask.task_spec import Alias
from dask.utils_test import GetFunctionTestMixin

import swarm
from swarm.compat.dask import get
from tests.mesh_processes import wait_for

pytestmark = pytest.mark.usefixtures("mesh")


class TestGet(GetFunctionTestMixin):
    get = staticmethod(get)


def frame(partitions=4):
    return dd.from_pandas(pd.DataFrame({"key": np.arange(200) % 7, "value": np.arange(200.0)}), partitions)


def array():
    return da.from_array(np.arange(90_000.0).reshape(300, 300), chunks=100)


def words():
    return db.from_sequence(["a b", "b c", "c a b"] * 5, npartitions=3).map(str.split).flatten()


COLLECTIONS = {
    "array": lambda: (array() @ array().T).rechunk(150)[::7].mean(axis=0),
    "persisted array": lambda: (array() + 1).persist().sum(),
    "word count": lambda: words().frequencies(sort=True).pluck(1),
    "bag shuffle": lambda: words().groupby(str.upper).map(lambda pair: len(pair[1]) ** 2).sum(),
    "group-by": lambda: frame().groupby("key").value.median().to_frame().sort_values("value"),
    "shuffle in stages": lambda: frame(9).shuffle("key", max_branch=3).value.nlargest(200),
    "join": lambda: frame().merge(frame(3), on="key").value_x.sum() / 2,
    "delayed": lambda: dask.delayed(sum)(list(dask.delayed(divmod, nout=2)(17, 5))),
    "value": lambda: dask.delayed(7),
}


@pytest.mark.parametrize("name", COLLECTIONS)
def test_collections_give_what_the_local_scheduler_gives(name):
    with dask.config.set(scheduler=get):
        found = COLLECTIONS[name]().compute()
    with dask.config.set(scheduler="sync"):
        np.testing.assert_array_equal(found, COLLECTIONS[name]().compute())


def test_only_what_the_keys_need_runs_and_it_runs_in_the_mesh():
    graph = {"node": (lambda: swarm.this_task().node,), "broken": (operator.truediv, 1, 0)}
    assert get(graph, "node").startswith("local-")
    assert get(graph, []) == ()


def test_wanted_keys_may_need_each_other():
    graph = {"a": (abs, -1), "b": (operator.neg, "a"), "c": "b", "d": ["a", "c"], "e": ["d", "b"]}
    assert get(graph, [["e", "a"], "c", "a"]) == (([[1, -1], -1], 1), -1, 1)


def test_a_tree_is_reduced_depth_first_and_its_values_are_freed(mesh):
    stores = [home.store for home in mesh.nodes_started.homes]

    def count_stored():
        return len({path.name for store in stores for path in store.iterdir()})

    def leaf(_number):
        time.sleep(0.05)  # tasks that take no time are all queued at once
        return bytes(100_000), count_stored()

    def merge(left, right):
        return bytes(100_000), max(left[1], right[1], count_stored())

    before = count_stored()
    level = [dask.delayed(leaf)(number) for number in range(64)]
    while len(level) > 1:
        level = [dask.delayed(merge)(*level[at : at + 2]) for at in range(0, len(level), 2)]
    assert level[0].compute(scheduler=get)[1] - before < 48, "breadth first, all 64 leaves are there at once"
    wait_for(lambda: count_stored() <= before)


def test_an_error_is_raised_as_itself_and_cancels_the_rest(mesh):
    def look_up(key):
        return {}[key]

    graph = {"bad": (look_up, "missing"), "long": (time.sleep, 600), "both": (max, "bad", "long")}
    with pytest.raises(KeyError) as caught:
        get(graph, "both")
    assert type(caught.value) is KeyError
    assert caught.value.args == ("missing",)
    assert "in look_up" in "".join(traceback.format_exception(caught.value))
    wait_for(lambda: all(job["state"] != "running" for job in mesh.jobs()))


@pytest.mark.parametrize(
    ("wrong", "error", "words"),
    [
        (lambda: get({"a": 1}, "b"), KeyError, "'b' is not a key"),
        (lambda: get({"a": (abs, "b"), "b": (abs, "a")}, "a"), RuntimeError, "Cycle"),
        (lambda: get({"a": Alias("a", "b")}, "a"), ValueError, "Missing dependency 'b'"),
        (lambda: get({"a": (id, threading.Lock())}, "a"), TypeError, "lock"),
        (lambda: words().groupby(len, shuffle="disk").compute(scheduler=get), ValueError, "'disk'"),
        (lambda: frame().shuffle("key", shuffle_method="disk").compute(scheduler=get), ValueError, "'disk'"),
    ],
)
def test_wrong_use(wrong, error, words):
    with pytest.raises(error, match=words):
        wrong()


def test_a_task_may_compute_a_graph():
    def inner():
        return get({"a": (abs, -3), "b": (operator.neg, "a")}, "b")

    assert dask.delayed(inner)().compute(scheduler=get) == -3
