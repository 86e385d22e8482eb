"""Files that this process maps for writing, as `numpy.memmap` does.

Such a write need not change the file's time, so that does not tell whether a copy is current.
"""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Mapping
from pathlib import Path
from typing import Final

_times_ns: Final[dict[tuple[int, int], int]] = {}
"""By device and inode, the time that each file had when it was last seen to be mapped."""


def note_mappings(open_files: Mapping[int, os.stat_result]) -> None:
    """Look for them among the open files, by descriptor: Python's `mmap` keeps its file open."""
    candidates = [
        one
        for descriptor, one in open_files.items()
        if stat.S_ISREG(one.st_mode) and one.st_nlink and one.st_size and _is_for_update(descriptor)
    ]
    with contextlib.suppress(OSError):  # without /proc, any of them may be mapped
        lines = Path("/proc/self/maps").read_bytes().split(b"\n") if candidates else []
        # The device there is not that of `stat` on overlayfs and btrfs.
        inodes = {int(line.split()[4]) for line in lines if b"w-s " in line}
        candidates = [one for one in candidates if one.st_ino in inodes]
    _times_ns.update({(one.st_dev, one.st_ino): one.st_mtime_ns for one in candidates})


def was_mapped(path: Path) -> bool:
    """Return whether a file was seen to be mapped while it had its present time."""
    if _times_ns:
        with contextlib.suppress(OSError):
            status = path.stat()
            return _times_ns.get((status.st_dev, status.st_ino)) == status.st_mtime_ns
    return False


def _is_for_update(descriptor: int) -> bool:
    with contextlib.suppress(OSError, ImportError):
        import fcntl  # Windows lacks it

        return bool(fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_RDWR)
    return False
