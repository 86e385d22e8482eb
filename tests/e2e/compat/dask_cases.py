"""The dask scheduler, and dask's own tests of schedulers from the installed package."""

from __future__ import annotations

import dataclasses
import enum
import functools
import gc
import operator
import subprocess
import sys
import threading
import time
import traceback
import uuid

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
from swarm.errors import SerializationError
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
    "bag shuffle in stages": lambda: (
        db.range(99, 33).groupby(lambda n: n % 50).map(lambda pair: pair[0] * sum(pair[1])).sum()
    ),
    "bag shuffle into one": lambda: (
        words().groupby(0, npartitions=1).map(lambda pair: len(pair[1]) ** 2).sum()
    ),
    "shuffle by tasks": lambda: frame().shuffle("key", shuffle_method="tasks").value.nlargest(200),
    "shuffle in two stages": lambda: frame(33).shuffle("key").map_partitions(len) + 1,
    "part of a shuffle": lambda: frame().shuffle("key", npartitions=6).partitions[[1, 2]].value.sum() + 1,
    "index": lambda: frame().set_index("value") + 1,
    "persisted frame": lambda: frame().assign(twice=lambda rows: 2 * rows.value).persist().twice.sum() + 1,
    "persisted bag": lambda: words().persist().map(len).sum(),
    "persisted call": lambda: dask.delayed(abs)(-1).persist() + 1,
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

    gc.collect()  # persisted collections of other tests keep their job open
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
        (lambda: get({"shuffle-barrier-1": 1}, "shuffle-barrier-1"), ValueError, "'p2p'.*'tasks'"),
    ],
)
def test_wrong_use(wrong, error, words):
    with pytest.raises(error, match=words):
        wrong()


def test_a_task_may_compute_a_graph():
    def inner():
        return get({"a": (abs, -3), "b": (operator.neg, "a")}, "b")

    assert dask.delayed(inner)().compute(scheduler=get) == -3


def test_importing_the_scheduler_changes_no_setting():
    program = (
        "import copy, dask; before = copy.deepcopy(dask.config.config); import swarm.compat.dask;"
        "assert dask.config.config == before"
    )
    subprocess.run([sys.executable, "-c", program], check=True)


def test_settings_reach_the_tasks_of_their_computation_only():
    names = ["survey.scale", "array.chunk-size", "array.rechunk.threshold"]
    read = dask.delayed(lambda: [dask.config.get(name, None) for name in names])
    with dask.config.set({"survey.scale": 3, "array.chunk-size": "1MiB", "survey.lock": threading.Lock()}):
        assert read().compute(scheduler=get) == read().compute(scheduler="sync")
    assert dask.compute(read(), read(), read(), scheduler=get) == (read().compute(scheduler="sync"),) * 3


@functools.cache
def model():
    return uuid.uuid4().int % 2**62


@pytest.mark.parametrize(
    "loads",
    [
        lambda: db.range(12, 12).map(lambda _: model()),
        lambda: dask.delayed([dask.delayed(model)() for _ in range(12)]),
        lambda: da.zeros(12, chunks=1, dtype=int).map_blocks(lambda block: block + model(), dtype=int),
        lambda: frame(12).map_partitions(lambda _: pd.Series([model()]), meta=(None, int)),
    ],
)
def test_a_model_is_loaded_once_per_executor(loads):
    assert len(set(loads().compute(scheduler=get))) <= 2


@dataclasses.dataclass(frozen=True)
class Place:
    town: int


class Parity(enum.Enum):
    EVEN = 0
    ODD = 1


@pytest.mark.parametrize("method", ["tasks", "disk"])
@pytest.mark.parametrize("kind", [Place, Parity])
def test_a_bag_is_grouped_by_instances_of_own_classes(kind, method):
    groups = db.range(24, 8).groupby(lambda number: kind(number % 2), shuffle=method).compute(scheduler=get)
    assert {key: len(items) for key, items in groups} == {kind(0): 12, kind(1): 12}


