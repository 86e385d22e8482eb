"""The chunks of a file's block: up to 64 KiB of content and their CRC-32. Any copy may supply each."""

from __future__ import annotations

import zlib
from typing import Final

from swarm.core.errors import ConnectionLost
from swarm.core.ids import ObjectName, object_path
from swarm.net.transfer.block_fetch import Source
from swarm.net.transfer.object_client import ObjectClient

CHUNK_BYTES: Final = 64 * 1024
SUM_BYTES: Final = 4


def checksum(content: bytes | memoryview) -> bytes:
    """Return what follows the content of a chunk."""
    return zlib.crc32(content).to_bytes(SUM_BYTES, "big")


def is_intact(chunk: memoryview, place: range) -> bool:
    """Return whether bytes are a whole chunk for their place in a block."""
    return len(chunk) == len(place) and checksum(chunk[:-SUM_BYTES]) == chunk[-SUM_BYTES:]


def chunks_in(span: range) -> list[range]:
    """Return the places of the chunks in a span of a block, which begins at a chunk and lies in one file."""
    step = CHUNK_BYTES + SUM_BYTES
    return [range(start, min(start + step, span.stop)) for start in span[::step]]


async def fetch_chunks(
    objects: ObjectClient, source: Source, name: ObjectName, places: list[range]
) -> dict[range, memoryview]:
    """Return what a node has at some places of a block, unchecked, with one request.

    Raises:
        TransportError, RemoteProtocolError: the node does not give them.
    """
    first, end = min([one.start for one in places]), max([one.stop for one in places])
    data, wanted = bytearray(), [(b"range", b"bytes=%d-%d" % (first, end - 1))]
    async with objects.request(source, "GET", f"/objects/{object_path(name)}", wanted) as http:
        if http.status == 206:
            await http.receive_body(data.extend, min(http.size or 0, end - first))
        elif http.status not in (404, 416):  # these say that its copy is gone or short
            raise ConnectionLost("its owner lets it send nothing now")
    return {one: memoryview(data)[one.start - first : one.stop - first] for one in places}
