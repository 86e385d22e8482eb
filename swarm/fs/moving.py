"""Moving several files and folders by renames, none of which replaces another of the moved files."""

from __future__ import annotations

import errno
import posixpath
from collections.abc import Iterator
from pathlib import PurePosixPath

from swarm.fs.filesystem import FileSystem, Info
from swarm.fs.paths import error_about


def move(files: FileSystem, pairs: list[tuple[str, str]], depth: int | None) -> None:
    """Rename each source to its target. A file replaces a file, and a folder is merged into a folder.

    Args:
        files: where.
        pairs: normalized paths, in the order of moving.
        depth: how many levels of a folder move; None for all.

    Raises:
        OSError: EINVAL before anything has moved, if a folder would move into itself or a source be replaced.
    """
    sources = {source for source, _ in pairs}
    merged: list[str] = []
    renames = [
        rename
        for source, target in pairs
        if sources.isdisjoint(_parents(source)) or depth is not None  # else it moves with its folder
        for rename in _renames(files, files.stat(source), target, depth, merged)
    ]
    renames = list(dict.fromkeys(renames))
    occupied = {source for source, _ in renames}
    for source, target in renames:
        occupied.discard(source)
        if not occupied.isdisjoint([target, *_parents(target)]):
            raise error_about(target, errno.EINVAL, f"{source} would replace another source; move them apart")
        occupied.add(target)
    for source, target in renames:
        files.rename(source, target, overwrite=True)
    for folder in merged:
        try:
            files.remove(folder, missing_ok=True)
        except OSError as error:
            if error.errno != errno.ENOTEMPTY:
                raise


def _parents(path: str) -> list[str]:
    return list(map(str, PurePosixPath(path).parents))


def _renames(
    files: FileSystem, source: Info, target: str, depth: int | None, merged: list[str]
) -> Iterator[tuple[str, str]]:
    if source.path in _parents(target):
        raise error_about(source.path, errno.EINVAL, "it cannot be moved into itself")
    if source.path == target or not source.is_dir or (depth is None and not files.isdir(target)):
        yield source.path, target
    elif depth != 0:
        for child in files.list(source.path):
            yield from _renames(files, child, posixpath.join(target, child.name), depth and depth - 1, merged)
        merged.append(source.path)
