"""Brings outputs of tasks to this computer. Large ones wait on its disk, so none has to fit in memory."""

from __future__ import annotations

import functools
import os
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

from swarm.core.errors import StorageError

if TYPE_CHECKING:
    from swarm.client.management.session import Session

PIECE_BYTES: Final = 1024 * 1024
"""An output of at most this size may be held in memory."""


@final
class Downloads:
    """Temporary files with outputs; they last as long as this object.

    Its methods raise Refused if the mesh has lost an output, and StorageError if this disk is full.
    """

    def __init__(self, opened: Session) -> None:
        self._opened = opened

    @functools.cached_property
    def _folder(self) -> Path:
        from swarm.trees.spools import spool_folder  # most results are small

        return spool_folder(self, ".swarm-results-")

    def fetch(self, job: bytes, task: int, output: int) -> Path:
        """Return a new file with an output of any job."""
        try:
            path = self._folder / os.urandom(8).hex()
            self._opened.download_output(job, task, output, path)
        except OSError as error:
            why = error.strerror or error
            raise StorageError(
                f"cannot keep the files of tasks: {why}; set TMPDIR to a larger disk"
            ) from None
        return path

    def pieces(self, path: Path) -> Iterator[bytes]:
        """Yield the content of one of its files, which stays until that is done."""
        with path.open("rb") as file:
            yield from iter(functools.partial(file.read, PIECE_BYTES), b"")
