"""Replacing the groups among a task's inputs by their members; see `swarm.exec.worker.groups`."""

from __future__ import annotations

import functools
import io
import os
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import IO, Any, cast, final

import msgpack

from swarm.core.errors import DecodeError
from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.failures import AttemptFailed, missing_object
from swarm.serialization.serialize import load_records, load_value
from swarm.wire.messages import ENCODING_GROUP, ENCODING_RAW, ENCODING_RECORDS, ENCODING_SLICES
from swarm.wire.slices import COUNT_SIZE, SliceEntry, index_size, index_untrusted


def expand_groups(inputs: list[TaskInput]) -> tuple[list[TaskInput], int]:
    """Return the inputs as the payload counts them, and with how many the task was submitted.

    Raises:
        AttemptFailed: the node's store has lost a file.
    """
    groups = {at: _described(one.read()) for at, one in enumerate(inputs) if one.encoding == ENCODING_GROUP}
    count = len(inputs) - sum([members.count(None) for members in groups.values()])
    stored = iter(inputs[count:])
    flat: list[TaskInput] = []
    for position, given in enumerate(inputs[:count]):
        if position in groups:
            flat += [member or next(stored) for member in groups[position]]
        elif given.encoding == ENCODING_SLICES and given.path is not None:
            file = _IndexedFile(given.path)
            flat += [_Slice(file, entry) for entry in file.entries]
        else:
            flat.append(given)
    return flat, count


@functools.lru_cache(1)
def _described(packed: bytes) -> list[TaskInput | None]:
    """Return the members whose bytes are in a description, and None for each of the others."""
    rows = cast(list[Any], msgpack.unpackb(packed))[2]
    return [None if row[5] is None else TaskInput([row[2], row[4], row[5], None], Path()) for row in rows]


@final
class _IndexedFile:
    """A gathered object. Its slices share one descriptor, since a merge reads thousands of them at once."""

    def __init__(self, path: Path) -> None:
        self.descriptor = -1
        try:
            self.descriptor = os.open(path, os.O_RDONLY)
            size = os.fstat(self.descriptor).st_size
            count = int.from_bytes(os.pread(self.descriptor, COUNT_SIZE, max(size - COUNT_SIZE, 0)), "little")
            length = min(index_size(count), size)
            self.entries = index_untrusted(os.pread(self.descriptor, length, size - length), size)
        except (FileNotFoundError, DecodeError):
            raise AttemptFailed(missing_object(path)) from None

    def __del__(self, close: Callable[[int], None] = os.close) -> None:
        if self.descriptor >= 0:
            close(self.descriptor)


@final
class _SliceStream(io.RawIOBase):
    def __init__(self, file: _IndexedFile, entry: SliceEntry) -> None:
        self.file, self._at, self._end = file, entry.offset, entry.offset + entry.size

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        data = os.pread(self.file.descriptor, min(len(buffer), self._end - self._at), self._at)
        buffer[: len(data)] = data
        self._at += len(data)
        return len(data)


@final
class _Slice(TaskInput):
    __slots__ = ("_entry", "_indexed")

    def __init__(self, file: _IndexedFile, entry: SliceEntry) -> None:
        self.digest, self.encoding, self.data, self.file = entry.digest, entry.encoding, None, None
        self._indexed, self._entry, self._path = file, entry, None

    def load(self) -> object:
        return (
            Records(self.open)
            if self.encoding == ENCODING_RECORDS
            else load_value(self.read(), self.encoding)
        )

    def read(self, size: int = -1) -> bytes:
        size = self._entry.size if size < 0 else min(size, self._entry.size)
        data = os.pread(self._indexed.descriptor, size, self._entry.offset)
        return data if len(data) == size else self.open().read(size)  # one call reads 2 GiB at most

    def open(self) -> IO[bytes]:
        return io.BufferedReader(_SliceStream(self._indexed, self._entry))


@final
class Records:
    """A slice that was written from an iterator. Each iteration reads it anew, a batch at a time."""

    def __init__(self, open_slice: Callable[[], IO[bytes]]) -> None:
        self._open = open_slice

    def __iter__(self) -> Iterator[Any]:
        return load_records(self._open())

    def __reduce__(self) -> Any:
        return list, (list(self),)


@final
class GroupValues(Sequence[Any]):
    """What a task receives for a :func:`group`: one value per member, loaded whenever it is read."""

    def __init__(self, members: list[TaskInput], load: Callable[[TaskInput], object]) -> None:
        self._members, self._load = members, load

    def __len__(self) -> int:
        return len(self._members)

    def __getitem__(self, index: Any) -> Any:
        chosen = self._members[index]
        return GroupValues(chosen, self._load) if isinstance(index, slice) else self._load(chosen)

    def __iter__(self) -> Iterator[Any]:
        return map(self._load, self._members)

    def __reduce__(self) -> Any:
        return list, (list(self),)

    def open(self, index: int) -> IO[bytes]:
        """Return a member that is bytes or a staged file as a binary stream.

        Raises:
            TypeError: it is another value.
        """
        if self._members[index].encoding != ENCODING_RAW:
            raise TypeError(
                f"member {index} of the group is neither bytes nor a file; read it with [{index}]"
            )
        return self._members[index].open()
