"""Files that the tasks of an adapter write, on their way back among the tasks' results."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final, TypeAlias

from swarm.trees.changes import Snapshot, Version
from swarm.trees.walk import listed
from swarm.trees.writer import TreeWriter, unless_sent

RETURNED_BYTES_MAX: Final = 32_000_000
"""Of one task; they pass through its memory."""

Written: TypeAlias = tuple[str, str, int, bytes | None]
"""Who wrote it, its path, its ``st_mode``, and its content or a link's target; None if it cannot return."""


def written_files(before: Snapshot, label: str) -> list[Written]:
    """In a task: return what has changed in a folder. `label` names the task in conflicts."""
    found: list[Written] = []
    room = RETURNED_BYTES_MAX
    for entry in before.changes():
        data = b"" if entry.is_folder else os.fsencode(entry.path.readlink()) if entry.is_link else None
        if entry.is_file and entry.is_readable and entry.status.st_size <= room:
            data = entry.path.read_bytes()
            room -= len(data)
        found.append((label, entry.name, entry.status.st_mode, data))
    return found


def save_files(
    files: Iterable[Written], sent: Mapping[Path, Version | None], say: Callable[[str], object]
) -> None:
    """Store the files of tasks below the current folder; of one label and path, the last counts.

    Args:
        files: from :func:`written_files`.
        sent: from `Selection.versions`; no other file is replaced.
        say: takes lines about what is saved and what is not.
    """
    writer, saved = TreeWriter(Path(), unless_sent(sent), say), set()
    for label, name, mode, data in {row[:2]: row for row in files}.values():
        try:
            if data is None:
                limit = f"a task returns up to {RETURNED_BYTES_MAX // 10**6} MB of regular files"
                say(f"{name!r} of {label} is not returned: {limit}; write it as the job's output instead")
            elif not (path := writer.write(name, mode, [data], label)).is_dir():
                saved.add(str(path))
        except OSError as error:
            say(f"cannot save {name!r} of {label}: {error.strerror}")
    if saved:
        say(f"tasks wrote {listed(sorted(saved))}")
