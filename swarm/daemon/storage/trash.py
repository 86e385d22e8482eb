"""Deleting files of the store without waiting for the disk.

Freeing the blocks of a synced file takes milliseconds, above all on flash that is told to discard them. The
event loop would stand still for seconds when a job with a thousand such objects ends. The file of a
short-lived value waits a moment for another use (`swarm.exec.ipc.spare_files`).
"""

from __future__ import annotations

import contextlib
import os
import threading
import time
from pathlib import Path
from queue import Empty, SimpleQueue
from typing import Final, NamedTuple, final

from swarm.exec.ipc.spare_files import make_writable_if_unused, spare_paths
from swarm.exec.ipc.store_quota import TRASH_PREFIX

SPARE_S: Final = 1.0
"""A spare that nobody takes is deleted after about so long."""
_AGE_MAX_S: Final = 20.0
"""A file is used again only for so long: Linux writes it to the disk 30 s after its first change."""
_MEMORY_SHARE: Final = 1 / 16
"""Of the machine's, for all spares."""


class _Spare(NamedTuple):
    size: int
    made_at: float


@final
class Trash:
    """Frees a file's name at once and its space in a thread; the next start deletes what is left."""

    def __init__(self) -> None:
        self._files: Final[SimpleQueue[Path | None]] = SimpleQueue()  # None only wakes the thread
        self._count = 0
        self._thread: threading.Thread | None = None
        self._lock: Final = threading.Lock()  # for the next two
        self._spares: dict[str, _Spare] = {}  # by path; some may have been taken
        self._first_written: dict[int, float] = {}  # by inode

    def put(self, path: Path) -> None:
        """Delete a file; raises OSError."""
        try:
            renamed = self._hide(path)
        except OSError:  # a full disk may have no room for another name
            path.unlink()
            return
        self._pass_on(renamed)

    def recycle(self, path: Path) -> None:
        """Make a spare of a file that was never synced, or else delete it at once; raises OSError."""
        status = path.lstat()
        with self._lock:
            first_written = self._first_written.pop(status.st_ino, status.st_mtime)
            is_young = 0 <= time.time() - first_written < _AGE_MAX_S
            if not (is_young and (spare := self._free_slot(path.parent, status.st_size))):
                path.unlink()
                return
            hidden = self._hide(path)  # so that nobody opens it after the test
            if not make_writable_if_unused(hidden):
                hidden.unlink()
                return
            hidden.rename(spare)
            if not self._spares:
                self._pass_on(None)
            self._spares[spare] = _Spare(status.st_size, time.monotonic())
            self._first_written[status.st_ino] = first_written

    def _free_slot(self, store: Path, size: int) -> str:
        """Return the path for another spare, "" if there are enough."""
        slot = next((path for path in spare_paths(store, size) if not os.access(path, os.F_OK)), "")
        if not slot:
            return ""
        room = _MEMORY_SHARE * os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") - size
        if sum([spare.size for spare in self._spares.values()]) > room:
            self._spares = {path: spare for path, spare in self._spares.items() if os.access(path, os.F_OK)}
        return slot if sum([spare.size for spare in self._spares.values()]) <= room else ""

    def _hide(self, path: Path) -> Path:
        self._count += 1
        return path.rename(path.with_name(f"{TRASH_PREFIX}{self._count}"))

    def _pass_on(self, file: Path | None) -> None:
        self._files.put(file)
        if self._thread is None:
            self._thread = threading.Thread(target=self._empty, name="trash", daemon=True)
            self._thread.start()

    def _empty(self) -> None:
        while True:
            with self._lock:
                self._delete_old_spares()
                timeout_s = SPARE_S / 2 if self._spares else None
            with contextlib.suppress(OSError, Empty):
                if file := self._files.get(timeout=timeout_s):
                    file.unlink()

    def _delete_old_spares(self) -> None:
        for path, spare in list(self._spares.items()):
            if time.monotonic() - spare.made_at >= SPARE_S:
                del self._spares[path]
                with contextlib.suppress(OSError):
                    Path(path).unlink()
        oldest = time.time() - 2 * _AGE_MAX_S
        self._first_written = {inode: at for inode, at in self._first_written.items() if at > oldest}
