"""The facts of one job, as a node holds them, and the values that pass between its components."""

from __future__ import annotations

from hashlib import blake2b
from typing import Final, final

from swarm.core.effects import Effect, Erase, Persist
from swarm.core.ids import JobId, NodeId
from swarm.scheduler.records.borrowed_calls import BorrowedCalls
from swarm.scheduler.records.fact_table import FactTable
from swarm.scheduler.records.job_log import JobLog
from swarm.scheduler.records.unwritten_results import UnwrittenResults
from swarm.wire.checkpoint import Scope
from swarm.wire.codec import Body, pack, unpack_body_untrusted, unpack_untrusted
from swarm.wire.facts import Completion, digest_of
from swarm.wire.job_part import JobPart, job_part_untrusted

TABLE_PARTS: Final = "parts"
TABLE_INTENTS: Final = "intents"
TABLE_CHUNKS: Final = "chunks"
TABLE_FACTS: Final = "facts"
"""Up to release 0.2.0, a row for each completion. A node moves these into chunks when it starts."""
TABLE_TOMBS: Final = "tombs"
TABLE_OVERSIZED: Final = "oversized"
"""Not on disk: the driver adds a row for each job of which it has left parts and chunks unread."""
SUMMARY_KEY: Final = b"summary"

NEWS_PART: Final = 1
NEWS_COMPLETION: Final = 2
NEWS_INTENT: Final = 3
NEWS_HOLDER: Final = 4
NEWS_FORGET: Final = 5
NEWS_TRIM: Final = 6
NEWS_SYNC: Final = 7
"""A pull has ended; or, with a node, that replica differs from the leader's record."""


