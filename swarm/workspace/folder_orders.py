"""The order in which the client lists each folder, as files that a task's Pythons read.

A file is named by the device and inode of the node's folder, so any path or descriptor finds it. It holds the
names, separated by slashes.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Iterable
from typing import Final, final

from swarm.workspace.manifest import Entry
from swarm.workspace.paths import scratch_of

ORDERS: Final = "environment/listing/orders"
"""Where those files are, in the executor's scratch folder."""


@final
class FolderOrders:
    """Keeps the files for the tree at `root`; its methods raise OSError."""

    def __init__(self, root: str) -> None:
        self._root, self._place = root, scratch_of(root) / ORDERS
        self._orders: dict[str, bytes] = {}
        self._written: dict[str, bytes] = {}

    def update(self, entries: dict[str, Entry], changed: Iterable[str]) -> None:
        """Follow another version, once the tree has it, given the names whose entries differ."""
        ranks: dict[str, dict[str, float]] = {name.rpartition("/")[0]: {} for name in changed}
        for name, entry in entries.items() if ranks else ():
            folder, _, last = name.rpartition("/")
            if folder in ranks and entry.rank:
                ranks[folder][last] = entry.rank
        for folder, names in ranks.items():
            self._orders[folder] = os.fsencode("/".join(sorted(names, key=names.__getitem__)))
            with contextlib.suppress(FileNotFoundError):  # it is deferred
                self.write(folder)

    def write(self, folder: str) -> None:
        """Write the order of a folder, unless the file for its present inode has it."""
        if b"/" in (order := self._orders.get(folder, b"")):
            status = os.stat(f"{self._root}/{folder}")
            if self._written.get(key := f"{status.st_dev}-{status.st_ino}") != order:
                if not self._written:
                    self._place.mkdir(parents=True, exist_ok=True)
                (self._place / key).write_bytes(order)
                self._written[key] = order
