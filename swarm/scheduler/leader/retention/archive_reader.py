"""Reading archives back for clients: their questions and watches wait until the job is in memory again."""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, Message, ReadObject
from swarm.core.errors import DecodeError
from swarm.core.ids import JobId, NodeId, short
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.leader.queries import CODE_NO_MESH, answer_question
from swarm.scheduler.leader.retention.archive import unpack_archive
from swarm.scheduler.leader.retention.object_replicas import ObjectReplicas
from swarm.scheduler.leader.subscriptions import Watches
from swarm.scheduler.records.archived_jobs import Archived
from swarm.scheduler.records.core import JobRecords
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
        self.until: Final = now + PATIENCE_S


@final
class ArchiveReader:
    """The archived jobs that clients ask about.

    Args:
        node_id: the leader.
        records: know which jobs are archived.
        replicas: know where their objects are.
        watches: hold the logs of loaded jobs, and tell watchers.
        names: of nodes.
        effects: takes answers, and what is to be read.
    """

    def __init__(
        self,
        node_id: NodeId,
        records: JobRecords,
        replicas: ObjectReplicas,
        watches: Watches,
        names: dict[NodeId, str],
        effects: list[Effect],
    ) -> None:
        self._me: Final = node_id
        self._records: Final = records
        self._replicas: Final = replicas
        self._watches: Final = watches
        self._names: Final = names
        self._effects: Final = effects
        self._loaded: Final[dict[JobId, tuple[Job, float]]] = {}  # -> when it was asked for; oldest first
        self._waiting: Final[dict[JobId, list[Request]]] = {}
        self._reading: Final[dict[JobId, bool]] = {}

    def is_idle(self) -> bool:
        """Return whether nothing is loaded or awaited."""
        return not self._loaded and not self._waiting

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
        """Take the next step for a job that is awaited: fetch its archive, or read it."""
        archived = self._records.archived.jobs.get(job_id)
        if archived is None or job_id not in self._waiting or job_id in self._reading:
            return
        ref = archived.archive
        holders = self._replicas.holders(job_id, ref)
        if self._me in holders:
            self._reading[job_id] = True
            self._effects.append(ReadObject((job_id, ref.task, ref.output)))
        elif holders:
            self._replicas.fetch(job_id, ref, self._me, now)

    def on_read(self, job_id: JobId, data: bytes, now: float) -> None:
        """Take the bytes of an archive; a damaged one is dropped, and fetched from another holder."""
        archived = self._records.archived.jobs.get(job_id)
        if not self._reading.pop(job_id, False) or archived is None:
            return
        ref = archived.archive
        if digest_of(data) != ref.digest:
            self._replicas.note_lost((job_id, ref.task, ref.output), self._me)
            self._effects.append(Message(self._me, RELEASE_OBJECTS, [[[job_id, ref.task, ref.output]]]))
            self.load(job_id, now)
            return
        try:
            job, log = unpack_archive(job_id, data)
        except DecodeError as error:
            self._refuse(job_id, f"its archive cannot be read ({error})", math.inf)
            return
        if len(self._loaded) >= LOADED_MAX:
            self._unload(next(iter(self._loaded)))
        self._loaded[job_id] = (job, now)
        self._watches.restore_output(job_id, log)
        for request in self._waiting.pop(job_id, []):
            self._answer(job, request, now)

    def tick(self, now: float) -> None:
        """Drop jobs that nobody asks about, and give up on questions that have waited too long."""
        for job_id in [job_id for job_id, loaded in self._loaded.items() if loaded[1] + IDLE_S <= now]:
            self._unload(job_id)
        for job_id in list(self._waiting):
            self._refuse(job_id, "no node that holds its archive has delivered it; is one offline?", now)
            self.load(job_id, now)

    def forget_job(self, job_id: JobId) -> None:
        """Take that a job's results are gone."""
        self._refuse(job_id, self._records.archived.why_gone(job_id), math.inf)
        self._waiting.pop(job_id, None)
        self._loaded.pop(job_id, None)

    def _unload(self, job_id: JobId) -> None:
        del self._loaded[job_id]
        self._watches.drop_output(job_id)

    def _refuse(self, job_id: JobId, why: str, now: float) -> None:
        """Refuse the questions whose time is over; watchers wait for as long as they watch."""
        left: list[Request] = []
        for request in self._waiting.pop(job_id, []):
            if request.op and request.until <= now:
                told: dict[str, object] = {"code": CODE_NO_MESH, "message": f"job {short(job_id)}: {why}"}
                self._effects.append(Message(request.node, ANSWER, [request.number, False, told]))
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
            self._find_holders(job, job.tasks.indexes(), -1)
        elif request.op == "locate" and isinstance(index, int) and index in job.tasks:
            number = request.args.get("output", 0)
            self._find_holders(job, [index], number if isinstance(number, int) else 0)
        jobs = {job.job: job}
        ok, value = answer_question(
            jobs, self._records, self._watches, self._names, request.op, request.args, now, True
        )
        if ok and isinstance(value, dict) and "wall_s" in value:
            archived: Archived = self._records.archived.jobs[job.job]
            value["wall_s"] = archived.summary.get("wall_s")
        self._effects.append(Message(request.node, ANSWER, [request.number, ok, value]))

    def _find_holders(self, job: Job, indexes: list[int], only: int) -> None:
        """Give tasks the holders of one output, or with -1 of any as long as none is lost."""
        for task in [job.tasks[index] for index in indexes]:
            task.holders = {}
            for number, one in enumerate(task.outputs or []):
                if one.data is None and only in (number, -1):
                    ref = InputRef(task.index, number, one.digest, one.size, one.encoding, None, [])
                    task.holders = dict.fromkeys(self._replicas.holders(job.job, ref), True)
                    if not task.holders:
                        break
