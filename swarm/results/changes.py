"""The change that a task has made at one name."""

from __future__ import annotations

import enum
import stat
from typing import NamedTuple

from swarm.trees.originals import Original


class Kind(enum.StrEnum):
    """What happens at a name. A `FILE` may be a symbolic link."""

    FILE = "file"
    FOLDER = "folder"
    APPEND = "append"
    REMOVAL = "removal"


class Change(NamedTuple):
    """What a task has done at one name.

    Attributes:
        name: relative to the folder, with slashes.
        content: the staged file or link. For an append, it begins with the `found.size` old bytes.
        mode: the ``st_mode``.
        mtime_ns: 0 unless the task has left another time than its present.
        found: what the task was given there, None for nothing.
        is_update: whether the task has read that first.
        is_claim: whether it has created the file on the condition that there was none, as a lock is.
        may_be_append: whether its node could not tell an append from a new version.
        is_successor: whether it may be all that is left of a file of the user's, and so is no scratch file.
    """

    name: str
    kind: Kind
    content: str = ""
    mode: int = 0
    mtime_ns: int = 0
    found: Original | None = None
    is_update: bool = False
    is_claim: bool = False
    may_be_append: bool = False
    is_successor: bool = False

    @property
    def is_regular(self) -> bool:
        """Whether its content is a regular file."""
        return bool(self.content) and not stat.S_ISLNK(self.mode)
