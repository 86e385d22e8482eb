"""Telling apart nodes of one name, as new boards and phones of one model are: each is called NAME-ID."""

from __future__ import annotations

from typing import Any, Final

NODE_TAG: Final = "node="
"""Begins the tag with a node's own name, which its namesakes have too."""


def long_name(name: str, short_id: str) -> str:
    """Return NAME-ID."""
    return f"{name}-{short_id[:8]}"


def need_long_names(nodes: list[tuple[str, bool]]) -> list[bool]:
    """Return which nodes are called NAME-ID, given the own name of each and whether it is present.

    Nodes that are gone take no name from a present one: a board that is set up anew keeps its name.
    """
    everybody: dict[str, int] = {}
    present: dict[str, int] = {}
    for name, is_present in nodes:
        everybody[name] = everybody.get(name, 0) + 1
        present[name] = present.get(name, 0) + int(is_present)
    return [(present if is_present else everybody)[name] > 1 for name, is_present in nodes]


def named_apart(rows: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Return the rows of members with those names."""
    are_long = need_long_names([(row["name"], row["state"] in ("alive", "suspect")) for row in rows])
    return [
        {**row, "name": long_name(row["name"], row["id"])} if are_long[at] else row
        for at, row in enumerate(rows)
    ]
