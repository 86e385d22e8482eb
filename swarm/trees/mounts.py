"""Which kind of file system has a path."""

from __future__ import annotations

import contextlib
import os
from pathlib import Path


def file_system_of(path: str) -> str:
    """Return its name in Linux, such as "ext4"; "" if it is unknown."""
    with contextlib.suppress(OSError):
        device = os.stat(path).st_dev  # noqa: PTH116 - it is given as text
        for line in os.fsdecode(Path("/proc/self/mountinfo").read_bytes()).split("\n")[:-1]:
            if line.split(" ")[2] == f"{os.major(device)}:{os.minor(device)}":
                return line.partition(" - ")[2].partition(" ")[0]
    return ""