@final
class JobRecord:
    """All facts known of one job.

    Attributes:
        parts: part number -> bytes as submitted.
        part_bytes: what they count as in the budget (`swarm.scheduler.records.budget`).
        is_oversized: whether this node lacks the memory for it, and takes no more parts or completions.
        parts_total: how many parts the job has, 0 while it may still grow.
        is_cancelled: whether anybody cancelled it.
        ended: how the job ended, as the value of INTENT_END; 0 while it has not.
        suspensions: the highest value of INTENT_SUSPEND; `swarm.scheduler.leader.suspension` reads it.
        task_intents: task -> the same for that task alone.
        facts: the completions.
        calls: those that its client has lent; they count among `part_bytes`.
        log: what the job printed.
        summary: the row in `swarm jobs` of a large job that has ended, so that no leader has to read it.
        kept: parts that this node has on its disk with all objects they refer to, or is writing there.
        passed_by: part with large payloads -> the nodes that it came from or was sent to, confirmed or not.
        first_keeper: the node that this one asks first to keep the parts that a client brings, b"" for any.
        is_kept: whether it keeps the record: it has parts on disk, and then facts and intents too.
        submitted_at, ended_at: when a client brought the job, and when this node heard of its end; -1 where
            that was before this node started, or kept the record.
        scope, checkpoint_part: of the newest checkpoint that this node has heard of since it started, and the
            part that holds it; None and -1 for none.
        trimmed: the scope of the newest one for which it has dropped parts and completions.
        unwritten: the results that are kept off the disk for now.
    """

    def __init__(self) -> None:
        self.parts: dict[int, bytes] = {}
        self.part_bytes = 0
        self.is_oversized = False
        self.parts_total = 0
        self.is_cancelled = False
        self.ended = 0
        self.suspensions = 0
        self.task_intents: dict[int, int] = {}
        self.facts: Final = FactTable()
        self.calls: Final = BorrowedCalls()
        self.log: Final = JobLog()
        self.summary: dict[str, object] = {}
        self.kept: dict[int, bool] = {}
        self.written: dict[int, int] = {}  # parts that are on their way to the disk -> number of their sync
        self.passed_by: Final[dict[int, list[NodeId]]] = {}
        self.first_keeper: NodeId = b""
        self.is_kept = False
        self.submitted_at = -1.0
        self.ended_at = -1.0
        self.scope: Scope | None = None
        self.checkpoint_part = -1
        self.trimmed: Scope | None = None
        self.unwritten: Final = UnwrittenResults()
        self._decoded: JobPart | None = None  # the part in which a payload was looked up last

    def memory_bytes(self) -> int:
        """Return about what its parts and completions take."""
        return self.part_bytes + self.facts.memory_bytes

    def payload_of(self, task: int, number: int, digest: bytes) -> bytes | None:
        """Return the payload of a task in some part, None unless that is here and has this digest."""
        call = self.calls.held.get(task)
        if call is not None:
            return call.payload if digest_of(call.payload) == digest else None
        blob, part = self.parts.get(number), self._decoded
        if blob is None:
            return None
        if part is None or part.blob is not blob:
            part = self._decoded = job_part_untrusted(blob)
        at = task - part.first_task
        payload = part.tasks[at].payload if 0 <= at < len(part.tasks) else b""
        return payload if digest_of(payload) == digest else None

    def note_checkpoint(self, number: int, scope: Scope) -> None:
        """Take that a part holds a checkpoint."""
        if number > self.checkpoint_part:
            self.checkpoint_part = number
            self.scope = scope

    def needs_part(self, number: int) -> bool:
        """Return whether a part is not one of those that were dropped for a checkpoint."""
        return self.trimmed is None or self.trimmed.needs_part(number)

    def first_version(self, number: int, blob: bytes, part: JobPart) -> JobPart | None:
        """Return the part that is held, if a job with ``--id`` gets it again with other options.

        Its id covers the options, but not what their environments tell of the submitter's computer.
        """
        if self.parts.get(number, blob) == blob or 0 not in self.parts:
            return None
        if not str(job_part_untrusted(self.parts[0]).meta.get("submitter")).startswith("--id "):
            return None
        held = job_part_untrusted(self.parts[number])
        ours = [(task.payload, task.inputs) for task in held.tasks]
        theirs = [(task.payload, task.inputs) for task in part.tasks]
        return held if held.first_task == part.first_task and ours == theirs else None

    def trim(self, job: JobId, scope: Scope) -> list[Effect]:
        """Drop the parts and facts that a checkpoint replaces; return what takes them off the disk."""
        self.trimmed = scope
        gone = [number for number in [*self.kept, *self.written] if not scope.needs_part(number)]
        effects: list[Effect] = [Erase(TABLE_PARTS, job + number.to_bytes(4, "big")) for number in gone]
        self.parts = {number: blob for number, blob in self.parts.items() if scope.needs_part(number)}
        self.calls.trim(scope)
        self.unwritten.trim(scope)
        self.part_bytes = sum([len(blob) for blob in self.parts.values()]) + self.calls.memory_bytes()
        self.kept = {number: True for number in self.kept if scope.needs_part(number)}
        self.written = {number: sync for number, sync in self.written.items() if scope.needs_part(number)}
        for number in [number for number in self.passed_by if not scope.needs_part(number)]:
            del self.passed_by[number]
        self.task_intents = {task: value for task, value in self.task_intents.items() if scope.may_run(task)}
        # Also without parts: a power cut may have undone the end of the erasure of a whole copy.
        for key, value in self.facts.trim(scope):
            is_kept = self.is_kept and value != b""
            row = Persist(TABLE_CHUNKS, job + key, value, False)
            effects.append(row if is_kept else Erase(TABLE_CHUNKS, job + key))
        return effects

    def note_submission(self, now: float) -> None:
        """Take that a client brings the job, or more of it, just now."""
        if self.submitted_at < 0:
            self.submitted_at = now

    def restore(self, table: str, key: bytes, value: bytes) -> None:
        """Take a row that was persisted for this job; `key` is what follows the job's id.

        Raises:
            DecodeError: it cannot be read.
        """
        if table == TABLE_PARTS:
            number = int.from_bytes(key, "big")
            self.is_kept = True
            self.kept[number] = True
            self.parts[number] = value
            self.part_bytes += len(value)
        elif table == TABLE_INTENTS and key == SUMMARY_KEY:
            self.summary = Body([unpack_untrusted(value)]).take_map()
        elif table == TABLE_INTENTS:
            body = unpack_body_untrusted(value)
            self.parts_total, self.is_cancelled, self.ended = (
                body.take_int(),
                body.take_bool(),
                body.take_int(),
            )
            self.suspensions = body.take_index() if body.has_more() else 0
            self.task_intents = task_intents_untrusted(body) if body.has_more() else {}
        elif table == TABLE_CHUNKS:
            self.facts.restore(key, value)

    def has_intents(self) -> bool:
        """Return whether anybody closed, ended or suspended the job, or a task of it."""
        is_steered = self.is_cancelled or self.suspensions > 0 or len(self.task_intents) > 0
        return self.parts_total > 0 or self.ended > 0 or is_steered

    def intents(self) -> list[object]:
        """Return what is persisted of them: [parts_total, is_cancelled, ended, suspensions, those of tasks].

        The last two are left out while there are none.
        """
        row: list[object] = [self.parts_total, self.is_cancelled, self.ended]
        if self.task_intents:
            return [*row, self.suspensions, self.flat_task_intents()]
        return [*row, self.suspensions] if self.suspensions else row

    def flat_task_intents(self) -> list[int]:
        """Return task, value, task, value ..., by task."""
        flat: list[int] = []
        for task in sorted(self.task_intents):
            flat.extend([task, self.task_intents[task]])
        return flat

    def digest_of_history(self) -> bytes:
        """Return a digest of all but the parts: which completions and which intents are here."""
        return blake2b(pack([self.facts.digest, self.intents()]), digest_size=16).digest()


