"""The tasks that move an array, and Ray's side of the benchmark, which runs in Ray's Python."""

from __future__ import annotations

import contextlib
import logging
import time
from collections.abc import Callable, Iterator
from typing import Any

import numpy

from tests.bench.real_ray import ray_cluster

PLACES = ("giving", "taking")


def make(size: int, seed: int) -> Any:
    """Return an array that nobody can compress."""
    return numpy.random.default_rng(seed).integers(0, 256, size, dtype=numpy.uint8)


def ends_of(array: Any) -> tuple[int, int, int]:
    """Return how long an array is, with its first and last element."""
    return len(array), int(array[0]), int(array[-1])


def checked(began_s: float, is_right: bool) -> float:
    """Return the seconds since a copy began."""
    seconds = time.perf_counter() - began_s
    assert is_right, "an array arrived with another length"
    return seconds


@contextlib.contextmanager
def _connected(head: str) -> Iterator[Any]:
    import ray

    here = head.rpartition(":")[0]
    ray.init(address=head, _node_ip_address=here, log_to_driver=False, logging_level=logging.ERROR)
    try:
        yield ray
    finally:
        ray.shutdown()


@contextlib.contextmanager
def ray_copies(head: str = "") -> Iterator[Callable[[int, int], float]]:
    """Yield `Mover.copy_s` for the cluster with a head at HOST:PORT, or else for two new nodes."""
    nodes = [{"resources": {place: 1}} for place in PLACES]
    with _connected(head) if head else ray_cluster(*nodes) as ray:
        give = ray.remote(resources={PLACES[0]: 0.001})(make)
        take = ray.remote(resources={PLACES[1]: 0.001})(ends_of)

        def copy_s(size: int, seed: int) -> float:
            source = give.remote(size, seed)
            ray.wait([source], fetch_local=False)
            began_s = time.perf_counter()
            return checked(began_s, ray.get(take.remote(source))[0] == size)

        copy_s(1000, 0)
        yield copy_s
