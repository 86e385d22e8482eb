"""The side files of databases. A database that gets the log of another version is corrupt."""

from __future__ import annotations

import contextlib
from typing import Final

from swarm.trees.descriptors import reading

LOGS: Final = ("-wal", "-journal", ".wal")
"""The endings of SQLite's and DuckDB's files with changes that the main file lacks."""
SIDE_FILES: Final = (*LOGS, "-shm")


def database_of(name: str) -> str:
    """Return the name without the ending of a side file."""
    if name.endswith(SIDE_FILES):
        for ending in SIDE_FILES:
            if name.endswith(ending) and not name.endswith(f"/{ending}") and name != ending:
                return name.removesuffix(ending)
    return name


def is_database(path: str) -> bool:
    """Return whether a file begins as those of SQLite or DuckDB do."""
    with contextlib.suppress(OSError), reading(path) as file:
        head = file.read(16)
        return head == b"SQLite format 3\0" or head[8:12] == b"DUCK"
    return False
