"""Objects of another node of the same host: the file gets a second name, and nothing is copied.

The holder tells where its file is to whoever comes from its own host; the taker gives it a name in its own
store. The digest of a large file is the one that its writer has left with it, as good as for a task on the
holder's own node; otherwise it is taken of the bytes. Where that cannot be done (another user, another disk,
a container), the object is fetched like any other. Objects never change, so sharing one file is safe, and so
is deleting either name.
"""

from __future__ import annotations

import os
import stat
from pathlib import Path
from typing import Final
from urllib.parse import quote_from_bytes, unquote_to_bytes

from swarm.core.ids import DIGEST_ATTRIBUTE
from swarm.net.object_files import digest_file
from swarm.trees.hard_links import try_link

HEADER_FILE: Final = b"x-swarm-file"
NOTED_MIN: Final = 8 * 1024 * 1024
"""Bytes from which on a noted digest is believed; checking a smaller file takes milliseconds."""


def write_place(path: Path) -> bytes:
    """Return where a file is, as the value of a header."""
    return quote_from_bytes(os.fsencode(path.absolute())).encode("ascii")


def link_untrusted(place: bytes, target: Path, digest: bytes, size: int) -> bool:
    """Give the file at `place` a second name if it is what is wanted; blocks, for a thread.

    Args:
        place: what the holder told, b"" for nothing.
        target: the new name; nothing is there afterwards when this returns False.
        digest, size: of the object.
    """
    if not place:
        return False
    source = Path(os.fsdecode(unquote_to_bytes(place)))
    draft = target.with_name(f".link-{os.getpid()}-{target.name}")
    try:
        if not try_link(source, draft):
            return False
    except (FileExistsError, ValueError):  # ValueError: the holder's path has a NUL
        return False
    try:
        if not is_object(draft, digest, size):
            return False
        draft.replace(target)
    except OSError:
        return False
    finally:
        draft.unlink(missing_ok=True)
    return True


def is_object(path: Path, digest: bytes, size: int) -> bool:
    """Return whether a file is there and is this object; may read all of it, so for a thread."""
    try:
        about = path.lstat()
        if not stat.S_ISREG(about.st_mode) or about.st_size != size:
            return False
        return (size >= NOTED_MIN and _noted_digest(path) == digest) or digest_file(path, digest) == digest
    except OSError:
        return False


def _noted_digest(path: Path) -> bytes:
    try:
        return os.getxattr(path, DIGEST_ATTRIBUTE)
    except (OSError, AttributeError):
        return b""
