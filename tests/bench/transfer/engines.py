"""Systems that move an array from one of their nodes to another, because a task there needs it."""

from __future__ import annotations

import contextlib
import os
import sys
import time
from collections.abc import Iterator
from typing import Any, Protocol

import swarm
from tests.bench.real_ray import in_ray_python
from tests.bench.transfer.arrays import PLACES, checked, ends_of, make
from tests.mesh_processes import Host, agreed_leader, wait_for


class Mover(Protocol):
    """What a measured system can do."""

    name: str

    def copy_s(self, size: int, seed: int) -> float:
        """Return the seconds from submitting a task on one node until its answer about the other's array."""
        ...


class SwarmMover:
    """Two nodes: sealed packets, mutual TLS, files, digests."""

    name = "swarm"

    def __init__(self, mesh: swarm.Mesh) -> None:
        self._mesh = mesh
        self.copy_s(1000, 0)

    def copy_s(self, size: int, seed: int) -> float:
        """See Mover."""
        source = self._mesh.submit(make, size, seed, tags={"place": PLACES[0]})
        self._mesh.wait([source], num_returns=1)
        began_s = time.perf_counter()
        told = self._mesh.submit(ends_of, source, tags={"place": PLACES[1]}).result(60)
        return checked(began_s, told[0] == size)


class DaskMover:
    """Two workers of dask.distributed, as shipped: plain TCP."""

    name = "dask.distributed"

    def __init__(self, client: Any) -> None:
        self._client = client
        self._workers = list(client.scheduler_info()["workers"])
        self.copy_s(1000, 0)

    def copy_s(self, size: int, seed: int) -> float:
        """See Mover."""
        from distributed import wait

        source = self._client.submit(make, size, seed, workers=[self._workers[0]], pure=False)
        wait([source])
        began_s = time.perf_counter()
        taken = self._client.submit(ends_of, source, workers=[self._workers[1]], pure=False)
        return checked(began_s, taken.result()[0] == size)


class RayMover:
    """Two nodes of Ray with object stores of their own: plain TCP."""

    name = "Ray"

    def __init__(self, stack: contextlib.ExitStack, head: str = "") -> None:
        self.copy_s = stack.enter_context(in_ray_python("tests.bench.transfer.arrays:ray_copies", head))


@contextlib.contextmanager
def all_movers() -> Iterator[list[Mover]]:
    """Start every system that is installed, and stop them at the end."""
    os.environ["PYTHONPATH"] = ":".join([path for path in sys.path if path])
    with contextlib.ExitStack() as stack:
        movers: list[Mover] = [SwarmMover(stack.enter_context(_mesh()))]
        with contextlib.suppress(ImportError):
            movers.append(DaskMover(stack.enter_context(_dask())))
        try:
            movers.append(RayMover(stack))
        except OSError as error:  # it is not installed, or a crowded machine is too slow for its start
            print(f"Ray is left out: {error}")
        yield movers


@contextlib.contextmanager
def _mesh() -> Iterator[swarm.Mesh]:
    with contextlib.closing(Host()) as host:
        alone = ("--no-multicast", "--listen", "127.0.0.1", "--cores", "1")
        nodes = [host.node(place, *alone, "--tag", f"place={place}") for place in PLACES]
        nodes[1].join(nodes[0].join("--new")["invitation"])
        wait_for(lambda: agreed_leader(nodes), what="two nodes that agree")
        with swarm.connect(home=nodes[0].home.root) as mesh:
            yield mesh


@contextlib.contextmanager
def _dask() -> Iterator[Any]:
    from distributed import Client, LocalCluster

    cluster = LocalCluster(n_workers=2, threads_per_worker=1, processes=True, dashboard_address=None)
    with cluster, Client(cluster) as client:
        yield client
