"""The facts about jobs that one node holds, how they merge, and what of them goes on its disk.

Facts merge by union: a part, an intent or a completion that is here stays and never changes. What a
node *keeps* it has on its disk, and finds there again; other facts it merely knows, as leaders do.
"""

from __future__ import annotations

from typing import Final

from swarm.core.effects import Effect, Erase, Message, Persist
from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, JobId, NodeId
from swarm.core.timers import Timers
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.job_facts import (
    NEWS_FORGET,
    NEWS_HOLDER,
    NEWS_INTENT,
    NEWS_PART,
    TABLE_FACTS,
    TABLE_INTENTS,
    TABLE_PARTS,
    TABLE_TOMBS,
    Holding,
    JobRecord,
    News,
    task_intents_untrusted,
)
from swarm.scheduler.keeping import Keeping
from swarm.wire.batches import cut_rows
from swarm.wire.codec import Body, pack, unpack_untrusted
from swarm.wire.facts import Completion
from swarm.wire.job_part import JobPart
from swarm.wire.messages import (
    FACTS,
    INTENT_CANCEL,
    INTENT_CLOSE,
    INTENT_END,
    INTENT_SUSPEND,
    INTENT_TASKS,
    JOB_INTENT,
    RECORD_COMPARE,
    RECORD_GIVE,
    RECORD_OFFER,
    TASK_INTENTS,
)

SUSPENSIONS_MAX: Final = 1_000_000
"""Nobody lets a job stand still and go on so often: what counts further comes from a faulty node."""
TASK_INTENTS_MAX: Final = 10_000
"""Of so many tasks of a job a record has intents; leaders take a tenth of that, so several can be merged."""

OFFERED_AT_ONCE_MAX: Final = 1000
OFFER_PAUSE_S: Final = 1.0
"""An offer names all parts of a job. While there are no more than so many it follows each new one at once,
and then at this pace: a script may submit a hundred thousand, one by one."""

MANY_FACTS: Final = 100
"""So many completions of a job are not told to a leader that has the same ones: a mesh that has done much in
the last hour would keep its new leader busy with them for seconds."""

TIMER_TOMB: Final = 1
TIMER_OFFER: Final = 2


