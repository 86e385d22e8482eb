"""Which files of the mesh a call reads: their handles say so while its arguments are pickled."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Final

from swarm.client.specs.options import changed
from swarm.wire.job_part import READS_MAX, Hints, Read, TaskOptions

READS: Final[ContextVar[dict[Read, None] | None]] = ContextVar("reads", default=None)


def note_read(path: str = "", start: int = 0, end: int = 0) -> None:
    """Note that the call which is being pickled needs the mesh's files, and perhaps which bytes of them."""
    found = READS.get()
    if found is not None:
        found[(path, start, end)] = None


def with_reads(options: TaskOptions, found: dict[Read, None]) -> TaskOptions:
    """Return the options of a call that has noted reads."""
    reads = sorted([read for read in found if read[1] < read[2]], key=lambda read: read[1] - read[2])
    hints = options.hints or Hints(-1.0, ())
    located = Hints(hints.duration_s, hints.sizes_bytes, tuple(reads[:READS_MAX]), hints.prefer)
    return changed(options, hints=located) if reads else options
