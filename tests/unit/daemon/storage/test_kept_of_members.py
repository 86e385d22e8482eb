"""What a node keeps of every other member is little: in a mesh of a thousand, a thousand nodes keep it."""

from __future__ import annotations

import tracemalloc

from swarm.node.relays import Relays
from swarm.wire import messages
from tests.unit.gossip.gossip_builder import (
    DIGEST,
    ONE,
    OWN,
    PLACE_ONE,
    PLACE_TWO,
    TWO,
    hello,
    packets,
    started,
)


def test_relays_keep_nothing_of_members_that_are_reached_directly() -> None:
    relays = Relays(OWN)
    peers = [number.to_bytes(16, "big") for number in range(1000)]
    tracemalloc.start()
    try:
        for peer in peers:
            relays.on_instance(peer, b"first")
        kept_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert kept_bytes < len(peers)


def test_round_trips_are_kept_under_the_ids_of_the_table() -> None:
    """A copy of each id would weigh as much as the round trip."""
    core = started()
    hello(core, ONE, PLACE_ONE, 0.0)
    hello(core, TWO, PLACE_TWO, 0.0)
    while len(core._membership.round_trips) < 2:
        now = core.next_deadline()
        core.handle_deadline(now)
        for packet in packets(core.take_effects(), messages.PING):
            sequence, target = packet.body[:2]
            assert isinstance(target, bytes)
            heard = bytes(bytearray(target))
            core.receive_packet(heard, messages.ACK, [sequence, DIGEST, []], packet.destination, now)
    for node_id in core._membership.round_trips:
        assert node_id is core._membership.table.entry(node_id).node_id
