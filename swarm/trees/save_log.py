"""What earlier commands on this computer have saved, so that saving again neither repeats nor conflicts."""

from __future__ import annotations

import contextlib
import hashlib
import os
import sqlite3
from pathlib import Path
from typing import Final, final

ROWS_MAX: Final = 1_000_000
_SCHEMA: Final = f"""
    PRAGMA synchronous = OFF;
    CREATE TABLE IF NOT EXISTS saved (subject BLOB, fact BLOB, UNIQUE (subject, fact));
    DELETE FROM saved WHERE rowid <= (SELECT max(rowid) FROM saved) - {ROWS_MAX};
"""  # noqa: S608 - a constant


@final
class SaveLog:
    """A set of facts for each subject; both are texts, and only their digests are stored.

    Args:
        path: of the database, which is opened at its first use. Without one that can be written, facts last
            as long as this object; later commands then save beside a file instead of changing it.
    """

    def __init__(self, path: Path | None = None) -> None:
        self._path = path
        self._database: sqlite3.Connection | None = None

    def __del__(self) -> None:
        if self._database is not None:
            self._database.close()

    def add(self, subject: str, fact: str, is_only: bool = False) -> None:
        """Record a fact; with `is_only` it replaces the others of its subject."""
        if is_only:
            self._run("DELETE FROM saved WHERE subject = ?", subject)
        self._run("INSERT OR IGNORE INTO saved VALUES (?, ?)", subject, fact)

    def has(self, subject: str, fact: str | None = None) -> bool:
        """Return whether a fact is recorded, or with None, any about the subject."""
        if fact is None:
            return self._run("SELECT 1 FROM saved WHERE subject = ? LIMIT 1", subject)
        return self._run("SELECT 1 FROM saved WHERE subject = ? AND fact = ?", subject, fact)

    def _run(self, statement: str, *texts: str) -> bool:
        digests = [hashlib.blake2b(os.fsencode(text), digest_size=12).digest() for text in texts]
        try:
            self._database = self._database or self._open()
            return bool(self._database.execute(statement, digests).fetchall())
        except sqlite3.Error as error:
            raise OSError(f"{self._path}: {error}; delete that file") from None

    def _open(self) -> sqlite3.Connection:
        if self._path is not None:
            with contextlib.suppress(OSError, sqlite3.Error):
                self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                return _connect(str(self._path))
        return _connect(":memory:")


def _connect(path: str) -> sqlite3.Connection:
    database = sqlite3.connect(path, timeout=60, isolation_level=None, check_same_thread=False)
    try:
        database.executescript(_SCHEMA)
    except sqlite3.Error:
        database.close()
        raise
    return database
