"""What the tasks of jobs said lately, as the leader keeps it: text, items of generators, progress, notes.

Each job has a bound, and all together have one. Beyond it the output of the job that ended first goes first,
and that of jobs that still run only when no other is left. Whoever asks for it is told.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import NO_NODE, JobId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.records.job_log import CUT, GONE
from swarm.wire.live import NO_TASK, STREAM_ITEMS, STREAM_NOTES, STREAM_PROGRESS, STREAM_SCRIPT, is_miss

PROGRESS_COUNT_MAX: Final = 10_000
"""Tasks of a job whose progress is known; the one that was first heard of is forgotten first."""

ALL_BYTES_MAX: Final = 32 * 1024 * 1024
"""What the output of all jobs takes in memory, about: that of thirty jobs that print without end."""
ROW_BYTES: Final = 200
"""What a row takes in memory besides its data, about."""


@final
class OutputLog:
    """Printed output of a job's tasks, the newest `bytes_max` bytes of it.

    Attributes:
        is_cut: whether any of it was dropped.
    """

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max: Final = bytes_max
        self._rows: list[list[object]] = []
        self._sizes: list[int] = []
        self._first = 0
        self._size = 0
        self._repeats: dict[tuple[object, ...], bool] = {}
        self.is_cut = False

    def add(self, row: list[object], size: int) -> bool:
        """Keep a row [task, attempt, stream, offset, data, node] of `size` data bytes.

        Return False for one that was expected to come again and is there.
        """
        if self._repeats and self._repeats.pop(tuple(row), False):
            return False
        if not size:
            return True
        self._rows.append(row)
        self._sizes.append(size)
        self._size += size
        while self._size > self._bytes_max and self._first < len(self._rows) - 1:
            self._size -= self._sizes[self._first]
            if self._repeats:
                self._repeats.pop(tuple(self._rows[self._first]), None)
            self._rows[self._first] = []  # its place is given up later, its data now
            self._first += 1
            self.is_cut = True
        if self._first > 1000:
            del self._rows[: self._first]
            del self._sizes[: self._first]
            self._first = 0
        return True

    def expect_repeats(self) -> None:
        """Take that every row kept may come once more."""
        self._repeats = {tuple(row): True for row in self._rows[self._first :]}

    def rows(self) -> list[object]:
        """Return the rows kept, oldest first."""
        kept: list[object] = []
        kept.extend(self._rows[self._first :])
        return kept

    def memory_bytes(self) -> int:
        """Return about how much memory the rows take."""
        return self._size + ROW_BYTES * (len(self._rows) - self._first)

    def clear(self) -> None:
        """Drop all rows."""
        self.is_cut = self.is_cut or self._size > 0
        self._rows, self._sizes = [], []
        self._first = self._size = 0
        self._repeats = {}


@final
class JobOutput:
    """Everything that the tasks of one job said, each kind within a bound of its own.

    Args:
        bytes_max: of text, and as much of items and of notes; the newest is kept.
    """

    def __init__(self, bytes_max: int) -> None:
        self._text: Final = OutputLog(bytes_max)
        self._items: Final = OutputLog(bytes_max)
        self._notes: Final = OutputLog(bytes_max)
        self._logs: Final = [self._text, self._items, self._notes]
        self._progress: dict[int, list[object]] = {}
        self._room_for_misses = bytes_max // 4  # among the text, with which they are stored

    def add(self, row: list[object], size: int) -> bool:
        """Keep a row [task, attempt, stream, offset, data, node]; return whether it is new."""
        if row[2] == STREAM_PROGRESS:
            task = row[0]
            assert isinstance(task, int), "rows name their task by its number"
            if task not in self._progress and len(self._progress) >= PROGRESS_COUNT_MAX:
                del self._progress[next(iter(self._progress))]
            self._progress[task] = row
            return True
        if row[2] in (STREAM_ITEMS, STREAM_SCRIPT):
            return self._items.add(row, size)
        if row[2] == STREAM_NOTES:
            is_new = self._notes.add(row, size)
            if is_new and is_miss(row) and size <= self._room_for_misses:
                self._room_for_misses -= size
                self._text.add(row, size)
            return is_new
        self._room_for_misses += size // 4
        return self._text.add(row, size)

    def expect_repeats(self) -> None:
        """Take that every row kept may come once more: nodes tell a new leader again what they have."""
        for log in self._logs:
            log.expect_repeats()

    def text_rows(self) -> list[object]:
        """Return what was printed, oldest first, and before it a row of `NO_TASK` when there was more."""
        kept = self._text.rows()
        if not self._text.is_cut:
            return kept
        note: list[object] = [NO_TASK, 0, 2, 0, CUT if kept else GONE, NO_NODE]
        rows: list[object] = [note]
        rows.extend(kept)
        return rows

    def memory_bytes(self) -> int:
        """Return about how much memory all of it takes."""
        size = 2 * ROW_BYTES * len(self._progress)
        for log in self._logs:
            size += log.memory_bytes()
        return size

    def clear(self) -> None:
        """Drop everything; of text it stays known that there was some."""
        for log in self._logs:
            log.clear()
        self._progress = {}

    def all_rows(self) -> list[object]:
        """Return what watchers are told, each kind oldest first: everything but notes."""
        rows = [row for row in self._text.rows() if not is_miss(row)]
        rows.extend(self._items.rows())
        rows.extend(self._progress.values())
        return rows

    def miss_rows(self) -> list[object]:
        """Return the notes about missed files, also those that text has displaced from the log."""
        return [row for row in self._notes.rows() if is_miss(row)]

    def notes(self, task: int) -> str:
        """Return the lines that a task noted in its last run that noted any."""
        last = 0
        lines: list[bytes] = []
        for row in self._notes.rows():
            assert isinstance(row, list), "rows are lists"
            attempt, data = row[1], row[4]
            if row[0] == task and isinstance(attempt, int) and attempt >= last and isinstance(data, bytes):
                if attempt > last:
                    last, lines = attempt, []
                lines.append(data)
        return b"".join(lines).decode("utf-8", "replace").removesuffix("\n")

    def tasks_with_progress(self) -> list[int]:
        """Return the tasks that have told their progress."""
        return list(self._progress)

    def progress(self, task: int) -> bytes:
        """Return what a task told last about its progress, packed; b"" for nothing."""
        row = self._progress.get(task)
        if row is None:
            return b""
        data = row[4]
        return data if isinstance(data, bytes) else b""


@final
class AllOutput:
    """What the tasks of all jobs said, within one bound.

    Args:
        job_bytes_max: of the text of one job, and of its items.
        bytes_max: of memory for all jobs, about.
    """

    def __init__(self, job_bytes_max: int, bytes_max: int) -> None:
        self._job_bytes_max: Final = job_bytes_max
        self._bytes_max: Final = bytes_max
        self._logs: dict[JobId, JobOutput] = {}
        self._bytes = 0

    def jobs(self) -> list[JobId]:
        """Return the jobs of which anything was heard."""
        return list(self._logs)

    def of(self, job: JobId) -> JobOutput | None:
        """Return what the tasks of a job said, None for nothing."""
        return self._logs.get(job)

    def take_over(self, job: JobId, log: JobOutput) -> None:
        """Keep what the tasks of a job said to this node when it led before."""
        log.expect_repeats()
        self._logs[job] = log
        self._bytes += log.memory_bytes()

    def add(self, job: JobId, row: list[object], size: int) -> bool:
        """Keep a row [task, attempt, stream, offset, data, node]; return whether it is new."""
        log = self._logs.get(job)
        if log is None:
            log = JobOutput(self._job_bytes_max)
            self._logs[job] = log
        before = log.memory_bytes()
        is_new = log.add(row, size)
        self._bytes += log.memory_bytes() - before
        return is_new

    def drop(self, job: JobId) -> None:
        """Forget a job."""
        log = self._logs.pop(job, None)
        if log is not None:
            self._bytes -= log.memory_bytes()

    def make_room(self, jobs: dict[JobId, Job]) -> None:
        """When there is too much, clear the output of whole jobs until an eighth of the room is free."""
        if self._bytes <= self._bytes_max:
            return
        order: list[tuple[bool, float, JobId]] = []
        for job_id in self._logs:
            job = jobs.get(job_id)
            is_ended = job is not None and job.end.verdict != ""
            since = 0.0 if job is None else job.end.at if is_ended else job.started_at
            order.append((not is_ended, since, job_id))
        order.sort()
        for _, _, job_id in order:
            if self._bytes <= self._bytes_max - self._bytes_max // 8:
                return
            log = self._logs[job_id]
            self._bytes -= log.memory_bytes()
            log.clear()
