"""The ring on the disk."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, NamedTuple

from swarm.core.errors import DecodeError
from swarm.core.ids import NODE_ID_SIZE, Address, NodeId
from swarm.gossip.keyring.config import KEY_COUNT_MAX
from swarm.gossip.keyring.devices import Device, pack_devices, take_addresses, take_devices
from swarm.gossip.keyring.keys import FINGERPRINT_SIZE, MeshKey, take_ids, take_key
from swarm.wire.codec import pack, unpack_body_untrusted

FORMAT: Final = 1


class KeptRing(NamedTuple):
    """What a node knew of its keys when it wrote them down.

    Attributes:
        keys: the oldest first.
        primary: fingerprint of the one that seals.
        is_settled: no rotation was under way.
        ages_s: of the returning keys, by fingerprint.
        known: the devices that are not removed, with their addresses. Releases before 0.9 read only these.
        devices: the list of devices, None if one of those releases wrote the ring.
    """

    keys: list[MeshKey]
    primary: bytes
    is_settled: bool
    ages_s: dict[bytes, float]
    known: dict[NodeId, list[Address]]
    devices: dict[NodeId, Device] | None

    def to_bytes(self) -> bytes:
        """Return it as bytes. A secret."""
        keys: list[object] = []
        ages: list[object] = []
        for key in self.keys:
            keys.append(key.to_fields())
            ages.append(self.ages_s.get(key.fingerprint, -1.0))
        devices = pack_devices(self.devices or {})
        return pack([FORMAT, keys, self.primary, self.is_settled, ages, list(self.known), [], devices])


def unpack_ring_untrusted(blob: bytes, fingerprint_of: Callable[[bytes], bytes]) -> KeptRing:
    """Return what :meth:`KeptRing.to_bytes` was called on.

    Raises:
        DecodeError: the bytes are damaged.
    """
    body = unpack_body_untrusted(blob)
    if body.take_int() != FORMAT:
        raise DecodeError("another format")
    keys = [take_key(item, fingerprint_of) for item in body.take_list()]
    primary = body.take_id(FINGERPRINT_SIZE)
    is_settled = body.take_bool()
    ages = body.take_body()
    ages_s: dict[bytes, float] = {}
    for key in keys:
        age_s = ages.take_number()
        if age_s >= 0:
            ages_s[key.fingerprint] = age_s
    known: dict[NodeId, list[Address]] = {node_id: [] for node_id in take_ids(body.take_list())}
    for member in body.take_bodies() if body.has_more() else []:  # the first releases kept no addresses
        node_id = member.take_id(NODE_ID_SIZE)
        known[node_id] = take_addresses(member)
    devices = take_devices(body.take_list()) if body.has_more() else None
    keys.sort(key=MeshKey.order)
    names = {key.fingerprint for key in keys}
    if not 0 < len(keys) <= KEY_COUNT_MAX or len(names) != len(keys) or primary not in names:
        raise DecodeError("the keys do not make a ring")
    if primary in ages_s or keys[-1].fingerprint in ages_s:
        raise DecodeError("a key that is used cannot be a returning one")
    if is_settled and (primary != keys[-1].fingerprint or len(ages_s) != len(keys) - 1):
        raise DecodeError("a ring without a rotation has one key that opens")
    return KeptRing(keys, primary, is_settled, ages_s, known, devices)
