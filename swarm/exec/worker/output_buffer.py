"""What the tasks of a node printed: what is new, and the newest of what was told, for the next leader.

Printed output is no fact and is on no disk: a leader keeps the newest of it, and takes it along when it
dies. So every node tells the next leader again what it still has. That one hears nothing else before it has
asked for this: who reads along takes what comes out of its order for a repetition.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import NO_BALLOT, Ballot
from swarm.exec.worker.output_quota import TextRoom
from swarm.exec.worker.states import Run
from swarm.wire.live import (
    PROGRESS_SIZE_MAX,
    STREAM_JOB_PROGRESS,
    STREAM_PROGRESS,
    STREAMS_MAX,
    TEXT_STREAM_MAX,
)

CUT: Final = b"swarm: too much output: what this task prints next is left out, for up to a minute\n"
ROWS_MAX: Final = 4096
"""Rows kept after they were told. Each takes about 200 bytes besides its data, which may be a single byte."""


@final
class PrintedRows:
    """Rows [job, task, attempt, stream, offset, data], oldest first.

    Args:
        bytes_max: of data kept after it was told, >= 0.
    """

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max: Final = bytes_max
        self._fresh: list[list[object]] = []
        self._told: list[list[object]] = []
        self._told_bytes = 0
        self._ballot = NO_BALLOT
        self._is_awaited = False

    def add(self, row: list[object]) -> None:
        """Take what a task printed."""
        self._fresh.append(row)

    def add_output(self, run: Run, stream: int, data: bytes, bytes_max: int, now: float) -> int:
        """Take what a run said; return how much of it was kept.

        Args:
            run: who said it; knows afterwards how much that was.
            stream: 1 to `STREAMS_MAX`, of any other nothing is kept.
            data: what it said.
            bytes_max: of the text of one run at once (`TextRoom`; a notice says where more was left out), and
                of all its items. A row of an item is kept whole or not at all; progress always, if it is one
                short line.
            now: in seconds.
        """
        if not 1 <= stream <= STREAMS_MAX or stream == STREAM_JOB_PROGRESS:
            return 0
        if not run.printed_bytes:
            run.printed_bytes = [0] * (STREAMS_MAX + 1)
        said = run.printed_bytes
        if stream <= TEXT_STREAM_MAX:
            return self._add_text(run, stream, data, bytes_max, now)
        is_kept = said[stream] + len(data) <= bytes_max
        if stream == STREAM_PROGRESS:
            is_kept = len(data) <= PROGRESS_SIZE_MAX
        kept = data if is_kept else b""
        self._add_row(run, stream, kept)
        return len(kept)

    def _add_text(self, run: Run, stream: int, data: bytes, bytes_max: int, now: float) -> int:
        room = run.text_room
        if room is None:
            room = run.text_room = TextRoom(bytes_max, now)
        kept = data[: room.take(len(data), now)]
        self._add_row(run, stream, kept)
        was_cut = room.is_cut and not kept
        room.is_cut = len(kept) < len(data)
        if room.is_cut and not was_cut:
            is_in_line = kept != b"" and not kept.endswith(b"\n")
            self._add_row(run, 2, b"\n" + CUT if is_in_line else CUT)
        return len(kept)

    def _add_row(self, run: Run, stream: int, data: bytes) -> None:
        if data:
            assignment, said = run.assignment, run.printed_bytes
            self.add([assignment.job, assignment.task, assignment.attempt, stream, said[stream], data])
            said[stream] += len(data)

    def take(self) -> list[list[object]]:
        """Return what is to be told, and keep the newest of it."""
        rows = self._fresh
        if not rows or self._is_awaited:
            return []
        self._fresh = []
        self._told.extend(rows)
        for row in rows:
            self._told_bytes += _size_of(row)
        dropped = 0
        while self._told_bytes > self._bytes_max or len(self._told) - dropped > ROWS_MAX:
            self._told_bytes -= _size_of(self._told[dropped])
            dropped += 1
        del self._told[:dropped]
        return rows

    def has_fresh(self) -> bool:
        """Return whether there are rows that the leader has not been sent."""
        return len(self._fresh) > 0

    def is_held_back(self) -> bool:
        """Return whether there is something to tell that waits for the question of a new leader."""
        return self._is_awaited and len(self._fresh) > 0

    def follow(self, ballot: Ballot) -> None:
        """Take under which ballot the leader leads that is told next: it hears nothing before it asks."""
        self._is_awaited = ballot != self._ballot

    def tell_again(self, ballot: Ballot) -> None:
        """Take that a leader asks for a report: the first time all that is kept is to be told."""
        self._is_awaited = False
        if ballot == self._ballot:
            return
        self._ballot = ballot
        self._fresh = self._told + self._fresh
        self._told = []
        self._told_bytes = 0


def _size_of(row: list[object]) -> int:
    data = row[5]
    return len(data) if isinstance(data, bytes) else 0
