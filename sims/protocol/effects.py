"""What a user's protocol returns from `take_effects`. Hosts are numbered from 0."""

from __future__ import annotations

from typing import NamedTuple


class Packet(NamedTuple):
    """Send a datagram to a host; `body` is anything that msgpack can encode."""

    peer: int
    body: object


class Broadcast(NamedTuple):
    """Send a datagram to all hosts that hear this one's multicast."""

    body: object


class MemberChanged(NamedTuple):
    """This node now takes a peer for "alive", "suspect", "dead" or "left". All are alive at its start."""

    peer: int
    state: str


class LeaderChanged(NamedTuple):
    """This node now follows a host, leads if that is itself, or has no leader."""

    leader: int | None


class Persist(NamedTuple):
    """Write a value to disk. Later effects wait for it, and `restore` gets it after a restart."""

    key: str
    value: object
