"""What `persist` leaves on the nodes, and the job that keeps it."""

from __future__ import annotations

import contextlib
import threading
import uuid
import weakref
from collections.abc import Iterator
from contextvars import ContextVar
from functools import partial
from typing import Any, Final

import toolz

import swarm
from swarm.adapter import OpenJob, keep_held_results

SUBMITTING: Final[ContextVar[OpenJob | None]] = ContextVar("submitting", default=None)
"""The job for which tasks are being pickled."""

_lock: Final = threading.Lock()
_jobs: Final[dict[swarm.Mesh, _SharedJob]] = {}


class _SharedJob:
    """The job that keeps the partitions of one mesh.

    Attributes:
        partitions: those that are still in use.
        computations: how many are running in it.
    """

    def __init__(self, mesh: swarm.Mesh) -> None:
        self.job = _new_job(mesh)
        self.partitions: weakref.WeakSet[Partition] = weakref.WeakSet()
        self.computations = 0
        self._mesh = mesh
        _jobs[mesh] = self
        mesh.on_close.append(self._on_close)

    def close(self) -> None:
        """End the job, which nothing needs any more."""
        self._forget()
        self.job.close()

    def _forget(self) -> None:
        if _jobs.get(self._mesh) is self:
            del _jobs[self._mesh]
            self._mesh.on_close.remove(self._on_close)

    def _on_close(self, cancel: bool) -> None:
        self._forget()
        if self.partitions and not cancel:
            keep_held_results(self._mesh, self.job)


class Partition:
    """The function of a task in a persisted collection: returns a value that is in the mesh.

    In the job that has the value it is an input of the task. Any other scheduler fetches it. It keeps
    `files`, which the nodes read again if they lose the value.
    """

    def __init__(self, mesh: swarm.Mesh, future: swarm.Future[Any], files: object) -> None:
        self.future, self._files = future, files
        self._token = uuid.uuid4().hex
        _jobs[mesh].partitions.add(self)

    def __call__(self) -> Any:
        """Return the value."""
        return self.future.result()

    def __dask_tokenize__(self) -> str:
        return self._token

    def __reduce__(self) -> tuple[Any, ...]:
        job = SUBMITTING.get()
        return partial, (toolz.identity, self.future if job and job.owns(self.future) else self())


def _new_job(mesh: swarm.Mesh) -> OpenJob:
    # Collections share their files by themselves, and on an embedded mesh run in the caller's very folder.
    workspace = mesh.has_explicit_workspace and not mesh.is_embedded
    return mesh.open_job("dask", in_order=True, workspace=workspace)


@contextlib.contextmanager
def job_for(mesh: swarm.Mesh, is_persisting: bool) -> Iterator[OpenJob]:
    """Give the job of a computation: a new one, or the one that keeps partitions, since it may need them."""
    with _lock:
        shared = _jobs.get(mesh)
        if shared is not None and not shared.partitions and not shared.computations:
            shared.close()
        shared = _jobs.get(mesh) or (_SharedJob(mesh) if is_persisting else None)
        if shared is not None:
            shared.computations += 1
    if shared is None:
        with _new_job(mesh) as job:
            yield job
        return
    try:
        yield shared.job
    finally:
        with _lock:
            shared.computations -= 1
