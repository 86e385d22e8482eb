"""What a node reads back from the rows that an earlier run of it persisted."""

from __future__ import annotations

from swarm.core.errors import DecodeError
from swarm.core.ids import NO_BALLOT, Address, Ballot, NodeId
from swarm.election.ballots import unpack_ballot_untrusted
from swarm.gossip.keyring.devices import take_addresses
from swarm.wire.codec import unpack_body_untrusted


def stored_row(rows: list[tuple[str, bytes, bytes]], key: bytes) -> bytes:
    """Return what an earlier run persisted of the node itself under `key`, b"" when there is nothing."""
    for table, row_key, value in rows:
        if (table, row_key) == ("node", key):
            return value
    return b""


def stored_ballot(rows: list[tuple[str, bytes, bytes]], key: bytes) -> Ballot:
    """Return the ballot that an earlier run persisted under `key`, NO_BALLOT when there is none."""
    try:
        return unpack_ballot_untrusted(stored_row(rows, key))
    except DecodeError:
        return NO_BALLOT


def remembered_addresses(rows: list[tuple[str, bytes, bytes]]) -> list[Address]:
    """Return the addresses of members that earlier runs persisted."""
    return [place for places in remembered_members(rows).values() for place in places]


def remembered_members(rows: list[tuple[str, bytes, bytes]]) -> dict[NodeId, list[Address]]:
    """Return the members that earlier runs persisted, each with its addresses, best first."""
    return {node: places for node, (_, places) in remembered_devices(rows).items()}


def remembered_devices(rows: list[tuple[str, bytes, bytes]]) -> dict[NodeId, tuple[str, list[Address]]]:
    """Return the same members, each with its name and its addresses."""
    found: dict[NodeId, tuple[str, list[Address]]] = {}
    for table, key, value in rows:
        if table != "members":
            continue
        try:
            body = unpack_body_untrusted(value)
            found[key] = (body.take_text(), take_addresses(body))
        except DecodeError:
            continue
    return found
