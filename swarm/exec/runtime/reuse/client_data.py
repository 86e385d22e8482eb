"""Finds the uses of a task that only its client can confirm, which it does not do at a reuse."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from swarm.exec.runtime.folders.task_tree import TaskTree


def first_unsent(tree: TaskTree, missed: Iterable[str]) -> str:
    """Return data that a task has missed and was not sent, else ""; `missed` is of its `Observations`."""
    header = tree.header
    for path in sorted(missed):
        name = path.removeprefix(f"{tree.home}/")  # where ``..`` leads
        is_unsent = name != path if path[0] == "/" else not (header.roots and header.layout.covers(path))
        if is_unsent and "/." not in f"/{name}" and not name.endswith(".py"):
            return name
    return ""
