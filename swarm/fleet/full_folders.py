"""Keeping a command from filling the disk bit by bit: the watchdog stops it, but it is started again."""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Iterator
from pathlib import Path

from swarm.exec.ipc.store_quota import GROWTH_BYTES, why_full
from swarm.exec.isolation.usage import folder_bytes
from swarm.home.directory import Home


@contextlib.contextmanager
def bounded_growth(folder: Path, job: str) -> Iterator[None]:
    """Enclose a run of a job's command in a lasting folder. One that only reads or deletes always runs.

    Raises:
        OSError: ENOSPC; the node is full, and earlier runs have gone on writing.
    """
    mark = folder.with_name(f".full-{job}")  # a link to the size at that time: it needs no free block
    why = why_full(Home(folder.parent.parent).store, os.environ)
    before = size = folder_bytes(folder) if why else 0
    with contextlib.suppress(OSError, ValueError):
        if not why:
            mark.unlink()
        elif mark.is_symlink():
            before = int(mark.readlink().name)
        else:
            mark.symlink_to(str(size))
    if size - before >= GROWTH_BYTES // 2:
        raise OSError(errno.ENOSPC, f"it keeps writing into its lasting folder, and {why}")
    yield
    if why and folder_bytes(folder) <= size:
        mark.unlink(missing_ok=True)
