"""One direction of one port between two endpoints: ordering, retransmission and flow control.

As in TCP, a stream counts bytes, the receiver acknowledges what it has and grants a limit, and the sender
keeps what is not acknowledged. The links below are reliable while they last, so losses are rare and come in
bursts: the sender finds them with a probe and sends everything behind the gap again (go-back-N).
"""

from __future__ import annotations

from collections import deque
from typing import Final, TypeAlias, final

from swarm.wire.channel_frames import PIECE_SIZE, Header

Bytes: TypeAlias = bytes | memoryview

WINDOW: Final = 2 * 1024 * 1024
"""Bytes under way on one stream, and bytes of unread messages from which on the receiver grants no more."""
PIECE_COST: Final = 128
"""What a piece counts besides its bytes, so that the window also bounds the number of small messages."""
ACK_BYTES: Final = 64 * 1024
"""The receiver acknowledges by itself after so many bytes, and at the end of a message that has as many."""


@final
class Piece:
    """A part of a message that is not acknowledged yet; attributes as in the header of DATA."""

    __slots__ = ("data", "end", "number", "offset", "position", "size", "tag")

    def __init__(self, tag: int, number: int, offset: int, size: int, position: int, data: Bytes) -> None:
        self.tag: Final = tag
        self.number: Final = number
        self.offset: Final = offset
        self.size: Final = size
        self.position: Final = position
        self.data: Final = data
        self.end: Final = offset + len(data) + PIECE_COST


@final
class Outgoing:
    """The sender's end of a stream; `acknowledged` <= `sent` <= `end` are offsets.

    Attributes:
        reached: the highest offset that was ever sent.
        limit: no piece is sent that begins here or later.
        round: grows whenever sending begins again, so that the answer to an earlier probe causes no repeat.
    """

    def __init__(self) -> None:
        self.acknowledged, self.sent, self.reached, self.end = 0, 0, 0, 0
        self.limit = WINDOW
        self.round = 1
        self._unsent: Final[deque[Piece]] = deque()
        self._in_flight: Final[deque[Piece]] = deque()

    def add(self, tag: int, number: int, parts: list[Bytes]) -> None:
        """Queue the message that the parts make up, without copying them."""
        size, position = 0, 0
        for part in parts:
            size += len(part)
        for part in parts:
            if len(part) <= PIECE_SIZE:
                if len(part) > 0:
                    self._queue(Piece(tag, number, self.end, size, position, part))
            else:
                view = memoryview(part)
                for at in range(0, len(view), PIECE_SIZE):
                    self._queue(Piece(tag, number, self.end, size, position + at, view[at : at + PIECE_SIZE]))
            position += len(part)
        if size == 0:
            self._queue(Piece(tag, number, self.end, 0, 0, b""))

    def take_piece(self) -> Piece | None:
        """Return the next piece that may be sent now."""
        if not self._unsent or self.sent >= self.limit:
            return None
        piece = self._unsent.popleft()
        self._in_flight.append(piece)
        self.sent = piece.end
        if self.reached < piece.end:
            self.reached = piece.end
        return piece

    def on_ack(self, ack: Header) -> None:
        """Take an ACK; what its probe had in front of it and did not arrive is sent again."""
        if ack.offset > self.reached:
            return
        self.limit = max(self.limit, ack.size)
        self.acknowledged = max(self.acknowledged, ack.offset)
        for pieces in (self._in_flight, self._unsent):
            while pieces and pieces[0].end <= self.acknowledged:
                pieces.popleft()
        self.sent = max(self.sent, self.acknowledged)
        if ack.number == self.round and self.acknowledged < ack.position:
            self.round += 1
            self.sent = self.acknowledged
            while self._in_flight:
                self._unsent.appendleft(self._in_flight.pop())

    def skip(self) -> None:
        """Drop all that is queued: its receiver is gone. The next one is told where the stream goes on."""
        self._unsent.clear()
        self._in_flight.clear()
        self.acknowledged = self.sent = self.reached = self.limit = self.end
        self.round += 1

    def _queue(self, piece: Piece) -> None:
        self._unsent.append(piece)
        self.end = piece.end


@final
class Incoming:
    """The receiver's end of a stream.

    Attributes:
        received: offset up to which everything is here.
        unread: what the messages count that were delivered and not consumed.
        is_ack_due: whether the sender should be told now.
    """

    def __init__(self) -> None:
        self.received, self.unread = 0, 0
        self.is_ack_due = False
        self._limit, self._told = WINDOW, 0
        self._parts: list[Bytes] = []
        self._position = 0

    def take(self, header: Header, data: Bytes) -> list[Bytes] | None:
        """Take a piece; return the parts of the message that it completes. One out of order is dropped."""
        if header.offset != self.received or header.offset >= self._limit:
            return None
        self.received += len(data) + PIECE_COST
        if self.received - self._told >= ACK_BYTES:
            self.is_ack_due = True
        if header.position != self._position:  # the stream was joined in the middle of a message
            return None
        self._parts.append(data)
        self._position += len(data)
        if self._position < header.size:
            return None
        parts = self._parts
        self._parts, self._position = [], 0
        if header.size >= ACK_BYTES:
            self.is_ack_due = True
        return parts

    def join(self, offset: int) -> None:
        """Take that the sender has nothing before an offset."""
        if offset > self.received:
            self.received, self._limit = offset, offset + WINDOW
            self._parts, self._position = [], 0

    def consume(self, size: int) -> None:
        """Take that a message of so many bytes was read."""
        was_full = self.unread >= WINDOW
        self.unread = max(0, self.unread - size - PIECE_COST)
        if was_full and self.unread < WINDOW:
            self.is_ack_due = True

    def grant(self) -> int:
        """Return the limit for an ACK that is sent now."""
        self.is_ack_due, self._told = False, self.received
        if self.unread < WINDOW:
            self._limit = self.received + WINDOW
        return self._limit
