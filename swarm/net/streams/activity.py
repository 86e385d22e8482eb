"""Telling a peer that has gone silent from one behind a slow link."""

from __future__ import annotations

import enum
from typing import Final, final

from swarm.net.streams.tls import TlsStream, count_unacknowledged

BACKLOG_MIN: Final = 1024
"""Unsent bytes from which on their delivery shows progress. Pings are less: the host of a stopped process
takes them too."""


class Activity(enum.Enum):
    """What a peer has done lately."""

    SILENT = enum.auto()
    HEARD = enum.auto()
    TRANSFERRING = enum.auto()
    """A long message has made progress, in either direction; whatever else is sent waits behind it."""


@final
class ActivityMeter:
    """Compares the counters of a stream from one look to the next."""

    def __init__(self, stream: TlsStream) -> None:
        self._stream: Final = stream
        self._received = self._delivered = self._backlog = 0

    def take(self, is_within_message: bool = False) -> Activity:
        """Return what the peer has done since the last call; somebody has to be reading the stream."""
        stream = self._stream
        in_flight = count_unacknowledged(stream.socket)
        is_heard = stream.received_bytes > self._received
        is_taking = self._backlog >= BACKLOG_MIN and stream.sent_bytes - in_flight > self._delivered
        self._received, self._delivered = stream.received_bytes, stream.sent_bytes - in_flight
        self._backlog = stream.unsent_bytes + in_flight
        if is_taking or (is_heard and is_within_message):
            return Activity.TRANSFERRING
        return Activity.HEARD if is_heard else Activity.SILENT
