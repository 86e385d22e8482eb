"""Asserts the invariants that `swarm.gossip.keyring.core` numbers."""

# ruff: noqa: SLF001 - an audit reads the whole state

from __future__ import annotations

from swarm.gossip.keyring.config import KEY_COUNT_MAX
from swarm.gossip.keyring.core import Keyring
from swarm.gossip.keyring.ring import Ring


def check_keyring(core: Keyring) -> None:
    """Raise AssertionError with the number of a broken invariant."""
    _check_ring(core._ring, core.is_settled)
    assert core._is_safe(core._ring.newest()), "invariant 5: the newest key shuts out the removed"


def _check_ring(ring: Ring, is_settled: bool) -> None:
    """Assert what `swarm.gossip.keyring.core` promises of a ring."""
    names = [key.fingerprint for key in ring.keys]
    assert 1 <= len(names) <= KEY_COUNT_MAX, "invariant 1: a ring has 1 to 3 keys"
    assert len(dict.fromkeys(names)) == len(names), "invariant 1: keys of a ring differ"
    assert ring.primary in names, "invariant 1: the primary is in the ring"
    orders = ring.orders()
    assert orders == sorted(orders), "invariant 2: keys stand in their order"
    assert ring.primary not in ring.ages_s, "invariant 2: the primary is open"
    assert names[-1] not in ring.ages_s, "invariant 2: the newest key is open"
    for name in ring.ages_s:
        assert name in names, "invariant 2: what returns is in the ring"
    if is_settled:
        assert ring.has_switched(), "invariant 4: the primary of a settled ring is the newest"
        assert len(ring.ages_s) == len(names) - 1, "invariant 4: a settled ring has one open key"
