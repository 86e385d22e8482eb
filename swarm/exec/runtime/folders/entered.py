"""The workspace of this executor, for adapters and tools that run inside a task. Clients may import this."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from swarm.exec.runtime.folders.task_tree import TaskTree


class Entered:
    """It is apart from `swarm.exec.runtime.current`, which the tree itself uses."""

    tree: TaskTree | None = None


entered: Final = Entered()
if hasattr(os, "register_at_fork"):  # a fork would take the watcher's answers to its parent
    os.register_at_fork(after_in_child=lambda: setattr(entered, "tree", None))
