"""Packs: many small inputs of a job as one object in the store.

Small inputs are part of a job's record, which its keepers and the leader hold in memory. Beyond an allowance,
the record has only a *member* for each (`swarm.wire.slices.member_of`), which says where in a pack its bytes
are. To the mesh a pack is an upload like any other, and one more input of the tasks that use its members.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from typing import Final, final

from swarm.client.specs.options import make_options
from swarm.client.specs.parts import Data, PendingTask, Upload
from swarm.client.specs.source_files import PackedFiles
from swarm.core.ids import DIGEST_SIZE
from swarm.wire.facts import Output
from swarm.wire.job_part import data_payload
from swarm.wire.messages import ENCODING_MEMBER, ENCODING_RAW, INLINE_SIZE_MAX, KIND_DATA
from swarm.wire.slices import SliceEntry, member_of

PACK_BYTES: Final = 1024 * 1024
"""A node fetches a whole pack for any of its members."""
PACKED_SIZE_MIN: Final = 128
"""A member is hardly smaller than that."""
INLINE_BYTES_MAX: Final = 8 * 1024 * 1024
MEMORY_SHARE: Final = 1 / 64
"""The allowance of a job is this share of the memory that the mesh has free, up to those bytes."""


@final
class _OpenPack:
    def __init__(self, append: Callable[[PendingTask], int]) -> None:
        self.pending: Final = PendingTask(KIND_DATA, "data", -1, b"", [], 1, make_options(), False)
        self.task: Final = append(self.pending)
        self.members: Final[list[Data]] = []
        self.hash: Final = hashlib.blake2b(digest_size=DIGEST_SIZE)
        self.size = 0


@final
class JobPacks:
    """The packs of one job.

    Args:
        append: gives the task of a pack its number. It is complete only after :meth:`close`.
        upload: takes a complete task, and its bytes.

    Attributes:
        members: the task of each, by the key of its data.
    """

    def __init__(
        self, append: Callable[[PendingTask], int], upload: Callable[[PendingTask, Upload], None]
    ) -> None:
        self._append: Final = append
        self._upload: Final = upload
        self._open: Final[dict[bool, _OpenPack]] = {}  # by whether its members are files
        self._inline_bytes = 0
        self.members: Final[dict[bytes, int]] = {}
        self._pack_of: Final[list[int | None]] = []  # by task

    def takes(self, data: Data, memory_free: int) -> bool:
        """Return whether new data belongs into a pack, and else count it; `memory_free` is 0 if unknown."""
        if not PACKED_SIZE_MIN <= data.size <= INLINE_SIZE_MAX:
            return False
        allowance = min(MEMORY_SHARE * memory_free or INLINE_BYTES_MAX, INLINE_BYTES_MAX)
        self._inline_bytes += data.size
        return self._inline_bytes > allowance

    def add(self, data: Data, append: Callable[[PendingTask], int]) -> None:
        """Put data into a pack, and append the task of its member; ConfigError if its file has changed."""
        content, is_file = data.read(), data.file is not None
        if is_file in self._open and self._open[is_file].size + data.size > PACK_BYTES:
            self._close(self._open.pop(is_file))
        if is_file not in self._open:
            self._open[is_file] = _OpenPack(self._append)
        pack = self._open[is_file]
        entry = SliceEntry(pack.size, data.size, data.encoding, data.key[:-1])
        pack.members.append(data)
        pack.hash.update(content)
        pack.size += data.size
        payload = Data(member_of(pack.task, entry), ENCODING_MEMBER).payload()
        task = append(PendingTask(KIND_DATA, data.name, -1, payload, [], 1, make_options(), False))
        self.members[data.key] = task
        self._pack_of.extend([None] * (task - len(self._pack_of)) + [pack.task])

    def inputs_for(self, inputs: list[int]) -> list[int]:
        """Return the packs of the members among the flat inputs of a task, as further inputs."""
        count = len(self._pack_of)
        packs = [self._pack_of[task] for task in inputs[::2] if task < count] if count else ()
        return [number for pack in dict.fromkeys(packs) if pack is not None for number in (pack, 0)]

    def forget(self) -> None:
        """Forget the members: no task is added any more."""
        self.members.clear()
        self._pack_of.clear()

    def close(self) -> None:
        """Complete the packs that are not full."""
        while self._open:
            self._close(self._open.popitem()[1])

    def _close(self, pack: _OpenPack) -> None:
        digest = pack.hash.digest()
        pack.pending.payload = data_payload(Output(digest, pack.size, ENCODING_RAW, None))
        pack.pending.upload_size = pack.size
        files = [one.file for one in pack.members if one.file is not None]
        content = b"".join([one.data for one in pack.members])
        source = PackedFiles(files) if files else None
        self._upload(pack.pending, Upload(pack.task, content, ENCODING_RAW, digest, file=source))
