"""What gateway, records, execution and scheduler of one node hand to each other."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from swarm.core.effects import Effect, LeaderChanged, Message
from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, JobId, NodeId, ObjectName
from swarm.exec.worker.core import ExecCore
from swarm.node.claims import Claims
from swarm.node.reports import copy_rows
from swarm.scheduler.gateway.core import Gateway
from swarm.scheduler.gateway.requests import BringObject, CloseJob, Loan, Preview, Submission
from swarm.scheduler.leader.answers.resubmit import with_data
from swarm.scheduler.leader.core import Scheduler
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.records.job_facts import NEWS_FORGET, NEWS_TRIM
from swarm.wire.batches import cut_rows
from swarm.wire.codec import Body, list_of
from swarm.wire.facts import Output, completion_untrusted
from swarm.wire.messages import INTENT_CLOSE, LENT_CALLS, OBJECT_COPIED
from swarm.wire.snapshots import is_segment

NAMES_KEPT: Final = 1_000
"""So many names of objects are kept before those that are gone are looked for."""
_COMPLETIONS: Final = 4
_PLACE: Final = 8
"""Positions in a JOB_UPDATE."""


def serve_gateway(gateway: Gateway, records: JobRecords, core: ExecCore, now: float) -> list[Effect]:
    """Do what the gateway wants of records and execution, and return its other effects.

    Those belong behind the effects of the records: a reply says that something is on the disk.
    """
    others: list[Effect] = []
    for one in gateway.take_effects():
        if isinstance(one, Preview):
            early = one.submission
            records.preview(early.job, early.number, early.blob, early.part)
        elif isinstance(one, Submission):
            records.accept(
                one.token, one.job, one.number, one.parts_total, one.blob, one.part, now, one.may_run_first
            )
        elif isinstance(one, Loan):
            records.receive_message(core.node_id, LENT_CALLS, [one.job, one.rows], now)
        elif isinstance(one, CloseJob):
            records.intend(one.job, INTENT_CLOSE, one.parts, now)
        elif not isinstance(one, BringObject):
            others.append(one)
        elif core.fetch_object(one.name, one.ref, False, now):
            gateway.on_object_here(one.name)
    return others + gateway.take_effects()


def fill_in_results(records: JobRecords, fields: list[object]) -> list[object]:
    """Return a JOB_UPDATE with the bytes that the leader has left out because this node has them.

    A result that is not here after all stays without them, and its client fetches it like a large one.
    """
    place = fields[_PLACE] if len(fields) > _PLACE else None
    if not isinstance(place, list) or len(place) < 3 or place[2] is not True:
        return fields
    rows: list[object] = []
    try:
        facts = records.facts_of(Body(fields).take_id(JOB_ID_SIZE))
        for row in list_of(fields[_COMPLETIONS]):
            told = completion_untrusted(list_of(row))
            outputs = told.outputs or []
            for number, output in enumerate(outputs):
                outputs[number] = with_data(output, number, facts.of_task(told.task))
            rows.append(told.to_wire())
    except DecodeError:
        return fields
    return [*fields[:_COMPLETIONS], rows, *fields[_COMPLETIONS + 1 :]]


def pass_news(
    gateway: Gateway, records: JobRecords, core: ExecCore, scheduler: Scheduler, now: float
) -> None:
    """Pass the news of the records to those they are for."""
    news = records.take_news()
    records.note_ends(news, now)
    for item in news:
        if item.kind == NEWS_FORGET:
            archived = records.archived.jobs.get(item.job)
            core.forget_job(item.job, now, None if archived is None else archived.objects())
            gateway.forget_job(item.job)
        elif item.kind == NEWS_TRIM:
            _trim(gateway, records, core, item.job, now)
    scheduler.on_news(news, now)


def _trim(gateway: Gateway, records: JobRecords, core: ExecCore, job: JobId, now: float) -> None:
    """Drop the objects of the tasks that a checkpoint has forgotten."""
    record = records.record(job)
    scope = None if record is None else record.trimmed
    if scope is not None:
        _, objects = core.inventory([job])
        core.release([name for name, _, _, _ in objects if not scope.needs_task(name[1])], now)
        gateway.trim_job(job, scope)


def tell_fetched(gateway: Gateway, core: ExecCore) -> None:
    """Tell the gateway what became of the objects that it had fetched."""
    for name, is_here in core.told:
        if is_here:
            gateway.on_object_here(name)
        else:
            gateway.on_object_missing(name)
    core.told.clear()


@final
class Brought:
    """Objects that came into the own store without the execution core, and of which the leader is told.

    Who sees no leader tells the next one, which may have asked for everything before the object came.

    They belong to parts of jobs. When a job has ended the leader has them dropped where no copy of its record
    is. Who keeps one may not have said so yet; without its objects nobody could copy the part any more.
    """

    def __init__(self, awaits_part: Callable[[ObjectName], bool], claims: Claims | None = None) -> None:
        self._awaits_part: Final = awaits_part
        self.claims: Final = claims or Claims([])
        self._untold: list[ObjectName] = []
        self._names: dict[ObjectName, bool] = {}
        self._names_max = NAMES_KEPT

    def take(
        self, core: ExecCore, name: ObjectName, output: Output, leader: NodeId, now: float
    ) -> list[Effect]:
        """Take that an object came; return what the leader is told, NO_NODE for nobody."""
        core.put_object(name, output, now)
        self._untold.append(name)
        if not is_segment(name[1]):  # a restart brings those too, but they belong to no part
            self._names[name] = True
        if len(self._names) > self._names_max:
            self._names = {known: True for known in self._names if core.find_object(known) is not None}
            self._names_max = 2 * len(self._names) + NAMES_KEPT
        return self._tell(core, leader) if leader else []

    def is_part_of(self, records: JobRecords, name: ObjectName) -> bool:
        """Return whether an object belongs to a part that is on the disk of this node, or about to be."""
        if self._awaits_part(name):
            return True
        record = records.record(name[0]) if name in self._names else None
        return record is not None and record.is_kept

    def follow(self, core: ExecCore, change: LeaderChanged) -> list[Effect]:
        """Take who leads; return what it is told."""
        return self._tell(core, change.leader) if change.leader else []

    def _tell(self, core: ExecCore, leader: NodeId) -> list[Effect]:
        names, self._untold = self._untold, []
        return [Message(leader, OBJECT_COPIED, [rows]) for rows in cut_rows(copy_rows(core, names))]
