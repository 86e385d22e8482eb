"""The methods of `RDD` that would move data through the JVM; pyspark builds the others from these."""

from __future__ import annotations

import bisect
import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from operator import itemgetter
from typing import Any, Final

import pyspark.core.rdd
from pyspark import RDD
from pyspark.core.rdd import Partitioner, PipelinedRDD

from swarm.compat.spark import barrier, steps, worker
from swarm.compat.spark.api.context import application_of
from swarm.compat.spark.api.patches import Patches
from swarm.compat.spark.errors import java_errors, refuse_call, refuse_class
from swarm.compat.spark.java.lineage import JavaRDD, call_site, step_name
from swarm.datasets import Dataset, HashPartitioner, RangePartitioner, stable_hash
from swarm.datasets.lines import joined
from swarm.datasets.steps import combined_by_key, same, totals

_SAMPLES_PER_RANGE: Final = 20
_CODECS_PACKAGE: Final = "org.apache.hadoop.io.compress."
_CODECS: Final = {"GzipCodec": ".gz", "BZip2Codec": ".bz2"}
_portable_hash: Final = pyspark.core.rdd.portable_hash
_start_pipeline: Final = PipelinedRDD.__init__
_same: Final = worker.itself

patches = Patches()
patches.set(pyspark.core.rdd, "portable_hash", stable_hash)
patches.set(pyspark.core.rdd, "fail_on_stopiteration", steps.fail_on_stopiteration)
replaces = patches.method(RDD)


def _derived(
    parents: Sequence[Any], make: Callable[..., Dataset], kind: str, partitioner: object = None
) -> Any:
    """Return the RDD of the dataset that `make` derives from those of the parents."""
    context, lineages = parents[0].ctx, [parent._jrdd for parent in parents]
    with java_errors():
        dataset = make(*[lineage.dataset() for lineage in lineages])
    rdd = RDD(JavaRDD(application_of(context), dataset, lineages, kind), context)
    rdd.partitioner = partitioner
    return rdd


# Narrow steps


@patches.method(PipelinedRDD)
def __init__(  # noqa: N807 - it becomes a method
    self: Any, prev: Any, func: Any, preservesPartitioning: bool = False, isFromBarrier: bool = False
) -> None:
    _start_pipeline(self, prev, func, preservesPartitioning, isFromBarrier)
    before = steps.Pipeline((), ()) if self.func is func else prev.func
    method, self._place = call_site()
    self.func = steps.Pipeline((*before.steps, func), (*before.names, method))
    self._has_barrier = isFromBarrier or (bool(before.steps) and prev._has_barrier)


def _lineage(self: Any) -> Any:
    """Pickle the steps, as pyspark does when an RDD is first used."""
    if self._jrdd_val is None:
        application, parent = application_of(self.ctx), self._prev_jrdd
        collector = self.ctx.profiler_collector
        profiler = collector and collector.new_profiler(self.ctx)
        step: Any = partial(worker.run_step, application.freeze_function((self.func, profiler)))
        if self._has_barrier:
            step = partial(barrier.run_step, application.meeting_point(), parent.size(), step)
        name = f"{', '.join(name for name, _ in itertools.groupby(self.func.names))} at {self._place}"
        dataset = parent.dataset().map_partitions(step, name, self.preservesPartitioning)
        self._jrdd_val = JavaRDD(application, dataset, [parent], "PythonRDD")
        self._jrdd_val.is_barrier = self.is_barrier
        if profiler:
            collector.add_profiler(self._jrdd_val.id(), profiler)
    return self._jrdd_val


patches.set(PipelinedRDD, "_jrdd", property(_lineage))


@replaces
def map(self: Any, f: Any, preservesPartitioning: bool = False) -> Any:  # noqa: A001 - it becomes a method
    """Add a step."""
    return self.mapPartitionsWithIndex(partial(steps.mapped, f), preservesPartitioning)


@replaces
def flatMap(self: Any, f: Any, preservesPartitioning: bool = False) -> Any:
    """Add a step."""
    return self.mapPartitionsWithIndex(partial(steps.flat_mapped, f), preservesPartitioning)


