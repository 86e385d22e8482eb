"""Frames of channels: what processes and programs send each other through the switches of nodes.

A frame is a header of `HEADER_SIZE` bytes, big endian, and for DATA a piece of a message behind it::

    kind u8, port u8, tag u8, target pid, target node, source pid, source node,
    source run u64, target run u64, number u64, offset u64, size u64, position u64

A *run* names one life of an endpoint as its peer sees it; 0 is "not known yet". The source node is the one
to which the frame was handed, and where answers go. Kinds are below 0x80, so a frame of a channel differs in
its first byte from one of a session, which is a msgpack array. Fields by kind:

====== ====================== ================== ============== ====================
kind   number                 offset             size           position
====== ====================== ================== ============== ====================
DATA   of the message         of the piece       of the message of the piece in it
PROBE  round of sending       acknowledged       sent           0
ACK    that of the probe or 0 received           limit          `size` of the probe
====== ====================== ================== ============== ====================
"""

from __future__ import annotations

import struct
from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, NODE_ID_SIZE, NodeId

ATTACH: Final = 1
"""To the switch: frames for the source pid are wanted on this link."""
DATA: Final = 2
PROBE: Final = 3
"""Asks for an ACK, behind all DATA sent so far."""
ACK: Final = 4
BYE: Final = 5
"""The source has exited for good."""
ABSENT: Final = 6
"""From a switch, in the name of a target that is not attached to it."""

PORT_COUNT: Final = 3
MESSAGES: Final = 0
CALLS: Final = 1
REPLIES: Final = 2
"""Each port is a stream of its own, so that what is not read on one holds up no other."""

PIECE_SIZE: Final = 64 * 1024 - 128
"""With its header and length a full piece just fills four records of TLS."""
SWITCH_SESSION: Final = 0
"""The session to which a node sends the frames that other nodes bring for its switch."""
FIRST_LINK_SESSION: Final = 2**32
"""Sessions of WebSockets are numbered from 1, and those of the local API from far above this."""

_IDS: Final = f"{JOB_ID_SIZE}s{NODE_ID_SIZE}s"
_HEADER: Final = struct.Struct(f">BBB{_IDS}{_IDS}6Q")
HEADER_SIZE: Final[int] = _HEADER.size
TARGET_AT: Final = 3
TARGET_NODE_AT: Final = TARGET_AT + JOB_ID_SIZE
SOURCE_AT: Final = TARGET_NODE_AT + NODE_ID_SIZE


@final
class Header:
    """The header of a frame; see the module's text."""

    __slots__ = (
        "kind",
        "number",
        "offset",
        "port",
        "position",
        "size",
        "source",
        "source_node",
        "source_run",
        "tag",
        "target",
        "target_run",
    )

    def __init__(self, frame: bytes) -> None:
        """Read a frame that is at least `HEADER_SIZE` long."""
        fields = _HEADER.unpack_from(frame)
        self.kind: Final[int] = fields[0]
        self.port: Final[int] = fields[1]
        self.tag: Final[int] = fields[2]
        self.target: Final[bytes] = fields[3]
        self.source: Final[bytes] = fields[5]
        self.source_node: Final[NodeId] = fields[6]
        self.source_run: Final[int] = fields[7]
        self.target_run: Final[int] = fields[8]
        self.number: Final[int] = fields[9]
        self.offset: Final[int] = fields[10]
        self.size: Final[int] = fields[11]
        self.position: Final[int] = fields[12]


def header_untrusted(frame: bytes) -> Header:
    """Return the header of a frame.

    Raises:
        DecodeError: it is no frame of a channel.
    """
    if not is_channel_frame(frame) or frame[1] >= PORT_COUNT:
        raise DecodeError("a frame of a channel has a whole header, a kind below 128 and a known port")
    return Header(frame)


def is_channel_frame(payload: bytes) -> bool:
    """Return whether what came on a session is a frame of a channel."""
    return len(payload) >= HEADER_SIZE and payload[0] < 0x80


def pack_header(
    kind: int,
    port: int,
    tag: int,
    route: tuple[bytes, NodeId, bytes, NodeId, int, int],
    number: int = 0,
    offset: int = 0,
    size: int = 0,
    position: int = 0,
) -> bytes:
    """Return a header; `route` is target, its node, source, its node, source run and target run."""
    target, target_node, source, source_node, source_run, target_run = route
    return _HEADER.pack(
        kind, port, tag, target, target_node, source, source_node, source_run, target_run,
        number, offset, size, position,
    )  # fmt: skip
