"""Through whom hosts send their messages, and whether what is said on these ways is heard in time."""

from __future__ import annotations

from typing import Final

from sims.checkers.base import Truth
from sims.checkers.frames import RECORD_STORE, RELAY, kind_of, read
from sims.mesh.host import Host
from sims.network import Network
from swarm.core.effects import SendMessage

STEPS_S: Final = 2.0
"""How long a new leader waits for reports."""


class Ways:
    """The relays that hosts send through, as their messages show.

    A relay without power is noticed only when its stream breaks; what it was given meanwhile is lost.
    """

    def __init__(self, truth: Truth) -> None:
        self._truth: Final = truth
        self._relays: dict[tuple[int, bytes], bytes] = {}
        self._inner = b""

    def note(self, host: Host, message: SendMessage) -> None:
        """Note through which relay a host sends to another one; its content is seen once more by itself.

        What gossip says goes directly, to find out who is reached.
        """
        kind = kind_of(message.payload)
        if kind == RELAY:
            target, self._inner = read(message.payload).body[:2]
            self._relays[host.index, target] = message.peer
        elif self._relays and kind >= RECORD_STORE and message.payload != self._inner:
            self._relays.pop((host.index, message.peer), None)

    def are_sound(self, one: Host, other: Host, for_s: float) -> bool:
        """Return whether the relays between two hosts, if there are any, were well for so long."""
        used = [self._relays.get((one.index, other.node_id)), self._relays.get((other.index, one.node_id))]
        return all([relay is None or self._is_well(relay, for_s) for relay in used])

    def are_late(self, one: Host, other: Host, until_s: float) -> bool:
        """Return whether what two hosts say to each other is late until a time, or longer.

        Question and answer take four steps where a relay passes them on, and none of them alone need be late
        for so long.
        """
        cluster = self._truth.cluster
        if late_until(cluster.network, one.index, other.index) >= until_s:
            return True
        relays = [self._relays.get((one.index, other.node_id)), self._relays.get((other.index, one.node_id))]
        legs = [
            (host.index, end.index)
            for host in cluster.hosts
            if host.node_id in relays
            for end in (one, other)
        ]
        return any([late_until(cluster.network, *leg) >= until_s - STEPS_S for leg in legs])

    def _is_well(self, relay: bytes, for_s: float) -> bool:
        hosts = self._truth.cluster.hosts
        return any([host.node_id == relay and self._truth.is_well(host.index, for_s) for host in hosts])


def late_until(network: Network, one: int, other: int) -> float:
    """Return when the last message between two hosts arrives that is late; it may have; 0 when none was."""
    late = network.late_until
    return max(late.get((one, other), 0.0), late.get((other, one), 0.0))
