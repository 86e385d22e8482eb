"""Streams: a generator function makes its output in chunks, which other tasks can read as they come.

Live chunks pass through the leader like the items of any generator task. Those that a reader did not hear are
read from the finished output; the producer's report has the sizes of all chunks.
"""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

import swarm
from swarm.adapter import emit_item
from swarm.compat.rain.executor.context import Context
from swarm.compat.rain.model.data_instance import DataInstance
from swarm.compat.rain.model.data_type import DataType
from swarm.compat.rain.model.errors import RainException

if TYPE_CHECKING:
    from swarm.adapter import SharedFuture


def write_chunks(ctx: Context, chunks: Iterable[object]) -> DataInstance:
    """Return the output that a generator makes.

    Raises:
        RainException: a chunk is neither bytes nor text.
    """
    path, ctx._chunk_sizes = ctx._new_path(), []
    with path.open("wb") as file:
        for number, chunk in enumerate(chunks):
            if not isinstance(chunk, (bytes, bytearray, str)):
                raise RainException(f"Invalid chunk: {chunk!r:.200}; yield bytes or str")
            data = chunk.encode() if isinstance(chunk, str) else bytes(chunk)
            ctx._chunk_sizes.append(file.write(data))
            if ctx._is_live:
                emit_item(number, data)
    return DataInstance(DataType.BLOB, path=path)


def stored_chunks(given: DataInstance, sizes: list[int] | None) -> Iterator[bytes]:
    """Yield the chunks of a finished object; one that no generator has made is a single chunk."""
    with given._open() as file:
        for size in [-1] if sizes is None else sizes:
            yield file.read(size)


def live_chunks(report: SharedFuture, data: SharedFuture) -> Iterator[bytes]:
    """Yield the chunks of a task that may still run, given its first two outputs."""
    with swarm.connect(workspace="inherit") as mesh:
        producer, count = mesh.borrow(report), 0
        for chunk in producer.heard_items():
            count += 1
            yield chunk
        sizes = json.loads(producer.result())["chunks"]
        if count < len(sizes):
            whole = DataInstance(DataType.BLOB, data=mesh.borrow(data).result())
            yield from itertools.islice(stored_chunks(whole, sizes), count, None)
