"""Which variant of a program a node runs: the first one whose condition it meets.

A condition is a list of terms with commas between, such as ``arch=aarch64,memory>=2000000000``. A term is a
tag, or the least amount of ``cores``, ``memory`` (bytes) or a named resource. The empty condition holds
everywhere. A task names the conditions of all its variants in one tag, so that the leader gives it only to
nodes that meet one; the executor then chooses by the same rule.
"""

from __future__ import annotations

from typing import Final

from swarm.core.sizes import size_of

VARIANTS_TAG: Final = "variants="
BETWEEN: Final = "|"
AT_LEAST: Final = ">="


def first_met(conditions: list[str], tags: list[str], amounts: dict[str, float]) -> int:
    """Return the position of the first condition that a node with these tags and amounts meets, or -1."""
    for position, condition in enumerate(conditions):
        if all([_holds(term, tags, amounts) for term in condition.split(",") if term]):
            return position
    return -1


def why_no_variant(conditions: list[str], tags: list[str], amounts: dict[str, float]) -> str:
    """Return why a node can run none of the variants, "" when it can run one."""
    if first_met(conditions, tags, amounts) >= 0:
        return ""
    platform = " ".join([tag for tag in tags if tag.startswith(("arch=", "os=")) and tag != "arch=arm"])
    return (
        f"there is no variant for it ({platform or 'unknown platform'}), only for {' or '.join(conditions)}"
    )


def conditions_in(tag: str) -> list[str]:
    """Return the conditions in a tag that begins with `VARIANTS_TAG`."""
    return tag[len(VARIANTS_TAG) :].split(BETWEEN)


def _holds(term: str, tags: list[str], amounts: dict[str, float]) -> bool:
    name, sign, least = term.partition(AT_LEAST)
    return amounts.get(name, 0.0) >= size_of(least) >= 0.0 if sign else term in tags
