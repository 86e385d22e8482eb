"""The files that a data file names: a list of paths, a column of a table, or the texts in JSON."""

from __future__ import annotations

import contextlib
import os
import posixpath
import re
from pathlib import Path
from typing import Final

from swarm.trees.descriptors import reading

_SUFFIXES: Final = ("", ".txt", ".lst", ".list", ".csv", ".tsv", ".json", ".jsonl", ".yaml", ".yml", ".xml")
_SAMPLE_BYTES: Final = 32 * 1024
_BYTES_MAX: Final = 4 * 1024 * 1024
_BETWEEN_CELLS: Final = re.compile(r"""[\r\n\0\t,;|"<>]""")


def paths_listed(name: str) -> list[str]:
    """Return the existing paths that a text file has as lines, cells or words with a slash.

    They may be relative to the current folder or to the file. Only a file that begins with some is read on.
    """
    with contextlib.suppress(OSError, ValueError):
        path = Path(name)
        if path.suffix.lower() in _SUFFIXES and path.is_file():
            with reading(path) as file:
                start = file.read(_SAMPLE_BYTES)
                if not start.startswith(b"#!") and _paths_in(start, name):
                    return _paths_in(start + file.read(_BYTES_MAX), name)
    return []


def _paths_in(data: bytes, name: str) -> list[str]:
    text = data.decode("utf-16" if data.startswith(b"\xff\xfe") else "utf-8-sig", "replace")
    cells = {cell.strip() for cell in set(_BETWEEN_CELLS.split(text))}
    cells.update([word for cell in cells if "/" in cell for word in cell.split() if "/" in word])
    cells = {cell.removeprefix("./") for cell in cells if "." in cell or "/" in cell}
    found: set[str] = set()
    for folder in {".", posixpath.dirname(name) or "."}:
        tops = {path.name for path in Path(folder).iterdir()}  # spares a system call for each cell
        found.update([posixpath.normpath(f"{folder}/{one}") for one in cells if one.split("/")[0] in tops])
    return sorted(filter(os.path.exists, found - {".", name}))
