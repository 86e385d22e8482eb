"""The leader's care for ended jobs that are kept: it archives them, replicates them and lets them expire.

A job is archived in two steps. The leader writes its archive (see `archive` in this package) into its
store, page by page, and has it replicated. Once it is on enough disks, the record becomes a tombstone that
names the archive and the large results (`swarm.scheduler.records.archived_jobs`).
Until then nothing has changed, so a leader that fails leaves only spare files, which go with the record.

Only the leader lets archived jobs expire, because it knows which of them a retry still needs.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Final, final

from swarm.core.effects import Message, SpillObject
from swarm.core.ids import JOB_ID_SIZE, JobId, NodeId, ids_beginning, short
from swarm.scheduler.background import Background
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.state.end import VERDICT_CANCELLED
from swarm.scheduler.leader.answers.queries import CODE_FAILED
from swarm.scheduler.leader.retention.archive import PAGE_BYTES, large_objects, pack_archive
from swarm.scheduler.leader.retention.archive_reader import ArchiveReader, Request
from swarm.scheduler.leader.retention.periods import keep_of, period_text, ttl_of
from swarm.scheduler.leader.status.job_rows import final_row
from swarm.scheduler.leader.status.subscriptions import Watches
from swarm.scheduler.records.archived_jobs import ARCHIVE_TASK, pack_objects
from swarm.scheduler.records.job_facts import JobRecord
from swarm.scheduler.recovery.inventory import Found
from swarm.scheduler.recovery.loading import verdict_of
from swarm.scheduler.replication.replicator import Entry, Owner, Replicator
from swarm.scheduler.replication.snapshots import result_head
from swarm.scheduler.term import Term
from swarm.wire.codec import Body
from swarm.wire.facts import digest_of
from swarm.wire.messages import ENCODING_RAW, JOB_ENDED, JOB_FORGET, KIND_DATA, KIND_PYTHON
from swarm.wire.orders import InputRef
from swarm.wire.step_outputs import has_step_outputs

TICK_S: Final = 1.0
SYNCED_MIN: Final = 2
"""On so many disks an archive is before it replaces the record, where there are as many nodes."""
LOOKED_MAX: Final = 1000
"""Objects that are handed to the replicator in one tick, about."""


@final
class Archivist(Owner):
    """See the module's text; a leader makes one when it begins."""

    def __init__(self, term: Term, watches: Watches, background: Background, replicator: Replicator) -> None:
        super().__init__(term)
        self._config: Final = term.config
        self._me: Final = term.me
        self._records: Final = term.records
        self._archived: Final = term.records.archived.jobs
        self._jobs: Final = term.jobs
        self._workers: Final = term.workers
        self.effects: Final = term.effects
        self._replicator: Final = replicator
        self._names: Final = term.names
        self._background: Final = background
        self.reader: Final = ArchiveReader(background, self, replicator, watches)
        self._drafts: Final[dict[JobId, list[InputRef]]] = {}  # the pages written so far
        self._begun: Final[dict[JobId, float]] = {}  # when the first draft was begun
        self._synced_at = -math.inf  # when a page of any draft last reached a disk: they queue for transfers
        self._unfetched: Final[dict[JobId, dict[tuple[int, int], bool]]] = {}
        self._fetched_at: Final[dict[JobId, float]] = {}
        self._untracked: Final = dict.fromkeys(self._archived, True)
        self._check_from = 0.0
        self._expire_at = math.inf

    # Jobs in memory

    def note_end(self, job: Job, is_watched: bool, now: float) -> None:
        """Take that a job has ended. A Python client that waits gets the small values by that.

        Nobody can ask for the values of a script's jobs once it has succeeded, unless they are detached.
        """
        is_asked = keep_of(job, self._config) > 0 and not job.tasks.packed_count  # those take long to read
        kinds = [task.spec.kind for task in job.tasks.unpacked()] if is_asked else []
        if is_watched and kinds and all([kind in (KIND_DATA, KIND_PYTHON) for kind in kinds]):
            self._unfetched[job.job] = _results_of(job)
        if job.is_single() and not (job.counters.failed or job.counters.cancelled or job.meta.is_session):
            for other in self._jobs.values():
                if (
                    other.meta.script == job.job
                    and other.meta.life[0]
                    and other.end.verdict
                    and not other.meta.is_alone
                ):
                    self._note_fetched(other.job, now)

    def let_go(self, job: Job, now: float) -> float:
        """Archive or forget an ended job whose time in memory is over; return when to call this again."""
        keep_s, record = keep_of(job, self._config), self._records.record(job.job)
        if record is None or record.is_oversized:  # its archive would lack results
            return math.inf
        idle_s = now - max(self._begun.get(job.job, now), self._synced_at)
        is_writing = self._background.has(job.job)
        is_stuck = idle_s >= self._config.session_ttl_s and not is_writing
        is_crowded = job.end.is_crowded_out or len(self._jobs) > self._config.jobs_max // 2
        why = ""
        if (job.end.is_crowded_out and not keep_s) or (is_crowded and is_stuck and keep_s):
            why = "later jobs needed the memory"
        elif not keep_s or (now - job.end.at >= keep_s and job.job not in self._retries()):
            why = f"they were kept for {period_text(keep_s or ttl_of(job, self._config))}"
        if why:
            is_dated = self._records.archived.wall_offset_s != 0
            note = self._records.archived.note(why, now) if keep_s or is_dated else None
            self._records.forget(job.job, job.end.verdict, now, note)
            return math.inf
        draft = self._drafts.get(job.job, [])
        is_whole = len(draft) > 0 and all(
            [len(self._replicator.holders_of(job.job, ref)) > 0 for ref in draft]
        )
        if not is_whole and not is_writing:
            self._begun.setdefault(job.job, now)
            self._background.add(job.job, self._write(job, record, PAGE_BYTES), now)
            self._background.defer(job.job, True, now)
        return now + max(self._config.session_ttl_s, ttl_of(job, self._config))

    def _write(self, job: Job, record: JobRecord, page_bytes: int) -> Iterator[int]:
        draft: list[InputRef] = []
        self._untrack(job.job, True)
        self._drafts[job.job] = draft
        for data in pack_archive(job, record, self._names, self._records.archived.wall_offset_s, page_bytes):
            digest = digest_of(data)
            number = int.from_bytes(digest[:3], "big")  # two leaders may write different ones
            while any([ref.output == number for ref in draft]):
                number = (number + 1) % 2**24
            draft.append(InputRef(ARCHIVE_TASK, number, digest, len(data), ENCODING_RAW, None, []))
            self.effects.append(SpillObject((job.job, ARCHIVE_TASK, number), data))
            now = self._background.now
            self._replicator.track(self, (job.job, ARCHIVE_TASK, number), draft[-1:], now)
            self._replicator.note_found(Found(self._me, job.job, ARCHIVE_TASK, 0, number, digest), now)
            self.wake_at(now + TICK_S)
            yield min(len(job.tasks), job.slice_tasks)

    def _commit(self, job: Job, draft: list[InputRef], now: float) -> None:
        """Replace the record of a job by its archive when that is safe."""
        takers = [worker for worker in self._workers.values() if worker.takes_replicas()]
        wanted = max(1, min(SYNCED_MIN, self._config.replicas, len(takers)))
        if self._background.has(job.job):
            return
        for ref in reversed(draft):
            entry = self._replicator.find((job.job, ref.task, ref.output))
            if entry is None or entry.owner is not self or len(self._replicator.synced(entry)) < wanted:
                return
        is_fetched = self._unfetched.get(job.job) == {} or job.job in self._records.archived.saved
        fields: list[object] = [now - job.end.at, keep_of(job, self._config), is_fetched]
        head = result_head(job)
        objects = [draft[-1], *draft[:-1], *large_objects(job), *(head.refs() if head else [])]
        fields.extend(
            [final_row(job, self._jobs, self._records, now), job.meta.retry_of, pack_objects(objects)]
        )
        self._records.forget(job.job, job.end.verdict, now, fields)

    def on_forgotten(self, job_id: JobId, job: Job | None, found: list[Found], now: float) -> bool:
        """Take that a tombstone is new or has changed; return whether its job is archived.

        Args:
            job_id, job: which, and the view that the scheduler has dropped.
            found: what nodes were found to have of it besides.
            now: seconds.
        """
        self._drafts.pop(job_id, None)
        self._begun.pop(job_id, None)
        self._unfetched.pop(job_id, None)
        self._fetched_at.pop(job_id, None)
        archived = self._archived.get(job_id)
        self._untrack(job_id, archived is None)
        if archived is None:
            self.reader.forget_job(job_id)
        else:
            for ref in [] if job is None else large_objects(job):
                for node in ref.holders:
                    self.take_found(Found(node, job_id, ref.task, 0, ref.output, ref.digest or b""), now)
            for row in found:
                self.take_found(row, now)
            self._untracked[job_id] = True
            self.wake_at(now + TICK_S)
        if self._archived and (job is None or not job.meta.is_session):
            self._expire_at = min(self._expire_at, max(now + TICK_S, self._check_from))
            self.wake_at(self._expire_at)
        return archived is not None

    # What nodes hold

    def take_found(self, found: Found, now: float) -> bool:
        """Take a row of an inventory if it is about an archive or an archived job; return whether it is."""
        is_draft = found.task == ARCHIVE_TASK and found.job in self._drafts
        if found.attempt or not (is_draft or found.job in self._archived):
            return False
        self._replicator.note_found(found, now)
        self.reader.load(found.job, now)
        return True

    def update(self, entry: Entry, now: float) -> bool:
        """Say how many replicas a page or a result is to have."""
        config = self._config
        entry.must_sync = entry.key[0] in self._drafts
        entry.not_before = 0.0 if entry.must_sync else self._check_from
        entry.wanted = config.replicas if entry.key[1] == ARCHIVE_TASK else config.result_copies
        return True

    def before_transfer(self, entry: Entry, target: NodeId) -> None:
        """Send the tombstone ahead: the node may be new, or know only that the job is gone."""
        if entry.key[0] in self._archived and target != self._me:
            self.effects.append(Message(target, JOB_FORGET, [[self._records.tombstone(entry.key[0])]]))

    def note_synced(self, entry: Entry, now: float) -> None:
        """See whether an archive is safe now."""
        job_id = entry.key[0]
        if job_id in self._drafts:
            self._synced_at = now
            self._commit(self._jobs[job_id], self._drafts[job_id], now)

    def _untrack(self, job_id: JobId, is_gone: bool) -> None:
        """Have the objects of a job replicated no more; unless they are gone, their holders stay known."""
        for entry in self._replicator.entries(job_id):
            if entry.owner in (None, self):
                (self._replicator.drop if is_gone else self._replicator.untrack)(entry)

    def note_members(self, now: float) -> None:
        """Take that members have changed, or reported."""
        if self._archived:
            self._check_from = now + self._config.recopy_delay_s
            self._expire_at = min(self._expire_at, self._check_from)
            self.wake_at(self._check_from)

    def add_only_on(self, node: object, alone: dict[str, object]) -> None:
        """Add to the answer to "only_on" what of archived jobs no other node has that stays."""
        workers = self._workers
        counts = {"records": 0, "results": 0, "bytes": 0}
        for job_id, archived in self._archived.items():
            for ref in archived.objects():
                holders = self._replicator.holders_of(job_id, ref)
                others = [one for one in holders if one != node and not workers[one].is_draining]
                if node in holders and not others:
                    counts["records" if ref.task == ARCHIVE_TASK else "results"] += 1
                    counts["bytes"] += ref.size
        for key, count in counts.items():
            alone[key] = Body([alone[key]]).take_int() + count

    # Questions

    def summaries(self) -> list[object]:
        """Return the rows of archived jobs for `swarm jobs`, oldest first."""
        order = sorted([(one.ended_s, job) for job, one in self._archived.items()])
        return [self._archived[job].summary() for _, job in order]

    def watch(self, job_id: JobId, node: NodeId, now: float) -> None:
        """Tell a node the whole state of an archived job."""
        self.reader.ask(job_id, Request(node, 0, "", {}, now), now)
        self.wake_at(now + TICK_S)

    def take_question(self, request: Request, now: float) -> bool:
        """Answer "remove", "fetched" and what is about an archived job; return whether it is one of those."""
        found = self._find(request.args.get("job"))
        if len(found) > 1:
            wanted = request.args.get("job")
            return self._reply(request, f"{wanted!r} is the beginning of {len(found)} jobs; give more of it")
        if not found:
            return False
        job_id = found[0]
        is_discarded = request.op == "cancel" and request.args.get("discard") is True
        if request.op == "remove" or (is_discarded and job_id in self._archived):
            return self._reply(request, self._remove(job_id, now), job_id)
        if request.op == "fetched":
            if request.args.get("files") is not True:
                self._note_fetched(job_id, now)
            elif job_id in self._jobs:
                self._note_files_saved(self._jobs[job_id], now)
            return self._reply(request, "", job_id)
        if job_id in self._archived:
            self.reader.ask(job_id, request, now)
            self.wake_at(now + TICK_S)
            return True
        task, output = request.args.get("task"), request.args.get("output", 0)
        if request.op == "locate" and isinstance(task, int) and isinstance(output, int):
            if self._unfetched.get(job_id, {}).pop((task, output), False):
                self._announce_later(job_id, now)
        return False

    def _find(self, wanted: object) -> list[JobId]:
        if isinstance(wanted, bytes):
            return [wanted] if wanted in self._jobs or wanted in self._archived else []
        if not isinstance(wanted, str) or not wanted:
            return []
        first, last = ids_beginning(wanted, JOB_ID_SIZE)
        return [job for job in dict.fromkeys([*self._jobs, *self._archived]) if first <= job <= last]

    def _reply(self, request: Request, refusal: str, job_id: JobId = b"") -> bool:
        told: dict[str, object] = (
            {"code": CODE_FAILED, "message": refusal} if refusal else {"job": short(job_id)}
        )
        self.effects.append(request.reply(not refusal, told))
        return True

    def _remove(self, job_id: JobId, now: float) -> str:
        """Drop the results of a job; return why not."""
        name, job = short(job_id), self._jobs.get(job_id)
        verdict = self._records.verdict(job_id) if job is None else job.end.verdict
        record = self._records.record(job_id)
        if job is not None and job.pause.is_loading:
            verdict = verdict_of(record)
        if record is not None and record.is_oversized:
            verdict = verdict_of(record) or VERDICT_CANCELLED
        if not verdict:
            return f"job {name} has not ended; wait for it, or run `swarm cancel {name}` first"
        retry = self._retries().get(job_id)
        if retry is not None:
            return f"job {name} holds results of its retry {short(retry)}; remove that job first"
        note = self._records.archived.note("they were removed with `swarm rm`", now)
        self._records.forget(job_id, verdict, now, note)
        return ""

    def _note_fetched(self, job_id: JobId, now: float) -> None:
        archived = self._archived.get(job_id)
        if archived is not None:
            fields = archived.to_wire(self._records.archived.uptime_s(now))
            fields[2] = True
            self._records.forget(job_id, self._records.verdict(job_id), now, fields)
        elif (job := self._jobs[job_id]).end.verdict and job_id not in self._records.archived.saved:
            self._records.note_saved(job_id, job.end.verdict)
            for node in self._workers:
                if node != self._me:
                    self.effects.append(Message(node, JOB_ENDED, [[], [[job_id, job.end.verdict]]]))

    def _note_files_saved(self, job: Job, now: float) -> None:
        """Take that a client has saved the files of a graph; it may still want large values."""
        if job.end.verdict and job.has_layers:
            wanted = self._unfetched[job.job] if job.job in self._unfetched else _results_of(job)
            self._unfetched[job.job] = {name: True for name in wanted if not _is_of_step(job, *name)}
            self._announce_later(job.job, now)

    def _announce_later(self, job_id: JobId, now: float) -> None:
        """Let a job count as fetched once the download of its last result has had time to begin."""
        if not self._unfetched[job_id]:
            self._fetched_at[job_id] = now + TICK_S
            self.wake_at(now + TICK_S)

    def _retries(self) -> dict[JobId, JobId]:
        """Return the jobs that hold results of a retry that is kept, and that retry."""
        found = {one.retry_of: job_id for job_id, one in self._archived.items() if one.retry_of}
        for job in self._jobs.values():
            if job.meta.retry_of and not self._records.verdict(job.job):
                found[job.meta.retry_of] = job.job
        return found

    # Time

    def handle_deadline(self, now: float) -> None:
        """Do what is due."""
        self.reader.tick(now)
        for job_id in [job_id for job_id, due_at in self._fetched_at.items() if due_at <= now]:
            del self._fetched_at[job_id]
            self._note_fetched(job_id, now)
        for job_id, draft in self._drafts.items():
            self._commit(self._jobs[job_id], draft, now)
        if self._expire_at <= now:
            self._expire(now)
        room = LOOKED_MAX
        while self._untracked and room > 0:
            job_id = self._untracked.popitem()[0]
            for ref in self._archived[job_id].objects() if job_id in self._archived else []:
                self._replicator.track(self, (job_id, ref.task, ref.output), [ref], now)
                room -= 1
        if self._drafts or self._untracked or self._fetched_at or not self.reader.is_idle():
            self.wake_at(now + TICK_S)
        self.wake_at(self._expire_at)

    def _expire(self, now: float) -> None:
        """Drop the jobs whose time is over, and beyond `jobs_max` the oldest, fetched ones first."""
        uptime_s, retries = self._records.archived.uptime_s(now), self._retries()
        order = sorted([(not one.is_fetched, one.ended_s, job) for job, one in self._archived.items()])
        self._expire_at = math.inf
        for _, ended_s, job_id in [row for row in order if row[2] not in retries]:
            keep_s, why = self._archived[job_id].keep_s, ""
            if ended_s + keep_s <= uptime_s + TICK_S / 2:
                why = f"they were kept for {period_text(keep_s)}"
            elif len(self._archived) > self._config.jobs_max:
                why = f"a mesh keeps at most {self._config.jobs_max} jobs"
            if why:
                note = self._records.archived.note(why, now)
                self._records.forget(job_id, self._records.verdict(job_id), now, note)
            else:
                self._expire_at = min(self._expire_at, now + ended_s + keep_s - uptime_s)


def _results_of(job: Job) -> dict[tuple[int, int], bool]:
    """Return the task and output of each large result."""
    return {(ref.task, ref.output): True for ref in large_objects(job) if job.tasks[ref.task].is_kept}


def _is_of_step(job: Job, index: int, output: int) -> bool:
    """Return whether an output is a layer, records, or a value that is kept only because of those."""
    task = job.tasks[index]
    outputs = task.outputs or []
    return has_step_outputs(outputs) and (output >= len(outputs) - 2 or not task.spec.is_kept)
