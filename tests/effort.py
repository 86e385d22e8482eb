"""How much property tests try: the pure build has the same code and is many times slower."""

from __future__ import annotations

from swarm.version import is_compiled

PURE_SHARE = 8


def examples(count: int) -> int:
    """Return how many examples a property gets: `count` on the compiled build, an eighth on the pure one."""
    return count if is_compiled() else -(-count // PURE_SHARE)
