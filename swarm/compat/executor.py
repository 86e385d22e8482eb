"""`swarm.MeshExecutor`: a replacement for `ProcessPoolExecutor` that finds its mesh by itself."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import Future
from functools import partial
from pathlib import Path
from typing import Any

from swarm.adapter import Executor, function_name, mesh_or_local
from swarm.adapter.serialization import dump_function
from swarm.errors import SerializationError


class MeshExecutor(Executor):
    """A `concurrent.futures.Executor` on the running mesh, else on an embedded one.

    It uses the innermost open mesh, else the one that :func:`swarm.connect` reaches. Where there is none, it
    starts a node on this host, which ends with the executor.

    Args:
        max_workers: how many calls may run at once; None for as many as the mesh has slots. An embedded node
            has this many slots, by default one for each core.
        initializer: is called with `initargs` in each executor process before its first call. Globals then
            last from call to call there. If it raises, the calls raise `BrokenProcessPool`.
        workspace: as for :func:`swarm.connect`. By default, calls read and write the current folder.

    Raises:
        ValueError: `max_workers` is less than 1.
        TypeError: the initializer is not callable, or cannot be pickled.
    """

    def __init__(
        self,
        max_workers: int | None = None,
        *,
        initializer: Callable[..., object] | None = None,
        initargs: Iterable[Any] = (),
        workspace: bool | Sequence[str | Path] | None = None,
    ) -> None:
        if max_workers is not None and max_workers <= 0:  # before a node is started
            raise ValueError("max_workers must be greater than 0")
        self._key = os.urandom(8)
        self._setup = b"" if initializer is None else dump_function(partial(initializer, *initargs))[0]
        with contextlib.ExitStack() as stack:
            mesh = stack.enter_context(mesh_or_local(max_workers))
            if mesh.is_private and not mesh.is_embedded:
                mesh.use_workspace(workspace, None)
                workspace = None
            release = contextlib.ExitStack()
            super().__init__(mesh, max_workers, release.close, workspace)
            release.push(stack.pop_all())

    def submit(self, fn: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Future[Any]:
        if not self._setup:
            return super().submit(fn, *args, **kwargs)
        from swarm.compat.multiprocessing.initialized import call_initialized  # it loads cloudpickle

        run = partial(call_initialized, self._key, self._setup)
        vars(run)["__name__"] = function_name(fn)
        try:
            call = dump_function(partial(fn, *args, **kwargs))[0]
        except SerializationError as error:
            failed: Future[Any] = Future()
            failed.set_exception(error)
            return failed
        return super().submit(run, [call])  # in a list, it is searched for paths and variables
