"""The files that a program writes besides its outputs: they return as a function's do, or are named."""

from __future__ import annotations

import contextlib
import posixpath
from collections.abc import Iterator

from swarm.exec.runtime import progress_reporting
from swarm.exec.runtime.failures import sendable
from swarm.exec.runtime.programs.context import TaskContext
from swarm.trees.layout import is_within
from swarm.wire.live import WARNING


@contextlib.contextmanager
def undeclared_files(context: TaskContext, declared: list[str]) -> Iterator[None]:
    """Run a program in this block, given the paths of its inputs and outputs."""
    attempt = context.attempt
    folder = context.folder
    declared = list(map(posixpath.normpath, declared))

    def is_expected(name: str) -> bool:
        return "__pycache__" in name or any([is_within(name, path) for path in declared])

    is_silent = attempt.job in ("", folder.warned_job)
    written = list if is_silent else folder.watch_writes(context.scratch, is_expected)
    yield
    if folder.return_undeclared(declared):
        return
    if name := min([name for name in written() if not is_expected(name)], default=""):
        folder.warned_job = attempt.job
        text = (
            f"files that programs write besides their outputs are deleted; to keep {name!r} of task "
            f"{attempt.name!r}, leave out --no-workspace or workspace=False"
        )
        progress_reporting.note(WARNING + sendable(text))
