"""Encoding and decoding of frames: one msgpack array, `[kind, sender, counter, node, beat, body]`.

`sender` is the node id of whoever sent the frame, (counter, node) its fence and `beat` the last beat it
knows of that ballot: a leader is followed by its growing beat, which rides on every message
(docs/internals/protocol.md). Nothing here trusts its input: only :class:`DecodeError` comes out.
"""

from __future__ import annotations

import math
from typing import Any, Final, final

import msgpack

from swarm.core.errors import DecodeError
from swarm.core.ids import INDEX_MAX, JOB_ID_SIZE, NO_BALLOT, NO_NODE, NODE_ID_SIZE, Ballot, NodeId
from swarm.core.records import Record

COUNTER_MAX: Final = 2**62
_COUNT_LAST: Final = COUNTER_MAX - 1
"""The largest number that compiled code compares without making objects."""

_idle_packers: Final[list[Any]] = []
"""Making a packer costs more than packing a task. Whoever takes one out has it alone, in any thread."""
_REUSED_BYTES_MAX: Final = 128 * 1024
"""A packer keeps a buffer as large as its largest value."""


@final
class Stamp(Record):
    """What rides on every frame: who sent it, and what that node knows of the leadership.

    Attributes:
        sender: node id of the sender, b"" for a client.
        ballot: the sender's fence.
        beat: the last beat the sender knows of that ballot, 0 when none.
    """

    __slots__ = ("ballot", "beat", "sender")

    def __init__(self, sender: NodeId, ballot: Ballot, beat: int) -> None:
        self.sender: Final = sender
        self.ballot: Final = ballot
        self.beat: Final = beat

    def fields(self) -> tuple[object, ...]:
        return (self.sender, self.ballot, self.beat)


CLIENT_STAMP: Final = Stamp(NO_NODE, NO_BALLOT, 0)
"""The stamp of a frame whose sender is no node."""


@final
class Frame(Record):
    """A decoded frame. The body's layout is not checked yet; see `Body`."""

    __slots__ = ("body", "kind", "stamp")

    def __init__(self, kind: int, stamp: Stamp, body: list[object]) -> None:
        self.kind: Final = kind
        self.stamp: Final = stamp
        self.body: Final = body

    def fields(self) -> tuple[object, ...]:
        return (self.kind, self.stamp, self.body)


def pack_frame(kind: int, stamp: Stamp, body: list[object]) -> bytes:
    """Return the bytes of a frame."""
    return pack([kind, stamp.sender, stamp.ballot[0], stamp.ballot[1], stamp.beat, body])


@final
class FramePacker:
    """Packs frames as `pack_frame` does, with one buffer for all; for one thread only."""

    def __init__(self) -> None:
        self._packer: Final = msgpack.Packer()

    def pack(self, kind: int, sender: NodeId, ballot: Ballot, beat: int, body: list[object]) -> bytes:
        """Return the bytes of a frame."""
        packed: bytes = self._packer.pack([kind, sender, ballot[0], ballot[1], beat, body])
        return packed


def unpack_frame_untrusted(payload: bytes) -> Frame:
    """Return the frame in `payload`.

    Raises:
        DecodeError: these are not the bytes of a frame.
    """
    fields = unpack_untrusted(payload)
    if not isinstance(fields, list) or len(fields) != 6:
        raise DecodeError("a frame is an array of 6")
    kind, sender, counter, node, beat, body = fields
    if not isinstance(kind, int) or not isinstance(body, list):
        raise DecodeError("a frame has an int kind and an array body")
    if not isinstance(sender, bytes) or len(sender) not in (0, NODE_ID_SIZE):
        raise DecodeError("a frame's sender is a node id or empty")
    if not isinstance(counter, int) or not isinstance(beat, int) or not isinstance(node, bytes):
        raise DecodeError("a frame's ballot is (int, bytes) and its beat an int")
    if not 0 <= counter < COUNTER_MAX or not 0 <= beat < COUNTER_MAX or len(node) not in (0, NODE_ID_SIZE):
        raise DecodeError("a frame's ballot or beat is out of range")
    return Frame(kind, Stamp(sender, (counter, node), beat), body)


def pack(value: object) -> bytes:
    """Return `value` (None, bool, int, float, str, bytes, list, tuple, dict of those) as msgpack."""
    try:
        packer = _idle_packers.pop()
    except IndexError:
        packer = msgpack.Packer().pack
    packed: bytes = packer(value)
    if len(packed) <= _REUSED_BYTES_MAX:
        _idle_packers.append(packer)
    return packed


def unpack_untrusted(payload: bytes) -> object:
    """Return the one msgpack value in `payload`; arrays become lists, map keys must be str, int or bytes.

    Raises:
        DecodeError: not exactly one msgpack value.
    """
    try:
        value: Any = msgpack.unpackb(payload, strict_map_key=False)
    except (ValueError, TypeError, msgpack.exceptions.UnpackException, RecursionError, MemoryError) as error:
        raise DecodeError(f"not msgpack: {error}") from None
    result: object = value
    return result


def unpack_body_untrusted(payload: bytes) -> Body:
    """Return the fields of the one msgpack array in `payload`; raises DecodeError."""
    return Body(list_of(unpack_untrusted(payload)))


def body_of(field: object) -> Body:
    """Return the fields of a value that must be an array; raises DecodeError."""
    return Body(list_of(field))


