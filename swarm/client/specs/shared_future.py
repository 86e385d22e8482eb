"""A future in the form in which it travels; unpickling one does not load the rest of the client."""

from __future__ import annotations

from typing import Any, NamedTuple

from swarm.core.errors import SwarmError
from swarm.core.ids import JobId


class SharedFuture(NamedTuple):
    """A future in a form that can be pickled; made by :meth:`swarm.Mesh.share`.

    Attributes:
        job, task, output: where the result is; with a `key`, the first task that may have it.
        name: of the task.
        key: the name under which the outcome will be stored, "" if the task makes it.
        known: the error, or the fields of the `Output`, if the future was done.
    """

    job: JobId
    task: int
    output: int
    name: str
    key: str = ""
    known: SwarmError | tuple[Any, ...] | None = None

    def content(self) -> tuple[bytes, int] | None:
        """Return the bytes and the encoding of the result if they came along."""
        known = self.known
        return (known[3], known[2]) if isinstance(known, tuple) and known[3] is not None else None
