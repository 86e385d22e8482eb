"""Applies the changes of layers to a folder that is only a copy of the user's."""

from __future__ import annotations

import os
import shutil
import stat
from pathlib import Path

from swarm.trees.headers import repeated_header
from swarm.trees.writer import drafted
from swarm.workspace.steps.layers import FILE, FOLDER, LINK, NOTE, TAILS, Change


def apply_changes(path: Path, parts: list[Change]) -> list[str]:
    """Give a path the `combined` changes of its name; raises OSError. A replaced file is never opened.

    Returns:
        The complaints of `repeated_header`.
    """
    kind = parts[0].kind
    if kind in TAILS:
        return [fault for part in parts if (fault := _append(path, part))]
    if kind != NOTE:
        _replace(path, parts)
    return []


def _append(path: Path, part: Change) -> str:
    _, submitted_size, _ = part.original or (b"", 0, 0)
    with path.open("ab") as file:
        is_shared = file.tell() and not submitted_size
        fault = repeated_header(path, next(part.pieces(), b"")) if is_shared else ""
        file.writelines(part.pieces())
    return fault


def _replace(path: Path, parts: list[Change]) -> None:
    kind = parts[0].kind
    pieces = (piece for part in parts for piece in part.pieces())
    is_folder = path.is_dir() and not path.is_symlink()
    if is_folder and kind != FOLDER:
        shutil.rmtree(path)
    elif not is_folder and os.path.lexists(path):
        path.unlink()
    if kind == FOLDER:
        path.mkdir(parents=True, exist_ok=True)
        path.chmod(parts[0].mode | stat.S_IRWXU)
    elif kind in (FILE, LINK):
        with drafted(
            path, parts[-1].mode | (stat.S_IFLNK if kind == LINK else stat.S_IFREG), pieces
        ) as draft:
            draft.replace(path)
        if kind == FILE and parts[-1].mtime_ns:
            os.utime(path, ns=(parts[-1].mtime_ns,) * 2)
