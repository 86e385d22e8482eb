"""How a client finds nodes when no address that it knows answers.

With the mesh's secret it sends a sealed hello, which only its own mesh answers. Without, it asks whether any
mesh is here, as a new device does, and TLS tells its own nodes from a neighbour's.
"""

from __future__ import annotations

from typing import Final

import trio

from swarm.client.connection.locate import Reach
from swarm.core.errors import DecodeError
from swarm.core.ids import NO_BALLOT, Address
from swarm.net.security.pairing import here_datagram, question
from swarm.net.security.seal import BadSeal, Sealer
from swarm.net.sockets import open_sockets
from swarm.net.udp import UdpEndpoint
from swarm.wire.codec import Stamp, pack_frame, unpack_frame_untrusted
from swarm.wire.messages import CLIENT_HELLO, HELLO

_PAUSES_S: Final = (0.2, 0.4, 0.6, 0.8)
"""After each hello."""
_STRANGERS_PAUSES_S: Final = (0.2, 0.3, 0.5)
"""After each question. No answer ends these early, since it may be a neighbour's."""
_ANSWER_GRACE_S: Final = 0.05
_FOUND_MAX: Final = 256


async def discover(reach: Reach) -> list[Address]:
    """Call everybody nearby and remembered members at once, so that those who are gone cost no time."""
    identity = reach.credentials.identity
    sealer = None if reach.keys is None else Sealer(reach.keys, identity)
    hello = pack_frame(CLIENT_HELLO, Stamp(identity, NO_BALLOT, 0), [])
    remembered = reach.remembered_addresses()
    if not (reach.uses_multicast or remembered):
        return []
    found: dict[Address, None] = {}

    def on_packet(datagram: bytes, source: Address) -> None:
        if len(found) < _FOUND_MAX and _is_answer(datagram, source, sealer):
            found[source] = None
            if sealer is not None:
                listening.deadline = min(listening.deadline, trio.current_time() + _ANSWER_GRACE_S)

    def call() -> bytes:
        return question().to_datagram() if sealer is None else sealer.seal(hello)

    # A firewall does not relate answers to a multicast, so they need the port that is open for nodes.
    # That is left alone where this computer's own node may be starting.
    sockets = open_sockets(0 if reach.known_nodes is None else None)
    try:
        for listener in sockets.tcp:
            listener.close()
        endpoint = UdpEndpoint(sockets, on_packet, lambda _address: None, use_multicast=reach.uses_multicast)
        async with trio.open_nursery() as nursery:
            listening = nursery.cancel_scope
            await nursery.start(endpoint.run)
            for pause_s in _STRANGERS_PAUSES_S if sealer is None else _PAUSES_S:
                endpoint.send_everywhere_nowait(call())
                for address in remembered:
                    endpoint.send_nowait(address, call())
                await trio.sleep(pause_s)
            listening.cancel()
    finally:
        sockets.close()
    return list(found)


def _is_answer(datagram: bytes, source: Address, sealer: Sealer | None) -> bool:
    if sealer is None:
        return datagram == here_datagram()
    try:
        return unpack_frame_untrusted(sealer.open_untrusted(datagram, source)).kind == HELLO
    except (BadSeal, DecodeError):
        return False
