"""What a job printed, as the keepers of its record store it: the newest rows.

Rows are ``[task, attempt, stream, offset, data, node]`` and merge by union, so a leader that has heard less
than an earlier one overwrites nothing. On disk a log is a series of segments, and new rows make a new one.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Effect, Erase, Persist
from swarm.core.errors import DecodeError
from swarm.core.ids import NO_NODE, JobId
from swarm.wire.codec import list_of, pack, unpack_untrusted
from swarm.wire.live import NO_TASK

TABLE_LOGS: Final = "logs"
SEGMENT_ROWS: Final = 1000
ROW_BYTES: Final = 130
"""What a row takes in memory besides its data, about."""
SAVE_PAUSE_MAX_S: Final = 180.0
"""A commit costs an SD card tens of kilobytes however little it holds, so an old log is saved this seldom."""
ROWS_MAX: Final = 50_000
CUT: Final = b"swarm: only the newest of what this job printed is kept\n"
GONE: Final = b"swarm: what this job printed is not kept any more, that of later jobs took its place\n"
"""The data of a row of `NO_TASK`, which stands before the others when some are missing."""


@final
class JobLog:
    """The log of one job on one node.

    Attributes:
        is_cut: whether older rows were dropped.
    """

    def __init__(self) -> None:
        self._rows: list[bytes] = []  # each one packed, oldest first
        self._sizes: dict[bytes, int] = {}  # of their data
        self._size = 0
        self.is_cut = False
        self._dropped = 0  # rows before the first; positions count them
        self._saved = 0  # position of the first row that is not on disk
        self._segments: list[tuple[bytes, int]] = []  # key, and the position after its last row
        self._needs_rewrite = False
        self._first_saved_at = -1.0
        self._saved_at = -1.0

    def is_empty(self) -> bool:
        """Return whether nothing is known to have been printed."""
        return not self._rows and not self.is_cut

    def has(self, row: object) -> bool:
        """Return whether a row is in the log."""
        return pack(row) in self._sizes

    def row_count(self) -> int:
        """Return how many rows it has."""
        return len(self._rows)

    def memory_bytes(self) -> int:
        """Return about how much memory the rows take."""
        return self._size + ROW_BYTES * len(self._rows)

    def packed(self) -> bytes:
        """Return all rows as one value, b"" for an empty log."""
        return b"" if self.is_empty() else _array(self._note() + self._rows)

    def packed_tail(self, count: int) -> bytes:
        """Return the last `count` > 0 rows as one value."""
        return _array(self._rows[-count:])

    def add(self, rows: list[object], bytes_max: int, may_be_stale: bool = False) -> int:
        """Merge rows: an unknown one goes before the next known one, or else at the end.

        Args:
            rows: oldest first.
            bytes_max: of data; the newest is kept.
            may_be_stale: whether they come from a keeper, which may have been off for long.

        Returns:
            How many of the last rows cover the change, 0 for none.

        Raises:
            DecodeError: a row is malformed; nothing has changed.
        """
        sizes: dict[bytes, int] = {}
        gaps: dict[bytes, list[bytes]] = {}
        run: list[bytes] = []
        is_cut = self.is_cut
        for row in rows:
            key = _key(row)
            packed = pack(key)
            if key[0] == NO_TASK:
                is_cut = is_cut or key[4] != GONE or not self._rows
            elif packed in self._sizes:
                if run:
                    gaps.setdefault(packed, []).extend(run)
                    run = []
            elif packed not in sizes:
                sizes[packed] = len(key[4])
                run.append(packed)
        if may_be_stale and run and self._rows and _is_before(run[-1], self._rows[0]):
            gaps.setdefault(self._rows[0], []).extend(run)
            run = []
        self.is_cut = is_cut
        self._sizes.update(sizes)
        self._size += sum(sizes.values())
        return self._insert(gaps, run, bytes_max)

    def _insert(self, gaps: dict[bytes, list[bytes]], tail: list[bytes], bytes_max: int) -> int:
        if gaps:
            self._rows = [one for row in self._rows for one in [*gaps.get(row, []), row]]
        rows, count = self._rows, 0
        rows.extend(tail)
        while count < len(rows) - 1 and (self._size > bytes_max or len(rows) - count > ROWS_MAX):
            self._size -= self._sizes.pop(rows[count])
            count += 1
            self.is_cut = True
        del rows[:count]
        if any([gap[-1] in self._sizes for gap in gaps.values()]):
            self._needs_rewrite = True
            return len(rows)
        self._dropped += count - sum([len(gap) for gap in gaps.values()])
        return min(len(tail), len(rows))

    def halve(self) -> None:
        """Drop the older half of the rows, to make room for the logs of other jobs."""
        count = (len(self._rows) + 1) // 2
        for row in self._rows[:count]:
            self._size -= self._sizes.pop(row)
        del self._rows[:count]
        self._sizes = dict(self._sizes.items())  # a dictionary does not shrink
        self._dropped += count
        self.is_cut = True

    def _note(self) -> list[bytes]:
        return [pack([NO_TASK, 0, 2, 0, CUT if self._rows else GONE, NO_NODE])] if self.is_cut else []

    def plan_save(self, now: float) -> float:
        """Return when to save new rows: at once after a quiet time, and less often as the log gets older."""
        if self._first_saved_at < 0:
            self._first_saved_at = now
            self._saved_at = now
        pause_s = min(3 * (self._saved_at - self._first_saved_at), SAVE_PAUSE_MAX_S)
        self._saved_at = max(now, self._saved_at + pause_s)
        return self._saved_at

    def save(self, job: JobId, durable: bool = False) -> list[Effect]:
        """Return the effects that append the unsaved rows, and erase the segments of dropped ones."""
        effects = self.erase(job) if self._needs_rewrite else []
        segments, count = self._segments, len(self._rows)
        for start in range(max(self._saved - self._dropped, 0), count, SEGMENT_ROWS):
            end = min(start + SEGMENT_ROWS, count)
            number = int.from_bytes(segments[-1][0], "big") + 1 if segments else 0
            segments.append((number.to_bytes(6, "big"), self._dropped + end))
            value = _array(self._note() + self._rows[start:end])
            effects.append(Persist(TABLE_LOGS, job + segments[-1][0], value, durable and end == count))
        self._saved = self._dropped + count
        while segments and segments[0][1] <= self._dropped:
            effects.append(Erase(TABLE_LOGS, job + segments.pop(0)[0]))
        return effects

    def erase(self, job: JobId) -> list[Effect]:
        """Return the effects that take the log off the disk."""
        effects: list[Effect] = [Erase(TABLE_LOGS, job)] if self._segments else []
        self._segments = []
        self._saved = 0
        self._needs_rewrite = False
        return effects

    def restore(self, key: bytes, value: bytes, bytes_max: int) -> None:
        """Take a segment, in the order of keys; up to release 0.3.0 there was one, with an empty key."""
        self.add(list_of(unpack_untrusted(value)), bytes_max)
        self._saved = self._dropped + len(self._rows)
        self._segments.append((key, self._saved))
        self._needs_rewrite = self._needs_rewrite or not key


def _array(rows: list[bytes]) -> bytes:
    """Return packed values as a msgpack array."""
    return b"\xdd" + len(rows).to_bytes(4, "big") + b"".join(rows)


def _is_before(one: bytes, other: bytes) -> bool:
    """Return whether a row was probably printed before another, by task, attempt and offset."""
    first, second = _key(unpack_untrusted(one)), _key(unpack_untrusted(other))
    return [first[0], first[1], first[3]] < [second[0], second[1], second[3]]


def log_rows(packed: bytes) -> list[object]:
    """Return the rows of a packed log, none for b""; raises DecodeError."""
    rows = list_of(unpack_untrusted(packed)) if packed else []
    for row in rows:
        _key(row)
    return rows


def merge_logs(older: list[object], newer: list[object], bytes_max: int) -> list[object]:
    """Return the newest `bytes_max` bytes of the rows of both, each once; rows only in `older` come first."""
    if not older:
        return newer
    rows: list[object] = []
    seen: dict[tuple[int, int, int, int, bytes, bytes], bool] = {}
    size, is_cut = 0, False
    for row in reversed(older + newer):
        key = _key(row)
        if key[0] == NO_TASK:
            is_cut = is_cut or key[4] != GONE
        elif key not in seen:
            seen[key] = True
            size += len(key[4])
            if rows and (size > bytes_max or len(rows) >= ROWS_MAX):
                is_cut = True
                break
            rows.append(row)
    if is_cut or not rows:
        rows.append([NO_TASK, 0, 2, 0, CUT if rows else GONE, NO_NODE])
    rows.reverse()
    return rows


def _key(row: object) -> tuple[int, int, int, int, bytes, bytes]:
    if isinstance(row, list) and len(row) >= 6:  # without `Body`, since whole logs pass through here
        task, attempt, stream, offset, data, node = row[0], row[1], row[2], row[3], row[4], row[5]
        if type(task) is int and type(attempt) is int and type(stream) is int and type(offset) is int:
            if (
                isinstance(data, bytes)
                and isinstance(node, bytes)
                and min(task - NO_TASK, attempt, stream, offset) >= 0
            ):
                return (task, attempt, stream, offset, data, node)
    raise DecodeError("a row of a log is [task, attempt, stream, offset, data, node]")
