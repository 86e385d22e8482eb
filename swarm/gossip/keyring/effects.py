"""What the keyring asks of its daemon, performed in order."""

from __future__ import annotations

from typing import NamedTuple, TypeAlias

from swarm.core.ids import Address, NodeId


class KeepRing(NamedTuple):
    """Write the ring to the disk, readable by its owner only; what stands behind waits until it is there.

    Attributes:
        blob: the ring and the list of devices.
        may_fail: no key has changed, so the node goes on if it cannot be written.
    """

    blob: bytes
    may_fail: bool = False

    def __repr__(self) -> str:
        return f"KeepRing({len(self.blob)} bytes)"


class UseKeys(NamedTuple):
    """From now on seal with one key, open with some, and let members return under others.

    Attributes:
        primary: secret that seals.
        number: the primary's number, for invitations.
        opening: secrets that open datagrams and streams, the primary first, then the newest first.
        returning: secrets under which nothing is opened but the exchange of keys.
    """

    primary: bytes
    number: int
    opening: list[bytes]
    returning: list[bytes]

    def __repr__(self) -> str:
        return f"UseKeys(opening={len(self.opening)}, returning={len(self.returning)})"


class ExchangeKeys(NamedTuple):
    """Open a stream to a member, tell it what is known of the keys and take what it knows.

    Attributes:
        peer: who; its certificate must prove it. b"" for whoever is there.
        addresses: where to find it.
        via: fingerprint of the key to meet under, b"" for any key that opens.
    """

    peer: NodeId
    addresses: list[Address]
    via: bytes


class SendBeacon(NamedTuple):
    """Send an empty datagram under an old key, to everybody near by and to some addresses.

    Attributes:
        via: fingerprint of the key.
        addresses: where members that are away were last.
    """

    via: bytes
    addresses: list[Address]


KeyEffect: TypeAlias = KeepRing | UseKeys | ExchangeKeys | SendBeacon
"""Any effect of the keyring."""
