"""Disk space that is set aside for the journal, as a file that shrinks when the disk is full.

swarm's own writers stop before that, but other programs do not. The space is given back in small steps, so
that a program which goes on writing gets little of it.
"""

from __future__ import annotations

import contextlib
import os
import shutil
from pathlib import Path
from typing import Final

import trio

from swarm.exec.ipc.store_quota import headroom

RESERVE_BYTES: Final = 16 * 1024 * 1024
STEP_BYTES: Final = 256 * 1024
START_BYTES: Final = 1024 * 1024
"""More than a node writes before it is a member again."""
REFILL_S: Final = 600.0
_NAME: Final = "reserve"


def release(home: Path, size: int = STEP_BYTES) -> bool:
    """Give up so many bytes of the reserve of a home; return False if nothing was left."""
    with contextlib.suppress(OSError):
        left = (home / _NAME).stat().st_size
        os.truncate(home / _NAME, max(left - size, 0))
        return left > 0
    return False


def release_for_start(home: Path) -> None:
    """Make room for the files that a node writes when it starts."""
    with contextlib.suppress(OSError):
        if (lacking := START_BYTES - shutil.disk_usage(home).free) > 0:
            release(home, lacking)


def fill(home: Path) -> None:
    """Bring the reserve to its size if the disk has ample room; blocks."""
    with (
        contextlib.suppress(OSError),
        os.fdopen(os.open(home / _NAME, os.O_WRONLY | os.O_CREAT, 0o600), "ab") as file,
    ):
        disk = shutil.disk_usage(home)
        lacking = min(RESERVE_BYTES, headroom(disk.total)) - file.tell()
        if 0 < lacking < disk.free - START_BYTES:
            try:
                os.posix_fallocate(file.fileno(), file.tell(), lacking)
            except (AttributeError, OSError):  # macOS, and some file systems
                file.write(bytes(lacking))


async def keep_filled(home: Path) -> None:
    """Do :func:`fill` now and then, until cancelled."""
    while True:
        await trio.to_thread.run_sync(fill, home, abandon_on_cancel=True)
        await trio.sleep(REFILL_S)
