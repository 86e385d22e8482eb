"""The versions that a task was sent of the files that it changed.

They are stored in the task's result, as the comment of its archive. So whoever saves that result, at any time
and on any computer, can tell whether it may replace a file, and the job's record does not grow.
"""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO, Final, NamedTuple

from swarm.core.ids import DIGEST_SIZE
from swarm.trees.descriptors import reading

REPLACED: Final = 0
APPENDED: Final = 1
DELETED: Final = 2
CLAIMED: Final = 3
"""There was no such file, and the task would not have replaced one: it is a lock, or a database."""
UPDATED: Final = 4
"""As `REPLACED`, by a task that has read the file first."""
UNOBSERVED: Final = 5
"""It is new or has grown, on a node that cannot tell whether the task has opened it to append."""

UNRELOCATED: Final = (
    "a node's path of the folder, a link that leads outside, a pipe or a socket; "
    "use relative paths or --workspace, and let the task remove the rest"
)
"""What such files are or have, and the fix."""

_PIECE_BYTES: Final = 1 << 20


class Original(NamedTuple):
    """A file as a task found it.

    Attributes:
        digest: of its content; empty if the node never fetched that, and `mtime_ns` identifies the version.
        size: in bytes; 0 for a folder, a link, and a file of which only the appended bytes are returned.
        change: what the task did to it.
    """

    digest: bytes
    size: int
    change: int = REPLACED
    mtime_ns: int = 0

    @property
    def is_file(self) -> bool:
        """Whether it tells a version. That of a folder does not, and that of a link need not."""
        return bool(self.digest or self.size or self.mtime_ns)

    def is_at(self, path: Path) -> bool:
        """Return whether a file is this version."""
        if not path.is_file() or path.stat().st_size != self.size:
            return False
        if self.size and not self.digest:  # it is not opened: in a task's tree it may be a placeholder
            return path.stat().st_mtime_ns == self.mtime_ns
        return self.begins(path)

    def begins(self, path: Path) -> bool:
        """Return whether a file starts with the content of this version."""
        try:
            if (self.size and not self.digest) or not path.is_file():
                return False
            with reading(path) as file:
                return not self.size or digest_and_size(file, self.size) == (self.digest, self.size)
        except OSError:
            return False


NEW_MODE: Final = Original(b"", 0)
"""The original of a folder whose mode the task has changed. Other folders that exist keep theirs."""
UNOBSERVED_NEW: Final = Original(b"", 0, UNOBSERVED)


def as_overwritten(originals: Mapping[str, Original]) -> dict[str, Original]:
    """Return a task's originals as if it had written its `UNOBSERVED` files from scratch."""
    return {
        name: one._replace(change=REPLACED) if one.change == UNOBSERVED else one
        for name, one in originals.items()
        if one != UNOBSERVED_NEW
    }


def digest_and_size(file: IO[bytes], size_max: int = 1 << 62) -> tuple[bytes, int]:
    """Read up to `size_max` bytes, and return their digest and their number."""
    digest, size = hashlib.blake2b(digest_size=DIGEST_SIZE), 0
    while piece := file.read(min(_PIECE_BYTES, size_max - size)):
        digest.update(piece)
        size += len(piece)
    return digest.digest(), size


def link_digest(path: Path | str) -> bytes:
    """Return the digest of the target of a symbolic link; raises OSError."""
    return hashlib.blake2b(os.fsencode(Path(path).readlink()), digest_size=DIGEST_SIZE).digest()


def original_of(path: Path, digest: bytes, size: int) -> Original:
    """Return the original of a changed file; one that has only grown counts as appended to."""
    original = Original(digest, size)
    has_grown = not path.is_symlink() and path.is_file() and path.stat().st_size > size
    return Original(digest, size, APPENDED) if has_grown and original.begins(path) else original


def pack_originals(
    originals: Mapping[str, Original],
    doubts: Mapping[str, str] | None = None,
    unrelocated: Sequence[str] = (),
) -> str:
    """Return the comment for an archive; equal arguments give equal text, and empty ones give "".

    Args:
        originals: by name.
        doubts: why the task may have gone wrong, in words. The key of a doubt is a program, if it stands
            only where the client has that; otherwise "".
        unrelocated: the files that work only on the task's node; see `UNRELOCATED`.
    """
    rows = {name: [one.digest.hex(), *one[1:]] for name, one in sorted(originals.items())}
    more = {key: one for key, one in {"doubts": doubts, "unrelocated": sorted(unrelocated)}.items() if one}
    return json.dumps({"originals": rows, **more}, separators=(",", ":")) if rows or more else ""


def read_unrelocated(comment: str) -> list[str]:
    """Return the unrelocated files in the comment of an archive; any other text has none."""
    try:
        return list(map(str, json.loads(comment)["unrelocated"]))
    except (ValueError, TypeError, LookupError, RecursionError):
        return []


def read_doubts(comment: str) -> dict[str, str]:
    """Return the doubts in the comment of an archive; any other text has none."""
    try:
        return {program: str(text) for program, text in json.loads(comment)["doubts"].items()}
    except (ValueError, TypeError, LookupError, AttributeError, RecursionError):
        return {}


def read_originals(comment: str) -> dict[str, Original]:
    """Return the originals in the comment of an archive; any other text has none."""
    try:
        return {
            name: Original(bytes.fromhex(row[0]), max(int(row[1]), 0), int(row[2]), int(row[3]))
            for name, row in json.loads(comment)["originals"].items()
        }
    except (ValueError, TypeError, LookupError, AttributeError, OverflowError, RecursionError):
        return {}
