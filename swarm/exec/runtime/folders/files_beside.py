"""Finds what a function has written into ``..``, where it would stay on the node."""

from __future__ import annotations

import os
from pathlib import Path
from typing import final

from swarm.exec.runtime.data.files import wrong
from swarm.exec.runtime.failures import AttemptFailed
from swarm.trees.walk import walk


def written_outside(path: str, other_cure: str = "") -> AttemptFailed:
    """Return the error of a step that has written a file outside the workspace."""
    cure = "write it into the current folder, or make its folder and add that with --with"
    return wrong(f"the step writes {path!r} outside the workspace; {cure}{other_cure}")


@final
class FilesBeside:
    """Those of the tree at `root`, which is alone in its parent; raises OSError."""

    def __init__(self, root: Path) -> None:
        self._root = root
        self._descriptor = os.open(root.parent, os.O_RDONLY | os.O_DIRECTORY)
        self._clean_at_ns = 0

    def may_exist(self) -> bool:
        """Return whether :meth:`take` is worth calling; this needs no stop for the tracer."""
        try:
            return os.fstat(self._descriptor).st_mtime_ns != self._clean_at_ns
        except OSError:  # a task has closed it
            return True

    def take(self) -> list[str]:
        """Remove them, and return their paths from the root."""
        above = self._root.parent
        names = []
        others = [
            path for path in above.iterdir() if path != self._root and not path.name.startswith(".swarm-")
        ]
        for path in others:
            if path.is_dir() and not path.is_symlink():
                names += [f"../{path.name}/{entry.name}" for entry in walk(path) if not entry.is_folder]
            else:
                names.append(f"../{path.name}")
        self._clean_at_ns = 0 if others else above.stat().st_mtime_ns
        for name in names:
            (self._root / name).unlink()
        return sorted(names)
