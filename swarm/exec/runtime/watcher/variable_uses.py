"""Stops work that is about to use a variable which its submitter has, and has not sent.

Python tells of its lookups (`swarm.exec.runtime.workspace.unsent_variables`). Those of other programs cannot
be seen, so the scripts that they open, and the lines that shells are given, are searched for the names.
"""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Collection, Iterable
from pathlib import Path
from typing import final

from swarm.exec.runtime.workspace.unsent_variables import MARK, why_stopped
from swarm.trees.scripts import variables_used
from swarm.workspace.errors import FileUnavailable
from swarm.workspace.opens import OPEN, RUN, Request
from swarm.workspace.paths import real_path
from swarm.workspace.tracing.trace import SOURCE_ENDINGS


@final
class VariableUses:
    """Those of one executor's tasks.

    Args:
        root: of their tree.
        names: of the variables that they lack.
        secrets: those among them that the submitter's own node has.
    """

    def __init__(self, root: str, names: Collection[str], secrets: Collection[str]) -> None:
        self._root = root
        self._names = frozenset(names)
        self._secrets = secrets
        self._starting: set[int] = set()
        self._programs: set[str] = set()

    def check(self, request: Request, is_of_executor: bool) -> None:
        """Take a call whose file is ready; raises FileUnavailable."""
        if request.given.startswith(MARK):
            self._refuse(request.given.removeprefix(MARK))
        if is_of_executor:  # a function reads a script as data
            return
        with contextlib.suppress(OSError):  # the caller has died
            if request.pid in self._starting:
                self._starting.remove(request.pid)
                program, _, line = _read(request.pid, "cmdline").partition("\0")
                if program.endswith("sh"):
                    self._require(request.pid, re.findall(r"\$\{?(\w+)", line))
            last = request.given.rpartition("/")[2]
            if request.action == RUN:
                self._starting.add(request.pid)
                self._programs.add(last)
            elif request.action == OPEN and not (request.is_change or last.endswith(".py")):
                is_script = last in self._programs or last.lower().endswith(SOURCE_ENDINGS)
                if is_script and (path := real_path(request.path)).startswith(self._root):
                    self._require(request.pid, variables_used(Path(), [path], self._names))

    def _require(self, pid: int, names: Iterable[str]) -> None:
        for name in sorted(self._names.intersection(names)):
            if f"\0{name}=" not in "\0" + _read(pid, "environ"):  # else the task has set it
                self._refuse(name)

    def _refuse(self, name: str) -> None:
        error = FileUnavailable(why_stopped(name))
        if name in self._secrets:
            error.lack = f"work that needs {name} runs on this computer; to send it, add --env {name}"
        raise error


def _read(pid: int, name: str) -> str:
    return os.fsdecode(Path(f"/proc/{pid}/{name}").read_bytes())
