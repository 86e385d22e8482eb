"""Files of released values, which are kept for a moment so that the next value is written into their pages.

Fresh pages cost eight times as much as the copy into them. The node makes a *spare* of a file
(`swarm.daemon.storage.trash`), and a writer takes it by renaming it, which only one can do. An array that a
task has kept must never change, so a write lease has to prove that no process has the file open or mapped.
Only Linux has such leases.
"""

from __future__ import annotations

import contextlib
import os
import signal
import stat
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from swarm.core.ids import DIGEST_ATTRIBUTE, KEYED_HEAD_START
from swarm.exec.ipc.store_quota import TRASH_PREFIX

SIZE_MIN: Final = 128 * 1024
_SLOTS: Final = 12
"""For each class of sizes."""


def spare_paths(store: Path, size: int) -> list[str]:
    """Return where the spares for so many bytes may be; nowhere on other systems, or for small values."""
    if sys.platform != "linux" or size < SIZE_MIN:
        return []
    shift = size.bit_length() - 3  # four classes for each power of two
    return [f"{store}/{TRASH_PREFIX}spare-{shift}-{size >> shift}-{slot}" for slot in range(_SLOTS)]


def take_spare(draft: Path, size: int, dir_fd: int | None = None) -> None:
    """Put a spare of `size` bytes at an unused path in a store, if there is one; raises OSError.

    It has the bytes of an earlier value, so all of them have to be written. An executor passes
    `swarm.workspace.paths.OWN_USE` as `dir_fd`.
    """
    for spare in spare_paths(draft.parent, size):
        try:
            os.rename(spare, draft, src_dir_fd=dir_fd, dst_dir_fd=dir_fd)
        except FileNotFoundError:
            continue
        with contextlib.suppress(OSError), _opened(draft, os.O_WRONLY, dir_fd) as descriptor:
            if _is_plain(os.fstat(descriptor)):  # an isolated task may have put anything there
                os.ftruncate(descriptor, size)
                return
        os.unlink(draft, dir_fd=dir_fd)


def make_writable_if_unused(path: Path) -> bool:
    """Return whether a file is a function's value that no process has open or mapped; Linux only."""
    import fcntl

    with contextlib.suppress(OSError), _opened(path, os.O_RDONLY) as descriptor:
        # Programs get links to other objects, and may map them in ways that a lease on overlayfs misses.
        if _is_plain(os.fstat(descriptor)) and os.read(descriptor, len(KEYED_HEAD_START)) == KEYED_HEAD_START:
            fcntl.fcntl(descriptor, fcntl.F_SETSIG, signal.SIGURG)  # which is ignored, unlike SIGIO
            fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_WRLCK)
            os.fchmod(descriptor, 0o644)
            with contextlib.suppress(OSError):  # a copy has none
                os.removexattr(descriptor, DIGEST_ATTRIBUTE)
            return True
    return False


def _is_plain(status: os.stat_result) -> bool:
    return stat.S_ISREG(status.st_mode) and status.st_nlink == 1


@contextlib.contextmanager
def _opened(path: Path, mode: int, dir_fd: int | None = None) -> Iterator[int]:
    descriptor = os.open(path, mode | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=dir_fd)
    try:
        yield descriptor
    finally:
        os.close(descriptor)
