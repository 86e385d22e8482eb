"""Sends what a session has queued: frames in their order, each behind the uploads in front of it.

Uploads travel in batches and do not wait for frames, so a node runs the tasks of one part while the
arguments of the next ones arrive.
"""

from __future__ import annotations

import itertools
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Final, TypeAlias

import trio

from swarm.client.connection.session import Outgoing
from swarm.client.specs.parts import Upload
from swarm.core.ids import JobId
from swarm.net.streams.websocket import WebSocket
from swarm.net.transfer import batches

LANES: Final = 3
"""Batches under way at once: the next ones travel while the node waits for its disk."""

Batch: TypeAlias = list[tuple[JobId, Upload]]


def object_of(job: JobId, upload: Upload) -> batches.Outgoing:
    """Return an upload as the transport takes it."""
    return batches.Outgoing((job, upload.task, upload.output), upload.data, upload.encoding, upload.digest)


async def send_with_uploads(
    link: WebSocket,
    outgoing: Sequence[Outgoing],
    put_batch: Callable[[list[batches.Outgoing]], Awaitable[bool]],
    put: Callable[[JobId, Upload], Awaitable[None]],
) -> None:
    """Send frames and uploads.

    Args:
        link: takes the frames.
        outgoing: what to send.
        put_batch: uploads several objects; returns False when the node takes them only one by one.
        put: uploads one.

    Raises:
        ExceptionGroup: of ConnectionLost, when the node does not take them any more.
    """
    uploads = [item for item in outgoing if not isinstance(item, bytes)]
    arrived = {id(item): trio.Event() for item in uploads}
    waiting, alone = _batches_of(uploads), trio.Lock()

    async def lane() -> None:
        for batch in waiting:
            if len(batch) == 1 or not await put_batch([object_of(*item) for item in batch]):
                async with alone:  # else large ones share the network, and the room in the store
                    for job, upload in batch:
                        await put(job, upload)
            for item in batch:
                arrived[id(item)].set()

    async with trio.open_nursery() as nursery:
        for _ in range(LANES):
            nursery.start_soon(lane)
        for _, run in itertools.groupby(outgoing, lambda item: isinstance(item, bytes)):
            items = list(run)
            frames = [item for item in items if isinstance(item, bytes)]
            if frames:
                await link.send_messages(frames)
            else:
                for item in items:
                    await arrived[id(item)].wait()


def _batches_of(uploads: Batch) -> Iterator[Batch]:
    """Yield the uploads in batches, in order; one that is more than medium makes a batch of its own."""
    batch: Batch = []
    room = 0
    for item in uploads:
        size = len(item[1].data)
        is_large = size > batches.MEDIUM_BYTES_MAX
        if batch and (is_large or size > room or len(batch) == batches.BATCH_COUNT_MAX):
            yield batch
            batch = []
        if not batch:
            room = 0 if is_large else batches.BATCH_BYTES_MAX
        batch.append(item)
        room -= size
    if batch:
        yield batch
