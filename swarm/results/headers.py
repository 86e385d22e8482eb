"""Finds a table to which each task has added a header, since each has found it empty.

No system call shows that a program has asked for its position in a file. So the lines have to tell.
"""

from __future__ import annotations

import re
from pathlib import PurePosixPath
from typing import Final

HEAD_BYTES: Final = 16 * 1024
_SEPARATOR: Final = re.compile(rb"[,;|]|\s+")


def repeated_header(name: str, head: bytes, addition: bytes) -> str:
    """Return the complaint if what is appended to a table begins with the header in its `head`, else ""."""
    table = PurePosixPath(name)
    old = head[:HEAD_BYTES].splitlines()
    new = addition[:HEAD_BYTES].splitlines()
    if min(len(old), len(new)) < 2 or old[0] != new[0] or new[0] == new[1]:
        return ""
    has_columns = len(_SEPARATOR.split(new[0])) == len(_SEPARATOR.split(new[1])) and old[1] != new[1]
    if table.suffix.lower() in (".csv", ".tsv") or (has_columns and table.suffix != ".log"):
        header = new[0][:60].decode(errors="replace")
        return (
            f"{table.name!r} has the header {header!r} more than once, as tasks do not see each other's "
            "writes; create the file with its header before they start"
        )
    return ""