class RecordStore:
    """The job facts of one node, and what it offers of them to the leader.

    Args:
        config: how long tombstones stay.
        node_id: this node.

    Attributes:
        keeping: parts that wait for their objects.
    """

    def __init__(self, config: SchedulerConfig, node_id: NodeId) -> None:
        self._config = config
        self._me: Final = node_id
        self._leader: NodeId = b""
        self._untold: dict[JobId, bool] = {}  # changed without a leader; who leads on does not ask for it
        self._records: dict[JobId, JobRecord] = {}
        self._tombs: dict[JobId, str] = {}
        self.keeping = Keeping()
        self._timers = Timers()
        self._effects: list[Effect] = []
        self._news: list[News] = []
        self.counts: dict[str, int] = {
            "malformed": 0,
            "conflicting_parts": 0,
            "jobs_refused": 0,
            "late": 0,
            "given_up": 0,
            "differing": 0,
        }

    # Views

    def record(self, job: JobId) -> JobRecord | None:
        """Return the record of a job, None when there is none here."""
        return self._records.get(job)

    def facts_of(self, job: JobId) -> dict[tuple[int, int, NodeId], Completion]:
        """Return the completions known of a job, by (task, attempt, node)."""
        record = self._records.get(job)
        return {} if record is None else record.facts

    def jobs(self) -> list[JobId]:
        """Return the jobs known here, sorted."""
        return sorted(self._records)

    def verdict(self, job: JobId) -> str:
        """Return how a forgotten job ended, "" when it is not one."""
        return self._tombs.get(job, "")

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
        for table, key, value in rows:
            try:
                self._restore_row(table, key, value)
            except DecodeError:
                self.counts["malformed"] += 1

    def _restore_row(self, table: str, key: bytes, value: bytes) -> None:
        job = key[:JOB_ID_SIZE]
        if len(job) != JOB_ID_SIZE:
            return
        if table == TABLE_TOMBS:
            self._tombs[job] = Body([unpack_untrusted(value)]).take_text()
            self._records.pop(job, None)
        elif table in (TABLE_PARTS, TABLE_INTENTS, TABLE_FACTS) and job not in self._tombs:
            record = self._records.get(job) or JobRecord()
            record.restore(table, key[JOB_ID_SIZE:], value)
            self._records[job] = record

    # Merging

    def forget(self, job: JobId, verdict: str, now: float) -> None:
        """Replace everything known of a job by a tombstone, for `tombstone_ttl_s`; the oldest one may go."""
        if job in self._tombs:
            return
        self._records.pop(job, None)
        self.keeping.forget_job(job)
        self._tombs[job] = verdict
        self._timers.set(TIMER_TOMB, job, now + self._config.tombstone_ttl_s)
        self._effects.append(Persist(TABLE_TOMBS, job, pack(verdict), False))
        if len(self._tombs) > self._config.tombstones_max:
            oldest = next(iter(self._tombs))
            del self._tombs[oldest]
            self._timers.cancel(TIMER_TOMB, oldest)
            self._effects.append(Erase(TABLE_TOMBS, oldest))
        for table in (TABLE_PARTS, TABLE_INTENTS, TABLE_FACTS):
            self._effects.append(Erase(table, job))
        self._news.append(News(NEWS_FORGET, job, 0, None, None))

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
            if record.has_intents():  # they left the disk if a copy was given up here before
                self._effects.append(Persist(TABLE_INTENTS, job, pack(record.intents()), False))
            for completion in list(record.facts.values()):
                self._persist_fact(job, completion)
        # Before the part: the sync of the part's row is that of all rows before it.
        if parts_total:
            self._merge_intent(job, INTENT_CLOSE, parts_total, False)
        if number not in record.parts:
            record.parts[number] = blob
            self._news.append(News(NEWS_PART, job, number, part, None))
        if durable:
            record.kept[number] = True
            self._effects.append(Persist(TABLE_PARTS, job + number.to_bytes(4, "big"), blob, True))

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
        elif what == INTENT_SUSPEND and record.suspensions < value <= SUSPENSIONS_MAX:
            record.suspensions = value
        else:
            return False
        row = pack(record.intents())
        self._effects.append(Persist(TABLE_INTENTS, job, row, durable))
        self._news.append(News(NEWS_INTENT, job, what, None, None))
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
            self._news.append(News(NEWS_INTENT, job, INTENT_TASKS, None, None))
        return is_new

    def _merge_fact(self, job: JobId, completion: Completion) -> bool:
        if job in self._tombs:
            self.counts["late"] += 1
            return False
        record = self._open(job)
        if (completion.task, completion.attempt, completion.node) in record.facts:
            return False
        kept = record.add_fact(completion)
        if record.is_kept:
            self._persist_fact(job, kept)
        return True

    def _persist_fact(self, job: JobId, completion: Completion) -> None:
        key = (
            job + completion.task.to_bytes(4, "big") + completion.attempt.to_bytes(4, "big") + completion.node
        )
        self._effects.append(Persist(TABLE_FACTS, key, pack(completion.to_wire()), False))

    def _hear_holder(self, job: JobId, node: NodeId, holding: Holding | None) -> None:
        news = News(NEWS_HOLDER, job, 0, None, None)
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
        for batch in cut_rows([completion.to_wire() for completion in completions]):
            self._effects.append(Message(node, FACTS, [job, batch]))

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
                self._effects.append(Message(node, JOB_INTENT, [job, what, value]))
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
        for row in body.take_list():
            entry = Body([row]).take_body()
            job = entry.take_id(JOB_ID_SIZE)
            record = self._records.get(job)
            for number in entry.take_list():
                if record is not None and isinstance(number, int) and number in record.parts:
                    fields: list[object] = [job, number, record.parts_total, record.parts[number]]
                    self._effects.append(Message(sender, RECORD_GIVE, fields))

    def _on_compare(self, sender: NodeId, rows: list[object]) -> None:
        """Anti-entropy, push and pull (Demers et al. 1987, section 1.3); only the leader begins it."""
        differing: dict[JobId, bool] = {}
        for row in rows if self._leader in (sender, self._me) else []:
            entry = Body([row]).take_body()
            job = entry.take_id(JOB_ID_SIZE)
            record = self._records.get(job)
            if (
                record is not None
                and job not in differing
                and record.digest_of_history() != entry.take_bytes()
            ):
                self.counts["differing"] += 1
                differing[job] = True
                self.send_facts(sender, job, list(record.facts.values()))
                self.send_intents(sender, job)
        if self._leader != self._me:
            self.compare(sender, list(differing))

    def _on_more_facts(self, sender: NodeId, kind: int, body: Body) -> None:
        if kind == RECORD_COMPARE:
            self._on_compare(sender, body.take_list())
            return
        job = body.take_id(JOB_ID_SIZE)
        if self.intend_for_tasks(job, task_intents_untrusted(body)) and sender != self._leader != self._me:
            self._offer(job)  # it comes from a leader of before

    def many_facts(self) -> list[object]:
        """Return of which jobs there are many completions here, and their digest, for REPORT_WANTED."""
        rows: list[object] = []
        for job, record in self._records.items():
            if len(record.facts) >= MANY_FACTS:
                rows.append([job, record.digest_of_facts()])
        return rows

    def take_many_facts(self, body: Body) -> dict[JobId, bytes]:
        """Return what another node has told so; one of an earlier version tells nothing."""
        found: dict[JobId, bytes] = {}
        for row in body.take_list() if body.has_more() else []:
            entry = Body([row]).take_body()
            job = entry.take_id(JOB_ID_SIZE)
            found[job] = entry.take_bytes()
        return found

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
        if len(self._records[job].parts) <= OFFERED_AT_ONCE_MAX:
            self._offer(job)
        elif not self._timers.is_set(TIMER_OFFER, job):
            self._timers.set(TIMER_OFFER, job, now + OFFER_PAUSE_S)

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
