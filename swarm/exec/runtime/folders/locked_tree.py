"""A workspace on a node that cannot trace. Placeholders are unreadable, and hooks in Python log their use."""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import Final, final

from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.exec.runtime import progress_reporting
from swarm.exec.runtime.failures import AttemptFailed, node_failure, sendable
from swarm.exec.runtime.watcher.server import Watcher
from swarm.exec.runtime.workspace import locked_opens
from swarm.trees.walk import listed
from swarm.wire.facts import CANNOT_FETCH
from swarm.workspace import opens
from swarm.workspace.file_return import FileReturn
from swarm.workspace.manifest import Header
from swarm.workspace.paths import scratch_of

_DENIED: Final = os.strerror(errno.EACCES).lower()


@final
class LockedTree:
    """The executor's side of that; `locked_opens` has the hooks.

    Args:
        reason: why tasks are not traced.
        root: of the tree.
        is_of_task: whether a task has ruled out tracing, so that it fares no better on another node.
    """

    def __init__(self, reason: str, root: Path, watcher: Watcher, is_of_task: bool) -> None:
        self.reason: Final = reason
        self._root = root
        self._watcher = watcher
        self._is_of_task = is_of_task
        self._hooks = scratch_of(root) / locked_opens.FOLDER
        self._locked: list[str] = []
        self._denied = ""
        self._checks_case = False

    def lock(self, header: Header, file_return: FileReturn) -> None:
        """Lock the present version of the tree, and install the hooks."""
        self._locked = self._watcher.files.lock()
        if self._locked:
            node = os.environ.get(NODE_VARIABLE, "this node")
            names = listed(self._locked)
            text = f"{node} cannot fetch files on demand ({self.reason}), so tasks cannot read {names}"
            if not opens.obey_modes():
                raise AttemptFailed(node_failure(f"{text}; run the node as an ordinary user"))
            progress_reporting.warn(text)
        above = self._root.parent
        self._checks_case = header.folds_case and not above.with_name(above.name.upper()).exists()
        if not self._hooks.exists():
            self._hooks.mkdir(parents=True)
            if file_return.is_merged:
                (self._hooks / locked_opens.TREE).symlink_to(self._root)
            if self._checks_case or file_return.is_merged:
                (self._hooks / locked_opens.MISSES).touch()
            (self._hooks / "sitecustomize.py").symlink_to(locked_opens.__file__)
            places = [str(self._hooks), os.environ.get("PYTHONPATH")]
            os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, places))
            if self._locked or self._checks_case or file_return.is_merged:
                locked_opens.install(str(self._hooks))
            (self._hooks / locked_opens.MISSES).touch()  # for the Pythons that tasks start

    def has_news(self) -> bool:
        """Return whether the hooks may have logged something."""
        has_misses = (self._hooks / locked_opens.MISSES).stat().st_size > 0
        return has_misses or (self._hooks / locked_opens.LOG).exists()

    def notice_complaint(self, data: bytes) -> None:
        """Look in a task's output for a locked file that it could not open; no hook sees other programs."""
        for line in os.fsdecode(data).splitlines() if self._locked else ():
            if _DENIED in line.lower() and not self._denied:
                named = [name for name in self._locked if name.rpartition("/")[2] in line]
                self._denied = max(named, key=lambda name: (name in line, len(name)), default="")

    def take_denied(self) -> str:
        """Return the name of a locked file that the task has tried to read, else ""."""
        name = self._denied
        self._denied = ""
        if self._locked and (log := self._hooks / locked_opens.LOG).exists():
            inodes = list(map(int, log.read_bytes().split()))
            log.unlink()
            return self._watcher.files.placeholder_among(inodes) or name
        return name

    def refuse(self, name: str) -> None:
        """Raise the failure of a task that has."""
        why = "it cannot arrive on demand" if self._is_of_task else CANNOT_FETCH
        self._watcher.files.refuse(name, f"{why}: {self.reason}", not self._is_of_task)

    def take_uses(self) -> list[str]:
        """Return the paths that Python has missed or listed, and the node's files that it has opened."""
        log = self._hooks / locked_opens.MISSES
        logged = list(dict.fromkeys(os.fsdecode(log.read_bytes()).split("\0")[:-1]))
        log.write_bytes(b"")
        # Another node may find a name in the case in which the client's disk does.
        missed = [one for one in logged if one[-1] != "/"] if self._checks_case else []
        if missed and (reason := self._watcher.files.why_misspelled(missed)):
            raise AttemptFailed(node_failure(sendable(reason)))
        return logged
