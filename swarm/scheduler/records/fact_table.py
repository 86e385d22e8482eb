"""The completions of one job, kept as their wire bytes: about 40 bytes for a task with a small result.

A *page* holds the completions of 256 consecutive tasks. Nodes compare and exchange records page by page, and
a new leader replays them so. A page consists of *chunks*, each of which is one row of the journal::

    key    page (3 bytes), number of the chunk (4)
    value  digest (8), count (1), is compressed (1), the low byte of each task's index, the completions

Completions are appended to the open chunk of their page, which is compressed once it is full. A large
completion is a chunk of its own and stays an object, so that the leader's task shares its bytes.

The digest of a set of completions is the XOR of a hash of (task, attempt, node) of each.
"""

from __future__ import annotations

import struct
import zlib
from hashlib import blake2b
from typing import Final, TypeAlias, final

from swarm.core.errors import DecodeError
from swarm.core.ids import NodeId
from swarm.scheduler.records.failure_details import FailureDetails
from swarm.wire.checkpoint import Scope
from swarm.wire.codec import body_of, pack, unpack_untrusted
from swarm.wire.facts import Completion, completion_untrusted
from swarm.wire.lent_calls import RESULT_BYTES_MIN

FactKey: TypeAlias = tuple[int, int, NodeId]
"""Task, attempt and node."""
ChunkRow: TypeAlias = tuple[bytes, bytes]
"""The key of a chunk in the journal, without the job's id, and its value."""

PAGE_BITS: Final = 8
CHUNK_FACTS: Final = 64
CHUNK_BYTES: Final = 8192
"""A chunk is full with so many completions or bytes; until then each completion writes it again."""
LARGE_BYTES: Final = RESULT_BYTES_MIN
"""From this size on a completion stays an object, which takes about as much besides its data. As a
chunk of its own, it can be journalled as a stub."""

_HEAD: Final = struct.Struct(">QB?")
_HEAD_BYTES: Final = 10
_KEY_BYTES: Final = 7
_LOW: Final = 255
_WINDOW_BITS: Final = -14
_HASH: Final = blake2b(digest_size=7)


@final
class _Page:
    """The chunks of 256 tasks; `tasks` has a byte for each completion, and `open` is -1 for no chunk."""

    def __init__(self) -> None:
        self.chunks: Final[dict[int, bytes | Completion]] = {}
        self.tasks = b""
        self.digest = 0
        self.size = 0
        self.open = -1
        self.next = 0


