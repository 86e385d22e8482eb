"""Files that the tasks of an adapter write, on their way back among the tasks' results."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Final, TypeAlias

from swarm.core.errors import StorageError
from swarm.trees.changes import Snapshot, Version, version_at
from swarm.trees.walk import listed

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

    Raises:
        StorageError: a file cannot be saved, or was too large to return. The others are saved first.
    """
    from swarm.home.directory import known_home
    from swarm.results.saver import Saver  # it loads SQLite, which tasks do not need
    from swarm.results.sources import Source
    from swarm.results.staging import Staged, why_not_saved
    from swarm.trees.originals import Original

    def is_as_sent(name: str) -> bool:
        path = Path(name).absolute()
        return path in sent and not path.is_symlink() and sent[path] == version_at(path)

    sources, saved, failures = dict[str, Source](), set[str](), list[str]()
    try:
        saver = Saver(Path(), say, home=known_home())
        with saver.new_area() as area:
            for label, name, mode, data in {row[:2]: row for row in files}.values():
                if data is None:
                    limit = f"a task returns up to {RETURNED_BYTES_MAX // 10**6} MB of regular files"
                    line = (
                        f"{name!r} of {label} is not returned: {limit}; write it as the job's output instead"
                    )
                    (failures.append if stat.S_ISREG(mode) else say)(line)
                    continue
                staged = sources.setdefault(
                    label, Source(Staged(area), label, label, is_forced=is_as_sent)
                ).staged
                try:
                    staged.add(name, mode, [data])
                except ValueError as error:
                    say(f"{error}, so it is not returned from {label}")
                if (version := sent.get(Path(name).absolute())) and not Path(name).is_symlink():
                    staged.originals[name] = Original(b"", version[1])
            saved = {str(file.path) for file in saver.save(list(sources.values())) if not file.path.is_dir()}
    except (OSError, ValueError) as error:
        failures.append(why_not_saved(error))
    if saved:
        say(f"tasks wrote {listed(sorted(saved))}")
    if failures:
        raise StorageError(failures[0] + f" (and {len(failures) - 1} more)" * (len(failures) > 1))
