"""Finds the uses of a task that only its client can confirm, which it does not do at a reuse."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING

from swarm.workspace.folders.identity import shares_home

if TYPE_CHECKING:
    from swarm.exec.runtime.folders.task_tree import TaskTree
    from swarm.workspace.steps.task_record import NodeFile


def needs_client(tree: TaskTree, missed: Iterable[str], files: list[NodeFile]) -> bool:
    """Return whether a task has missed data that was not sent, or has used a node's copy of the user's.

    Args:
        tree: its folder.
        missed: as in `Observations`.
        files: what it has used on the node.
    """
    header = tree.header
    for path in missed:
        name = path.removeprefix(f"{tree.home}/")  # where ``..`` leads
        is_unsent = name != path if path[0] == "/" else not (header.roots and header.layout.covers(path))
        if is_unsent and "/." not in f"/{name}" and not name.endswith(".py"):
            return True
    paths = [file.name for file in files if not (file.search or file.name.endswith(".py"))]
    if not paths or shares_home(header.layout, header.inode):
        return False
    from swarm.workspace.folders.advice import is_users  # few tasks use such files

    project = Path(header.roots.partition("\n")[0] or Path.home())
    near = (f"{Path.home()}/", f"{project.parent}/")
    doubtful = [path for path in paths if path.startswith(near) or not os.path.lexists(path)]
    return any([is_users(Path(path), project) for path in doubtful])
