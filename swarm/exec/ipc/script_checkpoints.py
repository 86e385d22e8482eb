"""What a script with ``--checkpoint`` and its executor share."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from swarm.trees.walk import walk

LINE_VARIABLE: Final = "SWARM_CHECKPOINT_LINE"
"""``DESCRIPTOR:INODE`` of the script's end of a socket to its executor."""
BEGIN: Final = b"["
"""The script is about to commit the files of calls. The executor echoes it once the checkpoint is safe."""
END: Final = b"]"
STATE_LINE_VARIABLE: Final = "SWARM_STATE_LINE"
"""Likewise for the next two, which are echoed too. Another thread may be waiting for the echo of `BEGIN`."""
LOAD: Final = b"<"
"""The script is about to read its state for the first time, and has not written it."""
WRITE: Final = b">"
"""It is about to replace its state, which is one file."""


def checkpoint_files(path: Path) -> dict[Path, os.stat_result]:
    """Return the files of a checkpoint, which is one file or a folder; none if it is missing."""
    try:
        if path.is_dir():
            return {one.path: one.status for one in walk(path, is_strict=False) if one.is_file}
        # SQLite commits to its write-ahead log, and may not touch the database for hours.
        return {one: one.stat() for one in (path, Path(f"{path}-wal")) if one.is_file()}
    except OSError:
        return {}
