"""Tells a client that runs in a task which placeholders may be secrets. It could not judge them unread.

A mark is an empty file that is named by the device and inode of the placeholder, so any path finds it.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from swarm.workspace.folder_orders import ORDERS
from swarm.workspace.paths import is_filled, scratch_of

_HOOKS: Final = os.path.dirname(ORDERS)
"""Is on the PYTHONPATH of every task."""
_MARKS: Final = "secrets"


def mark_secret(root: str, status: os.stat_result) -> None:
    """Mark a placeholder of the tree at `root`; raises OSError."""
    marks = scratch_of(root) / _HOOKS / _MARKS
    marks.mkdir(parents=True, exist_ok=True)
    (marks / _key(status)).touch()


def marked_secrets(root: str, names: Iterable[str]) -> list[str]:
    """Return the marked files among some below `root`; every placeholder, if the marks cannot be found."""
    search_path = os.environ.get("PYTHONPATH", "").split(os.pathsep)
    hooks = [folder for folder in search_path if folder.endswith(_HOOKS)]
    if not hooks:
        return [name for name in names if not is_filled(Path(root, name), is_on_node=True)]
    found = []
    marks = {mark.name for folder in hooks for mark in Path(folder, _MARKS).glob("*")}
    for name in names if marks else ():
        with contextlib.suppress(OSError):  # it has just been removed
            if _key(Path(root, name).stat()) in marks:
                found.append(name)
    return found


def _key(status: os.stat_result) -> str:
    return f"{status.st_dev}-{status.st_ino}"
