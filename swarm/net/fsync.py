"""Writes that survive a power cut. On macOS, fsync leaves the data in the drive's cache."""

from __future__ import annotations

import errno
import os
import sys
from pathlib import Path
from typing import Final

_UNSUPPORTED: Final = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOTTY, errno.EINVAL)


def full_fsync(descriptor: int) -> None:
    """Bring an open file or folder onto the disk; raises OSError."""
    if sys.platform == "darwin":
        import fcntl

        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:
            if error.errno not in _UNSUPPORTED:  # as on some network file systems
                raise
        else:
            return
    os.fsync(descriptor)


def sync_folder(folder: Path) -> None:
    """Bring the names in a folder onto the disk; raises OSError."""
    descriptor = os.open(folder, os.O_RDONLY)
    try:
        full_fsync(descriptor)
    finally:
        os.close(descriptor)
