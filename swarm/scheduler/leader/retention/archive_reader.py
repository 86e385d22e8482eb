"""Reading archives back for clients: their questions and watches wait until the job is in memory again."""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Final, final

from swarm.core.effects import Message, ReadObject
from swarm.core.errors import DecodeError
from swarm.core.ids import JobId, NodeId, short
from swarm.scheduler.background import WAIT, Background
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.leader.answers.queries import CODE_NO_MESH, answer_question
from swarm.scheduler.leader.retention.archive import read_head, read_page
from swarm.scheduler.leader.status.job_rows import lasting
from swarm.scheduler.leader.status.subscriptions import Watches
from swarm.scheduler.records.archived_jobs import Archived
from swarm.scheduler.replication.replicator import Owner, Replicator
from swarm.scheduler.replication.snapshots import has_lost_segments
from swarm.wire.facts import digest_of
from swarm.wire.messages import ANSWER, RELEASE_OBJECTS
from swarm.wire.orders import InputRef

PATIENCE_S: Final = 8.0
"""How long a question waits: less than its gateway does, which could not say why."""
IDLE_S: Final = 60.0
LOADED_MAX: Final = 4
"""So many jobs stay in memory after they were read, each until nobody has asked for `IDLE_S`."""
WAITING_MAX: Final = 10_000


@final
class Request:
    """A question of a node about an archived job; with an `op` of "" it watches the job."""

    def __init__(self, node: NodeId, number: int, op: str, args: dict[str, object], now: float) -> None:
        self.node: Final = node
        self.number: Final = number
        self.op: Final = op
        self.args: Final = args
        self.at: Final = now
        self.until: Final = now + PATIENCE_S

    def reply(self, ok: bool, value: object) -> Message:
        """Return the message that answers it."""
        return Message(self.node, ANSWER, [self.number, ok, value])


