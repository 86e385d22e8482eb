"""What a tombstone says besides its verdict: that the job is archived, or why and when its results went.

Every node has this, as it has the tombstone, and JOB_FORGET carries it. It only moves forward: a job is
archived, then perhaps fetched, then gone.

Ages count the time that this node has run, summed over its starts. That is never more than the time that has
passed, so no wall clock can make results expire early. The wall clock only dates the notes that people read.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, Erase, Persist
from swarm.core.ids import DIGEST_SIZE, INDEX_MAX, JobId
from swarm.wire.codec import Body, body_of, list_of, pack, unpack_untrusted
from swarm.wire.orders import InputRef

TABLE_ARCHIVED: Final = "archived"
ARCHIVE_TASK: Final = INDEX_MAX - 1
"""Stands for the task in the name of the objects of a job's archive; no job has so many."""
EXPIRED: Final = "its results have expired"
NOTE_SIZE_MAX: Final = 300
SAVE_S: Final = 600.0
"""How often the time that this node has run is written, while there are archived jobs."""

_UPTIME_KEY: Final = b"uptime"


@final
class Archived:
    """An archived job: [age_s, keep_s, is_fetched, summary, retry_of, objects].

    Args:
        body: those fields; DecodeError when they are malformed.
        uptime_s: at which the job had that age.

    Attributes:
        ended_s: the uptime at which the job ended; it expires `keep_s` later.
        is_fetched: a client has all its results, so they may go when a store is full.
        retry_of: the job whose results complete its own, b"" for none.
    """

    def __init__(self, body: Body, uptime_s: float) -> None:
        self.ended_s = uptime_s - body.take_number()
        self.keep_s: Final = body.take_number()
        self.is_fetched = body.take_bool()
        self._summary: Final = pack(body.take_map())
        self.retry_of: Final = body.take_bytes()
        self._objects: Final = body.take_bytes()  # both packed: every node holds them for a week
        _object_of(Body(self._rows()).take_body())
        self.objects()

    def summary(self) -> dict[str, object]:
        """Return its row in `swarm jobs`."""
        return Body([unpack_untrusted(self._summary)]).take_map()

    def objects(self) -> list[InputRef]:
        """Return the archive and the large results, without holders."""
        return [_object_of(body_of(row)) for row in self._rows()]

    def pages(self) -> list[InputRef]:
        """Return the objects of the archive in the order in which they are read: the head last."""
        head, *others = self.objects()
        return [*[one for one in others if one.task == ARCHIVE_TASK], head]

    def _rows(self) -> list[object]:
        return list_of(unpack_untrusted(self._objects))

    def to_wire(self, uptime_s: float) -> list[object]:
        """Return the fields, with the age at that uptime."""
        age_s = uptime_s - self.ended_s
        return [age_s, self.keep_s, self.is_fetched, self.summary(), self.retry_of, self._objects]


def pack_objects(objects: list[InputRef]) -> bytes:
    """Return the last field of :class:`Archived`; the head of the archive comes first."""
    return pack([[one.task, one.output, one.digest, one.size, one.encoding] for one in objects])


def _object_of(body: Body) -> InputRef:
    task, output, digest = body.take_index(), body.take_index(), body.take_id(DIGEST_SIZE)
    return InputRef(task, output, digest, body.take_int(), body.take_int(), None, [])