def task_intents_untrusted(body: Body) -> dict[int, int]:
    """Return the values by task that a body has next, as a flat list; raises DecodeError."""
    flat = body.take_body()
    found: dict[int, int] = {}
    while flat.has_more():
        task = flat.take_index()
        found[task] = max(flat.take_index(), found.get(task, 0))
    return found


@final
class Holding:
    """What a node says it has on its disk of a job.

    Attributes:
        parts: numbers of the parts.
        fact_count: completions.
        ended: how the job ended, as the value of INTENT_END; 0 while it has not.
    """

    def __init__(self, parts: dict[int, bool], fact_count: int, ended: int) -> None:
        self.parts: Final = parts
        self.fact_count: Final = fact_count
        self.ended: Final = ended


def holding_untrusted(numbers: list[int], ended: int, entry: Body) -> tuple[Holding | None, int]:
    """Return what the sender of an offer has on its disk, None for nothing, and its count of suspensions.

    Args:
        numbers: of the parts that it knows.
        ended: how the job ended, as it says.
        entry: the rest of the row.

    Raises:
        DecodeError: the rest is malformed.
    """
    parts = dict.fromkeys(numbers, True)
    fact_count, suspensions = 0, 0
    if entry.has_more():
        for number in entry.take_list():
            parts.pop(Body([number]).take_index(), None)
        fact_count = entry.take_int()
    if entry.has_more():
        suspensions = entry.take_index()
    return (Holding(parts, fact_count, ended) if parts else None, suspensions)


@final
class News:
    """Something new about a job, for the leader's scheduler: see the NEWS_ kinds.

    Attributes:
        node: who holds something, of NEWS_HOLDER.
        holding: what it keeps, None when it merely knows of the job.
    """

    def __init__(
        self,
        kind: int,
        job: JobId,
        number: int = 0,
        part: JobPart | None = None,
        completion: Completion | None = None,
    ) -> None:
        self.kind: Final = kind
        self.job: Final = job
        self.number: Final = number
        self.part: Final = part
        self.completion: Final = completion
        self.node: NodeId = b""
        self.holding: Holding | None = None
