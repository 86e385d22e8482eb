"""Sends what a session has queued: frames in their order, each behind the uploads in front of it.

Uploads travel in batches and do not wait for frames, so a node runs the tasks of one part while the
arguments of the next ones arrive.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import Final, TypeAlias

import trio

from swarm.client.connection.session import Outgoing
from swarm.client.specs.parts import Upload
from swarm.client.specs.source_files import SourceFile
from swarm.core.durability import Durability
from swarm.core.errors import ConfigError, ConnectionLost
from swarm.core.ids import Address, JobId
from swarm.net.streams.bulk import Span
from swarm.net.streams.websocket import WebSocket
from swarm.net.transfer import batches
from swarm.net.transfer.object_client import ObjectClient

LANES: Final = 3
"""Batches under way at once: the next ones travel while the node waits for its disk."""

Batch: TypeAlias = list[tuple[JobId, Upload]]
Send: TypeAlias = Callable[[Batch], Awaitable[bool]]


def object_of(job: JobId, upload: Upload) -> batches.Outgoing:
    """Return an upload with its bytes in memory; ConfigError if its file has changed."""
    if upload.node and upload.file is not None:  # sent again, maybe hours later
        upload.file.check(by_digest=True)
    data = upload.data if upload.file is None else upload.file.read()
    return batches.Outgoing((job, upload.task, upload.output), data, upload.encoding, upload.digest)


async def put_upload(
    objects: ObjectClient, address: Address, job: JobId, upload: Upload, is_draft: bool = False
) -> None:
    """Give a node one upload; a file is read while it is sent. A draft is not synced.

    Raises:
        ConfigError: its file has changed.
        ConnectFailed, ConnectionLost, StorageError: as `ObjectClient.put_object`.
    """
    file = upload.file
    if not isinstance(file, SourceFile):
        await objects.put_object(address, *object_of(job, upload), is_draft)
        return
    file.read(1)
    if upload.node:
        await trio.to_thread.run_sync(file.check, True, abandon_on_cancel=True)
    name = (job, upload.task, upload.output)
    try:
        span = Span(file.path, 0, file.size)
        await objects.put_object(address, name, span, upload.encoding, upload.digest, is_draft)
    except ConnectionLost:  # also when the node's digest differs, which no new connection would cure
        file.check()
        raise


async def send_with_uploads(
    link: WebSocket,
    outgoing: Sequence[Outgoing],
    put_batch: Callable[[list[batches.Outgoing]], Awaitable[bool]],
    put: Callable[[JobId, Upload], Awaitable[None]],
    lend: Send | None = None,
    lent_bytes_max: int = batches.BATCH_BYTES_MAX,
    place: Send | None = None,
) -> None:
    """Send frames and uploads.

    Args:
        link: takes the frames.
        outgoing: what to send.
        put_batch: uploads several objects; returns False when the node takes them only one by one.
        put: uploads one.
        lend: uploads lent ones of one job to any node; returns False when it has not.
        lent_bytes_max: of a batch of those.
        place: copies others into the node's store; returns False when it has not.

    Raises:
        ExceptionGroup: of ConnectionLost, when the node does not take them any more.
    """
    uploads = [item for item in outgoing if not isinstance(item, bytes)]
    arrived = {id(item): trio.Event() for item in uploads}
    waiting, alone = _batches_of(uploads, lent_bytes_max), trio.Lock()

    async def is_sent_together(batch: Batch) -> bool:
        if lend is not None and batch[0][1].is_lent:
            async with alone if _is_large(batch[0][1]) else contextlib.nullcontext():
                return await lend(batch)
        return await _put_together(batch, put_batch, place)

    async def lane() -> None:
        for batch in waiting:
            if not await is_sent_together(batch):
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


async def _put_together(
    batch: Batch, put_batch: Callable[[list[batches.Outgoing]], Awaitable[bool]], place: Send | None
) -> bool:
    if place is not None and await place(batch):
        return True
    with contextlib.suppress(ConfigError):  # `put` reports it to the job that it concerns
        return len(batch) > 1 and await put_batch([object_of(*item) for item in batch])
    return False


def _is_large(upload: Upload) -> bool:
    is_near = upload.durability is Durability.DEFERRED  # its time goes into the sync, which a batch shares
    return upload.size > (batches.BATCH_BYTES_MAX if is_near else batches.MEDIUM_BYTES_MAX)


def _loan_of(item: tuple[JobId, Upload]) -> JobId | None:
    return item[0] if item[1].is_lent else None


def _batches_of(uploads: Batch, lent_bytes_max: int) -> Iterator[Batch]:
    """Yield the uploads in batches, in order; a large one makes a batch of its own."""
    batch: Batch = []
    room = 0
    for item in uploads:
        size = item[1].size
        is_large = _is_large(item[1])
        is_full = size > room or len(batch) == batches.BATCH_COUNT_MAX
        if batch and (is_large or is_full or _loan_of(item) != _loan_of(batch[0])):
            yield batch
            batch = []
        if not batch:
            room = 0 if is_large else lent_bytes_max if item[1].is_lent else batches.BATCH_BYTES_MAX
        batch.append(item)
        room -= size
    if batch:
        yield batch
