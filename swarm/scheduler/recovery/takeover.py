"""How a new leader rebuilds its view of all jobs from what the nodes report.

Theory of operation
-------------------
A leader inherits no scheduling state. Job records are replicated, and each node knows what it runs and
stores. The view is rebuilt from these in four steps:

1. *Collect.* Every node is asked for its records and its inventory (REPORT_WANTED). The leader gives no
   orders until all live nodes have answered, or `collect_s` has passed.
2. *Load.* Each record is read in the background, successes first, so that the outcome does not depend on the
   order of facts (`loading`). Jobs that are loaded run meanwhile. Reports about the others wait in
   `early_reports`.
3. *Adopt.* Running attempts continue as if this leader had assigned them, and stored objects get their
   holders (`inventory`).
4. *Recompute.* A finished task whose outputs no node has reported is *unlocated*. If they are still needed,
   it runs again once all nodes have reported, or after `collect_s`.

Later in the term, the same steps serve a node that joins or whose stream broke, and a record that comes back
after a network partition.

Timers: COLLECT (step 1), REPORT (a node is asked again, with backoff), UNLOCATED (step 4), REQUESTS (what
waited for a load). This module maintains invariant K3 of `swarm.scheduler.leader.core`.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, final

from swarm.core.effects import Effect, Message
from swarm.core.errors import DecodeError
from swarm.core.ids import JobId, NodeId
from swarm.scheduler.background import WAIT, Background
from swarm.scheduler.jobs.expansion import expand, may_expand
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.records.job_facts import JobRecord
from swarm.scheduler.recovery.death_counts import NodeDeaths
from swarm.scheduler.recovery.earlier_winners import winners_first
from swarm.scheduler.recovery.early_reports import Pending
from swarm.scheduler.recovery.inventory import (
    Found,
    adopt_found,
    ask_for_ends,
    attempts_untrusted,
    copies_untrusted,
    give_back,
)
from swarm.scheduler.recovery.leader_interface import Leader
from swarm.scheduler.recovery.loading import (
    COMPLETION_COST,
    READING,
    Load,
    by_task,
    failure_order,
    is_coming_back,
    is_vote,
    read_meta,
    split_plain,
    verdict_of,
)
from swarm.scheduler.term import (
    TIMER_COLLECT,
    TIMER_EXPIRE,
    TIMER_REPORT,
    TIMER_REQUESTS,
    TIMER_UNLOCATED,
    Term,
)
from swarm.wire.codec import Body, body_of
from swarm.wire.facts import Completion
from swarm.wire.messages import JOB_FORGET, REPORT_WANTED

LOSSES_MAX: Final = 10_000
"""The number of messages about lost objects that are kept until their jobs are loaded."""
SILENT_MAX_S: Final = 3.0


@final
class Takeover:
    """The recovery of one term; see the module's text.

    Attributes:
        loads: the progress of each job whose record is being read.
    """

    def __init__(
        self,
        term: Term,
        leader: Leader,
        dispatcher: Dispatcher,
        pending: Pending,
        background: Background,
        deaths: NodeDeaths,
        unlocated: dict[JobId, list[Task]],
        effects: list[Effect],
        counts: dict[str, int],
    ) -> None:
        self._term: Final = term
        self._leader: Final = leader
        self._dispatcher: Final = dispatcher
        self._pending: Final = pending
        self._background: Final = background
        self._deaths: Final = deaths
        self._unlocated: Final = unlocated
        self._effects: Final = effects
        self._counts: Final = counts
        self._config: Final = term.config
        self._me: Final = term.me
        self._records: Final = term.records
        self._jobs: Final = term.jobs
        self._touched: Final = term.touched
        self._timers: Final = term.timers
        self._early_losses: list[tuple[NodeId, list[object]]] = []
        self.loads: Final[dict[JobId, Load]] = {}

    # 1. Collecting reports

    def begin_collection(self, now: float) -> None:
        """Give no orders until :meth:`end_collection`, which is due after `collect_s` at the latest."""
        self._term.is_collecting = True
        self._timers.set(TIMER_COLLECT, b"", now + self._config.collect_s)

    def request_report(self, node: NodeId, now: float) -> None:
        """Ask a node for its records and inventory. It gets no orders until it has answered."""
        request = self._leader.next_report_id()
        again_at = self._dispatcher.workers[node].ask(request, now)
        self._leader.on_report_requested(node, now)
        unended = [job.job for job in self._jobs.values() if not job.end.verdict]
        self._effects.extend(ask_for_ends(unended, [node], self._me))
        wanted: list[object] = [request, [], True]
        self._effects.append(Message(node, REPORT_WANTED, wanted))
        self._timers.set(TIMER_REPORT, node, again_at)

    def on_report_overdue(self, node: NodeId, now: float) -> None:
        """Ask a node again, and reassign its tasks if it has been silent for `SILENT_MAX_S`."""
        worker = self._dispatcher.workers[node]
        if now - worker.silent_since >= SILENT_MAX_S:
            self._deaths.note_death(worker, now)
            # Not its processes: they would lose their state.
            tasks = [key for key, given in worker.given.items() if not given.options.is_process]
            self._term.touch(give_back(self._jobs, worker, tasks))
        self.request_report(node, now)

    def receive_inventory(self, sender: NodeId, body: Body, now: float) -> bool:
        """Handle the inventory that ends a node's report; return False for a stale one.

        Raises:
            DecodeError: the body is malformed.
        """
        worker = self._dispatcher.workers.get(sender)
        if worker is None or not worker.has_asked(body.take_int()):
            self._counts["late"] += 1
            return False
        self._dispatcher.now = now
        attempts, copies = attempts_untrusted(sender, body), copies_untrusted(sender, body)
        if body.has_more() and body.take_bool() and body.has_more():
            self._dispatcher.raise_level(worker, body.take_int())
        worker.has_reported = True
        self._term.touch(
            [
                job.job
                for job in self._jobs.values()
                if job.checkpoints.scope is not None or job.meta.is_process
            ]
        )
        self._leader.on_reported(sender, now)
        self._timers.cancel(TIMER_REPORT, sender)
        worker.retract_open = False
        if worker.silent_since:  # what an earlier report named, it may have given back on the broken stream
            self._pending.drop_attempts(sender)
        # Nothing was given to it since its report was asked for, so what it does not name never arrived.
        running = {row.key(): True for row in attempts}
        self._term.touch(give_back(self._jobs, worker, [key for key in worker.given if key not in running]))
        self.on_found(attempts + copies, now)
        self._leader.note_members(now)
        if not self._term.is_collecting:
            self._ask_about_unknown([row.job for row in attempts + copies])
        return True

    def end_collection(self, now: float) -> None:
        """Stop waiting for reports, and start loading records."""
        self._term.is_collecting = False
        self._timers.cancel(TIMER_COLLECT, b"")
        self._dispatcher.now = now
        self._leader.on_collected(now)
        self._ask_about_unknown(self._pending.jobs())
        self._background.handle_deadline(now)
        self.retry_early_losses(now)

    def _ask_about_unknown(self, jobs: list[JobId]) -> None:
        """Ask all nodes about jobs without a record, which may have ended before this node joined."""
        unknown = [job for job in dict.fromkeys(jobs) if job not in self._jobs and self._pending.has(job)]
        unknown = [job for job in unknown if job not in self._records.history.holders]
        for job in unknown:
            self._leader.on_unknown(job, self._pending.found(job), self._dispatcher.now)
        self._effects.extend(ask_for_ends(unknown, list(self._dispatcher.workers), self._me))

    # 2. Loading records

    def begin_load(self, job: Job, record: JobRecord, now: float) -> None:
        """Start reading the record of a job in the background."""
        job.pause.begin_load(READING)
        self.loads[job.job] = Load()
        self._background.add(job.job, self._load(job, record, self.loads[job.job]), now)

    def request_load(self, job_id: JobId, is_deferred: bool, now: float) -> None:
        """Load a job even if it has ended; if `is_deferred`, after all others."""
        self._records.history.hurry(job_id)
        if job_id in self.loads:
            self.loads[job_id].is_asked = True
            self._background.defer(job_id, is_deferred, now)

    def decide(self, job_id: JobId, completion: Completion, now: float) -> None:
        """Record and apply a completion that the leader has made up itself, such as a cancellation."""
        self._records.add_completion(job_id, completion)
        self.on_completion(job_id, completion, False, now)

    def on_completion(self, job_id: JobId, completion: Completion, is_live: bool, now: float) -> None:
        """Apply a completion that has entered a record, unless it must wait for its job to load."""
        job = self._jobs.get(job_id)
        if job is None or not job.parts.added:
            if not self._pending.has(job_id):  # one is enough to ask about it: the record is read later
                self._pending.hold(job_id, completion)
        elif not job.pause.is_loading:
            self._leader.apply(job, completion, is_live, now)
        elif not self.loads[job_id].will_read(completion):
            self._pending.hold(job_id, completion)

    def _load(self, job: Job, record: JobRecord, load: Load) -> Iterator[int]:
        """Read the record of a job. An ended one comes last, and if it is large, only on request."""
        background = self._background
        while True:
            if record.ended and not job.meta.is_known:
                read_meta(job, record)
                yield len(record.parts.get(0, b"")) // 256
            if record.ended and not load.is_asked and not self._leader.is_watched(job):
                background.defer(job.job, True, background.now)
                if "tasks" in record.summary:
                    self._timers.set(TIMER_EXPIRE, job.job, background.now + self._leader.retention_s(job))
                    yield WAIT
                    continue
            if not self._records.is_awaited(job.job):
                break
            yield WAIT
        self._timers.cancel(TIMER_EXPIRE, job.job)
        yield from self._leader.read_parts(job, record)
        self._pending.take_held(job.job)
        load.has_parts = True
        pages = record.facts.pages() if job.parts.added else []
        load.unread = dict.fromkeys(sorted(pages, reverse=True), True)
        while load.unread:
            yield self._load_page(job, record.facts.read(load.unread.popitem()[0]), background.now)
            yield from self._work_off(job)
        yield from self.apply_pending(job)
        self._end_load(job, background.now)

    def _work_off(self, job: Job) -> Iterator[int]:
        while job.backlog or may_expand(job):
            job.work_off()
            self.expand(job)
            yield job.slice_tasks

    def expand(self, job: Job) -> None:
        """Add a slice of the items that are due; the completions that have waited for them are held."""
        for completion in expand(job, self._dispatcher.estimates):
            self._pending.hold(job.job, completion)

    def _load_page(self, job: Job, completions: list[Completion], now: float) -> int:
        for group in by_task(completions):
            plain, waiting = split_plain(job, group)
            for completion in plain:
                self._leader.apply(job, completion, False, now)
            for completion in waiting:
                self._pending.hold(job.job, completion)
        job.outbox.drop_updates()  # watchers are told the whole state at the end
        self._dispatcher.release_idle(job)
        return COMPLETION_COST * len(completions)

    def _end_load(self, job: Job, now: float) -> None:
        del self.loads[job.job]
        job.pause.end_load()
        job.pause.explain("")
        self._deaths.note_inherited(job)
        self._touched[job.job] = True
        self._leader.on_loaded(job, now)
        if self._timers.is_set(TIMER_REQUESTS, b"") or self._early_losses:
            self._timers.set(TIMER_REQUESTS, b"", now)

    def apply_pending(self, job: Job) -> Iterator[int]:
        """Apply the completions that waited for a job, then adopt its inventory rows; yield each step's cost.

        In a job with quorums, all votes are counted and judged first. Failures of tasks that may run twice at
        once come last, because the other attempt may be in an inventory.
        """
        rest: list[Completion] = []
        last: list[Completion] = []
        has_ended = verdict_of(self._records.record(job.job)) != ""
        for completion in self._held_in_order(job, has_ended):
            if completion is None:
                yield job.slice_tasks
                continue
            task = job.tasks.get(completion.task) if completion.failure is not None else None
            if completion.failure is None or (task is not None and is_vote(task, completion)):
                self._leader.apply(job, completion, False, self._dispatcher.now)
                yield COMPLETION_COST
            elif task is not None and task.runs_max() > 1 and not has_ended:
                last.append(completion)
            else:
                rest.append(completion)
        if job.classes.has_validation:
            yield from self._judge_votes(job)
        for completion in sorted(rest, key=failure_order):
            self._leader.apply(job, completion, False, self._dispatcher.now)
            yield COMPLETION_COST
        is_sliced = job.pause.is_loading and job.counters.tasks > 0
        bounds = self._pending.slice_copies(job.job, job.slice_tasks) if is_sliced else []
        for at in range(1, len(bounds)):  # the last slice is adopted with the attempts
            self._adopt_rows(job, self._pending.take_copies(job.job, bounds[at - 1], bounds[at]))
            yield job.slice_tasks
        job.pause.end_load()
        self._adopt(job.job)
        for completion in last:
            self._leader.apply(job, completion, False, self._dispatcher.now)

    def _held_in_order(self, job: Job, has_ended: bool) -> Iterator[Completion | None]:
        """Yield the completions that wait, and None after each slice of the items that they let exist."""
        is_first = True
        while is_first or (
            job.pause.is_loading and job.fan_outs.templates and (job.backlog or may_expand(job))
        ):
            for _ in [] if is_first else self._work_off(job):
                yield None
            is_first = False
            held = self._pending.take_held(job.job)
            yield from winners_first(job.tasks, held, self._pending.found(job.job), has_ended)

    def _judge_votes(self, job: Job) -> Iterator[int]:
        """Accept the results that have their quorums; those behind a wide fan-out need another round."""
        self._leader.judge(job, self._dispatcher.now)
        while job.pause.is_loading and job.backlog:
            job.work_off()
            yield job.slice_tasks
            if not job.backlog:
                self._leader.judge(job, self._dispatcher.now)

    def forget_job(self, job_id: JobId) -> None:
        """Stop recovering a job that has a tombstone."""
        self._unlocated.pop(job_id, None)
        self.loads.pop(job_id, None)

    # 3. Adopting attempts and objects

    def on_found(self, rows: list[Found], now: float) -> None:
        """Adopt attempts and objects that nodes have reported, as soon as their jobs are loaded."""
        self._dispatcher.now = now
        concerned: dict[JobId, bool] = {}
        ended: dict[JobId, bool] = {}
        for found in rows:
            if self._leader.adopt_stored(found, now):
                continue
            if not self._records.verdict(found.job):
                self._pending.note(found)
                job = self._jobs.get(found.job)
                if job is not None and not job.lacks(found.task):  # else it is adopted with its part
                    concerned[found.job] = True
            elif found.node != self._me and found.job not in ended:
                ended[found.job] = True  # it was away when the job was forgotten
                self._effects.append(Message(found.node, JOB_FORGET, [[self._records.tombstone(found.job)]]))
        if not self._term.is_collecting:
            for job_id in concerned:
                self._adopt(job_id)

    def _adopt(self, job_id: JobId) -> None:
        job = self._jobs.get(job_id)
        if job is not None and not job.pause.is_loading and job.counters.tasks:
            self._adopt_rows(job, self._pending.take_found(job_id))

    def _adopt_rows(self, job: Job, found: list[Found]) -> None:
        job_id = job.job
        facts, has_unlocated = self._records.facts_of(job_id), job_id in self._unlocated
        for row in adopt_found(job, found, facts, self._dispatcher, has_unlocated):
            self._pending.note(row)
        self._leader.on_adopted(job, found, self._dispatcher.now)
        self._touched[job_id] = True

    # 4. Recomputing lost outputs

    def on_losses(self, sender: NodeId, rows: list[object], now: float) -> None:
        """Handle objects that a node could not fetch, as soon as their jobs are loaded.

        Raises:
            DecodeError: a row is malformed.
        """
        early = rows
        late: list[object] = []
        if not self._term.is_collecting:
            late = [row for row in rows if body_of(row).take_bytes() not in self.loads]
            early = [row for row in rows if body_of(row).take_bytes() in self.loads]
        if early and len(self._early_losses) < LOSSES_MAX:
            self._early_losses.append((sender, early))
        self._leader.apply_losses(sender, late, now)

    def retry_early_losses(self, now: float) -> None:
        """Handle the losses that were reported before their jobs were loaded."""
        losses, self._early_losses = self._early_losses, []
        for sender, rows in losses:
            try:
                self.on_losses(sender, rows, now)
            except DecodeError:
                self._counts["malformed"] += 1

    def may_recompute(self, job: Job) -> bool:
        """Return whether a job may have to recompute results; a session does so only for its client."""
        return job.job in self._unlocated and (not job.meta.is_session or self._leader.is_watched(job))

    def recompute_unlocated(self, now: float) -> None:
        """Run the tasks again whose outputs no node has reported.

        An earlier leader may have restarted some already. Only now can those attempts be adopted.
        """
        unlocated = dict(self._unlocated)
        self._unlocated.clear()
        self._timers.cancel(TIMER_UNLOCATED, b"")
        for job_id, tasks in unlocated.items():
            job = self._jobs[job_id]
            if self._is_too_early(job):
                self._unlocated[job_id] = tasks
                self._timers.set(TIMER_UNLOCATED, b"", now + self._config.collect_s)
                continue
            for task in tasks:
                job.revive_if_lost(task)
            self._adopt(job_id)

    def _is_too_early(self, job: Job) -> bool:
        """Return whether it is still unknown which of a job's missing results are needed."""
        # The client of a session will say which ones it wants.
        is_unwatched = job.meta.is_session and not self._leader.is_watched(job)
        # The reused successes of a graph's later parts may make a missing result unnecessary.
        is_arriving = len(job.keys.data) > 0 and not job.meta.is_session and not job.parts.has_all()
        return is_unwatched or is_arriving or job.pause.is_loading or is_coming_back(job, self._records)
