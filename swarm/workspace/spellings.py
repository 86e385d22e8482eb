"""Finding a name as a disk does that ignores letter case, as those of macOS and Windows do."""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import final


@final
class Spellings:
    """Knows how the names below `root` are stored, given those of the manifest."""

    def __init__(self, root: str, names: Iterable[str]) -> None:
        self._root = root
        self._spellings: dict[str, set[str]] = {}  # of the parts of paths, which outlast a folder's renaming
        for part in {name.rpartition("/")[2] for name in names}:
            self._spellings.setdefault(part.lower(), set()).add(part)

    def stored(self, name: str) -> str:
        """Return a relative path in which each part that exists in another case has that case.

        Every path that is not found has to come here, since the task may be about to create it.
        """
        path = self._root
        for part in name.split("/"):
            known = self._spellings.setdefault(part.lower(), set())
            known.add(part)
            paths = [f"{path}/{one}" for one in (*known - {part}, part)]  # the task may have made both
            path = next(filter(os.path.lexists, paths[:-1]), paths[-1])
        return path[len(self._root) + 1 :]
