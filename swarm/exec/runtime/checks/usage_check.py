"""Judging a task at its end by the memory and disk that it asked for: the watchdog misses short ones.

Files are counted before they become outputs. Of memory the kernel remembers the peak of a process only
(`ru_maxrss`), with libraries and mapped files in it, which are not the task's. Page faults tell these apart:
memory of its own costs one for each page, a file one for sixteen pages or more. So a peak convicts only when
the faults account for it, and it is far above the limit. In doubt, and without /proc, the task goes free.
"""

from __future__ import annotations

import resource
import time
from pathlib import Path
from typing import Final, final

from swarm.exec.isolation import usage
from swarm.exec.isolation.limits import MIB, disk_offence, memory_offence
from swarm.exec.runtime.current import current
from swarm.exec.runtime.failures import AttemptFailed
from swarm.exec.runtime.workspace.locked_opens import unheard
from swarm.wire.facts import Failure
from swarm.wire.messages import ERROR_TASK

PEAK_FACTOR: Final = 2
PEAK_SLACK: Final = 16 * MIB
"""A peak convicts when it is above `PEAK_FACTOR` times what was asked for, and so many bytes."""
SHORT_S: Final = 1.0
"""Who has computed for longer was seen by the watchdog, whose figures are exact."""
_AGREEMENT: Final = 0.15
"""Share of a peak by which the faults may differ from it."""
_DISK_SLACK: Final = 64 * 1024
"""Files take whole blocks."""
_PAGE_SIZE: Final = resource.getpagesize()
_HUGE_PAGE_SIZE: Final = _PAGE_SIZE * (_PAGE_SIZE // 8)
_BLOCK_SIZE: Final = 512
_KIB: Final = 1024
_NOTHING: Final = (0,) * 16
"""Fields of a `struct_rusage`; one that lives until Python 3.11 ends makes it complain."""


def proven_bytes(peak_bytes: int, fault_bytes: int, huge_bytes: int) -> int:
    """Return how much of a peak was a process's own memory, 0 when that cannot be told.

    Args:
        peak_bytes: by how much its resident memory grew at most.
        fault_bytes: a page for each of its faults. Far less than the peak: that was files. Far more: it took
            and gave back again and again, perhaps beside files.
        huge_bytes: huge pages that anybody got meanwhile, for one fault each.
    """
    for touched in (fault_bytes, fault_bytes + huge_bytes):
        if abs(touched - peak_bytes) <= _AGREEMENT * peak_bytes:
            return min(touched, peak_bytes)
    return 0


@final
class Reckoning:
    """Of one task; made right before it begins.

    Args:
        memory_bytes, disk_bytes: what it asked for, 0 for nothing.
        home: the scratch folder of its executor.

    Attributes:
        took_too_much_memory: whether :meth:`settle` found so.
    """

    def __init__(self, memory_bytes: int, disk_bytes: int, home: Path) -> None:
        self._memory_bytes = memory_bytes
        self._disk_bytes = disk_bytes
        self._home = home
        self._began_at = time.time()
        self._files_bytes = self._count_files() if disk_bytes else 0
        self._resident_bytes = usage.forget_peak() if memory_bytes else 0
        self._huge_count = usage.huge_page_count() if self._resident_bytes else 0
        self._before = resource.getrusage(resource.RUSAGE_SELF)
        self.took_too_much_memory = False

    def settle(self, program: resource.struct_rusage | None) -> None:
        """Raise AttemptFailed when the task, which has just ended well, took more than it asked for.

        Args:
            program: what its program used; None for a function.
        """
        why = ""
        if self._disk_bytes:
            written = self._count_files() - self._files_bytes
            if written > self._disk_bytes + _DISK_SLACK:
                why = disk_offence(self._disk_bytes, written)
        if self._resident_bytes and (had := self._convicting_bytes(program)):
            self.took_too_much_memory = True
            why = memory_offence(self._memory_bytes, had)
        if why:
            raise AttemptFailed(Failure(ERROR_TASK, "", why))

    def _count_files(self) -> int:
        """Return the bytes in the scratch folder that were not fetched. No tracer hears of this listing."""
        size: int = current.untraced(unheard, usage.folder_bytes, self._home, 0.0, True)
        given: int = current.untraced(unheard, usage.given_bytes, self._home, self._began_at)
        return size - given

    def _convicting_bytes(self, program: resource.struct_rusage | None) -> int:
        """Return the peak of the task's own memory if that convicts it, else 0."""
        own = resource.getrusage(resource.RUSAGE_SELF)
        if program is None:  # where the earlier peak could not be forgotten, only a higher one tells
            before, after, inherited, base = self._before, own, self._before.ru_maxrss, self._resident_bytes
        else:  # a process begins with the peak of who started it
            before, after, inherited, base = resource.struct_rusage(_NOTHING), program, own.ru_maxrss, 0
        peak, most = after.ru_maxrss * _KIB - base, PEAK_FACTOR * self._memory_bytes + PEAK_SLACK
        is_new = (after.ru_maxrss - inherited) * _KIB > PEAK_SLACK
        if peak <= most or not is_new or after.ru_utime - before.ru_utime > SHORT_S:
            return 0
        huge_bytes = (usage.huge_page_count() - self._huge_count) * _HUGE_PAGE_SIZE
        had = proven_bytes(peak, (after.ru_minflt - before.ru_minflt) * _PAGE_SIZE, huge_bytes)
        # A mapped file that is written, or has to be read from the disk, may cost a fault for each page, too.
        blocks = after.ru_inblock + after.ru_oublock - before.ru_inblock - before.ru_oublock
        return had if had - blocks * _BLOCK_SIZE > most else 0
