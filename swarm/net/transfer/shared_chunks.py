"""The chunks in the objects that a node has lately fetched, so that it fetches none of them twice.

The files of a spread script's calls are both in its journal and in its snapshots.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final, final

import trio

from swarm.workspace.packs import CHUNK_BYTES_MIN, records_in

OBJECT_BYTES_MAX: Final = 9 * 1024 * 1024
"""More than a segment of either kind."""
CHUNKS_MAX: Final = 4096
"""About a megabyte of memory, for the last 512 MiB."""
WAIT_S: Final = 10.0
"""For an object that is on its way with the same chunks."""


@final
class SharedChunks:
    """See the module's text."""

    def __init__(self) -> None:
        self._places: Final[dict[bytes, tuple[Path, int, trio.Event]]] = {}

    @contextlib.asynccontextmanager
    async def fetching(self, path: Path, index: bytes) -> AsyncIterator[list[tuple[str, list[int]]]]:
        """Fetch an object in this block; give what is here of it, as bases with rows of `Delta.copies`."""
        rows = [row for row in records_in(index) if row[2] >= CHUNK_BYTES_MIN]
        known = [(at, size, *self._places.pop(key)) for key, at, size in rows if key in self._places]
        ended = trio.Event()
        self._places.update({key: (path, at, ended) for key, at, _ in rows})
        for key in list(self._places)[:-CHUNKS_MAX]:
            del self._places[key]
        try:
            with trio.move_on_after(WAIT_S):
                for *_, arrival in known:
                    await arrival.wait()
            yield [(base.name, [at, start, size]) for at, size, base, start, _ in known if base.exists()]
        finally:
            ended.set()
