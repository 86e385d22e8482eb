"""Asserts the invariants that `swarm.channels.switch` and `swarm.channels.endpoint` number."""

# ruff: noqa: SLF001 - an audit reads the whole state

from __future__ import annotations

from swarm.channels.endpoint import TIMER_PEER, Endpoint
from swarm.channels.switch import Switch


def check_switch(switch: Switch) -> None:
    """Audit; raises AssertionError with the number of the broken invariant."""
    assert switch._pids == {session: pid for pid, session in switch._sessions.items()}, "S1: tables differ"


def check_endpoint(endpoint: Endpoint) -> None:
    """Audit; raises AssertionError with the number of the broken invariant."""
    for peer in endpoint.peers.values():
        assert endpoint._timers.is_set(TIMER_PEER, peer.pid), "every peer has its timer"
        for stream in peer.outgoing:
            assert stream.acknowledged <= stream.sent <= stream.reached <= stream.end, "C3: offsets"
