"""Passing what a takeover finds to the components of the leader."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, final

from swarm.core.ids import JobId, NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.leader.components import Components
from swarm.scheduler.leader.lifecycle.completions import Completions
from swarm.scheduler.leader.lifecycle.intake import Intake
from swarm.scheduler.leader.lifecycle.reports import take_lost
from swarm.scheduler.leader.retention.periods import ttl_of
from swarm.scheduler.records.job_facts import JobRecord
from swarm.scheduler.recovery.inventory import Found
from swarm.scheduler.recovery.leader_interface import Leader
from swarm.wire.facts import Completion
from swarm.wire.files import is_block
from swarm.wire.messages import KIND_DATA


@final
class TakeoverHooks(Leader):
    """Implements `Leader` with the components of one term."""

    def __init__(self, components: Components, intake: Intake, completions: Completions) -> None:
        self._components: Final = components
        self._intake: Final = intake
        self._completions: Final = completions

    def on_report_requested(self, node: NodeId, now: float) -> None:
        for part in self._components.parts:
            part.distrust(node, now)

    def next_report_id(self) -> int:
        self._components.report_request += 1
        return self._components.report_request

    def on_reported(self, sender: NodeId, now: float) -> None:
        self._components.lost_clients.find(sender)
        self._components.ledger.send_all(sender)
        self._components.reputation.want_look(now)
        self._components.custody.want_spread(now)

    def note_members(self, now: float) -> None:
        self._components.note_members(now)

    def on_collected(self, now: float) -> None:
        self._components.listings.note_members(now)

    def on_unknown(self, job: JobId, found: list[Found], now: float) -> None:
        self._components.listings.note_unknown(job, found, now)

    def on_loaded(self, job: Job, now: float) -> None:
        self._intake.apply_intents(job, now)  # before queries and losses, so that what has ended stays so
        self._components.watches.owe(job.job, self._components.watches.watchers(job.job))
        self._components.lost_clients.watch(job.job, now, is_found=True)

    def is_watched(self, job: Job) -> bool:
        return len(self._components.watches.watchers(job.job)) > 0

    def retention_s(self, job: Job) -> float:
        return ttl_of(job, self._components.term.config, True)

    def read_parts(self, job: Job, record: JobRecord) -> Iterator[int]:
        return self._intake.read_parts(job, record)

    def apply(self, job: Job, completion: Completion, is_live: bool, now: float) -> None:
        self._completions.apply(job, completion, is_live, now)

    def judge(self, job: Job, now: float) -> None:
        self._completions.judge(job, now)

    def adopt_stored(self, found: Found, now: float) -> bool:
        if is_block(found.job):
            self._components.files.blocks.take_found(found, now)
            return True
        return self._components.archivist.take_found(found, now) or self._components.snapshots.take_found(
            found, now
        )

    def on_adopted(self, job: Job, found: list[Found], now: float) -> None:
        if job.inputs.has_brought and any([_is_upload(job, row) for row in found]):
            self._components.custody.forgive(job.job)
        self._components.results.note_copies(job, found, now)

    def apply_losses(self, sender: NodeId, rows: list[object], now: float) -> None:
        components, term = self._components, self._components.term
        for job, task in take_lost(term.jobs, components.dispatcher, components.results, sender, rows, now):
            term.touched[job.job] = True
            components.validator.take_loss(job, job.tasks[task], sender, now)


def _is_upload(job: Job, row: Found) -> bool:
    """Return whether a row is about a copy of an object that a client uploaded."""
    return not row.attempt and row.task in job.tasks and job.tasks[row.task].spec.kind == KIND_DATA
