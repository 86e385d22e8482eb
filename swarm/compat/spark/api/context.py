"""The methods of `SparkContext` that would start a JVM or hand data to it."""

from __future__ import annotations

import itertools
import os
import sys
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Any, Final

import pyspark.core.context
from pyspark import RDD, SparkConf, SparkContext, SparkFiles, StorageLevel
from pyspark.profiler import ProfilerCollector
from pyspark.resource import ExecutorResourceRequests, ResourceProfileBuilder, TaskResourceRequests
from pyspark.serializers import AutoBatchedSerializer, BatchedSerializer

import swarm.adapter
from swarm.compat.spark import steps, worker
from swarm.compat.spark.api.patches import Patches
from swarm.compat.spark.closures import Broadcast
from swarm.compat.spark.errors import ILLEGAL_ARGUMENT, JobFailed, java_errors
from swarm.compat.spark.java.application import Application
from swarm.compat.spark.java.jvm import Gateway
from swarm.compat.spark.java.lineage import JavaRDD, step_name
from swarm.datasets import Dataset
from swarm.errors import SwarmError

_EXECUTOR_ENV: Final = "spark.executorEnv."
_BATCH_SIZE: Final = 1024

patches = Patches()
patches.set(pyspark.core.context, "launch_gateway", Gateway)
replaces = patches.method(SparkContext)


def application_of(context: Any) -> Application:
    """Return the object behind a context, unless that has been stopped."""
    if context._jsc is None:
        raise JobFailed("Cannot call methods on a stopped SparkContext", "java.lang.IllegalStateException")
    return context._jsc  # type: ignore[no-any-return]


@replaces
def _do_init(
    self: Any,
    master: str | None,
    appName: str | None,
    sparkHome: str | None,
    pyFiles: list[str] | None,
    environment: dict[str, Any] | None,
    batchSize: int,
    serializer: Any,
    conf: Any,
    _jsc: object,
    *profilers: type,
) -> None:
    given = {"spark.master": master, "spark.app.name": appName, "spark.home": sparkHome}
    given |= {_EXECUTOR_ENV + key: value for key, value in (environment or {}).items()}
    settings = conf if conf is not None and conf._jconf is not None else SparkConf()
    settings.setAll([*(conf.getAll() if conf else ()), *[item for item in given.items() if item[1]]])
    settings.setIfMissing("spark.master", os.environ.get("MASTER") or _default_master())
    settings.setIfMissing("spark.app.name", "pyspark-shell")
    for key, value in pyspark.core.context.DEFAULT_CONFIGS.items():
        settings.setIfMissing(key, value)
    self.master, self.appName, self.sparkHome = map(settings.get, list(given)[:3])
    variables = [(key, value) for key, value in settings.getAll() if key.startswith(_EXECUTOR_ENV)]
    self.environment = {key.removeprefix(_EXECUTOR_ENV): value for key, value in variables}
    self.environment["PYTHONHASHSEED"] = "0"  # that of executors; pyspark asks whether it is set
    self._batchSize, self._unbatched_serializer = batchSize, serializer
    self.serializer = (
        BatchedSerializer(serializer, batchSize) if batchSize else AutoBatchedSerializer(serializer)
    )
    self.pythonExec, self.pythonVer = sys.executable, "{}.{}".format(*sys.version_info)
    self._jsc = application = Application(settings._jconf, self.environment)
    self._conf = SparkConf(_jconf=application.conf())
    self._temp_dir, self._python_includes = str(application.home), application.includes
    self.profiler_collector = None
    if settings.get("spark.python.profile") == "true":
        self.profiler_collector = ProfilerCollector(*profilers, settings.get("spark.python.profile.dump"))
    SparkFiles._sc, SparkFiles._root_directory = self, str(application.files.root)
    sys.path.insert(1, SparkFiles._root_directory)
    for path in [*(pyFiles or ()), *application.listed("spark.submit.pyFiles")]:
        if Path(path).is_dir():  # a package; Spark's local mode allows it
            self.addFile(path, recursive=True)
        else:
            self.addPyFile(path)


def _default_master() -> str:
    try:
        swarm.adapter.current_mesh()
    except SwarmError:
        return "swarm" if swarm.adapter.is_mesh_known() else "local[*]"
    return "swarm"


