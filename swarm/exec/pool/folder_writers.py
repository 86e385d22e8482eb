"""Finding the task that keeps writing into lasting folders when the node has no more room for them.

Tasks share these folders, so their files do not tell who wrote them. The writer is taken to be the executor
whose processes have written about as many bytes as the folders have grown.
"""

from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Final, final

from swarm.exec.ipc.store_quota import GROWTH_BYTES, folders_size, why_full
from swarm.exec.isolation.sandbox import FOLDERS

_SHARE_MIN: Final = 0.25
"""Nobody is blamed who has written less than this share of the growth."""


@final
class FolderWriters:
    """See the module's text; `environment` is that of the executors, which names the bounds of `store`."""

    def __init__(self, store: Path, environment: dict[str, str]) -> None:
        self._store, self._environment = store, environment
        self._size: int | None = None
        self._written: dict[int, int] = {}

    def judge(self, trees: dict[int, list[int]]) -> dict[int, str]:
        """Return which executor has to stop, and why, given the processes of each; blocks."""
        size = folders_size(self._store.parent / FOLDERS)
        growth = -1 if self._size is None else size - self._size
        if 0 <= growth < GROWTH_BYTES:
            return {}
        before, self._size = self._written, size
        self._written = {executor: sum(map(_written_bytes, pids)) for executor, pids in trees.items()}
        since = {executor: total - before.get(executor, 0) for executor, total in self._written.items()}
        suspects = [executor for executor, count in since.items() if count >= _SHARE_MIN * growth > 0]
        if not suspects or not (why := why_full(self._store, self._environment)):
            return {}
        writer = min(suspects, key=lambda executor: abs(since[executor] - growth))
        return {writer: f"this task kept writing into a lasting folder, and {why}"}


def _written_bytes(pid: int) -> int:
    """Return what a process and the children that it has waited for have written, 0 if that is unknown."""
    with contextlib.suppress(OSError, ValueError, IndexError):
        return int(Path(f"/proc/{pid}/io").read_text().partition("wchar:")[2].split()[0])
    return 0
