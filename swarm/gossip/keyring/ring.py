"""The keys of one node, in their order: which one seals, and under which of the others members may return."""

from __future__ import annotations

from typing import final

from swarm.core.ids import NodeId
from swarm.gossip.keyring.config import KEY_COUNT_MAX
from swarm.gossip.keyring.effects import UseKeys
from swarm.gossip.keyring.keys import KeyOrder, MeshKey


@final
class Ring:
    """One to three keys; what is wanted of them stands at the head of `swarm.gossip.keyring.core`.

    Attributes:
        keys: the oldest first.
        primary: fingerprint of the one that seals.
        ages_s: for how long each of the returning keys is one, by fingerprint.
    """

    def __init__(self, first: MeshKey) -> None:
        self.keys: list[MeshKey] = [first]
        self.primary: bytes = first.fingerprint
        self.ages_s: dict[bytes, float] = {}

    def find(self, fingerprint: bytes) -> MeshKey | None:
        """Return the key of that name, None when it is not here."""
        for key in self.keys:
            if key.fingerprint == fingerprint:
                return key
        return None

    def newest(self) -> MeshKey:
        """Return the highest key."""
        return self.keys[-1]

    def is_out(self, peer: NodeId, via: bytes) -> bool:
        """Return whether a key newer than `via` threw a peer out; who has that key was invited anew."""
        for key in reversed(self.keys):
            if key.fingerprint == via:
                return False
            if peer in key.excluded:
                return True
        return False

    def has_switched(self) -> bool:
        """Return whether the newest key seals."""
        return self.primary == self.keys[-1].fingerprint

    def primary_key(self) -> MeshKey:
        """Return the key that seals."""
        key = self.find(self.primary)
        assert key is not None, "invariant 1: the primary is in the ring"
        return key

    def add(self, key: MeshKey, is_repeat: bool) -> None:
        """Add a newer key, and make room for it.

        The oldest key goes first, unless the new one only repeats or rivals another rotation: absent
        members may miss two rotations, and this is no further one.
        """
        assert key.order() > self.newest().order(), "only newer keys are added"
        self.keys.append(key)
        while len(self.keys) > KEY_COUNT_MAX:
            spare = [other for other in self.keys[:-1] if other.fingerprint != self.primary]
            self.drop(spare[-1] if is_repeat or spare[-1].number == key.number else spare[0])

    def drop(self, key: MeshKey) -> None:
        """Forget a key that does not seal."""
        assert key.fingerprint != self.primary, "the primary is never dropped"
        self.keys.remove(key)
        self.ages_s.pop(key.fingerprint, 0.0)

    def retire(self) -> None:
        """Make all keys but the newest returning ones."""
        for key in self.keys[:-1]:
            self.ages_s.setdefault(key.fingerprint, 0.0)

    def grow_old(self, passed_s: float, return_s: float) -> int:
        """Let the returning keys be older by `passed_s`; drop those of `return_s` and count them."""
        dropped = 0
        for key in self.keys[:]:
            age_s = self.ages_s.get(key.fingerprint, -1.0)
            if age_s < 0:
                continue
            self.ages_s[key.fingerprint] = age_s + passed_s
            if age_s + passed_s >= return_s:
                self.drop(key)
                dropped += 1
        return dropped

    def to_effect(self) -> UseKeys:
        """Return what the daemon shall do with the keys."""
        primary = self.primary_key()
        opening = [primary.secret]
        returning: list[bytes] = []
        for key in reversed(self.keys):
            if key.fingerprint in self.ages_s:
                returning.append(key.secret)
            elif key.fingerprint != self.primary:
                opening.append(key.secret)
        return UseKeys(primary.secret, primary.number, opening, returning)

    def rows(self, everybody: list[NodeId], is_settled: bool) -> list[dict[str, object]]:
        """Return one row for each key, the newest first; counts are among the members `everybody`."""
        found: list[dict[str, object]] = []
        for key in reversed(self.keys):
            state = "returning" if key.fingerprint in self.ages_s else "open"
            holders, switched = len(key.holders.keys() & everybody), len(key.switched.keys() & everybody)
            if key is self.newest() and is_settled:
                # Without it nobody would be seen here, but who was thrown out a moment ago.
                holders = switched = len([node_id for node_id in everybody if node_id not in key.excluded])
            found.append(
                {
                    "fingerprint": key.fingerprint,
                    "number": key.number,
                    "state": "primary" if key.fingerprint == self.primary else state,
                    "holders": holders,
                    "switched": switched,
                    "members": len(everybody),
                    "age_s": self.ages_s.get(key.fingerprint, 0.0),
                    "excluded": sorted(key.excluded),
                }
            )
        return found

    def orders(self) -> list[KeyOrder]:
        """Return the order of each key, the oldest first."""
        return [key.order() for key in self.keys]