patches.set(SparkFiles, "getRootDirectory", classmethod(lambda cls: cls._root_directory))
patches.set(SparkContext, "listFiles", property(lambda self: list(self._jsc.files.files)))
patches.set(SparkContext, "listArchives", property(lambda self: list(self._jsc.files.archives)))


@replaces
def _getJavaStorageLevel(_self: Any, storageLevel: Any) -> Any:
    if not isinstance(storageLevel, StorageLevel):
        raise TypeError("storageLevel must be of type pyspark.StorageLevel")
    return storageLevel


@replaces
def broadcast(self: Any, value: Any) -> Broadcast:
    """Send the value to the mesh."""
    application = application_of(self)
    return Broadcast(next(application.broadcast_ids), application.datasets, value)


@replaces
def runJob(
    _self: Any,
    rdd: Any,
    partitionFunc: Any,
    partitions: Iterable[int] | None = None,
    allowLocal: bool = False,
) -> list[Any]:
    """Collect a function of some partitions."""
    partitions = None if partitions is None else list(partitions)
    if unknown := [index for index in partitions or () if index not in range(rdd.getNumPartitions())]:
        raise JobFailed(f"Attempting to access a non-existent partition: {unknown[0]}", ILLEGAL_ARGUMENT)
    with rdd.mapPartitions(partitionFunc)._jrdd.job() as dataset:
        return list(itertools.chain.from_iterable(dataset.run(steps.listed, partitions, name="")))


# Sources


def source(context: Any, make: Callable[[], Dataset], name: object = None) -> Any:
    """Return an RDD whose dataset is made when it is first needed."""
    lineage = JavaRDD(application_of(context), make)
    lineage.setName(None if name is None else str(name))
    return RDD(lineage, context)


@replaces
def emptyRDD(self: Any) -> Any:
    """Make a dataset without partitions."""
    return source(self, lambda: self._jsc.datasets.source([], iter, "emptyRDD"))


@replaces
def parallelize(self: Any, c: Iterable[Any], numSlices: int | None = None) -> Any:
    """Split the records where Spark does: between batches, unless they are a range."""
    application = application_of(self)
    count = int(numSlices) if numSlices is not None else self.defaultParallelism
    records = c if isinstance(c, range) else list(c)
    size = max(1, min(len(records) // count, self._batchSize or _BATCH_SIZE))
    if count < 1:
        raise JobFailed(f"Positive number of partitions required, not {count}", ILLEGAL_ARGUMENT)
    size = 1 if isinstance(c, range) else size
    batches = -(-len(records) // size)
    ends = [index * batches // count * size for index in range(count + 1)]
    splits = [application.freeze(records[start:end]) for start, end in itertools.pairwise(ends)]
    dataset = application.datasets.source(splits, worker.thaw_records, step_name())
    return RDD(JavaRDD(application, dataset, kind="ParallelCollectionRDD"), self)


@replaces
def union(self: Any, rdds: list[Any]) -> Any:
    """Append partitions; those of RDDs that are partitioned alike are merged instead."""
    application, parents = application_of(self), [rdd._jrdd for rdd in rdds]
    datasets = [parent.dataset() for parent in parents]
    first, *rest = [dataset for dataset in datasets if dataset.partition_count] or datasets
    with java_errors():
        if first.partitioner is not None and all(other.partitioner == first.partitioner for other in rest):
            dataset = first.zip_partitions(rest, steps.chained, step_name())
            dataset.partitioner = first.partitioner
        else:
            dataset = application.datasets.union(datasets)
    return RDD(JavaRDD(application, dataset, parents, "UnionRDD"), self)


# Resource profiles, which pyspark keeps in Python when it has no JVM


def _without_jvm(**attributes: Callable[[], Any]) -> Callable[..., None]:
    def initialize(self: Any, *_args: object, **_kwargs: object) -> None:
        vars(self).update({name: make() for name, make in attributes.items()})

    return initialize


_NONE: Final = type(None)
patches.set(
    ExecutorResourceRequests,
    "__init__",
    _without_jvm(_java_executor_resource_requests=_NONE, _executor_resources=dict),
)
patches.set(
    TaskResourceRequests, "__init__", _without_jvm(_java_task_resource_requests=_NONE, _task_resources=dict)
)
patches.set(
    ResourceProfileBuilder,
    "__init__",
    _without_jvm(
        _java_resource_profile_builder=_NONE, _executor_resource_requests=dict, _task_resource_requests=dict
    ),
)
