"""Job records: the grow-only facts about jobs that this node holds, and their copies on other disks.

A job is known by facts alone: its parts, its intents (how many parts, whether cancelled or suspended)
and the completions of attempts. They merge by union; nothing here stores a status. Every node runs
this, leader or not. What a node *keeps* it has on its disk, and finds there again; other facts it merely
knows, as leaders do.

*Acceptance.* The node that takes a part writes it durably, has k - 1 others do the same, and only then
says so (`swarm.scheduler.records.write_path`). No leader is needed. The node does not wait for the disk
with the further parts of a job (`swarm.scheduler.records.write_behind`).

*Offering.* A node offers the ids it holds to every new leader and whenever it gets a part; the leader
pulls what it lacks (`swarm.scheduler.records.pulls`). So a job survives its submitter and its leader.

*Trimming.* What a checkpoint of a session replaces is dropped (`swarm.scheduler.replication.trimming`).

Invariants, which the tests audit:

R1 An acceptance is announced only when this node has the part (its `Persist` came before).
R2 A part once held never changes its bytes.
R3 A forgotten job has a tombstone and no facts.
R4 The budget counts what the records hold.
"""

from __future__ import annotations

from typing import Final

from swarm.core.effects import Effect, Erase, Message, Persist, Sync
from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, NO_NODE, NODE_ID_SIZE, JobId, NodeId, ObjectName
from swarm.core.timers import Timers
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.records.archived_jobs import TABLE_ARCHIVED, ArchivedJobs
from swarm.scheduler.records.borrowed_calls import BorrowedCall
from swarm.scheduler.records.budget import OBJECT_BYTES, Budget
from swarm.scheduler.records.fact_table import FactTable, chunk_of
from swarm.scheduler.records.history import NAMED, REPORTED, WANTED, History
from swarm.scheduler.records.job_facts import (
    NEWS_COMPLETION,
    NEWS_FORGET,
    NEWS_HOLDER,
    NEWS_INTENT,
    NEWS_PART,
    NEWS_SYNC,
    NEWS_TRIM,
    SUMMARY_KEY,
    TABLE_CHUNKS,
    TABLE_FACTS,
    TABLE_INTENTS,
    TABLE_OVERSIZED,
    TABLE_PARTS,
    TABLE_TOMBS,
    Holding,
    JobRecord,
    News,
    holding_untrusted,
    task_intents_untrusted,
)
from swarm.scheduler.records.job_log import TABLE_LOGS, log_rows, merge_logs
from swarm.scheduler.records.pending_writes import FETCH_BYTES_S, Keeping, Promise, fetch_time_s
from swarm.scheduler.records.pulls import Pulls
from swarm.scheduler.records.replica_eviction import GivingUp
from swarm.scheduler.records.tombstone_search import FOUND_MAX, SEARCH, SEARCHED, TombstoneSearch
from swarm.scheduler.records.tombstones import TABLE_TOMB_DATES, Tombstones
from swarm.scheduler.records.unwritten_results import WAIT_S
from swarm.scheduler.records.write_behind import UnsyncedPart, WriteBehind, has_large_payloads, is_plain
from swarm.scheduler.records.write_path import Acceptances, PartAccepted, PartRefused
from swarm.wire.batches import cut_rows
from swarm.wire.checkpoint import scope_untrusted
from swarm.wire.codec import Body, body_of, list_of, pack, unpack_untrusted
from swarm.wire.facts import Completion, Output, completion_untrusted
from swarm.wire.files import is_name_record
from swarm.wire.job_part import JobPart, job_part_untrusted
from swarm.wire.lent_calls import lent_bytes, lent_sizes, stub_of
from swarm.wire.messages import (
    FACTS,
    FAULT,
    INTENT_CANCEL,
    INTENT_CLOSE,
    INTENT_END,
    INTENT_SUSPEND,
    INTENT_TASKS,
    JOB_ENDED,
    JOB_FORGET,
    JOB_INTENT,
    JOB_LOG,
    JOB_TRIM,
    LENT_CALLS,
    MORE_FACTS,
    RECORD_CHECK,
    RECORD_CHECKED,
    RECORD_COMPARE,
    RECORD_GIVE,
    RECORD_HISTORY,
    RECORD_OFFER,
    RECORD_SPARE,
    RECORD_STORE,
    RECORD_STORED,
    RECORD_WANT,
    SPARING,
    TASK_INTENTS,
)

SUSPENSIONS_MAX: Final = 1_000_000
"""Nobody lets a job stand still and go on so often: what counts further comes from a faulty node."""
TASK_INTENTS_MAX: Final = 10_000
"""Of so many tasks of a job a record has intents; leaders take a tenth of that, so several can be merged."""

OFFERED_AT_ONCE_MAX: Final = 32
OFFER_PAUSE_S: Final = 1.0
"""An offer names all parts of a job. While there are no more than so many it follows each new one at once,
and then after a millisecond for each, up to this pause: a script may submit thousands, one by one."""

PUSHED_BYTES: Final = 512 * 1024
PUSHED_PAGES: Final = 8
"""A report brings the newest pages of completions along, so that what has just ended is not given out again:
so many of one job, and so many bytes in all."""

TIMER_OFFER: Final = 2
TIMER_LOG: Final = 3
TIMER_RESULTS: Final = 4
NO_REQUEST: Final = 0
"""Number of a RECORD_STORE whose sender does not wait for the answer: it hears of the copy by an offer."""


