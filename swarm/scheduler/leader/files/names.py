"""The names of files: the newest row of each id, and an index of them by path.

Rows merge in any order. Two leaders may thus leave two rows at one path, or a row without its folder;
:meth:`Names.repairs` returns the rows that make a tree of that again, and loses no file.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right, insort
from hashlib import blake2b
from typing import Final, final

from swarm.wire.files import FOLDER, ROOT, Content, Row, parent_of

_BEHIND_SLASH: Final = "0"
_ID_SIZE: Final = 12


@final
class Names:
    """See the module's text.

    Attributes:
        rows: by id, those of removed files too.
        tokens: the requests that made them -> how many.
        files, size: how many files there are, and their bytes.
    """

    def __init__(self) -> None:
        self.rows: Final[dict[bytes, Row]] = {}
        self.tokens: Final[dict[bytes, int]] = {}
        self.files, self.size = 0, 0
        self._at: Final[dict[str, list[Row]]] = {}
        self._paths: Final[list[str]] = []  # sorted

    def __len__(self) -> int:
        return len(self._paths)

    def find(self, path: str) -> Row | None:
        """Return what has a path."""
        rows = self._at.get(path)
        return rows[0] if rows else ROOT if path == "/" else None

    def put(self, row: Row) -> None:
        """Make a row that of its id."""
        self.drop(row.id)
        self.rows[row.id] = row
        self._count(row, 1)
        if row.path in self._at:
            self._at[row.path].append(row)
            self._at[row.path].sort(key=_rank)
        elif row.path:
            self._at[row.path] = [row]
            insort(self._paths, row.path)

    def drop(self, identity: bytes) -> None:
        """Forget an id."""
        row = self.rows.pop(identity, None)
        if row is None:
            return
        self._count(row, -1)
        if row.path:
            self._at[row.path].remove(row)
            if not self._at[row.path]:
                del self._at[row.path]
                del self._paths[bisect_left(self._paths, row.path)]

    def _count(self, row: Row, step: int) -> None:
        self.tokens[row.token] = self.tokens.get(row.token, 0) + step
        if not self.tokens[row.token]:
            del self.tokens[row.token]
        if row.path and not row.is_folder():
            self.files += step
            self.size += step * row.content.size

    def below(self, folder: str, after: str, is_recursive: bool, count: int) -> list[Row]:
        """Return at most `count` rows in a folder, or anywhere below it, whose paths sort behind `after`."""
        prefix, paths = folder.rstrip("/") + "/", self._paths
        at = bisect_right(paths, max(prefix, after))
        found: list[Row] = []
        while len(found) < count and at < len(paths) and paths[at].startswith(prefix):
            slash = -1 if is_recursive else paths[at].find("/", len(prefix))
            if slash < 0:
                found.append(self._at[paths[at]][0])
                at += 1
            else:
                at = bisect_left(paths, paths[at][:slash] + _BEHIND_SLASH)
        return found

    def nearest(self, path: str) -> Row:
        """Return what has a path, or else the nearest of its ancestors that exists."""
        row = self.find(path)
        while row is None:
            path = parent_of(path)
            row = self.find(path)
        return row

    def new_folder(self, path: str, token: bytes, mtime: float) -> Row:
        """Return the row of a new folder, which is the same for the same request."""
        identity = token + path.encode()
        while True:
            identity = blake2b(identity, digest_size=_ID_SIZE).digest()
            if identity not in self.rows:
                return Row(identity, 1, token, path, Content(FOLDER, mtime))

    def repairs(self, path: str) -> list[Row]:
        """Return the rows that repair a path; their own paths need the same afterwards.

        A path has one row at most, with a folder above it. It is a folder if anything lies below it.
        """
        rows = self._at.get(path, [])
        changes: list[Row] = []
        for row in rows[1:]:
            aside = "" if row.is_folder() else f"{path}.conflict-{row.id.hex()[:8]}"
            # Not the next version: a rename that this leader has not heard of is to win.
            changes.append(Row(row.id, row.version, row.token + b"!", aside, row.content, row.serial))
        if path and not (rows and rows[0].is_folder()):
            inside = self.below(path, "", True, 1)
            changes.extend([self.new_folder(path, one.id, one.content.mtime) for one in inside])
        parent = self.find(parent_of(path))
        if rows and (parent is None or not parent.is_folder()):
            changes.append(self.new_folder(parent_of(path), rows[0].id, rows[0].content.mtime))
        return changes


def _rank(row: Row) -> tuple[bool, float, bytes]:
    """Order the rows of one path: a folder keeps the name, or else the file that was written last."""
    return (not row.is_folder(), -row.content.mtime, row.id)
