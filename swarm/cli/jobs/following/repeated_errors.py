"""Printing once what many tasks of a map write to standard error as they fail.

Only the end of a task tells an error from other output, so standard error is held back for a moment.
"""

from __future__ import annotations

import re
import time
from collections import Counter
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, final

if TYPE_CHECKING:
    from swarm.cli.jobs.following.terminal import OutputTaker

GATHER_S: Final = 0.5
"""A traceback may arrive in pieces."""
REPEAT_S: Final = 5.0
"""How long a task has to fail after it has repeated the output of another."""
REMEMBERED_MAX: Final = 10_000
TASK_FOLDER: Final = re.compile(rb"""(?<![^\s"'(=])/[^\s"'(=]*/\w{16}\.\d+\.\d+""")
"""The path of an attempt's own folder, JOB.TASK.NUMBER, which tracebacks contain."""


@final
class RepeatedErrors:
    """Passes output on, except the last words of a failed task that another failed task has printed.

    Args:
        show: takes the output.
        name_of: returns the name of a task. Texts that differ only in that count as equal.
        has_failed: returns whether a task has failed, None while it has not ended.

    Attributes:
        omitted: for a task whose error was shown, how often that was left out.
    """

    def __init__(
        self, show: OutputTaker, name_of: Callable[[int], str], has_failed: Callable[[int], bool | None]
    ) -> None:
        self._show = show
        self._name_of = name_of
        self._has_failed = has_failed
        self._held: dict[tuple[int, int], tuple[float, bytearray]] = {}
        self._shown_by: dict[int, int] = {}
        self.omitted: Final[Counter[int]] = Counter()

    def take(self, task: int, attempt: int, stream: int, data: bytes) -> None:
        """Take new output."""
        if stream == 2 and task >= 0:
            self._held.setdefault((task, attempt), (time.monotonic(), bytearray()))[1].extend(data)
        else:
            self._show(task, attempt, stream, data)

    def release(self, now: float) -> None:
        """Show or drop what is due at a time of `time.monotonic`; at infinity, everything."""
        for (task, attempt), (since, data) in list(self._held.items()):
            has_failed = self._has_failed(task)
            if has_failed is None and now < since + GATHER_S:
                continue
            keys = [] if has_failed is False else self._keys(task, bytes(data))
            first = next((self._shown_by[key] for key in keys if key in self._shown_by), task)
            fates = (has_failed, first != task and self._has_failed(first))
            if None in fates and False not in fates and now < since + REPEAT_S:
                continue
            del self._held[task, attempt]
            if all(fates):
                self.omitted[first] += 1
                continue
            if len(self._shown_by) > REMEMBERED_MAX:
                self._shown_by.clear()
            self._shown_by.update(dict.fromkeys(keys, task))
            self._show(task, attempt, 2, bytes(data))

    def _keys(self, task: int, data: bytes) -> list[int]:
        name = re.escape(self._name_of(task).encode(errors="replace"))
        data = TASK_FOLDER.sub(b"", data)
        # A task's number may also occur in a traceback's indented code, or as the number of a line.
        pieces = re.split(rb"(?m)(^  .*)|(?<!\w)(?<!line )%s(?!\w)" % name, data)
        return [hash(data), hash(tuple(pieces))]
