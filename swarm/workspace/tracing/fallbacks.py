"""Which programs some work has missed, and whether others ran in their place.

System calls do not tell ``a || b`` from ``a; b``. A *fallback* is the next program that starts with the
standard output that the missing one would have had, if it succeeds and does more than keep house.
"""

from __future__ import annotations

import os
from typing import Final, final

from swarm.workspace.tracing.trace import Missing

ANY_OUTPUT: Final = "any"
"""For a program whose starter has got an error instead of a process, and may go on as it likes."""
_HOUSEKEEPING: Final = (
    *("basename", "chmod", "date", "dirname", "echo", "ln", "ls", "mkdir", "mktemp", "mv", "rm", "rmdir"),
    *("sleep", "sync", "test", "touch", "true", "unlink"),
)


@final
class MissingPrograms:
    """The misses of one piece of work. An output is named as in ``/proc/PID/fd``.

    Attributes:
        own_output: the standard output that the work was given.
    """

    def __init__(self) -> None:
        self.own_output = ""
        self._sought: dict[str, None] = {}
        self._unmet: dict[str, int] = {}  # for each program that was tried, the tries without a fallback
        self._waiting: dict[str, str] = {}  # the outputs of those that no program has followed yet
        self._candidates: dict[int, list[str]] = {}

    def note_search(self, name: str) -> None:
        """Take that the work's search path lacks a program that it looks for."""
        self._sought[name] = None

    def note_found(self, name: str) -> None:
        """Take that such a search has succeeded in another folder."""
        if name not in self._unmet:
            self._sought.pop(name, None)

    def note_try(self, name: str, output: str) -> None:
        """Take that a program could not be started."""
        self._sought[name], self._waiting[name] = None, output
        self._unmet[name] = self._unmet.get(name, 0) + 1

    def note_start(self, pid: int) -> None:
        """Take that a process, which is stopped, has become a program other than a shell."""
        output = output_of(pid) if self._waiting else ""
        is_piped = output.startswith("pipe:") and output != self.own_output
        for name, wanted in list(self._waiting.items()):
            if wanted in (output, ANY_OUTPUT) or (wanted in (self.own_output, os.devnull) and not is_piped):
                del self._waiting[name]
                self._candidates.setdefault(pid, []).append(name)

    def note_end(self, pid: int, program: str, status: int) -> None:
        """Take the end of a process."""
        for name in self._candidates.pop(pid, ()):
            self._unmet[name] -= status == 0 and program not in _HOUSEKEEPING

    def missing(self) -> tuple[Missing, ...]:
        """Return the misses so far."""
        return tuple(
            [Missing(name, name in self._unmet, self._unmet.get(name) == 0) for name in self._sought]
        )


def output_of(pid: int) -> str:
    """Return the standard output of a process, "" if it has none."""
    try:
        return os.readlink(f"/proc/{pid}/fd/1")
    except OSError:
        return ""
