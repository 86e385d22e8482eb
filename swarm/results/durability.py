"""Brings many files and folders onto their disks at once."""

from __future__ import annotations

import contextlib
import errno
import functools
import os
import stat
import sys
from collections.abc import Callable, Collection
from typing import Final

from swarm.formats.file_names import IS_WINDOWS
from swarm.net.fsync import full_fsync
from swarm.trees.descriptors import appending, reading

SINGLY_MAX: Final = 16
"""For more paths, one sync of their file system is quicker, although it also writes other programs' data."""
_UNSUPPORTED: Final = (errno.EINVAL, errno.ENOTSUP, errno.EOPNOTSUPP)


def sync_all(paths: Collection[str]) -> None:
    """Make the content of some files, and the names in some folders, outlast a power cut; raises OSError.

    Paths that lead to neither are left out.
    """
    by_device: dict[int, dict[str, int]] = {}
    for path in paths:
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            status = os.lstat(path)
            if stat.S_ISREG(status.st_mode) or (stat.S_ISDIR(status.st_mode) and not IS_WINDOWS):
                by_device.setdefault(status.st_dev, {})[path] = status.st_mode
    for modes in by_device.values():
        last, last_mode = modes.popitem()
        if len(modes) >= SINGLY_MAX and (syncfs := _syncfs()):
            _sync(last, last_mode, syncfs)
            continue
        for path, mode in modes.items():
            _sync(path, mode, os.fsync)
        _sync(last, last_mode, full_fsync)  # which empties the drive's cache for all of them


def _sync(path: str, mode: int, call: Callable[[int], object]) -> None:
    try:
        with contextlib.ExitStack() as stack:
            if stat.S_ISDIR(mode):
                descriptor = os.open(path, os.O_RDONLY)
                stack.callback(os.close, descriptor)
            elif IS_WINDOWS:  # it syncs only what is open for writing
                descriptor = stack.enter_context(appending(path)).fileno()
            else:
                descriptor = stack.enter_context(reading(path)).fileno()
            call(descriptor)
    except PermissionError:  # such as a folder that may be written, but not listed
        if not IS_WINDOWS:
            os.sync()
    except OSError as error:
        if error.errno not in _UNSUPPORTED:
            raise


@functools.cache
def _syncfs() -> Callable[[int], None] | None:
    if sys.platform != "linux":
        return None
    try:
        import ctypes

        function = ctypes.CDLL(None, use_errno=True).syncfs
    except (ImportError, AttributeError, OSError):
        return None

    def syncfs(descriptor: int) -> None:
        if function(descriptor):
            raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))

    return syncfs
