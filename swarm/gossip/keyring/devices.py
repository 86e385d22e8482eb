"""The lasting list of a mesh's devices. Only a device on it is given a new key.

Every node keeps the list with its keys, and two nodes merge theirs whenever they exchange keys. A device
stays until it is removed, and its entry then remains to say so. Only a *short-lived* device, which was
present for less than `KeyringConfig.lasting_s` in all, drops off by itself.
"""

from __future__ import annotations

import math
from collections.abc import Container
from dataclasses import dataclass, field
from typing import Final, final

from swarm.core.ids import NODE_ID_SIZE, Address, NodeId, short
from swarm.core.node_names import long_name
from swarm.gossip.keyring.config import KNOWN_COUNT_MAX, KeyringConfig
from swarm.gossip.table.members import Member
from swarm.wire.codec import Body, body_of
from swarm.wire.levels import level_of

PREFIX_SIZE: Final = 8
"""Bytes of a sender's id in a datagram."""
PRESENT: Final = ("alive", "suspect")
_ADDRESS_COUNT: Final = 2
_AGE_STEP_S: Final = 20.0
"""Longer than gossip needs, after this host has slept, to notice who has gone meanwhile."""


@final
@dataclass
class Device:
    """What is known of one device.

    Attributes:
        name, version, level, addresses: as it last told them; empty if only its id is known.
        has_left: it said goodbye.
        seen_at: when it was last present, in Unix time, 0 if unknown. It decides nothing about trust.
        present_s: how long it was present in all.
        absent_s: how long it has been absent, while the node that counted was running or asleep.
        removed: the number of the newest key that excludes it, 0 for none.
        readmitted: the value of `removed` when it came back with a new invitation.
    """

    name: str = ""
    version: str = ""
    level: int = 0
    addresses: list[Address] = field(default_factory=list)
    has_left: bool = False
    seen_at: float = 0.0
    present_s: float = 0.0
    absent_s: float = 0.0
    removed: int = 0
    readmitted: int = 0

    def is_removed(self) -> bool:
        """Return whether it was removed, and not invited again since."""
        return self.removed > self.readmitted


