"""Protocols of users on the simulated network; docs/simulator/protocols.md has the interface."""

from __future__ import annotations

from sims.protocol.effects import Broadcast, LeaderChanged, MemberChanged, Packet, Persist

__all__ = ["Broadcast", "LeaderChanged", "MemberChanged", "Packet", "Persist"]