class JobRecords:
    """The job facts of one node, and what it offers of them to the leader.

    Args:
        config: how long tombstones stay.
        node_id: this node.

    Attributes:
        budget: the memory that the records take, and may take.
        keeping: parts that wait for their objects.
        archived: what tombstones say besides their verdicts.
        pulls, history: what this node, as the leader, still wants from others.
    """

    def __init__(self, config: SchedulerConfig, node_id: NodeId) -> None:
        self._config = config
        self._me: Final = node_id
        self._leader: NodeId = b""
        self._untold: dict[JobId, bool] = {}  # changed without a leader; who leads on does not ask for it
        self._records: Final[dict[JobId, JobRecord]] = {}
        self.budget: Final = Budget(config.memory_bytes)
        self.keeping = Keeping()
        self._timers = Timers()
        self._effects: Final[list[Effect]] = []
        self.archived: Final = ArchivedJobs(self._effects)
        self._tombstones: Final = Tombstones(config, self.archived, self._effects)
        self._tombs: Final = self._tombstones.verdicts
        self.tombstone_search: Final = TombstoneSearch(self._effects)
        self._news: Final[list[News]] = []
        self.pulls = Pulls(self._records, self._effects, self._news)
        self.history = History(config.slice_jobs, self._effects, self._news)
        self.counts: dict[str, int] = {
            "malformed": 0,
            "conflicting_parts": 0,
            "jobs_refused": 0,
            "late": 0,
        }
        self._fresh: dict[JobId, list[tuple[Completion, NodeId]]] = {}
        self._astray: dict[JobId, list[Completion]] = {}
        self.acceptances = Acceptances(config, node_id, self._effects)
        self._giving_up = GivingUp(config.replicas)
        self._behind: Final = WriteBehind()
        self._offers_due: dict[JobId, bool] | None = None  # while the parts of one sync are confirmed

    # Inputs

    def start(self, now: float) -> None:
        """Let what was restored age from now on."""
        self._giving_up.start(now)
        self._tombstones.start(now)

    def on_leader(self, leader: NodeId, now: float = 0.0) -> None:
        """Take the leader, b"" for none; this node itself when it leads: then all jobs are news."""
        self._leader = leader
        self.pulls = Pulls(self._records, self._effects, self._news)
        self.history = History(self._config.slice_jobs, self._effects, self._news)
        self._fresh = {}
        self._pass_on_astray()
        if leader == self._me:
            # The scheduler reads these from the records: a failure that was heard twice would count twice.
            self._news[:] = [item for item in self._news if item.kind != NEWS_COMPLETION]
            for record in self._records.values():
                self._count_part_bytes(record, -record.calls.memory_bytes())
                record.calls.held.clear()
            older = self._older_ended()
            self.history.add(leader, list(older), now)
            self._report(leader, [job for job in self._records if job not in older])
        elif leader:
            for job in [job for job in self._untold if job in self._records]:
                self._offer(job)
            self._untold = {}

    def offer(self, leader: NodeId) -> None:
        """Offer all jobs held here to a leader that asked; it asks for the older of the ended ones later."""
        if leader == self._me:
            return
        older = self._older_ended()
        if older:
            self._effects.append(Message(leader, RECORD_HISTORY, [NAMED, list(older)]))
        self._report(leader, [job for job in self._records if job not in older])

    def _older_ended(self) -> dict[JobId, bool]:
        ended = [job for job, record in self._records.items() if record.ended]
        return dict.fromkeys(ended[: -self._config.slice_jobs], True)

    def _on_history(self, sender: NodeId, what: int, jobs: list[JobId], now: float) -> None:
        if what == WANTED:
            self._report(sender, [job for job in dict.fromkeys(jobs) if job in self._records])
            self._effects.append(Message(sender, RECORD_HISTORY, [REPORTED, jobs]))
        elif what == REPORTED:
            self.history.on_reported(sender, jobs, now)
        elif what == NAMED and self._leader == self._me:
            self.history.add(sender, jobs, now)
        elif what == SEARCH and jobs:
            found = [self.tombstone(job) for job in self.forgotten(jobs[0], jobs[-1])[:FOUND_MAX]]
            if found:
                self._effects.append(Message(sender, JOB_FORGET, [found]))
            self._effects.append(Message(sender, RECORD_HISTORY, [SEARCHED, jobs]))
        elif what == SEARCHED and jobs:
            self.tombstone_search.on_searched(sender, jobs[0], jobs[-1])

    def is_awaited(self, job: JobId) -> bool:
        """Return whether more of a job's record is about to reach this leader."""
        return job in self.history.holders or self.pulls.is_awaited(job)

    def is_end_awaited(self, job: JobId) -> bool:
        """Return whether a job has ended by its record, of which more is about to reach this leader."""
        record = self._records.get(job)
        return record is not None and record.ended != 0 and self.is_awaited(job)

    def forget_reports(self, node: NodeId, now: float) -> None:
        """Await nothing more from a node that is gone or will report anew."""
        self.pulls.forget_node(node, now)
        if node != self._me:
            self.history.on_reported(node, list(self.history.holders), now)

    def _report(self, leader: NodeId, jobs: list[JobId]) -> None:
        if leader == self._me:
            for job in sorted(jobs):
                self._news.append(News(NEWS_INTENT, job))
                self._hear_own(job)
            return
        rows: list[object] = [self._offer_row(job) for job in sorted(jobs)]
        if rows:
            self._effects.append(Message(leader, RECORD_OFFER, [rows]))
        room = PUSHED_BYTES
        for _, job in sorted([(self._records[job].ended, job) for job in jobs]):
            room -= self._report_facts(leader, job, room)
            if self._records[job].summary:
                self.spread_intent(job, INTENT_END, self._records[job].ended, [leader])
            self.send_task_intents([leader], job)
            self.send_log(leader, job)

    def _report_facts(self, leader: NodeId, job: JobId, room: int) -> int:
        """Send the newest pages of a job that fit into `room` bytes, and all digests; return the bytes."""
        record, size = self._records[job], 0
        facts, pages = record.facts, record.facts.pages()
        for page in pages[-PUSHED_PAGES:]:
            if size + facts.size_of(page) <= room:
                size += self.send_page(leader, job, page)
        if pages:
            digests = {page: facts.digest_of(page) for page in pages}
            self._effects.append(Message(leader, FACTS, [job, [], digests, len(facts) * record.is_kept]))
        return size

    def accept(
        self,
        token: int,
        job: JobId,
        number: int,
        parts_total: int,
        blob: bytes,
        part: JobPart,
        now: float,
        may_run_first: bool = False,
    ) -> None:
        """Take a part from a client, keep it, and have others keep it.

        Args:
            token: comes back in the effect `PartAccepted` or `PartRefused`.
            job: the job.
            number: the part's number, from 0.
            parts_total: number of parts when known, else 0.
            blob: the bytes of the part.
            part: the same, decoded and checked.
            now: monotonic seconds.
            may_run_first: whether its tasks may run before it is on the disk.
        """
        if job in self.archived.jobs:  # the same work again: its client is told the results
            self._effects.append(PartAccepted(token, job, number, [self._me]))
            return
        first = self._records[job].first_version(number, blob, part) if job in self._records else None
        if first is not None:
            blob, part = first.blob, first
        refusal = self._why_refused(job, number, blob)
        if not refusal and (refusal := self._why_too_large(job, number, blob, part)):
            self.counts["jobs_refused"] += 1
            if job in self._records:  # it would wait for this part for ever
                self.intend(job, INTENT_CANCEL, 0, now)
        if refusal:
            self._effects.append(PartRefused(token, refusal))
            return
        if may_run_first and self._write_behind(
            UnsyncedPart(NO_NODE, token, job, number, blob, part), parts_total
        ):
            return
        self._keep(job, number, parts_total, blob, part, True)
        self._note_submission(job, now)
        parts_total = self._records[job].parts_total
        fetch_s = fetch_time_s([output for _, _, output in part.stored_objects()])
        is_large = has_large_payloads(blob, part)
        fetch_s += (len(blob) + lent_bytes(part)) / FETCH_BYTES_S if is_large else 0.0
        record = self._records[job]
        # The leader gets every part and result in any case, and its answers pace the calls that are lent.
        if (is_large and number == 0) or lent_bytes(part):
            record.first_keeper = self._leader
        asked = self.acceptances.begin(
            token, job, number, parts_total, blob, fetch_s, now, record.first_keeper
        )
        if is_large:
            record.passed_by[number] = asked
        self._tell_leader(job, number, asked, now)

    def _note_submission(self, job: JobId, now: float) -> None:
        record = self._records[job]
        record.note_submission(now)
        self._giving_up.pledge(job, now)
        if not record.ended and record.unwritten.open():
            self._timers.set(TIMER_RESULTS, job, now + WAIT_S)

    def _write_results(self, job: JobId) -> None:
        """Write the results that were held back, or their stubs if the job has ended."""
        self._timers.cancel(TIMER_RESULTS, job)
        record = self._records.get(job)
        if record is not None:
            for key, value in record.unwritten.take_rows(record.ended != 0):
                if record.is_kept:
                    self._effects.append(Persist(TABLE_CHUNKS, job + key, value, False))

    def _why_refused(self, job: JobId, number: int, blob: bytes) -> str:
        if job in self._tombs:
            why = self.archived.why_gone(job)
            return f"this job has ended ({self._tombs[job]}) and {why}; submit it under a new id"
        held = self._records.get(job)
        if held is None and len(self._records) >= self._config.jobs_max and not is_name_record(job):
            self.counts["jobs_refused"] += 1
            return f"this node holds {len(self._records)} jobs, the most it may; wait for some to expire"
        if held is not None and not held.needs_part(number):
            return f"part {number} of this job was submitted before, and a checkpoint has replaced it"
        if held is not None and number in held.parts and held.parts[number] != blob:
            self.counts["conflicting_parts"] += 1
            return f"part {number} of this job was submitted before with other content"
        return ""

    def _why_too_large(self, job: JobId, number: int, blob: bytes, part: JobPart) -> str:
        held = self._records.get(job)
        is_known = held is not None and (number in held.parts or number in held.written)
        if is_known or is_name_record(job) or part.checkpoint is not None:  # which frees memory
            return ""
        return self.budget.why_refused(held, len(blob))

    def _has_room(self, job: JobId) -> bool:
        held = self._records.get(job)
        if held is not None and self.budget.is_beyond_limit(held) and not is_name_record(job):
            held.is_oversized = True
            self._news.append(News(NEWS_INTENT, job))
        return held is None or not held.is_oversized

    def preview(self, job: JobId, number: int, blob: bytes, part: JobPart) -> None:
        """Let the leader know a part before :meth:`accept` keeps it; what that would refuse is left out."""
        held = self._records.get(job)
        if held is None or number in held.parts or not held.needs_part(number):
            return
        if self._why_too_large(job, number, blob, part):
            return
        self._keep(job, number, 0, blob, part, False)
        if self._leader and self._leader != self._me:
            self._effects.append(Message(self._leader, RECORD_GIVE, [job, number, 0, blob]))

    def on_synced(self, sync: int, now: float) -> None:
        """Take that a `Sync` has ended: go on with the parts that waited for it."""
        due: dict[JobId, bool] = {}
        self._offers_due = due
        for one in self._behind.on_synced(sync):
            if one.asker == NO_NODE:
                self.accept(one.request, one.job, one.number, 0, one.blob, one.part, now)
            else:
                self._store(one, 0, [one.asker], False, now)
        self._offers_due = None
        for job in due:
            self._offer_part(job, now)

    def intend(self, job: JobId, what: int, value: int, now: float) -> None:
        """Record that a job is closed after `value` parts, cancelled or suspended, and pass it on."""
        if not self._merge_intent(job, what, value, True):
            return
        if not self._leader:
            self._untold[job] = True
        elif self._leader != self._me:
            self._effects.append(Message(self._leader, JOB_INTENT, [job, what, value]))

    def spread_intent(self, job: JobId, what: int, value: int, holders: list[NodeId]) -> None:
        """Send an intent to the other holders of a job's record (the leader's duty)."""
        summary = self._records[job].summary if what == INTENT_END else {}
        fields: list[object] = [job, what, value, summary] if summary else [job, what, value]
        self._effects.extend([Message(node, JOB_INTENT, fields) for node in holders if node != self._me])

    def add_summary(self, job: JobId, summary: dict[str, object]) -> None:
        """Keep the summary of an ended job; it travels with the end. What only its client knows follows."""
        record = self._records.get(job)
        if record is None or not summary:
            return
        if not record.summary or any(
            [key in summary and key not in record.summary for key in (FAULT, "items")]
        ):
            record.summary = {**summary, **record.summary}
            self._effects.append(Persist(TABLE_INTENTS, job + SUMMARY_KEY, pack(record.summary), False))

    def add_completion(self, job: JobId, completion: Completion, is_first_hand: bool = False) -> bool:
        """Keep a completion as a fact, on disk when this node keeps the record; return whether it is new.

        `is_first_hand`: the node that it names has just reported it, and so has it already.
        """
        is_new = self._merge_fact(job, completion)
        if is_new and self._leader == self._me:
            self._fresh.setdefault(job, []).append(
                (completion, completion.node if is_first_hand else NO_NODE)
            )
        return is_new

    def has_fresh(self) -> bool:
        """Return whether :meth:`take_fresh` would return any."""
        return len(self._fresh) > 0

    def take_fresh(self) -> dict[JobId, list[tuple[Completion, NodeId]]]:
        """Return and clear the completions that this leader has learnt, each with a node that has it."""
        fresh = self._fresh
        self._fresh = {}
        return fresh

    def send_copy(self, node: NodeId, job: JobId, number: int, sources: list[NodeId]) -> int:
        """Have another node, or this one, keep a part that is known here; it offers the job when it does.

        Args:
            node: who is to keep it.
            job, number: the part.
            sources: nodes that may have the objects to which it refers.

        Returns:
            The bytes that were sent.
        """
        record = self._records[job]
        blob = record.parts[number]
        fields: list[object] = [NO_REQUEST, job, number, record.parts_total, blob, sources]
        self._effects.append(Message(node, RECORD_STORE, fields))
        return len(blob)

    def send_spare(self, node: NodeId, job: JobId, keepers: list[NodeId]) -> None:
        """Tell a node that its copy of a record is spare, and who else keeps it."""
        self._effects.append(Message(node, RECORD_SPARE, [job, keepers]))

    def receive_message(self, sender: NodeId, kind: int, body: list[object], now: float) -> None:
        """Take a message about job records; a malformed one is counted and dropped."""
        try:
            self._receive(sender, kind, Body(body), now)
        except DecodeError:
            self.counts["malformed"] += 1
        if kind in (RECORD_OFFER, RECORD_GIVE, FACTS):
            self.pulls.ask(now)

    def on_object_fetched(self, name: ObjectName, now: float) -> Output | None:
        """Take that an object is in the own store now; return it when a part kept here refers to it."""
        output = self.keeping.wanted(name)
        for promise in self.keeping.on_fetched(name):
            self._confirm(promise, self._keep_whole(promise.job, promise.number), now)
        return output

    def on_object_missing(self, name: ObjectName, now: float) -> None:
        """Take that an object which a part refers to could not be had: the part is not confirmed."""
        for promise in self.keeping.on_missing(name):
            self._confirm(promise, False, now)

    # Time

    def handle_deadline(self, now: float) -> None:
        """Replace keepers that are silent; offer what waits for it; forget tombstones that are old enough."""
        self.acceptances.handle_deadline(now)
        if self.pulls.due_at <= now:
            self.pulls.ask(now)
        if self.history.due_at <= now:
            self.history.ask(now)
        if self.archived.save_at <= now:
            self.archived.save(now)
        if self._tombstones.due_at <= now:
            self._tombstones.expire(now)
        while True:
            due = self._timers.pop_due(now)
            if due is None:
                return
            if due[0] == TIMER_OFFER:
                if due[1] in self._records:
                    self._offer(due[1])
            elif due[0] == TIMER_LOG:
                self._save_log(due[1])
            elif due[0] == TIMER_RESULTS:
                self._write_results(due[1])

    def next_deadline(self) -> float:
        """Return when `handle_deadline` is wanted next."""
        first = min(self.acceptances.next_deadline(), self._timers.next_deadline())
        # Compiled, `min` of two floats is a comparison, and that of more is a call.
        second = min(self.archived.save_at, self.pulls.due_at)
        third = min(self.history.due_at, self._tombstones.due_at)
        first = min(first, second)
        return min(first, third)

    # Outputs

    def has_effects(self) -> bool:
        """Return whether `take_effects` would return any."""
        return len(self._effects) > 0

    def has_news(self) -> bool:
        """Return whether there is news for the scheduler."""
        return len(self._news) > 0

    def take_effects(self) -> list[Effect]:
        """Return and clear the effects, oldest first."""
        effects = self._effects.copy()
        self._effects.clear()
        sync = self._behind.take_sync()
        if sync:
            effects.append(Sync(sync))
        return effects

    def take_news(self) -> list[News]:
        """Return and clear what became known, oldest first."""
        news = self._news.copy()
        self._news.clear()
        return news

    def _tell_leader(self, job: JobId, number: int, asked: list[NodeId], now: float) -> None:
        leader = self._leader
        if leader and leader != self._me and leader not in asked:
            record = self._records[job]
            fields: list[object] = [job, number, record.parts_total, record.parts[number]]
            self._effects.append(Message(leader, RECORD_GIVE, fields))
        self._offer_part(job, now)

    def _receive(self, sender: NodeId, kind: int, body: Body, now: float) -> None:
        if kind == RECORD_STORE:
            self._on_store(sender, body, now)
        elif kind == RECORD_STORED:
            self._on_stored(sender, body, now)
        elif kind == RECORD_OFFER:
            self._on_offer(sender, body)
        elif kind == RECORD_WANT:
            self._on_want(sender, body)
        elif kind == RECORD_GIVE:
            job, number, parts_total = body.take_key()
            blob = body.take_bytes()
            self.pulls.on_answer(job, number, len(blob), now)
            self._on_give(job, number, parts_total, blob)
        elif kind == FACTS:
            self._on_facts(sender, body.take_id(JOB_ID_SIZE), body, now)
        elif kind == JOB_INTENT:
            job, what = body.take_id(JOB_ID_SIZE), body.take_int()
            self._on_intent(sender, job, what, body.take_index())
            self.add_summary(job, body.take_map() if body.has_more() else {})
        elif kind == JOB_FORGET:
            self._on_forget(sender, body.take_list(), now)
        elif kind == JOB_ENDED:
            self._on_ended(sender, body)
        elif kind in SPARING:
            self._on_spare(sender, kind, body.take_id(JOB_ID_SIZE), body, now)
        elif kind in MORE_FACTS:
            self._on_more_facts(sender, kind, body, now)

    def _on_facts(self, sender: NodeId, job: JobId, body: Body, now: float) -> None:
        for row in body.take_list():
            completion = completion_untrusted(list_of(row))
            if self.add_completion(job, completion):
                self._news.append(News(NEWS_COMPLETION, job, completion=completion))
                if self._leader not in (sender, self._me) and self._records[job].is_kept:
                    self._astray.setdefault(job, []).append(completion)
        self._pass_on_astray()
        more = body.take_any() if body.has_more() else None
        if isinstance(more, int):
            self.pulls.on_answer(job, ~more, self.facts_of(job).size_of(more), now)
        elif isinstance(more, dict) and self._leader == self._me and job not in self._tombs:
            self._open(job)
            digests = {Body([page]).take_index(): Body([one]).take_int() for page, one in more.items()}
            self.pulls.want_pages(sender, job, digests, body.take_int())

    def _pass_on_astray(self) -> None:
        """Tell the leader what an earlier one sent here, or what was meant for this node when it led."""
        if not self._leader:
            return
        astray, self._astray = self._astray, {}
        for job, completions in astray.items():
            if job in self._records and self._leader != self._me:
                self.send_facts(self._leader, job, completions)

    def _on_intent(self, sender: NodeId, job: JobId, what: int, value: int) -> None:
        is_new = self._merge_intent(job, what, value, True)
        record = self._records.get(job)
        if what == INTENT_END and sender == self._leader and record is not None and record.is_kept:
            # Behind a sync of all that came before: the leader waits for it before it tells of the end.
            if not is_new:
                self._effects.append(Persist(TABLE_INTENTS, job, pack(record.intents()), True))
            self._offer(job)

    def _on_forget(self, sender: NodeId, rows: list[object], now: float) -> None:
        for row in rows:
            entry = body_of(row)
            job = entry.take_id(JOB_ID_SIZE)
            verdict, more = entry.take_text(), entry.take_any() if entry.has_more() else None
            if isinstance(more, list) and self.archived.is_gone(job):
                self._effects.append(Message(sender, JOB_FORGET, [[self.tombstone(job)]]))
            self.forget(job, verdict, now, more)

    def _on_ended(self, sender: NodeId, body: Body) -> None:
        """Forget jobs that others keep, if the present leader says so: it counts on what it was told."""
        for job in body.take_ids(JOB_ID_SIZE):
            record = self._records.get(job)
            if record is not None and not record.is_kept and sender == self._leader != self._me:
                self.budget.count(self._records.pop(job), -1)
                if record.has_intents():
                    self._effects.append(Erase(TABLE_INTENTS, job))
        for entry in body.take_bodies() if body.has_more() else []:
            self.note_saved(entry.take_id(JOB_ID_SIZE), entry.take_text())

    def _on_spare(self, sender: NodeId, kind: int, job: JobId, body: Body, now: float) -> None:
        record = self._records.get(job)
        if kind == RECORD_CHECK:
            ok = self._giving_up.answer(job, record, body.take_bytes(), now) and not self._waits(job)
            self._effects.append(Message(sender, RECORD_CHECKED, [job, ok]))
        elif kind == RECORD_CHECKED:
            if self._giving_up.on_answer(job, record, sender, body.take_bool(), now):
                self._give_up(job)
        elif sender == self._leader and record is not None and record.is_kept:
            keepers = [node for node in body.take_ids(NODE_ID_SIZE) if node != self._me]
            digest = self._giving_up.begin(job, record, keepers, now)
            if digest:
                self._effects.extend([Message(node, RECORD_CHECK, [job, digest]) for node in keepers])

    def _waits(self, job: JobId) -> bool:
        """Return whether a part that is on this disk lacks objects."""
        return len(self._confirmed_parts(job)) < len(self._records[job].kept)

    def _give_up(self, job: JobId) -> None:
        """Take the copy of a record off the disk; it stays known, so that each leader hears of that."""
        record = self._records[job]
        record.is_kept = False
        record.kept = {}
        record.written = {}
        self._effects.extend([Erase(table, job) for table in (TABLE_PARTS, TABLE_INTENTS, TABLE_CHUNKS)])
        self._erase_log(job, record)
        if self._leader == self._me:
            self._hear_holder(job, self._me, None)
        else:
            self._offer(job)

    def _on_store(self, sender: NodeId, body: Body, now: float) -> None:
        request, job = body.take_int(), body.take_id(JOB_ID_SIZE)
        number, parts_total, blob = body.take_index(), body.take_index(), body.take_bytes()
        part = job_part_untrusted(blob)
        sources = body.take_ids(NODE_ID_SIZE) if body.has_more() else [sender]
        asked = UnsyncedPart(sender, request, job, number, blob, part)
        self._store(asked, parts_total, sources, request != NO_REQUEST, now)
        if request != NO_REQUEST and self._leader == self._me:
            self.pulls.note_unasked(job, number, len(blob), now)
        if job in self._records and has_large_payloads(blob, part):
            self._records[job].passed_by[number] = [sender]

    def _store(
        self, asked: UnsyncedPart, parts_total: int, sources: list[NodeId], may_wait: bool, now: float
    ) -> None:
        sender, request, job, number = asked.asker, asked.request, asked.job, asked.number
        blob, part = asked.blob, asked.part
        held = self._records.get(job)
        is_conflict = held is not None and number in held.parts and held.parts[number] != blob
        if job in self._tombs or is_conflict:
            self.counts["conflicting_parts"] += 1
            self._effects.append(Message(sender, RECORD_STORED, [request, job, number, False]))
            return
        if held is not None and not (held.needs_part(number) and self._has_room(job)):
            self._effects.append(Message(sender, RECORD_STORED, [request, job, number, False]))
            return
        if may_wait and self._write_behind(asked, parts_total):
            return
        promise = Promise(sender, request, job, number)
        fetches = self.keeping.begin(promise, part, sources, None if held is None else held.scope)
        # Without its objects a part is no copy: neither after a restart, nor when they cannot be had.
        self._keep(job, number, parts_total, blob, part, not promise.missing)
        if request:  # somebody is about to be told that this node keeps it
            self._note_submission(job, now)
        self._effects.extend(fetches)
        if not promise.missing:
            self._confirm(promise, True, now)

    def _confirm(self, promise: Promise, ok: bool, now: float) -> None:
        job = promise.job
        for sender, request in promise.askers:
            self._effects.append(Message(sender, RECORD_STORED, [request, job, promise.number, ok]))
        # Also where a fetch has failed: a client may have brought the part here meanwhile, with its objects.
        if job in self._records and (ok or promise.number in self._records[job].kept):
            self._offer_part(job, now)

    def _on_stored(self, sender: NodeId, body: Body, now: float) -> None:
        request, job, number = body.take_int(), body.take_id(JOB_ID_SIZE), body.take_int()
        if request == NO_REQUEST:
            return
        if not self.acceptances.on_answer(request, job, number, sender, body.take_bool(), now):
            self.counts["late"] += 1

    def _on_offer(self, sender: NodeId, body: Body) -> None:
        for entry in body.take_bodies():
            job = entry.take_id(JOB_ID_SIZE)
            numbers = entry.take_indexes()
            parts_total, is_cancelled = entry.take_index(), entry.take_bool()
            if job in self._tombs:
                self._effects.append(Message(sender, JOB_FORGET, [[self.tombstone(job)]]))
                continue
            if parts_total:
                self._merge_intent(job, INTENT_CLOSE, parts_total, False)
            if is_cancelled:
                self._merge_intent(job, INTENT_CANCEL, 0, False)
            ended = entry.take_index()
            if ended:
                self._merge_intent(job, INTENT_END, ended, False)
            holding, suspensions = holding_untrusted(numbers, ended, entry)
            if suspensions:
                self._merge_intent(job, INTENT_SUSPEND, suspensions, False)
            if not numbers:
                continue  # The sender has no part: it asks whether the job has ended.
            held = self._open(job)
            missing = [one for one in numbers if one not in held.parts and held.needs_part(one)]
            if missing and not held.is_oversized:
                self.pulls.want_parts(sender, job, missing)
            self._hear_holder(job, sender, holding)

    def _on_give(self, job: JobId, number: int, parts_total: int, blob: bytes) -> None:
        held = self._records.get(job)
        if job in self._tombs:
            return
        if held is not None and (
            number in held.parts or not (held.needs_part(number) and self._has_room(job))
        ):
            self._merge_intent(job, INTENT_CLOSE, parts_total, False)
            return
        part = job_part_untrusted(blob)
        self._keep(job, number, parts_total, blob, part, False)

    # Views

    def record(self, job: JobId) -> JobRecord | None:
        """Return the record of a job, None when there is none here."""
        return self._records.get(job)

    def facts_of(self, job: JobId) -> FactTable:
        """Return the completions known of a job."""
        record = self._records.get(job)
        return FactTable() if record is None else record.facts

    def jobs(self) -> list[JobId]:
        """Return the jobs known here, sorted."""
        return sorted(self._records)

    def verdict(self, job: JobId) -> str:
        """Return how a forgotten job ended, "" when it is not one."""
        return self._tombs.get(job, "")

    def tombstone(self, job: JobId) -> list[object]:
        """Return the row of a forgotten job in JOB_FORGET."""
        more = self.archived.field(job)
        return [job, self.verdict(job)] if more is None else [job, self.verdict(job), more]

    def forgotten(self, first: JobId, last: JobId) -> list[JobId]:
        """Return the forgotten jobs with ids from `first` to `last`."""
        return [job for job in self._tombs if first <= job <= last]

    def note_ends(self, news: list[News], now: float) -> None:
        """Note when this node hears of the ends of jobs: it may lead later, and is asked then."""
        for item in news:
            record = self._records.get(item.job)
            if record is not None and record.ended and record.ended_at < 0:
                record.ended_at = now

    # Restart

    def restore(self, rows: list[tuple[str, bytes, bytes]]) -> None:
        """Take the rows that an earlier run persisted; unreadable ones are counted and left out."""
        single = [row for row in rows if row[0] == TABLE_FACTS]
        for table, key, value in [row for row in rows if row[0] != TABLE_FACTS] + single:
            job = key[:JOB_ID_SIZE]
            try:
                if table == TABLE_FACTS and len(job) == JOB_ID_SIZE:
                    self._merge_fact(job, completion_untrusted(list_of(unpack_untrusted(value))))
                else:
                    self._restore_counted(job, table, key, value)
            except DecodeError:
                self.counts["malformed"] += 1
        for job, record in self._records.items():
            if not record.is_kept and len(record.facts):  # a power cut came between the erasures of a copy
                self._effects.append(Erase(TABLE_CHUNKS, job))
        if single:
            self._effects.append(Erase(TABLE_FACTS, b""))

    def _restore_counted(self, job: JobId, table: str, key: bytes, value: bytes) -> None:
        self.budget.count(self._records.get(job), -1)
        try:
            self._restore_row(job, table, key, value)
        finally:
            self.budget.count(self._records.get(job), 1)
        self._bound_logs()

    def _restore_row(self, job: JobId, table: str, key: bytes, value: bytes) -> None:
        if table == TABLE_ARCHIVED:
            self.archived.restore(key, value)
        if len(job) != JOB_ID_SIZE:
            return
        if table == TABLE_TOMBS:
            self._tombstones.restore(table, job, value)
            self._records.pop(job, None)
        elif table == TABLE_TOMB_DATES:
            self._tombstones.restore(table, job, value)
        elif table == TABLE_OVERSIZED and job not in self._tombs:
            self._open(job).is_oversized = True
        elif table in (TABLE_PARTS, TABLE_INTENTS, TABLE_CHUNKS) and job not in self._tombs:
            record = self._records.get(job) or JobRecord()
            record.restore(table, key[JOB_ID_SIZE:], value)
            self._records[job] = record
        elif table == TABLE_LOGS and job not in self._tombs:
            self._open(job).log.restore(key[JOB_ID_SIZE:], value, self._config.output_bytes_max)

    # Logs

    def with_log(self, job: JobId, rows: list[object]) -> list[object]:
        """Return the log in the record of a job, merged with newer rows."""
        record = self._records.get(job)
        older = [] if record is None else log_rows(record.log.packed())
        return merge_logs(older, rows, self._config.output_bytes_max)

    def add_log(self, job: JobId, rows: list[object], now: float, may_be_stale: bool = False) -> int:
        """Merge rows into the log of a job, and save them in time; see :meth:`JobLog.add`."""
        record = self._records.get(job)
        if record is None:
            return 0
        before = record.log.memory_bytes()
        count = record.log.add(rows, self._config.output_bytes_max, may_be_stale)
        self.budget.log_bytes += record.log.memory_bytes() - before
        self._bound_logs()
        if count and record.is_kept:
            if record.ended:
                self._effects.extend(record.log.save(job, True))
            elif not self._timers.is_set(TIMER_LOG, job):
                self._timers.set(TIMER_LOG, job, record.log.plan_save(now))
        return count

    def _bound_logs(self) -> None:
        """Shorten the longest logs while all together take too much memory."""
        while self.budget.log_bytes > self.budget.log_bytes_max():
            logs = [record.log for record in self._records.values()]
            longest = max([log.memory_bytes() for log in logs])
            for log in [log for log in logs if 4 * log.memory_bytes() > 3 * longest]:
                self.budget.log_bytes -= log.memory_bytes()
                log.halve()
                self.budget.log_bytes += log.memory_bytes()

    def save(self, now: float) -> None:
        """Save all logs, results and the age of tombstones now, because the node stops."""
        if self._tombs:
            self.archived.save(now)
        for job in self._records:
            self._save_log(job)
            self._write_results(job)

    def _save_log(self, job: JobId) -> None:
        record = self._records.get(job)
        if record is not None and record.is_kept:
            self._effects.extend(record.log.save(job))

    def send_log(self, node: NodeId, job: JobId, count: int = 0) -> int:
        """Send the last `count` rows of a log, or all, to the leader or a keeper; return the bytes."""
        record = self._records.get(job)
        if record is None or record.log.is_empty() or node == self._me:
            return 0
        is_tail = 0 < count < record.log.row_count()
        packed = record.log.packed_tail(count + 1) if is_tail else record.log.packed()
        self._effects.append(Message(node, JOB_LOG, [job, packed, True] if is_tail else [job, packed]))
        return len(packed)

    def _on_log(self, sender: NodeId, job: JobId, body: Body, now: float) -> None:
        packed, record = body.take_bytes(), self._records.get(job)
        is_tail = body.has_more() and body.take_bool()
        if not packed:
            self.send_log(sender, job)
        elif record is not None and (is_tail or packed != record.log.packed()):
            rows = list_of(unpack_untrusted(packed))
            has_gap = is_tail and len(rows) > 0 and not record.log.has(rows[0])
            self.add_log(job, rows, now, not is_tail and sender != self._leader)
            if has_gap:
                self._effects.append(Message(sender, JOB_LOG, [job, b""]))

    def _erase_log(self, job: JobId, record: JobRecord | None) -> None:
        if record is not None:
            self._effects.extend(record.log.erase(job))

    # Merging

    def forget(self, job: JobId, verdict: str, now: float, more: object = None) -> None:
        """Replace everything known of a job by a tombstone, for `tombstone_ttl_s`; the oldest one may go.

        `more` is what :meth:`ArchivedJobs.merge` takes; the news then has number 1 if that was new.
        """
        is_more = self.archived.merge(job, more, now)
        if job in self._tombs and not is_more:
            return
        self.budget.count(self._records.get(job), -1)
        self._erase_log(job, self._records.pop(job, None))
        self.keeping.forget_job(job)
        self.pulls.forget_job(job)
        self._tombstones.add(job, verdict, now)
        for table in (TABLE_PARTS, TABLE_INTENTS, TABLE_CHUNKS):
            self._effects.append(Erase(table, job))
        self._news.append(News(NEWS_FORGET, job, 1 if is_more else 0))

    def note_saved(self, job: JobId, verdict: str) -> None:
        """Take that a client has the results of an ended job that is not archived."""
        if job not in self._tombs:
            self.archived.saved[job] = verdict

    def evict(self, job: JobId, node_name: str, now: float) -> None:
        """Drop a fetched job from all nodes, because the store of this one is full."""
        if job in self.archived.jobs or job in self.archived.saved:
            verdict = self.archived.saved.get(job) or self.verdict(job)
            why = f"they had been fetched, and the store of {node_name} was full"
            self.forget(job, verdict, now, self.archived.note(why, now))
            if self._leader not in (b"", self._me):
                self._effects.append(Message(self._leader, JOB_FORGET, [[self.tombstone(job)]]))

    def _open(self, job: JobId) -> JobRecord:
        record = self._records.get(job)
        if record is None:
            record = JobRecord()
            self._records[job] = record
        return record

    def _keep(
        self, job: JobId, number: int, parts_total: int, blob: bytes, part: JobPart | None, durable: bool
    ) -> None:
        record = self._open(job)
        if durable and not record.is_kept:
            record.is_kept = True
            self._save_log(job)
            if record.has_intents():  # they left the disk if a copy was given up here before
                self._effects.append(Persist(TABLE_INTENTS, job, pack(record.intents()), False))
            for key, value in record.facts.rows():
                self._effects.append(Persist(TABLE_CHUNKS, job + key, value, False))
        # Before the part: the sync of the part's row is that of all rows before it.
        if parts_total:
            self._merge_intent(job, INTENT_CLOSE, parts_total, False)
        if part is not None and part.checkpoint is not None:
            record.note_checkpoint(number, part.checkpoint.scope)
        if number not in record.parts:
            record.parts[number] = blob
            size = len(blob) + (0 if part is None else OBJECT_BYTES * part.upload_count())
            self._count_part_bytes(record, size)
            if part is not None:
                record.calls.sizes.update(lent_sizes(part))
                if number == 0:
                    record.unwritten.read_meta(part.meta)
            self._news.append(News(NEWS_PART, job, number, part))
        if durable:
            record.kept[number] = True
            if not self._behind.is_synced(record.written.pop(number, 0)):
                self._effects.append(Persist(TABLE_PARTS, job + number.to_bytes(4, "big"), blob, True))

    def _count_part_bytes(self, record: JobRecord, size: int) -> None:
        record.part_bytes += size
        self.budget.part_bytes += size

    def _on_lent(self, entry: NodeId, job: JobId, rows: list[object], now: float) -> None:
        """Hold lent calls. What is dropped here or on the way, the leader asks its client for."""
        calls, record = [BorrowedCall(row, entry) for row in rows], self._records.get(job)
        if entry == self._me and self._leader not in (b"", self._me):
            self._effects.append(Message(self._leader, LENT_CALLS, [job, rows]))
        if record is None or not self._has_room(job):
            return
        record.calls.entry = entry
        before = record.part_bytes
        for call in calls:
            is_trimmed = record.trimmed is not None and not record.trimmed.may_run(call.task)
            if is_trimmed or call.task in record.calls.held:
                continue
            record.calls.add(call, record.facts.of_task(call.task))
            self._count_part_bytes(record, call.size())
            if call.result is not None and self._leader == self._me:
                self.add_completion(job, stub_of(call.result))
                self._news.append(News(NEWS_COMPLETION, job, completion=call.result))
        if entry != self._me:
            self.pulls.note_unasked(job, max(record.parts, default=0), record.part_bytes - before, now)

    def _write_behind(self, asked: UnsyncedPart, parts_total: int) -> bool:
        """Begin to write a further part of a job that is kept here; return False for any other part."""
        job, number = asked.job, asked.number
        record = self._records.get(job)
        if record is None or not record.is_kept or number in record.kept:
            return False
        if not is_plain(number, parts_total, asked.part):
            return False
        # A client's large payloads become known when they are copied, so that orders can refer to the copies.
        if asked.asker != NO_NODE or not has_large_payloads(asked.blob, asked.part):
            self._keep(job, number, 0, asked.blob, asked.part, False)
        record.written[number] = self._behind.add(asked)
        self._effects.append(Persist(TABLE_PARTS, job + number.to_bytes(4, "big"), asked.blob, False))
        return True

    def _keep_whole(self, job: JobId, number: int) -> bool:
        """Keep a part whose objects have come; its sync is that of what the driver notes of them.

        Returns:
            Whether the part is still known here.
        """
        record = self._records.get(job)
        if record is None or number not in record.parts:
            return False
        self._keep(job, number, 0, record.parts[number], None, True)
        return True

    def _merge_intent(self, job: JobId, what: int, value: int, durable: bool) -> bool:
        if job in self._tombs:
            return False
        record = self._open(job)
        if what == INTENT_CLOSE and record.parts_total < value:
            record.parts_total = value
        elif what == INTENT_CANCEL and not record.is_cancelled:
            record.is_cancelled = True
        elif what == INTENT_END and value and (record.ended == 0 or value < record.ended):
            # Where two sides of a cut disagree, a success counts before a failure and that before a cancel.
            record.ended = value
            self._write_results(job)
            self._save_log(job)
        elif what == INTENT_SUSPEND and record.suspensions < value <= SUSPENSIONS_MAX:
            record.suspensions = value
        else:
            return False
        row = pack(record.intents())
        self._effects.append(Persist(TABLE_INTENTS, job, row, durable))
        self._news.append(News(NEWS_INTENT, job, what))
        return True

    def intend_for_tasks(self, job: JobId, values: dict[int, int]) -> bool:
        """Record that single tasks are suspended, go on or are cancelled; return whether any of it is new."""
        if job in self._tombs:
            return False
        record = self._open(job)
        known, is_new = record.task_intents, False
        for task, value in values.items():
            has_room = task in known or len(known) < TASK_INTENTS_MAX
            if has_room and known.get(task, 0) < value <= SUSPENSIONS_MAX:
                known[task], is_new = value, True
        if is_new:
            self._effects.append(Persist(TABLE_INTENTS, job, pack(record.intents()), True))
            self._news.append(News(NEWS_INTENT, job, INTENT_TASKS))
        return is_new

    def _merge_fact(self, job: JobId, completion: Completion) -> bool:
        if job in self._tombs:
            self.counts["late"] += 1
            return False
        record = self._open(job)
        if (completion.task, completion.attempt, completion.node) in record.facts or not self._has_room(job):
            return False
        if record.trimmed is not None and not record.trimmed.may_run(completion.task):
            return False
        before = record.facts.memory_bytes
        key, value = record.facts.add(completion)
        self.budget.fact_bytes += record.facts.memory_bytes - before
        stored = record.calls.stored(completion)
        if record.is_kept and not record.unwritten.holds_back(key, stored):
            value = value if stored is completion else chunk_of([stored])
            row = Persist(TABLE_CHUNKS, job + key, value, False)
            last = self._effects[-1] if self._effects else None
            if isinstance(last, Persist) and last.key == row.key and last.table == TABLE_CHUNKS:
                self._effects.pop()
            self._effects.append(row)
        return True

    def _hear_holder(self, job: JobId, node: NodeId, holding: Holding | None) -> None:
        news = News(NEWS_HOLDER, job)
        news.node = node
        news.holding = holding
        self._news.append(news)

    def _hear_own(self, job: JobId) -> None:
        """Let the scheduler know what this node keeps of a job."""
        record = self._records[job]
        kept = self._confirmed_parts(job)
        if kept:
            parts = dict.fromkeys(kept, True)
            self._hear_holder(job, self._me, Holding(parts, len(record.facts), record.ended))

    def send_facts(self, node: NodeId, job: JobId, completions: list[Completion]) -> None:
        """Send completions to a keeper of the job's record."""
        record = self._records.get(job)
        if record is not None and record.calls.sizes and node not in (self._leader, record.calls.entry):
            completions = [record.calls.stored(one) for one in completions]
        for batch in cut_rows([completion.to_wire() for completion in completions]):
            self._effects.append(Message(node, FACTS, [job, batch]))

    def send_page(self, node: NodeId, job: JobId, page: int) -> int:
        """Send a page of completions; return about how many bytes that takes."""
        facts = self.facts_of(job)
        self.send_facts(node, job, facts.read(page))
        return facts.size_of(page)

    def send_intents(self, node: NodeId, job: JobId) -> None:
        """Send all intents known of a job to a keeper of its record."""
        record = self._records[job]
        for what, value in (
            (INTENT_CLOSE, record.parts_total),
            (INTENT_CANCEL, 1 if record.is_cancelled else 0),
            (INTENT_END, record.ended),
            (INTENT_SUSPEND, record.suspensions),
        ):
            if value:
                self.spread_intent(job, what, value, [node])
        self.send_task_intents([node], job)

    def send_task_intents(self, nodes: list[NodeId], job: JobId) -> None:
        """Send what is intended for single tasks of a job, if anything, to the others among `nodes`."""
        record = self._records[job]
        for node in nodes if record.task_intents else []:
            if node != self._me:
                self._effects.append(Message(node, TASK_INTENTS, [job, record.flat_task_intents()]))

    def compare(self, node: NodeId, jobs: list[JobId]) -> None:
        """Have another node see whether it knows the same of jobs that are known here."""
        rows: list[object] = [[job, self._records[job].digest_of_history()] for job in jobs]
        for batch in cut_rows(rows):
            self._effects.append(Message(node, RECORD_COMPARE, [batch]))

    def _on_want(self, sender: NodeId, body: Body) -> None:
        for entry in body.take_bodies():
            job = entry.take_id(JOB_ID_SIZE)
            record = self._records.get(job)
            for number in entry.take_list():
                if not isinstance(number, int):
                    continue
                if number < 0:
                    self.send_page(sender, job, ~number)
                elif record is not None and number in record.parts:
                    fields: list[object] = [job, number, record.parts_total, record.parts[number]]
                    self._effects.append(Message(sender, RECORD_GIVE, fields))
                    continue
                # A part that is lacking gets this too, or the leader waits for it and asks for nothing else.
                self._effects.append(Message(sender, FACTS, [job, [], ~number]))

    def _on_compare(self, sender: NodeId, rows: list[object]) -> None:
        """Anti-entropy, push and pull (Demers et al. 1987, section 1.3); only the leader begins it."""
        differing: dict[JobId, bool] = {}
        for row in rows if self._leader in (sender, self._me) else []:
            entry = body_of(row)
            job = entry.take_id(JOB_ID_SIZE)
            record = self._records.get(job)
            if (
                record is not None
                and job not in differing
                and record.digest_of_history() != entry.take_bytes()
            ):
                differing[job] = True
                if self._leader == self._me:
                    self._news.append(News(NEWS_SYNC, job))
                    self._news[-1].node = sender
                else:
                    self._report_facts(sender, job, PUSHED_BYTES)
                    self.send_intents(sender, job)
        if self._leader != self._me:
            self.compare(sender, list(differing))

    def _on_more_facts(self, sender: NodeId, kind: int, body: Body, now: float) -> None:
        if kind == RECORD_COMPARE:
            self._on_compare(sender, body.take_list())
            return
        if kind == RECORD_HISTORY:
            self._on_history(sender, body.take_int(), body.take_ids(JOB_ID_SIZE), now)
            return
        job = body.take_id(JOB_ID_SIZE)
        if kind == JOB_TRIM:
            self._on_trim(job, body)
        elif kind == LENT_CALLS:
            self._on_lent(sender, job, body.take_list(), now)
        elif kind == JOB_LOG:
            self._on_log(sender, job, body, now)
        elif self.intend_for_tasks(job, task_intents_untrusted(body)) and sender != self._leader != self._me:
            self._offer(job)  # it comes from a leader of before

    def _on_trim(self, job: JobId, body: Body) -> None:
        number, scope, is_replicated = body.take_index(), scope_untrusted(body.take_body()), body.take_bool()
        if job in self._tombs:
            return
        record = self._open(job)
        record.note_checkpoint(number, scope)
        is_covered = is_replicated or not record.is_kept or number in self._confirmed_parts(job)
        if not is_covered or (record.trimmed is not None and scope.parts < record.trimmed.parts):
            return
        self.budget.count(record, -1)
        self._effects.extend(record.trim(job, scope))
        self.budget.count(record, 1)
        self._news.append(News(NEWS_TRIM, job, number))
        if record.is_kept and not record.kept:
            self._give_up(job)

    def _offer(self, job: JobId) -> None:
        """Tell the leader what is here of one job."""
        if self._leader == self._me:
            self._hear_own(job)
        elif self._leader:
            self._effects.append(Message(self._leader, RECORD_OFFER, [[self._offer_row(job)]]))
            self.send_task_intents([self._leader], job)
        else:
            self._untold[job] = True

    def _offer_part(self, job: JobId, now: float) -> None:
        """Tell the leader of a new part: at once, or soon with others when there are very many."""
        count = len(self._records[job].parts)
        if self._offers_due is not None:
            self._offers_due[job] = True
        elif count <= OFFERED_AT_ONCE_MAX:
            self._offer(job)
        elif not self._timers.is_set(TIMER_OFFER, job):
            self._timers.set(TIMER_OFFER, job, now + min(count / 1000, OFFER_PAUSE_S))

    def _confirmed_parts(self, job: JobId) -> list[int]:
        """Return the parts on this disk, sorted, without those whose objects are still being fetched."""
        kept = sorted(self._records[job].kept)
        return [number for number in kept if not self.keeping.is_open(job, number)]

    def _offer_row(self, job: JobId) -> list[object]:
        """Return what is offered of a job; see RECORD_OFFER."""
        record = self._records[job]
        kept = self._confirmed_parts(job)
        loose: list[object] = []
        if len(kept) < len(record.parts):
            confirmed = dict.fromkeys(kept, True)
            loose.extend([number for number in sorted(record.parts) if number not in confirmed])
        row = [job, sorted(record.parts), *record.intents()[:3], loose, len(record.facts)]
        return [*row, record.suspensions] if record.suspensions else row
