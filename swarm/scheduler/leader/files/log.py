"""Reading and writing name records: a log of rows, which is compacted as it is written.

The rows that have changed since the last write go into a new record, which is replicated like any job's and
counts only when all its parts are there. One is under way at a time. When there are many records, the new one
also gets the present rows of everything in the smallest ones, and replaces those (size-tiered compaction).
"""

from __future__ import annotations

from collections.abc import Iterator
from hashlib import blake2b
from typing import Final, final

from swarm.core.effects import Notify
from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, JobId, NodeId, short
from swarm.scheduler.background import Background
from swarm.scheduler.leader.files.blocks import Blocks
from swarm.scheduler.leader.files.names import Names
from swarm.scheduler.leader.files.removals import Removals, merge_bits
from swarm.scheduler.term import Term
from swarm.wire.files import NAMES_PREFIX, Row, forgotten_untrusted, names_part, rows_untrusted
from swarm.wire.job_part import JobPart, job_part_untrusted

OWN_TOKEN: Final = 0
"""Under it the leader submits parts; the gateway's tokens are higher."""
PART_WEIGHT: Final = 500
"""Rows and blocks in one part, about; also what one step handles."""
RECORDS_MAX: Final = 16
RECORDS_SHORT_MAX: Final = 256
"""Beyond so many records they are compacted; the second while so many members are lost that the new record
would be on fewer disks than the old ones."""
MERGED_MIN: Final = 8


def weight_of(row: Row) -> int:
    """Return what handling a row costs, in the units of `swarm.scheduler.background`."""
    return 1 + len(row.content.blocks)


@final
class _Write:
    """A record on its way to its keepers, with the removals in it and the records that it replaces."""

    def __init__(self, job: JobId, removals: list[Row], sources: list[JobId]) -> None:
        self.job: Final = job
        self.removals: Final = removals
        self.sources: Final = sources
        self.parts_left = 0
        self.is_replicated = self.is_known_to_all = True


