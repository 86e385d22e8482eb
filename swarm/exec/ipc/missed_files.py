"""Files that a task did not find on its node. Only the client can tell whether the user meant its own.

A note has glob patterns. That of a folder which the task has listed is followed by the names that it saw,
each after a NUL.
"""

from __future__ import annotations

import contextlib
import glob
import json
import os
import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Final, final

from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.wire.live import WARNING

MISSED: Final = f"{WARNING}a task found no files at "
PLACEHOLDER: Final = "PATH"
"""Stands for the file in the cure of a note."""
_PATTERN_BYTES_MAX: Final = 48_000
_TOLD_MAX: Final = 10_000
_NOTE: Final = re.compile(rf'{MISSED}(\[".*"\]) on (.*?); if they are on your computer, (.*)', re.DOTALL)
_DEPTH_MAX: Final = 3
"""Of the folders that ``**`` stands for: a home directory would take minutes to search."""


def missed_note(patterns: list[str], node: str, cure: str) -> str:
    """Return the note about glob patterns that match nothing on a node."""
    return f"{MISSED}{json.dumps(patterns)} on {node}; if they are on your computer, {cure}"


@final
class MissNotes:
    """Writes the notes of an executor, in which each pattern appears once for a job."""

    def __init__(self) -> None:
        self._job, self._told = "", set[str]()

    def note(self, job: str, patterns: Iterable[str], cure: str) -> str:
        """Return the note about as many new patterns as fit, "" if there are none."""
        if job != self._job or len(self._told) > _TOLD_MAX:
            self._job, self._told = job, set()
        new, room = [], _PATTERN_BYTES_MAX
        for pattern in patterns:
            key, size = pattern.partition("\0")[0], len(json.dumps(pattern)) + 2
            if key not in self._told and size <= room:
                self._told.add(key)
                new.append(pattern)
                room -= size
        return missed_note(new, os.environ.get(NODE_VARIABLE, "a node"), cure) if new else ""


def warnings_if_here(note: str, origins: Sequence[str], since: float) -> Iterator[tuple[str, str]]:
    """On the client: yield a subject and a warning for each pattern of a note that matches here.

    Args:
        note: from :func:`missed_note`.
        origins: the folders that relative paths may mean, besides the current one; the last is likeliest.
        since: when the job began, by `time.time`. Newer files in those folders may be its own results.
    """
    if not (found := _NOTE.fullmatch(note)):
        return
    node, cure = found[2], found[3].rstrip()
    with contextlib.suppress(OSError, ValueError, TypeError, AttributeError, RecursionError):
        folders = list(dict.fromkeys([*map(Path, reversed(origins)), Path.cwd()]))
        for pattern in json.loads(found[1]):
            if PLACEHOLDER in cure:
                for folder in folders:
                    if path := _users_file(pattern, folder, since):
                        yield _warning_about(path, pattern, node, cure, folder)
                        break
            elif has_match(pattern):
                text = f"a task on {node} uses the path {pattern!r}, but only this computer has files there"
                yield pattern.rpartition("/")[0] or ".", f"{WARNING}{text}; {cure}\n"


def _users_file(pattern: str, folder: Path, since: float) -> Path | None:
    from swarm.workspace.capture import is_unlisted  # nodes do not need it

    pattern, *seen = pattern.split("\0")
    if pattern.startswith("~/"):
        pattern = glob.escape(str(Path.home())) + pattern[1:]
    for match in glob.iglob(pattern, root_dir=folder):  # noqa: PTH207 - it may be absolute
        path = Path(os.path.normpath(folder / match))
        steps = [one for one in (path, *path.parents) if not folder.is_relative_to(one)]
        with contextlib.suppress(OSError):
            is_result = path.is_relative_to(folder) and path.stat().st_ctime > since
            if steps and not is_result and path.name not in seen:
                if path == folder / ".git" or not any([is_unlisted(one.parent, one.name) for one in steps]):
                    return path
    return None


def _warning_about(path: Path, pattern: str, node: str, cure: str, folder: Path) -> tuple[str, str]:
    here, is_listing = Path.cwd(), "\0" in pattern
    path = path.parent if pattern.endswith("/*") else path
    name = path.relative_to(here).as_posix() if path.is_relative_to(here) else str(path)
    cure = re.sub(f"('?){PLACEHOLDER}'?", lambda at: repr(name) if at[1] else shlex.quote(name), cure)
    if not path.is_relative_to(here):
        cure += f", and let the task use it as {path.name!r}"
    elif is_listing:
        cure = "to send the whole folder, add --workspace"
    elif folder != here:  # the task's paths are shortened
        cure += " --keep-paths"
    deed = "lists a folder without" if is_listing else "uses the path"
    return name, f"{WARNING}a task on {node} {deed} {name!r}, which only this computer has; {cure}\n"


def has_match(pattern: str) -> bool:
    """Return whether a glob pattern matches anything."""
    with contextlib.suppress(OSError, ValueError, re.error):
        for depth in range(_DEPTH_MAX + 1 if "**/" in pattern else 1):
            if any(glob.iglob(pattern.replace("**/", "*/" * depth, 1))):  # noqa: PTH207 - as the task's own
                return True
    return False
