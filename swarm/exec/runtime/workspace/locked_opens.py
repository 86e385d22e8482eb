"""Notes Python's attempts to read a locked placeholder, since a program may catch the error and go on.

On a node without the filter, a copy of this file is the ``sitecustomize`` of every child Python. So it uses
only the standard library.
"""

# ruff: noqa: PTH116, PTH120, PTH123 - pathlib would slow the start of each Python
from __future__ import annotations

import contextlib
import os
import sys

LOG = "opened"
"""Gets a line with the inode of each file."""


def install(folder: str) -> None:
    """Keep the log in a folder from now on."""

    def on_event(event: str, args: tuple[object, ...]) -> None:
        if event == "open":
            path, _, flags = args
            if (
                isinstance(path, (str, bytes, os.PathLike))
                and isinstance(flags, int)
                and not flags & os.O_WRONLY
            ):
                with contextlib.suppress(OSError, ValueError):
                    if (status := os.stat(path)).st_mode & 0o777 == 0o200:
                        with open(f"{folder}/{LOG}", "ab") as log:
                            log.write(b"%d\n" % status.st_ino)

    sys.addaudithook(on_event)


if __name__ == "sitecustomize":
    _folder, _own = os.path.dirname(__file__), sys.modules.pop(__name__)
    install(_folder)
    sys.path[:] = [place for place in sys.path if place != _folder]
    with contextlib.suppress(ModuleNotFoundError):
        __import__(__name__)  # the one that this hides
    sys.modules.setdefault(__name__, _own)