@replaces
def mapPartitions(self: Any, f: Any, preservesPartitioning: bool = False) -> Any:
    """Add a step."""
    return self.mapPartitionsWithIndex(partial(steps.whole, f), preservesPartitioning)


@replaces
def filter(self: Any, f: Any) -> Any:  # noqa: A001 - it becomes a method
    """Add a step."""
    return self.mapPartitionsWithIndex(partial(steps.filtered, f), True)


@replaces
def mapValues(self: Any, f: Any) -> Any:
    """Add a step."""
    return self.mapPartitionsWithIndex(partial(steps.mapped_values, f), True)


@replaces
def pipe(self: Any, command: str, env: dict[str, str] | None = None, checkCode: bool = False) -> Any:
    """Add a step."""
    command = application_of(self.ctx).on_nodes(command)
    return self.mapPartitionsWithIndex(partial(steps.piped, command, env or {}, checkCode))


@replaces
def union(self: Any, other: Any) -> Any:
    """Unite as the context does."""
    rdd = self.ctx.union([self, other])
    if self.partitioner == other.partitioner and rdd._jrdd.dataset().partitioner is not None:
        rdd.partitioner = self.partitioner
    return rdd


@replaces
def cartesian(self: Any, other: Any) -> Any:
    """Pair all partitions."""
    return _derived([self, other], Dataset.cartesian, "CartesianRDD")


@replaces
def zip(self: Any, other: Any) -> Any:  # noqa: A001 - it becomes a method
    """Pair the partitions with equal indices."""
    if self.getNumPartitions() != other.getNumPartitions():
        raise ValueError("Can only zip with RDD which has the same number of partitions")
    name = step_name()
    return _derived(
        [self, other], lambda a, b: a.zip_partitions([b], steps.zipped, name), "ZippedPartitionsRDD2"
    )


@replaces
def coalesce(self: Any, numPartitions: int, shuffle: bool = False) -> Any:
    """Join neighbouring partitions, or deal out batches of ten records as Spark does."""
    if not numPartitions > 0:
        raise ValueError("Number of partitions must be positive.")
    if not shuffle:
        return _derived([self], lambda dataset: dataset.coalesce(numPartitions), "CoalescedRDD")
    route, name = partial(steps.dealt, numPartitions, min(10, self.ctx._batchSize or 10)), step_name()
    return _derived([self], lambda dataset: dataset.shuffle(numPartitions, route, name), "ShuffledRDD")


# Shuffles


def _by_key(rdds: Sequence[Any], count: int | None, function: Any, make: Callable[..., Dataset]) -> Any:
    """Return the RDD of ``make(partitioner, name, *datasets)``; those placed alike already are not moved."""
    first = rdds[0]
    if count is None:
        is_aligned = first.partitioner is not None and all(first.partitioner == r.partitioner for r in rdds)
        count = sum(rdd.getNumPartitions() for rdd in ([first] if is_aligned else rdds))
        if first.ctx._conf.contains("spark.default.parallelism"):
            count = first.ctx.defaultParallelism
    function = stable_hash if function is _portable_hash else function
    wanted, name = Partitioner(count, function), step_name()
    if count == 0 and not any(rdd.getNumPartitions() for rdd in rdds):
        return first.ctx.emptyRDD()
    partitioner = next((rdd._jrdd.dataset().partitioner for rdd in rdds if rdd.partitioner == wanted), None)
    if partitioner is None:
        if function is not stable_hash:
            function = application_of(first.ctx).record_function(function)
        with java_errors():
            partitioner = HashPartitioner(count, function)
    return _derived(rdds, partial(make, partitioner, name), "ShuffledRDD", wanted)


@replaces
def partitionBy(self: Any, numPartitions: int | None, partitionFunc: Any = stable_hash) -> Any:
    """Move the pairs, unless they are in place."""
    pairs = self.mapPartitionsWithIndex(steps.as_pairs, True)
    moved = _by_key([pairs], numPartitions, partitionFunc, lambda to, name, data: data.partition_by(to, name))
    return self if self.partitioner is not None and moved.partitioner == self.partitioner else moved


