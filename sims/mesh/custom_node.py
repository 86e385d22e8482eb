"""A node that runs another protocol in place of swarm's, under the same loop and faults.

Only a compiled class can derive from the compiled `Node`. So this one just forwards to an interpreted
driver, and no value of a user reaches compiled code unchecked.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, final

from swarm.core.effects import Effect
from swarm.core.ids import Address
from swarm.core.rng import Rng
from swarm.node.config import NodeConfig
from swarm.node.core import Node


@final
class CustomNode(Node):
    """Its own cores are never started.

    Attributes:
        driver: a `sims.protocol.driver.Driver`; the host sets a new one at each start.
    """

    def __init__(self, config: NodeConfig) -> None:
        super().__init__(config, [], Rng(""))
        self.driver: Any = None

    def start(self, seeds: Sequence[Address], now: float) -> None:
        """Start the protocol, which knows all hosts and needs no seeds."""
        self.driver.start(now)

    def leave(self, now: float) -> None:
        """Stop in order."""
        self.driver.leave(now)

    def receive_packet(self, payload: bytes, source: Address, now: float) -> None:
        """Take a datagram."""
        self.driver.receive_packet(payload, now)

    def on_packet_refused(self, address: Address, now: float) -> None:
        """Take that nobody listens at an address."""
        self.driver.on_packet_refused(address, now)

    def set_addresses(self, addresses: list[Address], now: float) -> None:
        """Do nothing: such a protocol addresses hosts by number."""

    def handle_deadline(self, now: float) -> None:
        """Let what is due happen."""
        self.driver.handle_deadline(now)

    def next_deadline(self) -> float:
        """Return when `handle_deadline` is wanted."""
        deadline: float = self.driver.deadline
        return deadline

    def take_effects(self) -> list[Effect]:
        """Return and forget the effects so far."""
        effects: list[Effect] = self.driver.take_effects()
        return effects
