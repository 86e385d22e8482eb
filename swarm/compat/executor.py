"""`swarm.MeshExecutor`: a replacement for `ProcessPoolExecutor` that finds its mesh by itself."""

from __future__ import annotations

import contextlib
import os

from swarm.client.executor import Executor, check_workers
from swarm.client.local import local
from swarm.client.mesh import default_mesh
from swarm.client.task_output import OUTPUT_VARIABLE
from swarm.core.errors import ConnectFailed


class MeshExecutor(Executor):
    """A `concurrent.futures.Executor` on the running mesh, else on an embedded one.

    It uses the innermost open mesh, else the one that :func:`swarm.connect` reaches. Where there is none, it
    starts a node on this host, which ends with the executor.

    Args:
        max_workers: how many calls may run at once; None for as many as the mesh has slots. An embedded node
            has this many slots, by default one for each core.

    Raises:
        ValueError: `max_workers` is less than 1.
    """

    def __init__(self, max_workers: int | None = None) -> None:
        check_workers(max_workers)
        with contextlib.ExitStack() as stack:
            try:
                mesh = stack.enter_context(default_mesh())
            except ConnectFailed:
                mesh = stack.enter_context(local(nodes=1, cores=max_workers))
                mesh.is_private = True
            if mesh.is_private:  # what the workers of a pool print is seen, too
                mesh.shows_output = os.environ.get(OUTPUT_VARIABLE) != "0"
            release = contextlib.ExitStack()
            super().__init__(mesh, max_workers, release.close)
            release.push(stack.pop_all())
