"""What earlier commands on this computer have saved, so that saving again neither repeats nor conflicts."""

from __future__ import annotations

import contextlib
import hashlib
import os
import sqlite3
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Final, NamedTuple, final

ROWS_MAX: Final = 1_000_000
_SCHEMA: Final = f"""
    PRAGMA synchronous = OFF;
    CREATE TABLE IF NOT EXISTS saved (subject BLOB, fact BLOB, UNIQUE (subject, fact));
    CREATE TABLE IF NOT EXISTS writers (place BLOB UNIQUE, key, version, is_update, may_be_append, appends,
        is_successor);
    DELETE FROM saved WHERE rowid <= (SELECT max(rowid) FROM saved) - {ROWS_MAX};
    DELETE FROM writers WHERE rowid <= (SELECT max(rowid) FROM writers) - {ROWS_MAX};
"""  # noqa: S608 - a constant

NO_APPEND, EXTENDED, BEGUN = range(3)
"""Whether tasks have appended to a file, and whether they did so from its first byte on."""


class Fact(NamedTuple):
    """Something that is known of a subject. If it `is_only`, it replaces the other facts of that."""

    subject: str
    text: str
    is_only: bool = False


class Writer(NamedTuple):
    """The task that has last changed a file.

    Attributes:
        key: as in `Source`.
        version: `version_text` of what it has left.
        is_update, may_be_append, is_successor: as in `Change`.
    """

    key: str
    version: str = ""
    is_update: bool = False
    may_be_append: bool = False
    appends: int = NO_APPEND
    is_successor: bool = False


def version_text(status: os.stat_result | None, mtime_ns: int = 0) -> str:
    """Return what differs after a file was written, given its `os.lstat` and any new time; "" for no file."""
    return "" if status is None else f"{status.st_ino} {status.st_size} {mtime_ns or status.st_mtime_ns}"


def append_subject(place: str, digest: bytes = b"") -> str:
    """Return the subject whose facts are the keys of the tasks that have appended to a version of a file."""
    return f"{place}\0{digest.hex()}"


@final
class SaveLog:
    """A set of facts for each subject, and the writers of files. Of texts and paths, it stores only digests.

    Its methods raise OSError.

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

    def add(self, subject: str, fact: str) -> None:
        """Record a fact that a power cut may take."""
        with self._opened() as database:
            _insert(database, Fact(subject, fact))

    def commit(self, facts: Iterable[Fact], writers: Mapping[str, Writer]) -> None:
        """Record some facts, and the writers of some paths, all at once and durably."""
        rows = [(_digest(place), *writer) for place, writer in writers.items()]
        with self._opened() as database:
            database.executescript("PRAGMA synchronous = EXTRA; PRAGMA fullfsync = ON")
            with database:
                database.execute("BEGIN IMMEDIATE")
                for fact in facts:
                    _insert(database, fact)
                database.executemany("INSERT OR REPLACE INTO writers VALUES (?, ?, ?, ?, ?, ?, ?)", rows)

    def has(self, subject: str, fact: str | None = None) -> bool:
        """Return whether a fact is recorded, or with None, any about the subject."""
        if fact is None:
            return bool(self._rows("SELECT 1 FROM saved WHERE subject = ? LIMIT 1", subject))
        return bool(self._rows("SELECT 1 FROM saved WHERE subject = ? AND fact = ?", subject, fact))

    def has_appended(self, path: Path, key: str) -> bool:
        """Return whether the bytes that a task has appended to a file in a workspace are saved."""
        return self.has(append_subject(os.path.realpath(path)), key)

    def writer_of(self, place: str) -> Writer | None:
        """Return the last task that has changed what is at an absolute path, None if none is known."""
        rows = self._rows("SELECT * FROM writers WHERE place = ?", place)
        return Writer._make(rows[0][1:]) if rows else None

    def _rows(self, statement: str, *texts: str) -> list[tuple[Any, ...]]:
        with self._opened() as database:
            return database.execute(statement, list(map(_digest, texts))).fetchall()

    @contextlib.contextmanager
    def _opened(self) -> Iterator[sqlite3.Connection]:
        try:
            self._database = self._database or self._open()
            yield self._database
        except sqlite3.Error as error:
            is_full = getattr(error, "sqlite_errorname", "") == "SQLITE_FULL"
            raise OSError(
                f"{self._path}: {error}; {'make room' if is_full else 'delete that file'}"
            ) from None

    def _open(self) -> sqlite3.Connection:
        if self._path is not None:
            with contextlib.suppress(OSError, sqlite3.Error):
                self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                return _connect(str(self._path))
        return _connect(":memory:")


def _digest(text: str) -> bytes:
    return hashlib.blake2b(os.fsencode(text), digest_size=12).digest()


def _insert(database: sqlite3.Connection, fact: Fact) -> None:
    subject = _digest(fact.subject)
    if fact.is_only:
        database.execute("DELETE FROM saved WHERE subject = ?", (subject,))
    database.execute("INSERT OR IGNORE INTO saved VALUES (?, ?)", (subject, _digest(fact.text)))


def _connect(path: str) -> sqlite3.Connection:
    database = sqlite3.connect(path, timeout=60, isolation_level=None, check_same_thread=False)
    try:
        database.executescript(_SCHEMA)
    except sqlite3.Error:
        database.close()
        raise
    return database
