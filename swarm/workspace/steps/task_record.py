"""A file of a node that some work has used. The stored pickles of pools name this module."""

from __future__ import annotations

import os
from typing import Final, NamedTuple

HIDDEN: Final = "~/."
"""How the names of settings and caches in the home folder begin."""


class NodeFile(NamedTuple):
    """A program, or any other path outside the work's folders.

    Attributes:
        name: of a program; else an absolute path, or in a packed record its :func:`portable_name`.
        search: the folders in which a program was looked for, as in PATH; "" for any other path.
        version: a program's build, or as :func:`version_at` returns it; "" if there was none.
    """

    name: str
    search: str
    version: str

    def change(self) -> str:
        """Return the reason to give if it is no longer so."""
        what = f"the program {self.name!r}" if self.search else repr(self.name)
        return f"{what} has changed, or its node is away"


def portable_name(path: str) -> str:
    """Return a path with ``~`` if it is hidden in the home folder, so that any node can check it."""
    name = path.removeprefix(os.path.expanduser(HIDDEN))
    return path if name == path else HIDDEN + name