@final
class FactTable:
    """A grow-only set of completions; only a checkpoint removes any.

    Attributes:
        digest: of all of them.
        memory_bytes: what they take, about.
    """

    def __init__(self) -> None:
        self.digest = 0
        self.memory_bytes = 0
        self._count = 0
        self._pages: Final[dict[int, _Page]] = {}  # the one that changed last is last
        self._last_page = -1
        self._details = FailureDetails()
        self._cached_page = -1
        self._cache: dict[int, list[Completion]] = {}

    def __len__(self) -> int:
        return self._count

    def __contains__(self, key: FactKey) -> bool:
        for known in self.of_task(key[0]):
            if known.attempt == key[1] and known.node == key[2]:
                return True
        return False

    # Reading

    def of_task(self, task: int) -> list[Completion]:
        """Return the completions of a task, oldest first; neighbouring tasks are cheap to read next."""
        number = task >> PAGE_BITS
        page = self._pages.get(number)
        if page is None or page.tasks.find(task & _LOW) < 0:
            return []
        if number != self._cached_page:
            self._cached_page = number
            self._cache = {}
            for completion in self.read(number):
                self._cache.setdefault(completion.task, []).append(completion)
        return self._cache.get(task, [])

    def pages(self) -> list[int]:
        """Return the numbers of the pages; the one that changed last comes last."""
        return list(self._pages)

    def read(self, number: int) -> list[Completion]:
        """Return the completions of a page."""
        page = self._pages.get(number)
        found: list[Completion] = []
        if page is not None:
            for chunk in page.chunks.values():
                found.extend(completions_in(chunk) if isinstance(chunk, bytes) else [chunk])
        return found

    def values(self) -> list[Completion]:
        """Return all completions by task; this decodes the whole table."""
        return [completion for number in sorted(self._pages) for completion in self.read(number)]

    def digest_of(self, number: int) -> int:
        """Return the digest of a page, 0 for one that is empty."""
        page = self._pages.get(number)
        return 0 if page is None else page.digest

    def size_of(self, number: int) -> int:
        """Return about how many bytes a page takes on the wire."""
        page = self._pages.get(number)
        return 0 if page is None else page.size

    def rows(self) -> list[ChunkRow]:
        """Return the rows that hold the table in a journal."""
        rows: list[ChunkRow] = []
        for number, page in self._pages.items():
            for place, chunk in page.chunks.items():
                rows.append((_key(number, place), chunk if isinstance(chunk, bytes) else chunk_of([chunk])))
        return rows

    # Writing

    def add(self, completion: Completion) -> ChunkRow:
        """Add a completion that is not in the table; return the row that has changed."""
        completion = self._fitted(completion)
        number = completion.task >> PAGE_BITS
        page = self._touch(number)
        packed, digest = pack(completion.to_wire()), _digest_of(completion)
        low = (completion.task & _LOW).to_bytes(1, "big")
        self._count_in(page, low, digest, len(packed))
        if number == self._cached_page:
            self._cache.setdefault(completion.task, []).append(completion)
        place = page.next if page.open < 0 or len(packed) >= LARGE_BYTES else page.open
        before = page.chunks.get(place)
        if not isinstance(before, bytes):
            page.next += 1
            value = _HEAD.pack(digest, 1, False) + low + packed
            if len(packed) >= LARGE_BYTES:
                page.chunks[place] = completion
                self.memory_bytes += len(value) + LARGE_BYTES
                return (_key(number, place), value)
        else:
            self.memory_bytes -= len(before)
            known, count, _ = _head_of(before)
            tasks, data = before[_HEAD_BYTES : _HEAD_BYTES + count], before[_HEAD_BYTES + count :] + packed
            is_full = count + 1 >= CHUNK_FACTS or len(data) >= CHUNK_BYTES
            if is_full:
                data = zlib.compress(data, 1, _WINDOW_BITS)
            value = b"".join([_HEAD.pack(known ^ digest, count + 1, is_full), tasks, low, data])
        page.chunks[place] = value
        self.memory_bytes += len(value)
        page.open = -1 if value[_HEAD_BYTES - 1] else place
        return (_key(number, place), value)

    def restore(self, key: bytes, value: bytes) -> None:
        """Add a row of the journal without decoding its completions; raises DecodeError."""
        if len(key) != _KEY_BYTES or len(value) < _HEAD_BYTES:
            raise DecodeError("a chunk of completions is cut off")
        number, place = int.from_bytes(key[:3], "big"), int.from_bytes(key[3:], "big")
        digest, count, is_compressed = _head_of(value)
        is_large = count == 1 and len(value) > LARGE_BYTES + _HEAD_BYTES
        large = completions_in(value) if is_large else []
        page = self._touch(number)
        page.chunks[place] = self._fitted(large[0]) if large else value
        self.memory_bytes += len(value) + (LARGE_BYTES if large else 0)
        page.next = max(page.next, place + 1)
        if not is_large and not is_compressed:
            page.open = place
        size = len(value) * (2 if is_compressed else 1)
        self._count_in(page, value[_HEAD_BYTES : _HEAD_BYTES + count], digest, size)

    def trim(self, scope: Scope) -> list[ChunkRow]:
        """Drop the completions that a checkpoint replaces; return the changed rows, b"" for gone ones."""
        changed: list[ChunkRow] = []
        rows = self.rows()
        running = {task >> PAGE_BITS: True for tasks in scope.open.lists() for task in tasks}
        self._pages.clear()
        self.digest = 0
        self._count = 0
        self._last_page = -1
        self._cached_page = -1
        self.memory_bytes = 0
        self._details = FailureDetails()
        for key, before in rows:
            first = int.from_bytes(key[:3], "big") << PAGE_BITS
            tasks = before[_HEAD_BYTES : _HEAD_BYTES + _head_of(before)[1]]
            may_stay = first + _LOW >= scope.tasks or first >> PAGE_BITS in running
            staying = len([low for low in tasks if scope.may_run(first + low)]) if may_stay else 0
            value = before if staying else b""
            if 0 < staying < len(tasks):
                value = chunk_of([one for one in completions_in(before) if scope.may_run(one.task)])
            if staying < len(tasks):
                changed.append((key, value))
            if value:
                self.restore(key, value)
        return changed

    def _touch(self, number: int) -> _Page:
        if number != self._last_page:
            self._last_page = number
            self._pages[number] = self._pages.pop(number) if number in self._pages else _Page()
        return self._pages[number]

    def _count_in(self, page: _Page, tasks: bytes, digest: int, size: int) -> None:
        page.tasks += tasks
        page.digest ^= digest
        page.size += size
        self.digest ^= digest
        self._count += len(tasks)

    def _fitted(self, completion: Completion) -> Completion:
        if completion.failure is None:
            return completion
        failure = self._details.fitted(completion.failure)
        if failure is completion.failure:
            return completion
        task, attempt, node = completion.task, completion.attempt, completion.node
        short = Completion(
            task, attempt, node, completion.inputs_digest, completion.duration_s, None, failure
        )
        return short.timed_like(completion)


def completions_in(chunk: bytes) -> list[Completion]:
    """Return the completions in the value of a chunk; none if it is damaged, as others still have them."""
    _, count, is_compressed = _head_of(chunk)
    data = chunk[_HEAD_BYTES + count :]
    try:
        array = b"\xdc" + count.to_bytes(2, "big")  # the head of a msgpack array
        rows = unpack_untrusted(array + (zlib.decompress(data, _WINDOW_BITS) if is_compressed else data))
        body = body_of(rows)
        return [completion_untrusted(body.take_list()) for _ in range(count)]
    except (DecodeError, zlib.error):
        return []


def chunk_of(completions: list[Completion]) -> bytes:
    """Return the value of a chunk with these completions."""
    digest = 0
    for completion in completions:
        digest ^= _digest_of(completion)
    tasks = bytes([completion.task & _LOW for completion in completions])
    packed = [pack(completion.to_wire()) for completion in completions]
    return b"".join([_HEAD.pack(digest, len(completions), False), tasks, *packed])


def _head_of(chunk: bytes) -> tuple[int, int, bool]:
    return _HEAD.unpack_from(chunk)


def _key(page: int, place: int) -> bytes:
    return (page << 32 | place).to_bytes(_KEY_BYTES, "big")


def _digest_of(completion: Completion) -> int:
    key = (completion.task << 31 | completion.attempt).to_bytes(8, "big") + completion.node
    hashed = _HASH.copy()
    hashed.update(key)
    return int.from_bytes(hashed.digest(), "big")
