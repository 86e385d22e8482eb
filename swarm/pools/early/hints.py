"""What the last run of a command has learned, if the nodes made it faster.

`swarm python` loads this before every program, so it imports next to nothing.
"""

from __future__ import annotations

import marshal
import os
import zlib

from swarm.pools.recording.store import home_folder, save_cached

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from typing import Any

_HINTS_MAX = 64
_FIELDS = {"calls_s": float, "lead_s": float, "functions": list, "request": tuple}


class Hint:
    """That of Python's arguments in the current folder. An edited script starts without one.

    Attributes:
        calls_s: how long the calls would have taken this computer alone.
        lead_s: from the program's start to its first pool.
        functions: the names of those that nodes have run.
        request: the fields of the `ImportRequest` that would have prepared the nodes for the first.
    """

    def __init__(self) -> None:
        self.calls_s = self.lead_s = 0.0
        self.functions: list[str] = []
        self.request: tuple[Any, ...] = ()

    def load(self, path: str) -> None:
        """Take the stored one, unless it is missing or damaged."""
        try:
            with open(path, "rb") as file:
                data = file.read()
            fields = marshal.loads(data[4:]) if data[:4] == checksum(data[4:]) else {}  # noqa: S302 - our own
        except (OSError, EOFError, ValueError):
            return
        if {name: type(value) for name, value in fields.items()} == _FIELDS:  # another release may differ
            vars(self).update(fields)

    def save(self, path: str) -> None:
        """Store it; raises OSError."""
        data = marshal.dumps(vars(self), 4)
        save_cached(path, checksum(data) + data, _HINTS_MAX)


def hint_path(words: Sequence[str], environ: Mapping[str, str]) -> str:
    """Return the file for the arguments of Python in the current folder; raises OSError."""
    scripts = [os.stat(one).st_mtime_ns for one in words if one.endswith(".py") and os.path.isfile(one)]
    name = checksum(ascii([os.getcwd(), *words, scripts[:1]]).encode()).hex()
    return os.path.abspath(os.path.join(home_folder(environ), "hints", name))


def checksum(data: bytes | memoryview) -> bytes:
    """Return the four bytes by which a cached file is known to be whole."""
    return zlib.crc32(data).to_bytes(4, "big")
