"""Deleting files of the store without waiting for the disk.

Freeing the blocks of a synced file takes milliseconds, above all on flash that is told to discard them. The
event loop would stand still for seconds when a job with a thousand such objects ends.
"""

from __future__ import annotations

import contextlib
import threading
from pathlib import Path
from queue import SimpleQueue
from typing import Final, final

from swarm.exec.ipc.store_quota import TRASH_PREFIX


@final
class Trash:
    """Frees a file's name at once and its space in a thread; the next start deletes what is left."""

    def __init__(self) -> None:
        self._files: Final[SimpleQueue[Path]] = SimpleQueue()
        self._count = 0

    def put(self, path: Path) -> None:
        """Delete a file; raises OSError."""
        renamed = path.with_name(f"{TRASH_PREFIX}{self._count}")
        try:
            path.rename(renamed)
        except OSError:  # a full disk may have no room for another name
            path.unlink()
            return
        self._files.put(renamed)
        self._count += 1
        if self._count == 1:
            threading.Thread(target=self._empty, name="trash", daemon=True).start()

    def _empty(self) -> None:
        while True:
            with contextlib.suppress(OSError):
                self._files.get().unlink()
