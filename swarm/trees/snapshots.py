"""An archive of what a running task has written.

It is a zip file, since a tar header needs the size of a file that may shrink while it is read. Members are
numbered, and an index in JSON has their names, which need not be UTF-8.
"""

from __future__ import annotations

import functools
import json
import os
import stat
import zipfile
from collections.abc import Iterator, Mapping
from typing import IO, Any, Final, final

from swarm.trees.changes import Written, version_of

_INDEX: Final = "index"
_PIECE_BYTES: Final = 1 << 20


def pack_snapshot(
    target: IO[bytes], files: Mapping[str, Written | None], header: Mapping[str, object], compresses: bool
) -> list[str]:
    """Write an archive; return the names that it lacks because they were rewritten meanwhile.

    Args:
        target: an empty file.
        files: by name, each folder before its content; None for what was deleted.
        header: any JSON, for the reader.
        compresses: whether to compress the content.

    Raises:
        OSError: a file cannot be read, or the archive not be written.
    """
    rows, torn = list[tuple[str, int, bool, int]](), list[str]()
    method = zipfile.ZIP_DEFLATED if compresses else zipfile.ZIP_STORED
    with zipfile.ZipFile(target, "w", method, compresslevel=1) as archive:
        for number, (name, one) in enumerate(files.items()):
            is_large = one is not None and one.status.st_size > zipfile.ZIP64_LIMIT // 2
            with archive.open(str(number), "w", force_zip64=is_large) as member:
                if one is None:
                    rows.append((name, 0, False, number))
                elif _copy(one, member):
                    rows.append((name, one.status.st_mode, one.is_tail, number))
                else:
                    torn.append(name)
        archive.writestr(_INDEX, json.dumps([header, rows]))
    return torn


def _copy(one: Written, target: IO[bytes]) -> bool:
    """Copy a file as it was listed; return False if it has changed since, other than by growing."""
    size = left = one.status.st_size
    if not stat.S_ISREG(one.status.st_mode):
        target.write(os.fsencode(one.goal))
        return True
    try:
        with one.path.open("rb") as file:
            while piece := file.read(min(left, _PIECE_BYTES)):
                left -= target.write(piece)
            now = os.fstat(file.fileno())
    except (FileNotFoundError, NotADirectoryError, IsADirectoryError):
        return False
    has_grown = now.st_ino == one.status.st_ino and now.st_size > size
    return not left and (has_grown or version_of(now) == version_of(one.status))


@final
class SnapshotReader:
    """Opens an archive of :func:`pack_snapshot`; ValueError if it is none.

    Attributes:
        header: as it was given.
    """

    def __init__(self, source: IO[bytes]) -> None:
        try:
            self._archive = zipfile.ZipFile(source)
            header, self._rows = json.loads(self._archive.read(_INDEX))
        except (zipfile.BadZipFile, KeyError) as error:
            raise ValueError(f"this is no snapshot of a task's files: {error}") from None
        self.header: Final[dict[str, Any]] = header

    def __iter__(self) -> Iterator[tuple[str, int, bool, Iterator[bytes]]]:
        """Yield each name, its ``st_mode`` (0 if it was deleted), `Written.is_tail` and its content."""
        for name, mode, is_tail, number in self._rows:
            with self._archive.open(str(number)) as member:
                yield name, mode, is_tail, iter(functools.partial(member.read, _PIECE_BYTES), b"")