def test_persisted_partitions_stay_on_the_nodes_until_they_are_dropped(mesh):
    def stored():
        files = [path for home in mesh.nodes_started.homes for path in home.store.iterdir()]
        return {path.name for path in files if not path.name.startswith(".")} - before

    before = set()
    before = stored()
    noise = da.zeros(60_000, chunks=20_000).map_blocks(
        lambda block: np.random.random(len(block)), dtype=float
    )
    values = noise.persist(scheduler=get)
    partitions, total = stored(), values.sum().compute(scheduler=get)
    assert len(partitions) == 3
    assert (values + 1).sum().compute(scheduler=get) == pytest.approx(total + 60_000)
    assert stored() == partitions
    assert all(node.func.future.unfetched() for node in values.dask.values())
    assert values.sum().compute(scheduler="sync") == total
    del values
    gc.collect()
    wait_for(lambda: not stored())


def test_an_error_beside_persisted_partitions_cancels_only_its_computation(mesh):
    def look_up(key):
        raise KeyError(key * 5000)  # too large to be passed on to the tasks that need this one

    kept = dask.delayed(abs)(-1).persist(scheduler=get)
    for key in "ab":
        both = dask.delayed(max)(dask.delayed(look_up)(key), dask.delayed(time.sleep)(600))
        with pytest.raises(KeyError, match=key * 9):
            (both.compute if key == "a" else both.persist)(scheduler=get)
    wait_for(lambda: not any(job["tasks"].get("running") for job in mesh.jobs()))
    assert (kept + 1).compute(scheduler=get) == 2


def test_persisted_partitions_outlive_their_mesh():
    with swarm.local(nodes=1, cores=1):
        values = (array() + 1).persist(scheduler=get)
    assert values.sum().compute(scheduler=get) == (array() + 1).sum().compute(scheduler="sync")


class Recorder:
    """A target that cannot be pickled."""

    def __init__(self, shape):
        self.values, self.lock = np.zeros(shape), threading.Lock()

    def __setitem__(self, place, block):
        self.values[place] = block


@pytest.mark.parametrize("size", [12, 200_000])  # dask gives a large target a key of its own
@pytest.mark.parametrize("way", ["array", "memmap", "object", "delayed", "later", "returned", "region"])
def test_a_store_writes_into_the_target_of_the_caller(tmp_path, way, size):
    def on_node(block):
        return block + swarm.this_task().node.startswith("local-")

    source = da.zeros(size, chunks=size // 3).map_blocks(on_node, dtype=float)
    target = np.memmap(tmp_path / "file", float, "w+", shape=size) if way == "memmap" else np.zeros(size)
    with dask.config.set(scheduler=get):
        if way == "object":
            da.store(source, recorder := Recorder(size))
            target = recorder.values
        elif way == "later":
            dask.compute(source.store(target, compute=False), source.sum())
        elif way == "returned":
            assert source.store(target, return_stored=True).sum().compute() == size
        elif way == "region":
            da.store([source[:2], source[2:]], [target, target], regions=[np.s_[:2,], np.s_[2:,]])
        else:
            da.store(source, dask.delayed(target) if way == "delayed" else target)
    assert target.sum() == size


def test_files_in_the_memory_of_the_caller_are_refused():
    import dask.bag

    lines = dask.bag.from_sequence(["a", "b"], npartitions=2)
    with pytest.raises(SerializationError, match="memory://"):
        lines.to_textfiles("memory://lines/*.txt", scheduler=get)
    lines.to_textfiles("memory://lines/*.txt", scheduler="threads")
    with pytest.raises(SerializationError, match="memory://"):
        dask.bag.read_text("memory://lines/*.txt").compute(scheduler=get)
    assert lines.compute(scheduler=get) == ["a", "b"]


@pytest.mark.parametrize("is_delayed", [False, True])
def test_xarray_writes_netcdf(tmp_path, is_delayed):
    import xarray as xr

    data = xr.Dataset({"u": (("x", "y"), array()), "v": (("x", "y"), array() + 1)})
    with dask.config.set(scheduler=get):
        dask.compute(data.to_netcdf(tmp_path / "data.nc", engine="scipy", compute=not is_delayed))
    with xr.open_dataset(tmp_path / "data.nc", engine="scipy") as back:
        assert back.equals(data.compute(scheduler="sync"))