@final
class ArchiveReader:
    """The archived jobs that clients ask about.

    Args:
        background: reads the pages in its slices.
        owner, replicator: have their objects replicated, and know where they are.
        watches: hold the logs of loaded jobs, and tell watchers.
    """

    def __init__(
        self, background: Background, owner: Owner, replicator: Replicator, watches: Watches
    ) -> None:
        self._background: Final = background
        self._config: Final = background.term.config
        self._me: Final = background.term.me
        self._records: Final = background.term.records
        self._owner: Final = owner
        self._replicator: Final = replicator
        self._watches: Final = watches
        self._names: Final = background.term.names
        self._effects: Final = background.term.effects
        self._loaded: Final[dict[JobId, tuple[Job, float]]] = {}  # -> when it was asked for; oldest first
        self._waiting: Final[dict[JobId, list[Request]]] = {}
        self._pages: Final[dict[JobId, bytes | None]] = {}  # None while the store is reading one
        self._read_at: Final[dict[JobId, float]] = {}  # when a job that is being read last got on

    def is_idle(self) -> bool:
        """Return whether nothing is loaded or awaited."""
        return not self._loaded and not self._waiting and not self._read_at

    def ask(self, job_id: JobId, request: Request, now: float) -> None:
        """Answer a request, now or when the job is read."""
        if job_id in self._loaded:
            job = self._loaded.pop(job_id)[0]
            self._loaded[job_id] = (job, now)
            self._answer(job, request, now)
        elif len(self._waiting.setdefault(job_id, [])) < WAITING_MAX:
            self._waiting[job_id].append(request)
            self.load(job_id, now)

    def load(self, job_id: JobId, now: float) -> None:
        """Begin or continue to read the archive of a job that is awaited."""
        archived = self._records.archived.jobs.get(job_id)
        if archived is not None and job_id in self._waiting and not self._background.has(job_id):
            self._background.add(job_id, self._read(job_id, archived.pages()), now)
        elif job_id in self._read_at:
            self._background.wake(job_id, now)

    def on_read(self, job_id: JobId, data: bytes, now: float) -> None:
        """Take the bytes of a page from the store."""
        if job_id in self._pages:
            self._pages[job_id] = data
            self._background.wake(job_id, now)

    def _read(self, job_id: JobId, pages: list[InputRef]) -> Iterator[int]:
        while self._loaded and not self._has_room():
            self._unload(next(iter(self._loaded)))
        job = Job(job_id, 0, -1.0, self._config.slice_tasks, self._config.slice_tasks)
        self._read_at[job_id] = -math.inf
        log: list[object] = []
        try:
            for ref in pages:
                while (data := self._take_page(job_id, ref)) is None:
                    yield WAIT
                self._read_at[job_id] = self._background.now
                yield from read_head(job, data, log) if ref is pages[-1] else read_page(job, data)
        except DecodeError as error:
            self._refuse(job_id, f"its archive cannot be read ({error})", math.inf)
        else:
            self._watches.restore_output(job_id, log)
            self._loaded[job_id] = (job, self._background.now)
            for request in self._waiting.pop(job_id, []):
                self._answer(job, request, self._background.now)
        del self._read_at[job_id]

    def _has_room(self) -> bool:
        tasks = sum([len(job.tasks) for job, _ in self._loaded.values()])
        return len(self._loaded) < LOADED_MAX and tasks <= self._config.ended_tasks_max

    def _take_page(self, job_id: JobId, ref: InputRef) -> bytes | None:
        """Return a page if it has come, else ask for it; a damaged one is fetched from another holder."""
        name, data = (job_id, ref.task, ref.output), self._pages.get(job_id)
        if data is not None:
            del self._pages[job_id]
            if digest_of(data) == ref.digest:
                return data
            self._replicator.note_lost(name, self._me, self._me, self._background.now)
            self._effects.append(Message(self._me, RELEASE_OBJECTS, [[[*name]]]))
        holders = [] if job_id in self._pages else self._replicator.holders_of(job_id, ref)
        if self._me in holders:
            self._pages[job_id] = None
            self._effects.append(ReadObject(name))
        elif holders:
            now = self._background.now
            self._replicator.fetch(self._replicator.track(self._owner, name, [ref], now), self._me, now)
        return None

    def tick(self, now: float) -> None:
        """Drop jobs that nobody asks about, and give up on questions that have waited too long."""
        for job_id in [job_id for job_id, loaded in self._loaded.items() if loaded[1] + IDLE_S <= now]:
            self._unload(job_id)
        for job_id in list(self._waiting):
            self._refuse(job_id, "no node that holds its archive has delivered it; is one offline?", now)
            self.load(job_id, now)
        for job_id, read_at in list(self._read_at.items()):
            if job_id not in self._waiting and read_at + IDLE_S <= now:
                self._background.forget_job(job_id)
                self.forget_job(job_id)

    def forget_job(self, job_id: JobId) -> None:
        """Take that a job's results are gone."""
        self._refuse(job_id, self._records.archived.why_gone(job_id), math.inf)
        self._waiting.pop(job_id, None)
        for known in (self._loaded, self._pages, self._read_at):
            known.pop(job_id, None)

    def _unload(self, job_id: JobId) -> None:
        del self._loaded[job_id]
        self._watches.drop_output(job_id)

    def _refuse(self, job_id: JobId, why: str, now: float) -> None:
        """Refuse the questions whose time is over; watchers wait for as long as they watch."""
        left: list[Request] = []
        for request in self._waiting.pop(job_id, []):
            if request.op and request.until <= now:
                told: dict[str, object] = {"code": CODE_NO_MESH, "message": f"job {short(job_id)}: {why}"}
                if now < self._read_at.get(job_id, -math.inf) + PATIENCE_S:
                    told["message"], told["again"] = f"job {short(job_id)} is being read; try again", True
                self._effects.append(request.reply(False, told))
            elif request.op or (now < math.inf and request.node in self._watches.watchers(job_id)):
                left.append(request)
        if left:
            self._waiting[job_id] = left

    def _answer(self, job: Job, request: Request, now: float) -> None:
        if not request.op:
            self._watches.tell_whole(job, request.node)
            return
        index = request.args.get("task")
        if request.op == "again":
            job.retry.has_lost_segments = has_lost_segments(job, self._replicator)
            self._find_holders(job, [task.index for task in job.tasks.unpacked()], -1)
        elif request.op == "locate" and isinstance(index, int) and index in job.tasks:
            number = request.args.get("output", 0)
            self._find_holders(job, [index], number if isinstance(number, int) else 0)
        jobs = {job.job: job}
        ok, value = answer_question(
            jobs, self._records, self._watches, self._names, request.op, request.args, now, True
        )
        job.pack_finished()
        if ok and isinstance(value, dict) and "wall_s" in value:
            archived: Archived = self._records.archived.jobs[job.job]
            value.update(lasting(archived.summary()))
        self._effects.append(request.reply(ok, value))

    def _find_holders(self, job: Job, indexes: list[int], only: int) -> None:
        """Give tasks the holders of one output, or with -1 of any as long as none is lost."""
        for task in [job.tasks[index] for index in indexes]:
            task.holders = {}
            for number, one in enumerate(task.outputs or []):
                if one.data is None and only in (number, -1):
                    ref = InputRef(task.index, number, one.digest, one.size, one.encoding, None, [])
                    task.holders = dict.fromkeys(self._replicator.holders_of(job.job, ref), True)
                    if not task.holders:
                        break