@final
class Devices:
    """The list of one node, which is not on it itself.

    Attributes:
        by_id: the devices, removed ones included.
        has_news: a device came, changed its name or release, or was removed or readmitted, since this was
            set to False.
        has_loss: a device went since then; that is worth writing down, but every node sees it by itself.
    """

    def __init__(self, me: NodeId, config: KeyringConfig, now: float) -> None:
        self._me: Final = me
        self._config: Final = config
        self.by_id: Final[dict[NodeId, Device]] = {}
        self.has_news = False
        self.has_loss = False
        self._aged_at = now
        self._aged_at_wall_s = 0.0
        self._wall_offset_s = 0.0
        self._present: set[NodeId] = set()
        self._woke_at = -math.inf

    def listed(self) -> list[NodeId]:
        """Return the devices that may be given a new key."""
        return [node_id for node_id, device in self.by_id.items() if not device.is_removed()]

    def removed(self) -> list[NodeId]:
        """Return the devices that may not."""
        return [node_id for node_id, device in self.by_id.items() if device.is_removed()]

    def is_removed(self, node_id: NodeId) -> bool:
        """Return whether a device is among :meth:`removed`."""
        return node_id in self.by_id and self.by_id[node_id].is_removed()

    def see(self, members: list[Member], now: float, wall_s: float) -> None:
        """Take the other members as gossip has them now; `wall_s` is the Unix time."""
        for member in members:
            if member.state in PRESENT and member.node_id not in self.by_id:
                self.merge(member.node_id, Device(seen_at=wall_s))
            if device := self.by_id.get(member.node_id):
                self._describe(device, member)
        if now - self._aged_at > 3 * self._config.beacon_s:
            self._woke_at = now
        present = {member.node_id for member in members if member.state in PRESENT}
        # A host that has just woken cannot tell when the others went.
        if now - self._woke_at > 3 * _AGE_STEP_S:
            for node_id in (self._present - present) & self.by_id.keys():
                self.by_id[node_id].seen_at = max(self.by_id[node_id].seen_at, wall_s - _AGE_STEP_S)
                self.has_loss = True
        self._present = present
        self._wall_offset_s = wall_s - now

    def age(self, present: Container[NodeId], now: float) -> None:
        """Count the time since the last step for each device, as present or as absent."""
        passed_s = now - self._aged_at
        if passed_s < _AGE_STEP_S:
            return
        for node_id, device in self.by_id.items():
            if node_id not in present:
                device.absent_s += passed_s
                continue
            # The time of the step before: a host that has just woken still takes everybody for present.
            device.seen_at = self._aged_at_wall_s or device.seen_at
            device.absent_s = 0.0
            self.has_news |= device.present_s < self._config.lasting_s <= device.present_s + passed_s
            device.present_s += passed_s
        self._aged_at = now
        self._aged_at_wall_s = now + self._wall_offset_s

    def merge(self, node_id: NodeId, told: Device) -> None:
        """Take what somebody else knows of a device."""
        device = self.by_id.get(node_id)
        if device is None:
            if node_id != self._me and not self._has_expired(told):
                self.by_id[node_id] = told
                self.has_news = True
            return
        latest = told if (told.seen_at, told.name) > (device.seen_at, device.name) else device
        was_removed = device.is_removed()
        latest.present_s = max(device.present_s, told.present_s)
        latest.removed = max(device.removed, told.removed)
        latest.readmitted = max(device.readmitted, told.readmitted)
        self.by_id[node_id] = latest
        self.has_news |= latest.is_removed() != was_removed

    def inherit(self, node_id: NodeId, name: str, addresses: list[Address]) -> None:
        """Take a device that a release before 0.9 knows.

        That kept the ids of all who ever came, but only the latest names. The others count as short-lived.
        """
        present_s = self._config.lasting_s if name else 0.0
        device = Device(name, addresses=addresses[:_ADDRESS_COUNT], present_s=present_s)
        self.merge(node_id, device)

    def drop_expired(self) -> bool:
        """Drop short-lived devices that have been absent for long, and any excess; return whether any was."""
        count = len(self.by_id)
        ranked = sorted(self.by_id, key=self._rank)
        for place, node_id in enumerate(ranked):
            if place >= KNOWN_COUNT_MAX or self._has_expired(self.by_id[node_id]):
                del self.by_id[node_id]
        return len(self.by_id) < count

    def named(self, prefix: bytes) -> NodeId:
        """Return the one device whose id begins so, b"" for none or several."""
        found = [node_id for node_id in self.by_id if node_id[:PREFIX_SIZE] == prefix]
        return found[0] if len(found) == 1 else b""

    def _describe(self, device: Device, member: Member) -> None:
        name = member.name.removesuffix(long_name("", short(member.node_id)))
        version = str(member.facts.get("version") or "")
        has_left = member.state == "left"
        self.has_news |= (name, version, has_left) != (device.name, device.version, device.has_left)
        device.name = name
        device.version = version
        device.level = level_of(member.facts)
        device.addresses = member.addresses[:_ADDRESS_COUNT]
        device.has_left = has_left

    def _has_expired(self, device: Device) -> bool:
        if device.is_removed() or device.present_s >= self._config.lasting_s:
            return False
        return device.absent_s >= (self._config.left_s if device.has_left else self._config.lost_s)

    def _rank(self, node_id: NodeId) -> tuple[bool, float]:
        """Order the devices by their claim to a place in a full list."""
        device = self.by_id[node_id]
        return (not device.is_removed(), device.absent_s)


def pack_devices(devices: dict[NodeId, Device]) -> list[object]:
    """Return the layout on the wire and on disk: for each device its id, then the fields of `Device`."""
    return [[node_id, *vars(device).values()] for node_id, device in devices.items()]


def take_devices(items: list[object]) -> dict[NodeId, Device]:
    """Return what :func:`pack_devices` was given.

    Raises:
        DecodeError: the items are no devices.
    """
    devices: dict[NodeId, Device] = {}
    for item in items[:KNOWN_COUNT_MAX]:
        body = body_of(item)
        node_id = body.take_id(NODE_ID_SIZE)
        devices[node_id] = Device(
            name=body.take_text(),
            version=body.take_text(),
            level=body.take_int(),
            addresses=take_addresses(body),
            has_left=body.take_bool(),
            seen_at=body.take_number(),
            present_s=body.take_number(),
            absent_s=body.take_number(),
            removed=body.take_int(),
            readmitted=body.take_int(),
        )
    return devices


def take_addresses(body: Body) -> list[Address]:
    """Return the next field, a list of [host, port]; raises DecodeError."""
    places = body.take_bodies()
    return [(place.take_text(), place.take_int()) for place in places]
