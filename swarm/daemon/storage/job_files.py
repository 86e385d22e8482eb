"""Answers about the files that a node caches for jobs (`swarm.exec.ipc.cached_files`)."""

from __future__ import annotations

import contextlib
import re
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TypeAlias

from swarm.daemon.storage.kept_objects import AGE_MAX_S
from swarm.exec.ipc.cached_files import USED, marks_in
from swarm.exec.ipc.node_requests import request_snapshot
from swarm.exec.ipc.wheels import WHEEL_FILES, wheel_file
from swarm.exec.runtime.packages.env_cache import remove_unmarked

Program: TypeAlias = tuple[int, Path, bool]
"""A running script or command: its task, its executor's scratch folder, and whether it is being stopped."""


def answer_about_files(store: Path, question: str, programs: Sequence[Program] = ()) -> list[object]:
    """Answer a question, given the programs of the job that it names, and remove what has expired; blocks.

    * ``held``: the names of the cached objects.
    * ``failed.JOB``, ``resumable.JOB.0``, ``printed.JOB.0``: task, attempt, digest and size of what is left.
    * ``running.JOB.0``: for each of the programs, whether it is being stopped.
    * ``snapshot.JOB.TASK.TOKEN.SUBJECT``: the answer of `request_snapshot`, if that task runs here.
    * ``remove.JOB``, ``remove.JOB.DIGEST``: nothing.
    """
    verb, job, subject = [*question.split(".", 2), "", ""][:3]
    if verb == "running":
        return [is_stopping for _, _, is_stopping in programs]
    if verb == "snapshot" and re.fullmatch(r"\d+\.\w{1,40}\.[\w-]{1,60}", subject):
        task, token, wanted = subject.split(".")
        homes = [home for number, home, is_stopping in programs if str(number) == task and not is_stopping]
        return [request_snapshot(home, token, wanted) for home in homes]
    found: list[object] = []
    gone: list[str] = []
    for mark in marks_in(store):
        owner, name, *numbers, kind = mark.name.split(".")
        with contextlib.suppress(OSError):
            is_removed = (verb, job) == ("remove", owner) and subject in ("", name)
            if is_removed or time.time() - mark.lstat().st_mtime > AGE_MAX_S:
                mark.unlink()
                gone.append(name)
            elif (kind, owner) == (verb, job) and kind != USED:
                found.append(
                    [*map(int, numbers), name, (store / wheel_file(bytes.fromhex(name))).stat().st_size]
                )
    remove_unmarked(store, gone)
    return [path.name for path in store.glob(f"{WHEEL_FILES}*.0")] if verb == "held" else found
