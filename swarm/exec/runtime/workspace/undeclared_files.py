"""The files that a program writes besides its outputs: they return as a function's do, or are named."""

from __future__ import annotations

import contextlib
import posixpath
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Final

from swarm.exec.runtime import progress_reporting
from swarm.exec.runtime.checkpointing import frames
from swarm.exec.runtime.failures import sendable
from swarm.trees.layout import is_within
from swarm.trees.walk import walk
from swarm.wire.live import WARNING

if TYPE_CHECKING:
    from swarm.exec.runtime.workspace.task_tree import TaskTree

_warned_job: Final = [""]


@contextlib.contextmanager
def undeclared_files(tree: TaskTree | None, folder: Path, declared: list[str]) -> Iterator[None]:
    """Run a program in this block, given its folder and the paths of its inputs and outputs."""
    declared, job = list(map(posixpath.normpath, declared)), frames[0][8].partition(".")[0] if frames else ""
    is_silent = job in ("", _warned_job[0])
    given = [] if tree or is_silent else _files_in(folder, declared)
    yield
    if tree and tree.header.is_live and tree.header.is_in_place:
        tree.return_changes(declared)
    elif not is_silent:
        names = {*tree.undo_changes()} if tree else {*_files_in(folder, declared)}.difference(given)
        if name := min([one for one in names if not _is_expected(one, declared)], default=""):
            _warned_job[0] = job
            text = (
                f"files that programs write besides their outputs are deleted; to keep {name!r} of task "
                f"{frames[0][3]!r}, use `swarm submit --workspace` or connect(workspace=True)"
            )
            progress_reporting.note(WARNING + sendable(text))


def _files_in(folder: Path, declared: list[str]) -> list[str]:
    with contextlib.suppress(OSError):  # the program may have removed it
        entries = walk(folder, skip=lambda one: _is_expected(one.name, declared), is_strict=False)
        return [one.name for one in entries if one.is_file]
    return []


def _is_expected(name: str, declared: list[str]) -> bool:
    return "__pycache__" in name or any([is_within(name, one) for one in declared])
