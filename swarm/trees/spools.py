"""Temporary folders for content that may be larger than the memory."""

from __future__ import annotations

import os
import shutil
import weakref
from pathlib import Path
from typing import Final

from swarm.trees.mounts import file_system_of

_FOR_LARGE_FILES: Final = "/var/tmp"  # noqa: S108 - `mkdtemp` makes a private folder in it


def spool_folder(owner: object, prefix: str) -> Path:
    """Return a new private folder, which is removed with an object; raises OSError.

    Many systems keep /tmp in memory. Unless TMPDIR says otherwise, it is in /var/tmp there.
    """
    import tempfile  # nodes seldom need it

    parent = tempfile.gettempdir()
    is_in_memory = file_system_of(parent) in ("tmpfs", "ramfs")
    if is_in_memory and "TMPDIR" not in os.environ and os.access(_FOR_LARGE_FILES, os.W_OK):
        parent = _FOR_LARGE_FILES
    folder = Path(tempfile.mkdtemp(prefix=prefix, dir=parent))
    weakref.finalize(owner, _remove, folder, os.getpid())
    return folder


def _remove(folder: Path, process: int) -> None:
    if os.getpid() == process:  # a forked child leaves it to its parent
        shutil.rmtree(folder, ignore_errors=True)
