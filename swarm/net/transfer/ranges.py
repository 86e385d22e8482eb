"""Ranges of an object that a node does not copy whole: the layer from which a step opens a few files.

Another attempt may have left other bytes under the object's name. So ``X-Swarm-Digest`` asks for those with a
digest, and the answer repeats that header.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Sequence

from swarm.core.errors import DecodeError, RemoteProtocolError, TransportError
from swarm.core.ids import DIGEST_SIZE, NODE_ID_SIZE, Address, NodeId, object_path
from swarm.net.streams.http_stream import ACCEPTS_DEFLATE
from swarm.net.transfer.batches import HEADER_DIGEST
from swarm.net.transfer.object_client import ObjectClient
from swarm.wire.codec import Body, unpack_body_untrusted
from swarm.wire.executor_frames import RANGE_BYTES_MAX


async def fetch_range(
    client: ObjectClient, addresses_of: Callable[[NodeId], Sequence[Address]], fields: list[object]
) -> bytes | str:
    """Return the bytes that the fields of a frame RANGE ask for, or why there are none."""
    try:
        asked = Body(fields)
        start, size = asked.take_int(), asked.take_int()
        place = unpack_body_untrusted(asked.take_bytes())
        total, name = place.take_int(), place.take_key()
        digest = place.take_id(DIGEST_SIZE).hex().encode()
        holders = place.take_ids(NODE_ID_SIZE)
    except DecodeError as error:
        return str(error)
    if not 0 < size <= min(RANGE_BYTES_MAX, total - start):
        return f"a range cannot have {size} bytes"
    headers = [
        (b"range", b"bytes=%d-%d" % (start, start + size - 1)),
        (HEADER_DIGEST, digest),
        ACCEPTS_DEFLATE,
    ]
    for source in [(node, addresses) for node in holders if (addresses := addresses_of(node))]:
        with contextlib.suppress(TransportError, RemoteProtocolError):
            data = bytearray()
            async with client.request(source, "GET", f"/objects/{object_path(name)}", headers) as http:
                if (http.status, http.headers.get(HEADER_DIGEST)) == (206, digest):
                    await http.receive_body(data.extend, size)
            if len(data) == size:
                return bytes(data)
    return "no node that has them answers"
