"""Feature levels: one number that says what a node understands, so that releases can share a mesh.

Every node gossips its level. A task names the lowest level that can run it (`TaskOptions.level`), and a
message or a stored format is used only towards nodes whose level knows it. A release that adds one of these
raises `LEVEL`. There are no fallbacks: a node that lacks a feature gets no work that needs it.
"""

from __future__ import annotations

from typing import Final

LEVEL_0_1: Final = 1
LEVEL_0_2: Final = 2
LEVEL_0_3: Final = 3
LEVEL_0_4: Final = 4
LEVEL_0_5: Final = 5
LEVEL_0_6: Final = 6
LEVEL_0_7: Final = 7
LEVEL_0_8: Final = 8
LEVEL_0_9: Final = 9
LEVEL_0_10: Final = 10
LEVEL: Final = LEVEL_0_10
"""The level of this build."""
PACKAGES_LEVEL: Final = LEVEL_0_5
"""What work needs that takes along packages, modules or an archive of files, or may ask for a package."""
WORKSPACE_LEVEL: Final = LEVEL_0_7
"""What work needs that runs in a workspace; never less than `PACKAGES_LEVEL`."""

LEVEL_FACT: Final = "level"
LEVEL_TAG: Final = "swarm.level="
"""On the wire, a task above level 2 has this tag. No node has it, so older leaders leave the task waiting."""


def level_of(facts: dict[str, object]) -> int:
    """Return the level of a node, given its facts or its row in the answer to "nodes".

    Releases before 0.3 tell no level, and 0.1.0 tells no version either.
    """
    level = facts.get(LEVEL_FACT)
    if isinstance(level, int) and level >= LEVEL_0_1:
        return level
    return LEVEL_0_2 if facts.get("version") else LEVEL_0_1


def why_too_old(level: int, needed: int) -> str:
    """Return why a node of one level cannot do what needs another, "" if it can."""
    if level >= needed:
        return ""
    return f"it runs swarm 0.{level}, and the task needs 0.{needed} or later; upgrade it with `swarm upgrade`"