@replaces
def combineByKey(
    self: Any,
    createCombiner: Any,
    mergeValue: Any,
    mergeCombiners: Any,
    numPartitions: int | None = None,
    partitionFunc: Any = stable_hash,
) -> Any:
    """Combine on both sides of a shuffle. As in Spark, the second is a step, which is pickled later."""
    send, merge = application_of(self.ctx).record_function, mergeCombiners
    functions = [createCombiner, mergeValue, merge]

    def moved(to: Any, name: str, data: Dataset) -> Dataset:
        if to == data.partitioner:
            return data
        create = same if createCombiner is same else send(createCombiner)
        data = data.shuffle(to.count, partial(combined_by_key, to, create, send(mergeValue)), name)
        data.partitioner, functions[:2] = to, (same, merge)
        return data

    pairs = _by_key([self], numPartitions, partitionFunc, moved)
    return pairs.mapPartitionsWithIndex(partial(totals, *functions), True)


@replaces
def reduceByKey(
    self: Any, func: Any, numPartitions: int | None = None, partitionFunc: Any = stable_hash
) -> Any:
    """Reduce on both sides of a shuffle."""
    return combineByKey(self, same, func, func, numPartitions, partitionFunc)


@replaces
def groupByKey(self: Any, numPartitions: int | None = None, partitionFunc: Any = stable_hash) -> Any:
    """Group after a shuffle."""
    groups = _by_key([self], numPartitions, partitionFunc, lambda to, name, data: data.group_by_key(to, name))
    return groups.mapPartitionsWithIndex(steps.as_groups, True)


def _cogroup(rdds: Sequence[Any], count: int | None) -> Any:
    return _by_key(rdds, count, stable_hash, lambda to, name, first, *rest: first.cogroup(rest, to, name))


def _python_cogroup(rdds: Sequence[Any], numPartitions: int | None) -> Any:
    return _cogroup(rdds, numPartitions).mapPartitionsWithIndex(steps.as_cogroups, True)


def _join(keeps_left: bool, keeps_right: bool, left: Any, right: Any, count: int | None) -> Any:
    step = partial(steps.joined, keeps_left, keeps_right)
    return _cogroup([left, right], count).mapPartitionsWithIndex(step, True)


patches.set(pyspark.core.rdd, "python_cogroup", _python_cogroup)
patches.set(pyspark.core.rdd, "python_join", partial(_join, False, False))
patches.set(pyspark.core.rdd, "python_left_outer_join", partial(_join, True, False))
patches.set(pyspark.core.rdd, "python_right_outer_join", partial(_join, False, True))
patches.set(pyspark.core.rdd, "python_full_outer_join", partial(_join, True, True))


def _sort_partitions(rdd: Any, ascending: bool, keyfunc: Any) -> Any:
    key = itemgetter(0) if keyfunc is _same else partial(steps.sort_key, keyfunc)
    return rdd.mapPartitionsWithIndex(partial(steps.in_order, key, not ascending), True)


@replaces
def repartitionAndSortWithinPartitions(
    self: Any,
    numPartitions: int | None = None,
    partitionFunc: Any = stable_hash,
    ascending: bool = True,
    keyfunc: Any = _same,
) -> Any:
    """Sort after a shuffle."""
    return _sort_partitions(self.partitionBy(numPartitions, partitionFunc), ascending, keyfunc)


