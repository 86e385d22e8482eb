"""Decides whether a running command is withdrawn or has an effect outside its folder, but never both.

Each side first creates the same name in the executor's scratch folder, which only one of them can: the node
makes a folder, and the executor a file. A withdrawn command goes on until its first effect, or until the node
announces its stop. Its executor stays.

Another name decides the same of an executor's first task, of any kind, until the node hears of its start.
"""

from __future__ import annotations

import contextlib
import os
from pathlib import Path
from typing import Final

from swarm.exec.ipc.node_requests import STOP, announce_stop

CLAIM: Final = ".swarm-claim"
START: Final = ".swarm-start"
WAITS: Final = ".swarm-waits"
"""A name that is there while the command does not compute: it would be no faster elsewhere."""


class Withdrawn(Exception):
    """The command has to stop, and nothing of it counts."""


def withdraw(home: Path, is_starting: bool = False) -> bool:
    """On the node: return whether the command is barred from all effects, until :func:`end_withdrawal`."""
    with contextlib.suppress(OSError):
        if not (home / WAITS).exists():
            (home / (START if is_starting else CLAIM)).mkdir()
            return True
    return False


def end_withdrawal(home: Path) -> None:
    """On the node: prepare for the next task, after a withdrawn command has ended."""
    _remove(home / CLAIM)
    _remove(home / STOP)


def end_start(home: Path) -> None:
    """On the node: forget who has got an executor's first task, once the executor has seen that."""
    if os.path.isdir(home / START):  # noqa: PTH112 - a Path may raise
        _remove(home / STOP)  # the task has announced its stop, and tasks behind it may begin at once
    _remove(home / START)


def begin_command(home: Path) -> None:
    """In the executor: forget the effects of the command before."""
    with contextlib.suppress(OSError):  # there were none, or the node has withdrawn this one
        (home / CLAIM).unlink()


def before_effect(home: Path, claim: str = CLAIM) -> None:
    """Keep the command on this node. If it was withdrawn, announce its stop and raise `Withdrawn`."""
    with contextlib.suppress(OSError):  # it is there, or the node cannot create it either
        (home / claim).touch(exist_ok=False)
    if os.path.isdir(home / claim):  # noqa: PTH112 - a Path may raise
        announce_stop(home)
        raise Withdrawn


def _remove(mark: Path) -> None:
    with contextlib.suppress(OSError):
        mark.rmdir() if mark.is_dir() and not mark.is_symlink() else mark.unlink()
