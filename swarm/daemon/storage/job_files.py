"""Answers about the files that a node caches for jobs (`swarm.exec.ipc.cached_files`)."""

from __future__ import annotations

import contextlib
import time
from pathlib import Path

from swarm.daemon.storage.kept_objects import AGE_MAX_S
from swarm.exec.ipc.cached_files import FAILED, marks_in
from swarm.exec.ipc.wheels import WHEEL_FILES, wheel_file
from swarm.exec.runtime.packages.env_cache import remove_unmarked


def answer_about_files(store: Path, question: str) -> list[object]:
    """Answer ``held``, ``failed.JOB`` or ``remove.JOB``, and remove what has expired; blocks.

    Returns:
        The names of the cached objects; or task, attempt, digest and size of what each failed task left.
    """
    verb, _, job = question.partition(".")
    found: list[object] = []
    gone: list[str] = []
    for mark in marks_in(store):
        owner, name, *numbers, kind = mark.name.split(".")
        with contextlib.suppress(OSError):
            if (verb, job) == ("remove", owner) or time.time() - mark.lstat().st_mtime > AGE_MAX_S:
                mark.unlink()
                gone.append(name)
            elif (kind, owner) == (FAILED, job):
                found.append(
                    [*map(int, numbers), name, (store / wheel_file(bytes.fromhex(name))).stat().st_size]
                )
    remove_unmarked(store, gone)
    return [path.name for path in store.glob(f"{WHEEL_FILES}*.0")] if verb == "held" else found
