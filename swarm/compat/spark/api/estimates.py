"""The approximate actions, which estimate from the partitions that have ended when their time is up."""

from __future__ import annotations

import concurrent.futures
import math
import threading
from typing import Any

from pyspark import RDD
from pyspark.core.rdd import BoundedFloat

from swarm.compat.spark import steps
from swarm.compat.spark.api.patches import Patches

patches = Patches()


def _totals_in_time(rdd: Any, timeout_ms: float) -> list[tuple[int, float]]:
    """Return the number and the sum of the records of each partition that ends in time."""
    lineage = rdd.mapPartitionsWithIndex(steps.count_and_sum)._jrdd
    application, threads = lineage.application, set()
    properties = application.getLocalProperties()

    def total(index: int) -> Any:
        threads.add(threading.get_ident())
        application.setLocalProperties(properties)
        with lineage.job() as dataset:
            return dataset.run(steps.listed, [index], "estimate")[0][0]

    pool = concurrent.futures.ThreadPoolExecutor(2 * application.datasets.parallelism)
    futures = [pool.submit(total, index) for index in range(lineage.size())]
    try:
        ended, _ = concurrent.futures.wait(futures, timeout_ms / 1000, concurrent.futures.FIRST_EXCEPTION)
        return [future.result() for future in futures if future in ended]
    finally:
        pool.shutdown(wait=False, cancel_futures=True)
        while concurrent.futures.wait([one for one in futures if not one.cancelled()], 0.05).not_done:
            for thread in list(threads):
                application.datasets.cancel(thread)


def _estimate(value: float, residuals: list[float], scale: float, partitions: int, confidence: float) -> Any:
    """Return a value with its interval, taking the partitions that have ended as a random sample of all."""
    import statistics

    count = len(residuals)
    if count == partitions:
        return BoundedFloat(value, 1.0, value, value)
    margin = math.inf
    if count > 1 and confidence < 1:
        error = scale * statistics.stdev(residuals) * math.sqrt((1 - count / partitions) / count)
        margin = error * statistics.NormalDist().inv_cdf((1 + confidence) / 2)
    return BoundedFloat(value, confidence if count else 0.0, value - margin, value + margin)


@patches.method(RDD)
def sumApprox(self: Any, timeout: int, confidence: float = 0.95) -> Any:
    """Scale the sum up to all partitions."""
    sums, partitions = [total for _, total in _totals_in_time(self, timeout)], self.getNumPartitions()
    return _estimate(sum(sums) * (partitions / max(1, len(sums))), sums, partitions, partitions, confidence)


@patches.method(RDD)
def meanApprox(self: Any, timeout: int, confidence: float = 0.95) -> Any:
    """Take the mean of the partitions that have ended."""
    totals = _totals_in_time(self.map(float), timeout)
    size = max(1, sum(count for count, _ in totals))
    mean = sum(total for _, total in totals) / size
    residuals = [total - count * mean for count, total in totals]
    return _estimate(mean, residuals, len(totals) / size, self.getNumPartitions(), confidence)


@patches.method(RDD)
def countApproxDistinct(self: Any, relativeSD: float = 0.05) -> Any:
    """Give the exact number."""
    if relativeSD < 0.000017:
        raise ValueError("relativeSD should be greater than 0.000017")
    self._jrdd.application.warn("countApproxDistinct gives the exact number here, and an estimate in Spark")
    return self.distinct().count()
