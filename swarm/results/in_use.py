"""Finds the files that a program has open for writing. It would go on writing to a replaced one."""

from __future__ import annotations

import contextlib
import errno
import functools
import os
import signal
import stat
import subprocess
import sys
from pathlib import Path
from typing import final

from swarm.exec.isolation.open_in_children import is_locked_by_windows, listed_by_lsof
from swarm.exec.isolation.usage import PROC
from swarm.formats.file_names import IS_WINDOWS
from swarm.trees.descriptors import Inode, inode_of, open_descriptors, reading


@final
class OpenFiles:
    """Those of one moment.

    Args:
        is_private: whether only this process can reach the files. None of them is opened then.
    """

    def __init__(self, is_private: bool = False) -> None:
        self._is_private = is_private

    def is_written(self, path: str, status: os.stat_result) -> bool:
        """Return whether a program has a file open for writing, given its `os.lstat`."""
        if not stat.S_ISREG(status.st_mode):
            return False
        if IS_WINDOWS:
            return is_locked_by_windows(Path(path))
        if self._is_private:
            return inode_of(status) in self._of_this_process
        has_writer = _is_lease_refused(path)
        # A lease also tells of other users' programs, but a network file system may refuse any.
        if has_writer is not None and (not has_writer or os.major(status.st_dev)):
            return has_writer
        return inode_of(status) in self._of_this_process or inode_of(status) in self._of_all_processes

    @functools.cached_property
    def _of_this_process(self) -> set[Inode]:
        import fcntl  # Windows lacks it

        found = set()
        for descriptor in open_descriptors():
            with contextlib.suppress(OSError):
                if fcntl.fcntl(descriptor, fcntl.F_GETFL) & (os.O_WRONLY | os.O_RDWR):
                    found.add(inode_of(os.fstat(descriptor)))
        return found

    @functools.cached_property
    def _of_all_processes(self) -> set[Inode]:
        if (PROC / "self/fd").is_dir():
            return _written_by_proc()
        with contextlib.suppress(OSError, subprocess.SubprocessError):
            listed = listed_by_lsof("-u", str(os.getuid()))
            return {inode for inode, fields in listed if fields.get("a") in ("w", "u")}
        return set()


def _is_lease_refused(path: str) -> bool | None:
    """Linux grants a read lease only if nobody writes. Return None where it does not tell."""
    if sys.platform not in ("linux", "android"):
        return None
    import fcntl  # Windows lacks it

    try:
        with reading(path, os.O_NONBLOCK) as file:
            # A writer that comes meanwhile causes a signal, and the default one would end this process.
            fcntl.fcntl(file, fcntl.F_SETSIG, signal.SIGURG)
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_RDLCK)
            fcntl.fcntl(file, fcntl.F_SETLEASE, fcntl.F_UNLCK)
    except OSError as error:
        return True if error.errno == errno.EAGAIN else None
    return False


def _written_by_proc() -> set[Inode]:
    found = set()
    for folder in PROC.glob("[0-9]*"):
        with (
            contextlib.suppress(OSError),
            os.scandir(folder / "fd") as links,
        ):  # another user's, or it has ended
            for link in links:
                with contextlib.suppress(OSError):
                    if link.stat(follow_symlinks=False).st_mode & stat.S_IWUSR:  # as the file was opened
                        found.add(inode_of(link.stat()))
    return found