def list_of(field: object) -> list[object]:
    """Return a value that must be an array; raises DecodeError."""
    if not isinstance(field, list):
        raise DecodeError("field 1 is not an array")
    return field


def are_counts(first: object, second: object, last: int = _COUNT_LAST) -> bool:
    """Return whether two values are ints from 0 to `last`."""
    return type(first) is int and type(second) is int and 0 <= first <= last and 0 <= second <= last


def split_rows(payload: bytes, count: int) -> tuple[list[object], list[int]]:
    """Return the first `count` fields of a valid array, and the bounds of the items of the array behind them.

    Item i is ``payload[bounds[i] : bounds[i + 1]]``.
    """
    unpacker = msgpack.Unpacker(strict_map_key=False, max_buffer_size=len(payload))
    unpacker.feed(payload)
    unpacker.read_array_header()
    head: list[object] = [unpacker.unpack() for _ in range(count)]
    items: int = unpacker.read_array_header()
    skip, tell = unpacker.skip, unpacker.tell
    bounds: list[int] = [tell()]
    for _ in range(items):
        skip()
        bounds.append(tell())
    return head, bounds


@final
class Body:
    """Takes the fields of a body one by one, checking each; raises only `DecodeError`.

    Use: ``body = Body(frame.body); sequence = body.take_int()``. Fields behind the last one taken are
    allowed, so that later versions may append.
    """

    def __init__(self, fields: list[object]) -> None:
        self._fields: Final = fields
        self._next = 0

    def _take(self) -> object:
        if self._next >= len(self._fields):
            raise DecodeError(f"a body ends after {len(self._fields)} fields")
        value = self._fields[self._next]
        self._next += 1
        return value

    def take_int(self) -> int:
        """Return the next field, an int in [0, 2**62)."""
        value = self._take()
        if not isinstance(value, int) or isinstance(value, bool) or not 0 <= value <= _COUNT_LAST:
            raise DecodeError(f"field {self._next} is not a count")
        return value

    def take_index(self) -> int:
        """Return the next field, an int in [0, 2**31): the number of a part, a task or an attempt."""
        value = self.take_int()
        if value >= INDEX_MAX:
            raise DecodeError(f"field {self._next} is too large for an index")
        return value

    def take_bool(self) -> bool:
        """Return the next field, a bool."""
        value = self._take()
        if not isinstance(value, bool):
            raise DecodeError(f"field {self._next} is not a bool")
        return value

    def take_number(self) -> float:
        """Return the next field, a finite number."""
        value = self._take()
        if isinstance(value, float):
            number = value
        elif isinstance(value, int) and not isinstance(value, bool):
            number = float(value)
        else:
            raise DecodeError(f"field {self._next} is not a number")
        if not -math.inf < number < math.inf:
            raise DecodeError(f"field {self._next} is not finite")
        return number

    def take_bytes(self) -> bytes:
        """Return the next field, bytes."""
        value = self._take()
        if not isinstance(value, bytes):
            raise DecodeError(f"field {self._next} is not bytes")
        return value

    def take_id(self, size: int) -> bytes:
        """Return the next field, bytes of exactly `size`."""
        value = self._take()
        if not isinstance(value, bytes) or len(value) != size:
            raise DecodeError(f"field {self._next} is not an id of {size} bytes")
        return value

    def take_ids(self, size: int) -> list[bytes]:
        """Return a list of ids of this size."""
        return [Body([item]).take_id(size) for item in self.take_list()]

    def take_ints(self) -> list[int]:
        """Return a list of counts."""
        return [Body([item]).take_int() for item in self.take_list()]

    def take_indexes(self) -> list[int]:
        """Return a list of indexes."""
        return [Body([item]).take_index() for item in self.take_list()]

    def take_bodies(self) -> list[Body]:
        """Return a list of arrays, each ready to be read."""
        return [body_of(item) for item in self.take_list()]

    def take_key(self) -> tuple[bytes, int, int]:
        """Return the next three fields, a job's id and two indexes: they name an object, attempt or part."""
        return (self.take_id(JOB_ID_SIZE), self.take_index(), self.take_index())

    def take_text(self) -> str:
        """Return the next field, a str."""
        value = self._take()
        if not isinstance(value, str):
            raise DecodeError(f"field {self._next} is not text")
        return value

    def take_list(self) -> list[object]:
        """Return the next field, a list."""
        value = self._take()
        if not isinstance(value, list):
            raise DecodeError(f"field {self._next} is not an array")
        return value

    def take_body(self) -> Body:
        """Return the next field, a list, as a body of its own."""
        return Body(self.take_list())

    def take_map(self) -> dict[str, object]:
        """Return the next field, a map with text keys."""
        value = self._take()
        if not isinstance(value, dict):
            raise DecodeError(f"field {self._next} is not a map")
        result: dict[str, object] = {}
        for key, item in value.items():
            if not isinstance(key, str):
                raise DecodeError(f"field {self._next} has a key that is not text")
            result[key] = item
        return result

    def take_any(self) -> object:
        """Return the next field, whatever it is."""
        return self._take()

    def take_ballot(self) -> Ballot:
        """Return the next two fields as a ballot."""
        counter = self.take_int()
        node = self._take()
        if not isinstance(node, bytes) or len(node) not in (0, NODE_ID_SIZE):
            raise DecodeError(f"field {self._next} is not the node of a ballot")
        return (counter, node)

    def has_more(self) -> bool:
        """Return whether fields are left."""
        return self._next < len(self._fields)