@final
class NameLog:
    """See the module's text. The generators yield costs, for `swarm.scheduler.background`.

    Attributes:
        begun, ended: how many writes have begun, and how many are on the disks of their keepers.
        has_read: whether any record of another term has been read.
    """

    def __init__(self, term: Term, background: Background, names: Names, blocks: Blocks) -> None:
        self._term: Final = term
        self._records: Final = term.records
        self._background: Final = background
        self._names: Final = names
        self._blocks: Final = blocks
        self._ids: Final[dict[JobId, list[bytes]]] = {}  # of the rows in each record that has been read
        self._mentions: Final[dict[bytes, int]] = {}  # in how many of them an id is
        self._unread: Final[dict[JobId, bool]] = {}
        self._unchecked: Final[dict[str, bool]] = {}
        self._bitmaps: Final[dict[JobId, dict[int, int]]] = {}  # of forgotten removals, in each record
        self._is_unswept = self.has_read = False
        self.removals: Final = Removals(term, background, blocks)
        self._changed: dict[bytes, bool] = {}
        self._write: _Write | None = None
        self.begun, self.ended = 0, 0

    # Rows

    def change(self, row: Row) -> None:
        """Apply a row unless a newer one is known, and have its file written with the next record."""
        serial = row.serial if row.id in self._names.rows else self.removals.next_serial(row.id)
        removal = 0 if row.path else self.removals.count + 1
        self._merge(Row(row.id, row.version, row.token, row.path, row.content, serial, removal))
        self._changed[row.id] = True

    def _merge(self, row: Row) -> bool:
        known = self._names.rows.get(row.id)
        if known is not None and not row.replaces(known):
            return False
        self._names.put(row)
        self.removals.count = max(self.removals.count, row.removal)
        if row.path:
            self.removals.withdraw(row)
        step = int(row.path != "") - int(known is not None and known.path != "")
        if step:
            self._blocks.count(row, step, 0, self._background.now)
        return True

    def _note_removal(self, row: Row, is_known_to_all: bool) -> None:
        known = self._names.rows.get(row.id)
        if known is not None and not known.replaces(row):
            self.removals.note(row, is_known_to_all)

    def _remove_if_stale(self, row: Row) -> None:
        if self.removals.is_stale(row):
            self.change(row.moved("", b""))
            self._unchecked[row.path] = True

    def needed(self) -> int:
        """Return the value of `ended` from which on all changes so far are on disk."""
        return self.begun + 1 if self._changed else self.begun

    # Reading

    def note_record(self, job: JobId) -> None:
        """Take that a record exists, or has more parts now."""
        if job not in self._ids and self._records.record(job) is not None:
            self._unread[job] = self._blocks.is_reading = True

    def is_awaited(self) -> bool:
        """Return whether parts are on their way from other nodes."""
        return any([self._records.pulls.is_awaited(job) for job in self._unread])

    def read(self) -> Iterator[int]:
        """Merge the records that are whole, and when no more are coming, repair the tree."""
        while whole := [job for job in self._unread if self._is_whole(job)]:
            for job in whole:
                yield from self._read_record(job)
        self._blocks.is_reading = self.is_awaited()
        if self._is_unswept:
            self._is_unswept = False
            for row in list(self._names.rows.values()):
                self._remove_if_stale(row)
                yield 1
        while self._unchecked and not self.is_awaited():
            for row in self._names.repairs(self._unchecked.popitem()[0]):
                self.change(row)
                self._unchecked[row.path] = True
            yield 1

    def has_whole(self) -> bool:
        """Return whether a record is ready to be read."""
        return any([self._is_whole(job) for job in self._unread])

    def _is_whole(self, job: JobId) -> bool:
        record = self._records.record(job)
        return record is not None and 0 < record.parts_total <= len(record.parts)

    def _read_record(self, job: JobId) -> Iterator[int]:
        record = self._records.record(job)
        self._unread.pop(job, None)
        ids: list[bytes] = []
        bitmap: dict[int, int] = {}
        self.has_read = True
        for blob in [] if record is None else list(record.parts.values()):
            try:
                part = job_part_untrusted(blob)
                rows = rows_untrusted(part)
                merge_bits(bitmap, forgotten_untrusted(part))
            except DecodeError as error:
                told: dict[str, object] = {"job": short(job), "error": str(error)}
                self._term.effects.append(Notify("names_unreadable", told))
                return  # and it is never replaced: a later release may have written it
            for row in rows:
                known = self._names.rows.get(row.id)
                if self._merge(row):
                    self._unchecked[row.path] = True
                    if known is not None:  # a folder may have gone without all that is in it
                        self._unchecked[known.path] = True
                    self._remove_if_stale(row)
                if not row.path:
                    self._note_removal(row, False)
                self._mention(row.id, ids)
                yield 4 * weight_of(row)
        self._is_unswept = merge_bits(self.removals.forgotten, bitmap) or self._is_unswept
        if self._records.record(job) is not None:
            self._ids[job], self._bitmaps[job] = ids, bitmap

    def _mention(self, identity: bytes, ids: list[bytes]) -> None:
        ids.append(identity)
        self._mentions[identity] = self._mentions.get(identity, 0) + 1

    def forget_record(self, job: JobId) -> None:
        """Take that a record was replaced. If another leader did that, its removals stay in this term."""
        self._unread.pop(job, None)
        self._ids.pop(job, None)
        self._bitmaps.pop(job, None)

    # Writing

    def is_due(self) -> bool:
        """Return whether :meth:`write` has something to do."""
        return len(self._changed) > 0 if self._write is None else self._write.parts_left == 0

    def write(self, is_any_lost: bool) -> Iterator[int]:
        """Finish the last write if it has been confirmed, and begin the next."""
        if self._write is not None and not self._write.parts_left:
            yield from self._finish(self._write)
        if self._write is not None or not self._changed:
            return
        changed, self._changed = self._changed, {}
        self.begun += 1
        is_short = is_any_lost and len(self._term.workers) < self._term.config.replicas
        sources = (
            self._sources() if len(self._ids) >= (RECORDS_SHORT_MAX if is_short else RECORDS_MAX) else []
        )
        bitmap: dict[int, int] = {}
        for job in sources:
            merge_bits(bitmap, self._bitmaps.pop(job, {}))
            for identity in self._ids.pop(job, []):
                self._mentions[identity] -= 1
                if identity in changed or not self._expire(identity, bitmap):
                    changed[identity] = True
                yield 1
        yield from self._submit(changed, bitmap, sources)

    def _sources(self) -> list[JobId]:
        """Return the smallest records: some in any case, and further ones that are no larger than those."""
        sources: list[JobId] = []
        total = 0
        for size, job in sorted([(len(ids), job) for job, ids in self._ids.items()]):
            if len(sources) < MERGED_MIN or size <= total:
                sources.append(job)
                total += size
        return sources

    def _expire(self, identity: bytes, bitmap: dict[int, int]) -> bool:
        """Forget a row if it is an old removal that no other record mentions; return whether it did."""
        row = self._names.rows[identity]
        if self._mentions[identity] or not self.removals.is_expired(row):
            return False
        self.removals.forget(row, bitmap)
        self._names.drop(identity)
        del self._mentions[identity]
        return True

    def _submit(
        self, changed: dict[bytes, bool], bitmap: dict[int, int], sources: list[JobId]
    ) -> Iterator[int]:
        parts: list[tuple[JobPart, bytes]] = []
        rows: list[Row] = []
        ids: list[bytes] = []
        removals: list[Row] = []
        weight = 0
        for identity in changed:
            row = self._names.rows[identity]
            self._mention(identity, ids)
            rows.append(row)
            weight += weight_of(row)
            if not row.path:
                removals.append(row)
            if weight >= PART_WEIGHT or len(ids) == len(changed):
                part = names_part(len(parts), rows, {})
                parts.append((part, part.to_wire()))
                yield 2 * weight
                rows, weight = [], 0
        pages = list(bitmap.items())
        for first in range(0, len(pages), PART_WEIGHT):
            part = names_part(len(parts), [], dict(pages[first : first + PART_WEIGHT]))
            parts.append((part, part.to_wire()))
            yield PART_WEIGHT
        job = self._new_id(parts[0][1])
        self._ids[job], self._bitmaps[job] = ids, bitmap
        self._write = _Write(job, removals, sources)
        self._write.parts_left = len(parts)
        for number, (part, blob) in enumerate(parts):
            self._records.accept(OWN_TOKEN, job, number, len(parts), blob, part, self._background.now)
            yield 1 + len(blob) // 256

    def _new_id(self, blob: bytes) -> JobId:
        seed = self._term.me + repr(self._background.now).encode() + blob
        while True:
            seed = blake2b(seed).digest()
            job = (NAMES_PREFIX + seed)[:JOB_ID_SIZE]
            if self._records.record(job) is None and not self._records.verdict(job):
                return job

    def on_accepted(self, job: JobId, holders: list[NodeId]) -> None:
        """Take that a part is on the disks of its keepers."""
        write = self._write
        if write is not None and write.job == job:
            write.parts_left -= 1
            if not all([node in holders for node in self._term.workers]):
                write.is_known_to_all = False
            if len(holders) < min(self._term.config.replicas, len(self._blocks.takers())):
                write.is_replicated = False

    def _finish(self, write: _Write) -> Iterator[int]:
        for row in write.removals:
            self._note_removal(row, write.is_known_to_all)
            yield weight_of(row)
        for job in write.sources:
            if write.is_replicated:
                self._records.forget(job, "done", self._background.now)
            elif self._records.record(job) is not None:
                self.note_record(job)
            yield 10
        self._write = None
        self.ended += 1
