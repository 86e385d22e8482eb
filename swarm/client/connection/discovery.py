"""How a client finds nodes when no address that it knows answers."""

from __future__ import annotations

from typing import Final

import trio

from swarm.core.errors import DecodeError
from swarm.core.ids import NO_BALLOT, Address, NodeId
from swarm.net.security.keys import MeshKeys
from swarm.net.security.seal import BadSeal, Sealer
from swarm.net.sockets import open_sockets
from swarm.net.udp import UdpEndpoint
from swarm.wire.codec import Stamp, pack_frame, unpack_frame_untrusted
from swarm.wire.messages import CLIENT_HELLO, HELLO

DISCOVERY_TIMEOUT_S: Final = 2.0
_HELLO_TIMES_S: Final = (0.0, 0.2, 0.4, 0.6)
_ANSWER_GRACE_S: Final = 0.05
_FOUND_MAX: Final = 32


async def discover(keys: MeshKeys, identity: NodeId, remembered: list[Address]) -> list[Address]:
    """Call everybody nearby and remembered members at once, so that those who are gone cost no time."""
    sealer = Sealer(keys, identity)
    found: dict[Address, None] = {}
    heard = trio.Event()

    def on_packet(datagram: bytes, source: Address) -> None:
        try:
            frame = unpack_frame_untrusted(sealer.open_untrusted(datagram, source))
        except (BadSeal, DecodeError):
            return
        if frame.kind == HELLO and len(found) < _FOUND_MAX:
            found[source] = None
            heard.set()

    sockets = open_sockets(0)
    hello = pack_frame(CLIENT_HELLO, Stamp(identity, NO_BALLOT, 0), [])
    try:
        endpoint = UdpEndpoint(sockets, on_packet, lambda _address: None)
        async with trio.open_nursery() as nursery:
            await nursery.start(endpoint.run)
            with trio.move_on_after(DISCOVERY_TIMEOUT_S):
                for wait_s in _HELLO_TIMES_S:
                    with trio.move_on_after(wait_s):
                        await heard.wait()
                    if heard.is_set():
                        break
                    endpoint.send_everywhere_nowait(sealer.seal(hello))
                    for address in remembered:
                        endpoint.send_nowait(address, sealer.seal(hello))
                await heard.wait()
                await trio.sleep(_ANSWER_GRACE_S)
            nursery.cancel_scope.cancel()
    finally:
        sockets.close()
    return list(found)