@final
class ArchivedJobs:
    """The archived jobs, and the notes about those that are gone.

    Args:
        effects: takes what is to be persisted.

    Attributes:
        jobs: only to be read.
        saved: the verdicts of the jobs that are fetched and not yet archived, oldest first; not on disk.
        wall_offset_s: Unix time less the monotonic time; 0 where there is no wall clock.
        save_at: when :meth:`save` is wanted.
    """

    def __init__(self, effects: list[Effect]) -> None:
        self.jobs: Final[dict[JobId, Archived]] = {}
        self.saved: Final[dict[JobId, str]] = {}
        self.wall_offset_s = 0.0
        self.save_at = math.inf
        self._effects: Final = effects
        self._notes: Final[dict[JobId, str]] = {}
        self._offset_s = 0.0
        self._now = 0.0

    def restore(self, key: bytes, value: bytes) -> None:
        """Take a row of an earlier run; raises DecodeError."""
        field = unpack_untrusted(value)
        if key == _UPTIME_KEY:
            self._offset_s = Body([field]).take_number()
        elif isinstance(field, str):
            self._notes[key] = field
        else:
            self.jobs[key] = Archived(body_of(field), 0.0)

    def start(self, now: float, uptime_min_s: float = 0.0) -> None:
        """Go on counting where the earlier run stopped, which is known to have reached `uptime_min_s`."""
        self._offset_s = max(self._offset_s, uptime_min_s) - now
        self._now = now
        self.save_at = now + SAVE_S if self.jobs else math.inf

    def save(self, now: float) -> None:
        """Persist how long this node has run."""
        self._now = now
        self._effects.append(Persist(TABLE_ARCHIVED, _UPTIME_KEY, pack(self.uptime_s(now)), False))
        self.save_at = now + SAVE_S if self.jobs else math.inf

    def uptime_s(self, now: float) -> float:
        """Return for how long this node has run, over all its starts."""
        return now + self._offset_s

    def merge(self, job: JobId, field: object, now: float) -> bool:
        """Take the fields of an archived job, or the note that it is gone; return whether that is news.

        Raises:
            DecodeError: it is neither.
        """
        is_saved = self.saved.pop(job, None) is not None
        if field is None or field == "" or job in self._notes:
            return False
        if isinstance(field, str):
            self.jobs.pop(job, None)
            self._notes[job] = field[:NOTE_SIZE_MAX]
            self._effects.append(Persist(TABLE_ARCHIVED, job, pack(self._notes[job]), False))
            return True
        told = Archived(body_of(field), self.uptime_s(now))
        known = self.jobs.setdefault(job, told)
        is_news = known is told or (told.is_fetched and not known.is_fetched)
        known.is_fetched = known.is_fetched or told.is_fetched or is_saved
        if is_news:
            self.save(now)
            self._effects.append(Persist(TABLE_ARCHIVED, job, pack(known.to_wire(0.0)), False))
        return is_news

    def field(self, job: JobId) -> object:
        """Return what :meth:`merge` takes of a job, None for nothing; its age is as of the last save."""
        archived = self.jobs.get(job)
        return self._notes.get(job) if archived is None else archived.to_wire(self.uptime_s(self._now))

    def is_gone(self, job: JobId) -> bool:
        """Return whether there is a note that a job's results are gone."""
        return job in self._notes

    def why_gone(self, job: JobId) -> str:
        """Return what people are told of a job that has a tombstone and no archive."""
        return self._notes.get(job, EXPIRED)

    def drop(self, job: JobId) -> None:
        """Forget the note of a tombstone that goes."""
        if self._notes.pop(job, None) is not None:
            self._effects.append(Erase(TABLE_ARCHIVED, job))

    def fetched(self) -> list[JobId]:
        """Return the jobs whose results a client has, oldest first."""
        order = sorted([(one.ended_s, job) for job, one in self.jobs.items() if one.is_fetched])
        return [*[job for _, job in order], *self.saved]

    def note(self, why: str, now: float) -> str:
        """Return the note for results that go now, for a reason."""
        when = f" on {utc_text(now + self.wall_offset_s)}" if self.wall_offset_s else ""
        return f"its results expired{when}: {why}"


def utc_text(unix_s: float) -> str:
    """Return a time as ``2026-12-26 07:05 UTC``; Hinnant's `civil_from_days`, as `datetime` is not pure."""
    days, minutes = divmod(int(unix_s) // 60, 1440)
    era, day_of_era = divmod(days + 719_468, 146_097)
    year = (day_of_era - day_of_era // 1460 + day_of_era // 36_524 - day_of_era // 146_096) // 365
    day_of_year = day_of_era - (365 * year + year // 4 - year // 100)
    from_march = (5 * day_of_year + 2) // 153
    day, month = day_of_year - (153 * from_march + 2) // 5 + 1, (from_march + 2) % 12 + 1
    year += 400 * era + (1 if month <= 2 else 0)
    return f"{year}-{month:02}-{day:02} {minutes // 60:02}:{minutes % 60:02} UTC"
