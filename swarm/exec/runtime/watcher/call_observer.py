"""Collects the system calls of one function after another, for `swarm.exec.runtime.reuse.call_records`."""

from __future__ import annotations

import mmap
import os
from pathlib import Path
from typing import Final, final

from swarm.exec.ipc.variables import IGNORE_READS_MARK, RECORD_READS_MARK, TASK_SESSION_MARK
from swarm.exec.runtime.workspace.outside_effects import USES_NETWORK, effect_of, uses_only_scratch
from swarm.workspace.observer import TaskObserver
from swarm.workspace.opens import NETWORK, Request


@final
class CallObserver:
    """What a call has done, from the end of the one before.

    Args:
        paths: takes the paths that it uses.
        activity: a byte that the executor shares; it is set at each system call.
        node_home: the node's own folder, without links.
    """

    def __init__(self, paths: TaskObserver, activity: mmap.mmap, node_home: Path) -> None:
        self.paths: Final = paths
        self.activity: Final = activity
        self._node_home = node_home
        self._effect = ""
        self._uses_network = False
        self._marks: dict[int, str] = {}  # by thread
        self._temporary: set[str] = set()
        paths.records_all, activity[0] = True, False

    def note(self, request: Request | None, is_harmless: bool = False) -> None:
        """Record a system call that is about to go on. A harmless one changes only what is disposable."""
        self.activity[0] = True
        if request is not None and self._is_of_swarm(request):
            return
        self.paths.note(request)
        # The executor writes to /proc/self, as for a memory limit.
        if self._effect or is_harmless or (request and request.given.startswith("/proc/self/")):
            return
        effect = effect_of(request, self._node_home)
        if effect == USES_NETWORK:  # a user may allow that, and it must not hide another effect
            self._uses_network = True
        elif effect and not uses_only_scratch(request, self._node_home, self._temporary):
            self._effect = effect

    def _is_of_swarm(self, request: Request) -> bool:
        """Return whether a call only serves a graph of the task, which has records of its own."""
        if request.given in (TASK_SESSION_MARK, IGNORE_READS_MARK, RECORD_READS_MARK):
            self._marks[request.pid] = request.given
            return True
        mark = self._marks.get(request.pid)
        if mark == IGNORE_READS_MARK:
            return not request.is_change
        return mark == TASK_SESSION_MARK and request.action == NETWORK

    def effect(self) -> str:
        """Return in words how it has first reached beyond that folder; "" if all that is undone."""
        left = [path for path in self._temporary if os.path.lexists(path)]
        if self._effect or left:
            return self._effect or f"it leaves {left[0]!r}"
        return USES_NETWORK if self._uses_network else ""


def shared_byte(path: Path) -> mmap.mmap:
    """Map a file of one byte into memory."""
    with path.open("r+b") as file:
        return mmap.mmap(file.fileno(), 1)
