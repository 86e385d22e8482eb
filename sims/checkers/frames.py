"""Reading frames without the code that writes them: see docs/internals/wire.md."""

from __future__ import annotations

from typing import Any, Final, TypeAlias, final

import msgpack

Ballot: TypeAlias = tuple[int, bytes]

VOTE_REQUEST: Final = 20
VOTE_REPLY: Final = 21
BEAT: Final = 22
BEAT_REPLY: Final = 23
STAND: Final = 24
HELLO: Final = 1
PING: Final = 2
ACK: Final = 3
PING_REQ: Final = 4
NACK: Final = 5
RUMOURS: Final = 6
CLIENT_HELLO: Final = 7
RELAYED_PACKET: Final = 31
RELAY: Final = 41
RELAYED: Final = 42
RECORD_STORE: Final = 50
RECORD_STORED: Final = 51
INVENTORY: Final = 60
ASSIGN: Final = 61
CANCEL_ATTEMPTS: Final = 62
RELEASE_OBJECTS: Final = 63
RETRACTED: Final = 65
COMPLETIONS: Final = 66
REFUSED: Final = 67
OBJECT_LOST: Final = 69
JOB_UPDATE: Final = 72
REPORT_WANTED: Final = 77
ORDERS: Final = (ASSIGN, CANCEL_ATTEMPTS, RELEASE_OBJECTS, 64, REPORT_WANTED, 78, 103, 104, 106, 112, 114)
"""Kinds that only a leader sends; `swarm.wire.messages` calls them orders."""
CLIENT_ACCEPTED: Final = 81
CLIENT_UPDATE: Final = 84


@final
class Seen:
    """A frame: its kind, the stamp of its sender, its body."""

    __slots__ = ("ballot", "beat", "body", "kind", "sender")

    def __init__(self, kind: int, sender: bytes, ballot: Ballot, beat: int, body: list[Any]) -> None:
        self.kind: Final = kind
        self.sender: Final = sender
        self.ballot: Final = ballot
        self.beat: Final = beat
        self.body: Final = body


@final
class _Latest:
    """The frame that was read last: several checkers look at the same one, one after the other."""

    def __init__(self) -> None:
        self.payload = b""
        self.seen = Seen(0, b"", (0, b""), 0, [])


_LATEST: Final = _Latest()


def kind_of(payload: bytes) -> int:
    """Return the kind of a frame: the first item of an array of six, below 128, is one byte."""
    return payload[1] if len(payload) > 1 else 0


def read(payload: bytes) -> Seen:
    """Return a frame that a node sent; nodes send no garbage. Nobody changes what is returned."""
    latest = _LATEST
    if payload is not latest.payload:
        fields: Any = msgpack.unpackb(payload, raw=False, strict_map_key=False)
        kind, sender, counter, owner, beat, body = fields
        latest.seen = Seen(kind, sender, (counter, owner), beat, body)
        latest.payload = payload
    return latest.seen


def rumours_in(frame: Seen) -> list[tuple[int, bytes]]:
    """Return (state, member) of the rumours that a frame of the membership protocol carries; 0 is alive."""
    return [(state, member) for state, member, _ in _rumours_of(frame)]


def answer_in(frame: Seen, member: bytes) -> int:
    """Return the incarnation under which a membership frame calls a member alive, -1 for none."""
    for state, about, incarnation in _rumours_of(frame):
        if state == 0 and about == member:
            return incarnation
    return -1


def _rumours_of(frame: Seen) -> list[tuple[int, bytes, int]]:
    """Return (state, member, incarnation) of each; a hello is what its sender says of itself."""
    packed: list[bytes] = []
    if frame.kind == HELLO:
        packed = [frame.body[0]]
    elif frame.kind in (PING, ACK, PING_REQ, NACK, RUMOURS):
        packed = frame.body[-1]
    rows: list[Any] = [msgpack.unpackb(rumour, raw=False, strict_map_key=False) for rumour in packed]
    return [(row[0], row[1], row[2]) for row in rows]


def digest_in(frame: Seen) -> bytes:
    """Return the digest of its sender's table of members that a frame carries, b"" for none."""
    digest = b""
    if frame.kind in (HELLO, ACK):
        digest = frame.body[1]
    elif frame.kind == PING:
        digest = frame.body[2]
    return digest


def read_ballot(row: bytes | None) -> Ballot:
    """Return a ballot from a row of a journal, (0, b"") for none."""
    if row is None:
        return (0, b"")
    fields: Any = msgpack.unpackb(row, raw=False)
    return (fields[0], fields[1])


def read_intents(row: bytes) -> list[Any]:
    """Return [parts in total, is cancelled, how it ended or 0] from a job's row of intents in a journal."""
    fields: Any = msgpack.unpackb(row, raw=False)
    return list(fields)
