"""Finds the uses of a task that only its client can confirm, which it does not do at a reuse."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from swarm.exec.runtime.folders.task_tree import TaskTree


def needs_client(tree: TaskTree, missed: Iterable[str]) -> bool:
    """Return whether a task has missed data that was not sent, given its folder and `Observations.missed`."""
    header = tree.header
    for path in missed:
        name = path.removeprefix(f"{tree.home}/")  # where ``..`` leads
        is_unsent = name != path if path[0] == "/" else not (header.roots and header.layout.covers(path))
        if is_unsent and "/." not in f"/{name}" and not name.endswith(".py"):
            return True
    return False
