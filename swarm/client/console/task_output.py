"""What the tasks of a program print, shown beside what the program prints itself.

It appears on standard error, each line behind the name of its task, so that standard output stays the
program's own. `swarm submit` asks the scripts that it sends for it by ``SWARM_OUTPUT=1``, which any program
may be started with.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Final

from swarm.client.console.notebook import is_notebook

OUTPUT_VARIABLE: Final = "SWARM_OUTPUT"
LINE_SIZE_MAX: Final = 65_536
"""A longer line is shown in pieces."""


def is_shown(output: bool | None, is_process: bool = False) -> bool:
    """Return whether output is shown: as a program says, by default as the environment does.

    A task shows that of its own tasks, which so becomes part of its job's log, unless it `is_process`.
    A notebook shows it too.
    """
    from swarm.exec.runtime.this_task import is_in_task  # commands import this module too

    if output is not None:
        return output
    is_default = is_notebook() or (is_in_task() and not is_process)
    return os.environ.get(OUTPUT_VARIABLE, "1" if is_default else "") == "1"


class LineCutter:
    """Cuts printed output into lines, for each stream of each run by itself.

    Args:
        on_line: called with task, stream and a line without its end.
    """

    def __init__(self, on_line: Callable[[int, int, bytes], object]) -> None:
        self._on_line: Final = on_line
        self._rest: dict[tuple[int, int, int], bytes] = {}

    def take(self, task: int, attempt: int, stream: int, data: bytes) -> None:
        """Hand on the whole lines of new output."""
        key = (task, attempt, stream)
        lines = (self._rest.pop(key, b"") + data).split(b"\n")
        if 0 < len(lines[-1]) < LINE_SIZE_MAX:
            self._rest[key] = lines.pop()
        elif not lines[-1]:
            lines.pop()
        for line in lines:
            self._on_line(task, stream, line)

    def finish(self, goes_on: Callable[[int], bool] = lambda _task: False) -> None:
        """Hand on what did not end with a newline, but for tasks that go on."""
        for key in [key for key in self._rest if not goes_on(key[0])]:
            self._on_line(key[0], key[2], self._rest.pop(key))
