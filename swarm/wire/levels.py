"""Feature levels: one number that says what a node understands, so that releases can share a mesh.

Every node gossips its level. A task names the lowest level that can run it (`TaskOptions.level`), and a
message or a stored format is used only towards nodes whose level knows it. A release that adds one of these
raises `LEVEL`. A node that lacks a feature gets no work that needs it.

Only the previous release shares a mesh with this one, so no code checks for a level below `OLDEST_LEVEL`.
"""

from __future__ import annotations

from typing import Final

LEVEL_0_11: Final = 11
LEVEL: Final = LEVEL_0_11
"""The level of this build."""
OLDEST_LEVEL: Final = 10
"""A member below it gets no work, and clients begin no job beside it: `swarm.client.connection.old_nodes`."""

LEVEL_FACT: Final = "level"
LEVEL_TAG: Final = "swarm.level="
"""On the wire, a task above level 2 has this tag. No node has it, so older leaders leave the task waiting."""


def level_of(facts: dict[str, object]) -> int:
    """Return the level of a node, given its facts or its row in the answer to "nodes"; 0 if it tells none.

    Release 0.2.0 tells only its version. Facts that are too long lose their version, and then their level.
    """
    level = facts.get(LEVEL_FACT)
    if isinstance(level, int) and level > 0:
        return level
    return 2 if facts.get("version") else 0


def why_too_old(level: int, needed: int) -> str:
    """Return why a node of one level cannot do what needs another, "" if it can."""
    if level < OLDEST_LEVEL:
        return f"it runs a swarm before 0.{OLDEST_LEVEL}; upgrade it by hand"
    if level < needed:
        return f"it runs swarm 0.{level}, and the task needs 0.{needed}; upgrade it with `swarm upgrade`"
    return ""
