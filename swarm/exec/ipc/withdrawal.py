"""Decides whether a running command is withdrawn or has an effect outside its folder, but never both.

Each side first creates the same link in the executor's scratch folder, which only one of them can.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

CLAIM: Final = ".swarm-claim"
WAITS: Final = ".swarm-waits"
"""A name that is there while the command does not compute: it would be no faster elsewhere."""
_TASK, _NODE = "task", "node"
_POLL_S: Final = 0.01


def withdraw(home: Path, is_running: Callable[[], bool]) -> bool:
    """On the node: return whether the command is barred from all effects. If so, kill its executor."""
    with contextlib.suppress(OSError):
        if not (home / WAITS).exists():
            (home / CLAIM).symlink_to(_NODE)
            if is_running():
                return True
            (home / CLAIM).unlink()
    return False


def begin_command(home: Path) -> None:
    """In the executor: forget the effects of the command before."""
    if _owner(home) == _TASK:
        (home / CLAIM).unlink()


def before_effect(home: Path) -> None:
    """Keep the command on this node. If it was withdrawn, wait to be killed."""
    while True:
        try:
            (home / CLAIM).symlink_to(_TASK)
        except FileExistsError:
            if _owner(home) in (_NODE, ""):
                time.sleep(_POLL_S)
                continue
        except OSError:  # then the node cannot create it either
            pass
        return


def _owner(home: Path) -> str:
    try:
        return os.readlink(f"{home}/{CLAIM}")  # noqa: PTH115 - it is no path
    except OSError:
        return ""
