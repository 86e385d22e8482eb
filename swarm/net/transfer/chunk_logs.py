"""Content that one node has fetched from a client (`swarm.workspace.cache`), for another node.

``GET /chunks/<folder>.<offset>.<size>`` gives a part of a log. The receiver checks each chunk.
"""

from __future__ import annotations

import contextlib
import os
import re
from pathlib import Path
from typing import Final

import trio

from swarm.exec.isolation.sandbox import ENVIRONMENTS
from swarm.workspace.packs import LOG

WAIT_S: Final = 10.0
"""For a part that is still on its way to this node: the tasks of a map open a file at the same time."""
_POLL_S: Final = 0.05
_PART: Final = re.compile(r"(files-[0-9a-f]+-[0-9a-z]+)\.([0-9]{1,15})\.([0-9]{1,7})")


async def part_of_log(store: Path, part: str) -> bytes:
    """Return the part of a log that the end of that path names, b"" if this node does not get it."""
    if found := _PART.fullmatch(part):
        place = (store.parent / ENVIRONMENTS / found[1], int(found[2]), int(found[3]))
        with trio.move_on_after(WAIT_S), contextlib.suppress(OSError):
            while not (data := await trio.to_thread.run_sync(_read, *place)):  # noqa: ASYNC110 - another process
                await trio.sleep(_POLL_S)
            return data
    return b""


def _read(folder: Path, offset: int, size: int) -> bytes:
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK  # tasks can write here
    with contextlib.ExitStack() as opened:
        opened.callback(os.close, above := os.open(folder, flags))
        opened.callback(os.close, log := os.open(LOG, flags, dir_fd=above))
        return os.pread(log, size, offset) if os.fstat(log).st_size >= offset + size else b""
