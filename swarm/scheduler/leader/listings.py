"""Answers about jobs and processes wait a moment for what is on its way, and then say what they may lack."""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import JOB_ID_SIZE, JobId, ids_beginning
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.leader.answers.queries import find_job
from swarm.scheduler.leader.files.attendance import Attendance
from swarm.scheduler.leader.files.core import Files
from swarm.scheduler.leader.lost_clients import LostClients
from swarm.scheduler.leader.retention.archive_reader import Request
from swarm.scheduler.records.archived_jobs import ARCHIVE_TASK
from swarm.scheduler.recovery.inventory import Found
from swarm.scheduler.recovery.loading import read_meta
from swarm.scheduler.term import Part, Term
from swarm.wire.files import is_name_record
from swarm.wire.processes import LIST

LISTS: Final = ("jobs", LIST)
ABOUT_ONE: Final = ("job", "results", "logs", "calls", "again", "remove")
WAIT_S: Final = 3.0
"""Less than a dashboard waits before it says that the leader does not answer."""
TOMBSTONE_S: Final = 10.0
"""An archive whose tombstone no node has sent by then is a draft that some leader left."""


@final
class Listings(Part):
    """See the module's text; `files` knows how the members were last seen."""

    def __init__(self, term: Term, lost: LostClients, files: Files) -> None:
        super().__init__(term)
        self._files: Final = files
        self._attendance: Final = Attendance(term, lost)
        self._archives: Final[dict[JobId, float]] = {}  # of unknown jobs -> until when they are awaited

    def note_members(self, now: float) -> None:
        """See who is missing."""
        if not self.term.is_collecting and not self._attendance.is_complete:
            self._attendance.look(self._files.absences, self._files.absences.stopped_lately())

    def note_unknown(self, job: JobId, found: list[Found], now: float) -> None:
        """Take what nodes have of a job about which all are being asked."""
        if any([row.task == ARCHIVE_TASK for row in found]):
            self._archives.setdefault(job, now + TOMBSTONE_S)

    def forget_job(self, job: JobId) -> None:
        """Take that the tombstone of a job has come."""
        self._archives.pop(job, None)

    def is_early(self, asked: Request, now: float) -> bool:
        """Return whether the answer to a request is about to become more complete."""
        if now >= asked.at + WAIT_S or asked.op not in LISTS + ABOUT_ONE:
            return False
        return len(self._on_their_way(asked, now)) > 0 or self._awaits_tombstone(asked, now)

    def _awaits_tombstone(self, asked: Request, now: float) -> bool:
        """Return whether a request names a job that is unknown here, and other nodes may still know it."""
        term, wanted = self.term, asked.args.get("job")
        if asked.op in LISTS or not isinstance(wanted, (bytes, str)) or wanted in term.jobs:
            return False
        first, last = (wanted, wanted) if isinstance(wanted, bytes) else ids_beginning(wanted, JOB_ID_SIZE)
        if len(first) != JOB_ID_SIZE or first > last or any([first <= job <= last for job in term.jobs]):
            return False
        if term.records.verdict(first) or term.records.forgotten(first, last):
            return False
        nodes = [node for node in term.workers if node != term.me]
        return term.records.tombstone_search.is_pending(first, last, nodes, asked.at, now)

    def name_unread(self) -> None:
        """Have the jobs listed of which only the first part has come so far."""
        for job in self.term.jobs.values():
            if job.pause.is_loading and self._is_unread(job) and self.term.records.pulls.is_awaited(job.job):
                if (record := self.term.records.record(job.job)) is not None:
                    read_meta(job, record)

    def gaps(self, asked: Request, now: float) -> dict[str, object]:
        """Return why the answer to a request may be incomplete; see `swarm.home.gaps`."""
        if asked.op not in LISTS + ABOUT_ONE:
            return {}
        self.note_members(now)
        absences, attendance = self._files.absences, self._attendance
        gaps = attendance.gaps(absences, absences.is_amnesiac and not attendance.has_sound_peer())
        if gaps and asked.op in ABOUT_ONE:
            job = find_job(self.term.jobs, asked.args.get("job"))
            if isinstance(job, Job) and job.end.verdict and job.parts.has_all():
                return {}
        return gaps or self._on_their_way(asked, now)

    def _on_their_way(self, asked: Request, now: float) -> dict[str, object]:
        jobs = self.term.jobs
        named = None if asked.op in LISTS else find_job(jobs, asked.args.get("job"))
        if isinstance(named, Job):
            return {"unread": 1} if self._is_unread(named) else {}
        silent = [] if self._attendance.is_complete else self._attendance.silent()
        if silent:
            return {"silent": sorted([self.term.names.get(node, "") for node in silent])}
        count = len([job for job, until in self._archives.items() if until > now and job not in jobs])
        if named is None:
            count += len([job for job in jobs.values() if self._is_unread(job)])
            count += len([job for job in self.term.records.history.holders if job not in jobs])
        return {"unread": count} if count else {}

    def _is_unread(self, job: Job) -> bool:
        if job.parts.added or job.meta.is_known or is_name_record(job.job):
            return False
        record = self.term.records.record(job.job)
        is_queued = job.pause.is_loading and record is not None and (0 in record.parts or not record.ended)
        return is_queued or self.term.records.pulls.is_awaited(job.job)
