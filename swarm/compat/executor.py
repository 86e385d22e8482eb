"""`swarm.MeshExecutor`: a replacement for `ProcessPoolExecutor` that finds its mesh by itself."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from pathlib import Path

from swarm.adapter import Executor, mesh_or_local


class MeshExecutor(Executor):
    """A `concurrent.futures.Executor` on the running mesh, else on an embedded one.

    It uses the innermost open mesh, else the one that :func:`swarm.connect` reaches. Where there is none, it
    starts a node on this host, which ends with the executor.

    Args:
        max_workers: how many calls may run at once; None for as many as the mesh has slots. An embedded node
            has this many slots, by default one for each core.
        workspace: calls read and write the files of the current folder; see :func:`swarm.connect`.

    Raises:
        ValueError: `max_workers` is less than 1.
    """

    def __init__(
        self, max_workers: int | None = None, *, workspace: bool | Sequence[str | Path] = False
    ) -> None:
        if max_workers is not None and max_workers <= 0:  # before a node is started
            raise ValueError("max_workers must be greater than 0")
        with contextlib.ExitStack() as stack:
            mesh = stack.enter_context(mesh_or_local(max_workers))
            release = contextlib.ExitStack()
            super().__init__(mesh, max_workers, release.close, workspace)
            release.push(stack.pop_all())