@replaces
def sortByKey(
    self: Any, ascending: bool = True, numPartitions: int | None = None, keyfunc: Any = _same
) -> Any:
    """Sort into the same ranges as pyspark, but compute the input once instead of three times."""
    count = self._defaultReducePartitions() if numPartitions is None else numPartitions
    if count == 1:
        return _sort_partitions(self.coalesce(1) if self.getNumPartitions() > 1 else self, ascending, keyfunc)
    wanted, name = _SAMPLES_PER_RANGE * count, step_name()
    with self._jrdd.job() as dataset:
        stored, tickets = dataset.split(2, partial(steps.with_sample, wanted), name)
        draws = tickets.collect()
    pairs = _derived([self], lambda _: stored, "MapPartitionsRDD")
    total = sum(size for size, _ in draws)
    if not total:
        return self
    sample = sorted([keyfunc(key) for _, keys in draws for number, key in keys if number < wanted / total])
    bounds = [sample[len(sample) * index // count] for index in range(1, count)]

    def range_of(key: Any) -> int:
        index = bisect.bisect_left(bounds, keyfunc(key))
        return index if ascending else count - 1 - index

    if keyfunc is not _same:
        return pairs.repartitionAndSortWithinPartitions(count, range_of, ascending, keyfunc)
    ranges, partitioner = RangePartitioner(bounds, not ascending), Partitioner(count, range_of)
    moved = _derived([pairs], lambda dataset: dataset.partition_by(ranges, name), "ShuffledRDD", partitioner)
    return _sort_partitions(moved, ascending, keyfunc)


# Actions


@replaces
def collect(self: Any) -> list[Any]:
    """Run a job."""
    with self._jrdd.job() as dataset:
        return list(itertools.chain.from_iterable(dataset.run(steps.listed, name=call_site()[0])))


@replaces
def collectWithJobGroup(self: Any, groupId: str, description: str, interruptOnCancel: bool = False) -> Any:
    """Run a job in a group."""
    self.ctx.setJobGroup(groupId, description, interruptOnCancel)
    return self.collect()


@replaces
def count(self: Any) -> int:
    """Run a job."""
    return sum(self.mapPartitionsWithIndex(steps.counted).collect())


@replaces
def toLocalIterator(self: Any, prefetchPartitions: bool = False) -> Iterator[Any]:
    """Run a job for each partition, when it is needed or one partition ahead."""
    lineage, properties = self._jrdd, application_of(self.ctx).getLocalProperties()

    def fetch(index: int) -> list[Any]:
        lineage.application.setLocalProperties(properties)
        with lineage.job() as dataset:
            return dataset.run(steps.listed, [index], "toLocalIterator")[0]  # type: ignore[no-any-return]

    def records(count: int) -> Iterator[Any]:
        if not prefetchPartitions:
            for index in range(count):
                yield from fetch(index)
            return
        with ThreadPoolExecutor(1) as thread:
            ahead = thread.submit(fetch, 0) if count else None
            for index in range(1, count + 1):
                partition = ahead.result() if ahead else []
                ahead = thread.submit(fetch, index) if index < count else None
                yield from partition

    return records(lineage.size())


def codec_in(settings: Mapping[str, str]) -> str | None:
    """Return the codec with which Hadoop's settings want output compressed."""
    new, old = "mapreduce.output.fileoutputformat.compress", "mapred.output.compress"
    if settings.get(new, settings.get(old, "")).lower() != "true":
        return None
    return settings.get(f"{new}.codec") or settings.get(f"{old}ion.codec", f"{_CODECS_PACKAGE}DefaultCodec")


@replaces
def saveAsTextFile(self: Any, path: str, compressionCodecClass: str | None = None) -> None:
    """Write a file for each partition."""
    application = application_of(self.ctx)
    codec = compressionCodecClass or codec_in(application.hadoop.values) or ""
    suffix = _CODECS.get(codec.removeprefix(_CODECS_PACKAGE), "")
    if codec and not suffix:
        refuse_class(codec, f"{_CODECS_PACKAGE}GzipCodec or BZip2Codec")
    with self.mapPartitionsWithIndex(steps.as_lines)._jrdd.job() as dataset:
        application.save(dataset, path, joined, suffix)


# Properties


@replaces
def getStorageLevel(self: Any) -> Any:
    """Give the level that was asked for."""
    return self._jrdd.level()


@replaces
def withResources(self: Any, profile: Any) -> Any:
    """Note the profile, which has no effect on placement."""
    self.has_resource_profile, self._jrdd.profile = True, profile
    return self


@replaces
def getResourceProfile(self: Any) -> Any:
    """Give the profile that was noted."""
    return self._jrdd.profile


@replaces
def toDF(_self: Any, *_args: object, **_kwargs: object) -> None:
    """Refuse."""
    refuse_call("RDD.toDF")
