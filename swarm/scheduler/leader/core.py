"""The leader's scheduler as a pure state machine: it routes each input, and runs the scheduling pass.

Theory of operation
-------------------
The replicated job records are the truth. The scheduler is a view of them, plus soft state: which node runs
which attempt and holds which object. Every node has a scheduler, which is active only while the node leads.
There is one for each term: `lead` and `follow` return the next, and
`swarm.scheduler.recovery.takeover` rebuilds the view.

Inputs are changes of membership, events of the job records, messages from nodes, and timers. Each is passed
to the component that owns it (`components`): parts and intents to `intake`, the ends of attempts to
`completions`, and queries to `requests`. An input does little work itself, and marks its job as *touched*.

After a batch of inputs, one *pass* updates the touched jobs, ends those that are complete (`job_ends`),
assigns ready tasks (`swarm.scheduler.placement.dispatch`) and notifies clients (`subscriptions`). Work that
grows with the size of a job runs in slices between passes (`swarm.scheduler.background`).

Timers: `swarm.scheduler.term`. Invariants J1 to J5 are those of `swarm.scheduler.jobs`, and

K1 Only a leader has jobs, workers or watches.
K2 An attempt counted at a worker runs in its job on that node, and the other way round.
K3 No orders are given while collecting, or to a node that has not reported.
"""

from __future__ import annotations

import math
from typing import Final

from swarm.core.effects import Effect, Notify
from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, NODE_ID_SIZE, JobId, NodeId
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.compaction import note_brought
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.leader.components import Components
from swarm.scheduler.leader.lifecycle.completions import Completions
from swarm.scheduler.leader.lifecycle.intake import Intake, take_intent, take_waiting
from swarm.scheduler.leader.lifecycle.job_cleanup import tell_end
from swarm.scheduler.leader.lifecycle.job_ends import JobEnds
from swarm.scheduler.leader.lifecycle.overtaking import Overtaking, is_running
from swarm.scheduler.leader.lifecycle.reports import (
    completions_untrusted,
    take_beside,
    take_cpu_shares,
    take_output,
    take_release,
    take_retracted,
)
from swarm.scheduler.leader.lifecycle.takeover_hooks import TakeoverHooks
from swarm.scheduler.leader.requests import Requests
from swarm.scheduler.leader.retention.archive_reader import Request
from swarm.scheduler.leader.status.progress_reports import ProgressReports
from swarm.scheduler.leader.status.subscriptions import SLICE_PAUSE_S, has_sizable_results
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.records.job_facts import (
    NEWS_COMPLETION,
    NEWS_FORGET,
    NEWS_HOLDER,
    NEWS_INTENT,
    NEWS_PART,
    NEWS_SYNC,
    News,
)
from swarm.scheduler.recovery.inventory import (
    Found,
    ask_for_ends,
    attempts_untrusted,
    copies_untrusted,
    give_back,
)
from swarm.scheduler.recovery.script_starts import record_starts
from swarm.scheduler.recovery.takeover import Takeover
from swarm.scheduler.term import (
    TIMER_COLLECT,
    TIMER_DELAYED,
    TIMER_EXPIRE,
    TIMER_REPORT,
    TIMER_REQUESTS,
    TIMER_SLICE,
    TIMER_UNLOCATED,
)
from swarm.wire.codec import Body
from swarm.wire.facts import REUSED, Completion
from swarm.wire.files import FILES_OP, is_name_record
from swarm.wire.messages import (
    ASK,
    COMPLETIONS,
    ESTIMATES,
    INVENTORY,
    JOB_RELEASE,
    NODE_RECORDS,
    OBJECT_COPIED,
    OBJECT_KEPT,
    OBJECT_LOST,
    OBJECT_PUSHED,
    REPORTS_LOST,
    RETRACTED,
    SNAPSHOT_TAKEN,
    TASK_CHECKPOINT,
    TASK_OUTPUT,
    TASKS_BESIDE,
    WATCH,
)
from swarm.wire.task_checkpoints import checkpoint_row_untrusted

WATCH_DELAY_S: Final = 2.0
"""A client's subscription may arrive so long after its job."""


class Scheduler:
    """The leader's view of all jobs; see the module's text.

    Args:
        config: settings.
        node_id: this node.
        records: the facts that this node holds.
        before: the components of the last term.
    """

    def __init__(
        self, config: SchedulerConfig, node_id: NodeId, records: JobRecords, before: Components | None = None
    ) -> None:
        components = Components(config, node_id, records, before)
        self._components: Final = components
        self._config: Final = config
        self._me: Final = node_id
        self._records: Final = records
        self._effects: Final = components.effects
        self.term: Final = components.term
        self.jobs: Final = self.term.jobs
        self.names: Final = self.term.names
        self._touched: Final = self.term.touched
        self._timers: Final = self.term.timers
        self.counts: Final = components.counts
        self.ledger: Final = components.ledger
        self.checkpoints: Final = components.checkpoints
        self.dispatcher: Final = components.dispatcher
        self.watches: Final = components.watches
        self.pending: Final = components.pending
        self.background: Final = components.background
        self.custody: Final = components.custody
        self.replicator: Final = components.replicator
        self.results: Final = components.results
        self.quarantine: Final = components.quarantine
        self.archivist: Final = components.archivist
        self.lost_clients: Final = components.lost_clients
        self.files: Final = components.files
        self._intake: Final = Intake(components)
        self._completions: Final = Completions(components)
        self._takeover: Final = Takeover(
            self.term,
            TakeoverHooks(components, self._intake, self._completions),
            self.dispatcher,
            self.pending,
            self.background,
            components.deaths,
            self._completions.unlocated,
            self._effects,
            self.counts,
        )
        self._overtaking: Final = Overtaking()
        self._ends: Final = JobEnds(components, self._takeover)
        self._requests: Final = Requests(components, self._takeover)
        self._progress: Final = ProgressReports(self.term, self._effects)
        self.is_leading, self._order = False, 0
        self._is_dirty = False  # another pass may have something to do
        self._live: Final[dict[int, Job]] = {}  # by their order; see `_live_jobs`

    @property
    def is_collecting(self) -> bool:
        """Whether this leader still waits for the reports of the nodes."""
        return self.term.is_collecting

    # Leadership and members

    def lead(self, now: float) -> Scheduler:
        """Return the scheduler of a term in which this node leads: it collects what all nodes know first."""
        after = self.follow()
        after.is_leading = True
        after._takeover.begin_collection(now)  # noqa: SLF001
        return after

    def follow(self, keeps_output: bool = True) -> Scheduler:
        """Return the scheduler of a term in which this node does not lead.

        Args:
            keeps_output: whether to keep what tasks printed. Nobody else may have it, and this node may be
                the next leader. Another leader is told it by the nodes that ran the tasks.
        """
        self.dispatcher.experience.stop_telling()
        self.ledger.tell([])
        after = Scheduler(self._config, self._me, self._records, self._components)
        after.dispatcher.policy = self.dispatcher.policy
        after.names.update(self.names)
        for job_id in self.watches.printed_jobs() if keeps_output else []:
            if self._records.record(job_id) is not None:
                after.watches.take_output_of(self.watches, job_id)
        self.background.clear()
        self._live.clear()
        self.jobs.clear()  # the parts refer to each other, and may wait long for the garbage collector
        return after

    def on_member(
        self, node: NodeId, name: str, facts: dict[str, object], is_present: bool, now: float
    ) -> None:
        """Handle a member that is present (alive or suspect), has changed its facts, or is gone."""
        if not self.is_leading:
            return
        self.names[node], self._is_dirty = name, True
        known = self.dispatcher.workers.get(node)
        if is_present:
            if known is not None and known.instance != facts.get("instance"):
                self._remove_worker(node, now)
            is_new = node not in self.dispatcher.workers
            was_barred = known is not None and known.copies_nothing
            worker = self.dispatcher.update_worker(node, facts)
            worker.is_leader = node == self._me
            if is_new or worker.is_draining or (was_barred and not worker.copies_nothing):
                self._components.note_members(now)
            if worker.is_draining:
                self.term.touch([key[0] for key, given in worker.given.items() if given.options.is_process])
            if is_new:
                self.dispatcher.experience.losses.note_up(worker, now)
                self._takeover.request_report(node, now)
        elif known is not None:
            self._remove_worker(node, now)
        else:  # such as the last leader
            self.dispatcher.experience.note_gone(node, now)

    def on_goodbye(self, node: NodeId) -> None:
        """Note that a member is leaving voluntarily; call this before it is reported gone."""
        if node in self.dispatcher.workers:
            self.dispatcher.workers[node].has_left = True

    def write_logs(self, now: float) -> None:
        """Write what jobs have printed into their records now, because this node stops."""
        if self.is_leading:
            self._components.logs.handle_deadline(now)

    def on_link_lost(self, node: NodeId, now: float) -> None:
        """Handle a broken stream to a node: orders may be lost, so ask what has arrived."""
        if self.is_leading and node in self.dispatcher.workers and node != self._me:
            self._timers.set(TIMER_REPORT, node, self.dispatcher.workers[node].lose_stream(now))

    def _remove_worker(self, node: NodeId, now: float) -> None:
        worker = self.dispatcher.remove_worker(node)
        self._timers.cancel(TIMER_REPORT, node)
        self.lost_clients.lose_watcher(node, worker is None or worker.has_reported, now)
        self._progress.note_removed(node, worker is not None and worker.has_left)
        if worker is None:
            return
        self.dispatcher.experience.note_gone(node, now)
        self.pending.drop_node(node)
        for part in self._components.parts:
            part.distrust(node, now)
            part.lose_node(node, now)
        self._components.deaths.note_death(worker, now)
        give_back(self.jobs, worker, list(worker.given))
        for job in self.jobs.values():
            job.drop_holder(node)
            if not job.end.verdict:
                self._touched[job.job] = True
        self._components.note_members(now)
        self._start_if_collected(now)

    def _start_if_collected(self, now: float) -> None:
        if self.term.is_collecting and self.dispatcher.has_all_reports():
            self._start_ordering(now)

    def _start_ordering(self, now: float) -> None:
        self._takeover.end_collection(now)
        self._requests.answer_waiting(now)
        self._effects.append(
            Notify("leading", {"jobs": len(self.jobs), "nodes": len(self.dispatcher.workers)})
        )

    # Events of the job records

    def on_news(self, news: list[News], now: float) -> None:
        """Handle changes to the job records."""
        if not self.is_leading:
            return
        self._is_dirty = True
        for item in news:
            if item.kind == NEWS_FORGET:
                self._on_tombstone(item.job, item.number > 0, now)
            elif item.kind == NEWS_HOLDER:
                self._on_holder(item, now)
            elif item.kind == NEWS_COMPLETION and item.completion is not None:
                self._takeover.on_completion(item.job, item.completion, False, now)
            elif item.kind == NEWS_INTENT:
                self._on_intent(item.job, item.number, now)
            elif item.kind == NEWS_PART:
                self._on_part(item, now)
            elif item.kind == NEWS_SYNC:
                self.custody.note_sync(item.job, item.node, now)
                self.background.wake(item.job, now)
            if is_name_record(item.job):
                self.files.note_record(item.job, now)
        if self.background.due_at <= now:
            self.dispatcher.now, self.background.due_at = now, math.inf
            self.background.handle_deadline(now)

    def _on_holder(self, item: News, now: float) -> None:
        record = self._records.record(item.job)
        if record is None:
            return
        job = self._job(item.job, now)
        if (
            item.holding is not None
            and item.node not in job.replicas.holdings
            and not self.term.is_collecting
        ):
            self._components.logs.send(item.job, [item.node])
        self.custody.take_holder(job, item.node, item.holding, now)
        self._components.trimming.take_holding(job, item.node, item.holding)
        note_brought(job, item.node)

    def _on_part(self, item: News, now: float) -> None:
        record = self._records.record(item.job)
        if record is None or item.number not in record.parts:
            return
        job = self._job(item.job, now)
        if is_name_record(item.job):
            self.custody.note_job(item.job, now)
            return
        if not (job.parts.added or job.pause.is_loading):
            if len(record.facts) or self._records.is_awaited(item.job):
                self._takeover.begin_load(job, record, now)
        if job.pause.is_loading and not self._takeover.loads[item.job].has_parts:
            return
        if job.pause.is_loading or job.end.verdict or not self.background.has(item.job):
            size = job.counters.size()
            self._intake.add_part(job, record, item, now)
            if job.pause.is_loading or job.end.verdict:
                while job.parts.has_waiting():  # rare: its part came late
                    take_waiting(job, self.dispatcher.estimates)
            elif job.counters.size() - size > job.slice_tasks:
                self.background.add(
                    item.job, self._intake.read_parts(job, record, job.counters.size() - size), now
                )

    def _on_intent(self, job_id: JobId, what: int, now: float) -> None:
        record = self._records.record(job_id)
        if record is not None:
            new_keepers = self.custody.new_keepers(job_id)
            take_intent(self._job(job_id, now), record, what, self._records, new_keepers)

    def _on_tombstone(self, job_id: JobId, is_more: bool, now: float) -> None:
        """Forget a job; `is_more` if its tombstone says something new about its results."""
        job = self.jobs.pop(job_id, None)
        is_archived = self.archivist.on_forgotten(job_id, job, self.pending.found(job_id), now)
        is_untold = job is None or not self.watches.has_told_end(job)
        if is_untold and not is_archived:
            why = self._records.archived.why_gone(job_id)
            self.watches.tell_end(job_id, self._records.verdict(job_id), why)
        elif is_untold:
            for node in self.watches.watchers(job_id):
                self.archivist.watch(job_id, node, now)
        if job is not None or is_more or self.pending.has(job_id):
            self._effects.extend(tell_end(job_id, self._records, self.dispatcher, self._me))
        if job is not None:
            self._live.pop(job.order, None)
            self.dispatcher.forget_job(job)
        self.pending.drop_job(job_id)
        self.checkpoints.drop_ended(job_id, None, self.dispatcher.workers)
        for part in self._components.parts:
            part.forget_job(job_id)
        self._takeover.forget_job(job_id)
        if job is not None and job.end.kept_bytes:  # another may have paused for memory
            self.term.touch([one.job for one in self._live.values() if one.pause.is_suspended])
        if not is_archived:
            self.watches.drop_job(job_id)
        elif job is not None:
            self.watches.note_archived(job_id)
        self._timers.cancel(TIMER_EXPIRE, job_id)

    def _job(self, job_id: JobId, now: float) -> Job:
        """Return a job, which is created if it is new, and mark it for the next pass."""
        job = self.jobs.get(job_id)
        if job is None:
            self._order += 1
            record = self._records.record(job_id)
            submitted_at = -1.0 if record is None else record.submitted_at
            is_inherited = self.term.is_collecting or job_id in self._records.history.named
            if submitted_at < 0 and not is_inherited:
                submitted_at = now  # A new job of which others keep the record.
            config = self._config
            job = Job(job_id, self._order, submitted_at, config.unpacked_tasks_max, config.slice_tasks)
            self.jobs[job_id] = job
            if is_name_record(job_id):
                job.pause.begin_load("")  # for good: its record is replicated, and nothing of it runs or ends
            elif is_inherited and record is not None:
                self._records.history.hurry(job_id)
                self._takeover.begin_load(job, record, now)
        self._touched[job_id] = True
        return job

    # Messages

    def receive_message(self, sender: NodeId, kind: int, body: list[object], now: float) -> None:
        """Handle a report or a request for the leader; a malformed one is counted and dropped.

        So is one that arrives after this node's term, since its sender repeats it to the next leader.
        """
        if not self.is_leading and kind not in (ESTIMATES, NODE_RECORDS, TASK_CHECKPOINT):
            self.counts["late"] += 1
            return
        self._is_dirty = True
        try:
            if kind == TASK_CHECKPOINT:
                self._receive_task_checkpoint(body)
            else:
                self._receive(sender, kind, Body(body), now)
        except DecodeError:
            self.counts["malformed"] += 1

    def _receive(self, sender: NodeId, kind: int, body: Body, now: float) -> None:
        if kind == COMPLETIONS:
            self._receive_completions(sender, body, now)
        elif kind == INVENTORY:
            if self._takeover.receive_inventory(sender, body, now):
                self._start_if_collected(now)
        elif kind == RETRACTED:
            self.term.touch(take_retracted(self.jobs, self.dispatcher, self.pending, sender, body, now))
        elif kind == TASK_OUTPUT:
            take_output(self.jobs, self.watches, sender, body)
            if body.has_more():
                take_cpu_shares(self.dispatcher, sender, body, now)
            else:
                self._components.logs.note_output(now)
        elif kind in (OBJECT_COPIED, OBJECT_KEPT, OBJECT_PUSHED, OBJECT_LOST):
            self._receive_objects(sender, kind, body, now)
        elif kind == TASKS_BESIDE and self.term.is_collecting:
            self._takeover.on_found(attempts_untrusted(sender, body, True), now)
        elif kind == TASKS_BESIDE:
            self._takeover.on_found(take_beside(self.jobs, self.dispatcher, self.watches, sender, body), now)
        elif kind == REPORTS_LOST:
            self.on_link_lost(sender, now)
        else:
            self._receive_request(sender, kind, body, now)

    def _receive_objects(self, sender: NodeId, kind: int, body: Body, now: float) -> None:
        if kind == OBJECT_COPIED:
            self._receive_copies(copies_untrusted(sender, body), now)
        elif kind == OBJECT_KEPT:
            for found in copies_untrusted(sender, body):
                self.replicator.note_synced(found, now)
        elif kind == OBJECT_PUSHED:
            name = (body.take_id(JOB_ID_SIZE), body.take_int(), body.take_int())
            target, is_done = body.take_id(NODE_ID_SIZE), body.take_bool()
            self.replicator.note_pushed(name, sender, target, is_done, now)
            if not is_done and sender in self.dispatcher.workers:
                self.dispatcher.workers[sender].note_cut(target, True, now)
        else:
            self._takeover.on_losses(sender, body.take_list(), now)

    def _receive_task_checkpoint(self, body: list[object]) -> None:
        job_id, index, saved = checkpoint_row_untrusted(body)
        is_new = self.checkpoints.take(job_id, index, saved)
        if saved is None or not self.is_leading:
            return
        if self._records.verdict(job_id):
            self.checkpoints.drop_ended(job_id, None, self.dispatcher.workers)
            return
        if is_new:
            self.checkpoints.pass_on(job_id, index, saved, self.dispatcher.workers)
        self._touched[job_id] = True

    def _receive_copies(self, copies: list[Found], now: float) -> None:
        for row in copies:
            self.dispatcher.planner.note_arrived(row.node, (row.job, row.task, row.output), now)
        self._takeover.on_found(copies, now)

    def _receive_request(self, sender: NodeId, kind: int, body: Body, now: float) -> None:
        """Handle a request of a node's clients, or statistics that a leader has shared."""
        if kind == WATCH:
            job_id = body.take_id(JOB_ID_SIZE)
            self._receive_watch(sender, job_id, body.take_bool(), now)
            if body.has_more() and body.take_bool():
                self._progress.subscribe(job_id, sender)
        elif kind == ESTIMATES:
            self.dispatcher.experience.take(body, now)
        elif kind == NODE_RECORDS:
            self.ledger.take(body, self.is_leading, now)
            if self.is_leading:
                self._components.reputation.want_look(now)
        elif kind == JOB_RELEASE:
            self.term.touch(take_release(self.jobs, self.pending, body))
        elif kind == SNAPSHOT_TAKEN:
            self._components.snapshots.receive(sender, body)
        elif kind == ASK:
            self._receive_query(sender, body, now)

    def _receive_completions(self, sender: NodeId, body: Body, now: float) -> None:
        completions = completions_untrusted(body)
        for job_id, completion in completions:
            is_live = completion.node == sender
            if completion.node == REUSED and job_id in self.jobs and self.jobs[job_id].parts.added:
                self.counts["late"] += 1  # no client may give results to a job that it does not submit
            elif self._records.add_completion(job_id, completion, is_live):
                job = self.jobs.get(job_id)
                if not (is_live and job is not None and self._overtaking.holds(job, completion)):
                    self._apply_completion(job_id, completion, is_live, now)
            else:
                self.counts["duplicates"] += 1
        if sender == self._me and not self.term.is_collecting:
            self.custody.spread_own(completions, now)

    def _apply_completion(self, job_id: JobId, completion: Completion, is_live: bool, now: float) -> None:
        self._takeover.on_completion(job_id, completion, is_live, now)
        job = self.jobs.get(job_id)
        if is_live and (job is None or not job.is_final_task(completion.task)):
            self.pending.note_outputs(job_id, completion)

    def _apply_overtaking(self, now: float) -> None:
        """Apply the completions that have waited for those of their inputs, unless they still do."""
        for job_id in list(self._overtaking.waiting):
            job = self.jobs.get(job_id)
            for completion in self._overtaking.take(job_id):
                if job is not None and not self._overtaking.holds(job, completion):
                    self._apply_completion(job_id, completion, is_running(job, completion), now)

    def _receive_query(self, sender: NodeId, body: Body, now: float) -> None:
        request, op = body.take_int(), body.take_text()
        asked = Request(sender, request, op, body.take_map(), now)
        (self.files.ask if op == FILES_OP else self._requests.answer)(asked, now)

    def _receive_watch(self, node: NodeId, job_id: JobId, is_on: bool, now: float) -> None:
        if not is_on:
            self._progress.unsubscribe(job_id, node)
            if node in self.watches.watchers(job_id):
                self.watches.unwatch(job_id, node)
                if not self.watches.watchers(job_id):
                    self._components.loans.note_unwatched(job_id, now)
                self.lost_clients.watch(job_id, now)
            return
        self.watches.watch(job_id, node)
        self.lost_clients.forget_job(job_id)
        self._touched[job_id] = True
        self._takeover.request_load(job_id, False, now)
        job = self.jobs.get(job_id)
        verdict = self._records.verdict(job_id)
        if job_id in self._records.archived.jobs:
            self.archivist.watch(job_id, node, now)
        elif verdict:
            self.watches.tell_forgotten(job_id, verdict, node, self._records.archived.why_gone(job_id))
        elif job is None:
            self._effects.extend(ask_for_ends([job_id], list(self.dispatcher.workers), self._me))
        if not verdict and (job is not None or self.term.is_collecting):
            self.watches.owe(job_id, [node])

    # The scheduling pass

    def needs_pass(self) -> bool:
        """Return whether another pass at the time of the last one could change anything."""
        return self._is_dirty or len(self._touched) > 0 or self.replicator.due_at <= self.dispatcher.now

    def run_pass(self, now: float) -> None:
        """Update the touched jobs, place ready tasks and notify subscribers, once for a batch of inputs."""
        self._is_dirty = False
        has_work = self.jobs or self._touched or self.watches.replays
        if not self.is_leading or self.term.is_collecting or not has_work:
            return
        self.dispatcher.now = now
        self._catch_up(now)
        if self.replicator.due_at <= now:
            self.replicator.handle_deadline(now)
        if self._completions.unlocated and self.dispatcher.has_all_reports():
            self._takeover.recompute_unlocated(now)
        earliest = self.dispatcher.wake_delayed(now)
        self._settle_jobs(now)
        self.watches.tell_owed(self.jobs, now)
        earliest = min(earliest, self.watches.replay_at) if self.watches.replays else earliest
        if self._records.has_fresh():
            self.custody.want_spread(now)
        jobs = self._live_jobs()
        self._note_attached(jobs, now)
        self._components.validator.begin_pass(self.jobs, now)
        self.dispatcher.stores_results = self._records.budget.stores_results()
        self.dispatcher.place(jobs, now)
        self._components.stragglers.look(now)
        self._components.deaths.clear_healthy(now)
        has_starts = record_starts(self.term, self.dispatcher.scripts_given, now)
        if self._components.deaths.record_suspects(now) or has_starts:
            self.custody.spread(now)
        self.dispatcher.experience.look(now)
        for job in jobs:
            self.lost_clients.end_uncalled(job, now)
            # What this pass has decided may let more tasks start.
            self._is_dirty |= (
                job.counters.ready > 0 or job.classes.has_validation or job.classes.has_speculative
            )
            if job.outbox.has_changed:
                having: list[NodeId] | None = None
                if has_sizable_results(job):
                    having = self.custody.update_keepers(job.job, self.watches.watchers(job.job), now)
                earliest = min(earliest, self.watches.tell_news(job, now, having))
        self._is_dirty |= self.dispatcher.steal(now)
        earliest = min(earliest, self.dispatcher.planner.wake_at, self._progress.send_due(now))
        if earliest < math.inf:
            self._timers.set(TIMER_DELAYED, b"", earliest)
        for entry in self.dispatcher.delayed:
            if entry[0] < earliest:
                earliest = entry[0]
                self._timers.set(TIMER_DELAYED, b"", earliest)

    def _live_jobs(self) -> list[Job]:
        """Return the jobs that run or have news, oldest first: a pass must not grow with the history."""
        live: list[Job] = []
        for order in sorted(self._live):
            job = self._live[order]
            is_quiet = job.end.verdict != "" and not (
                job.outbox.has_changed or job.counters.running or job.pause.reason or job.end.is_withheld
            )
            if is_quiet or job.pause.is_loading:
                del self._live[order]
            else:
                live.append(job)
        return live

    def _note_attached(self, jobs: list[Job], now: float) -> None:
        for job in jobs:
            if job.client.home:
                is_new = job.started_at >= 0 and now < job.started_at + WATCH_DELAY_S
                job.client.is_attached = is_new or len(self.watches.watchers(job.job)) > 0

    def _catch_up(self, now: float) -> None:
        """Apply the votes, held reports and intents that have arrived since the last pass."""
        self._apply_overtaking(now)
        for job_id in list(self.dispatcher.redundancy.open):
            if not self.jobs[job_id].pause.is_loading:
                self._completions.judge(self.jobs[job_id], now)
        self._completions.settle_reviews(now)
        for job_id in list(self._touched):
            job = self.jobs.get(job_id)
            if job is not None and not job.pause.is_loading:
                self._completions.restore_results(job, now)
                if job.expansion.due_roots:
                    self._takeover.expand(job)
                    self._completions.apply_unblocked(job, now)
                if self.pending.has(job_id):
                    list(self._takeover.apply_pending(job))
                self._intake.apply_intents(job, now)
                if job.classes.has_pinned:
                    self._fail_pinned(job, now)

    def _fail_pinned(self, job: Job, now: float) -> None:
        """Fail the pinned tasks whose nodes are missing, unless the client may be behind a cut."""
        if self.lost_clients.is_any_lost() and not self.watches.watchers(job.job):
            self._components.pinned.forget_job(job.job)
            return
        for completion in self._components.pinned.failures(job, now):
            self._takeover.decide(job.job, completion, now)

    def _settle_jobs(self, now: float) -> None:
        touched = list(self._touched)
        self._touched.clear()
        for job_id in touched:
            job = self.jobs.get(job_id)
            if job is None or job.pause.is_loading:
                continue
            self._live[job.order] = job
            self.dispatcher.cancel_stopped(job)
            if job.is_single() and not job.meta.is_session:
                self._components.snapshots.settle(job, now)
            self._ends.end_if_complete(job, now)
            self._tidy(job, now)
            if job_id in self.checkpoints.jobs:
                self.checkpoints.drop_ended(job_id, job, self.dispatcher.workers)
            if job.checkpoints.scope is not None:
                self._effects.extend(self._components.trimming.tell(job, self.dispatcher.workers))
        self._ends.shorten_retention(now)

    def _tidy(self, job: Job, now: float) -> None:
        """Do a slice of what a job has put off, release unneeded outputs, and pack what has ended."""
        if (job.backlog or job.groups.idle) and not self._timers.is_set(TIMER_SLICE, job.job):
            job.work_off()
            job.release_groups()
            self._completions.apply_unblocked(job, now)
            self._timers.set(TIMER_SLICE, job.job, now + SLICE_PAUSE_S)
        self.results.note_released(job)
        self._components.spares.hold_back(job)
        self.dispatcher.release_idle(job, not (job.end.verdict and self.watches.is_replaying(job)))
        if job.has_more_to_pack() or (job.expansion.due_roots and job.parts.has_all()):
            self._timers.set(TIMER_SLICE, job.job, now + SLICE_PAUSE_S)

    # Time and effects

    def handle_deadline(self, now: float) -> None:
        """Let due timers act."""
        self.dispatcher.now = now
        for part in self._components.parts:
            if part.next_deadline() <= now:
                part.due_at = math.inf
                part.handle_deadline(now)
        if self.dispatcher.experience.due_at <= now:
            self._effects.extend(self.dispatcher.experience.tell(self.dispatcher.workers, self._me, now))
        if self.ledger.due_at <= now:
            self.ledger.tell([node for node in self.dispatcher.workers if node != self._me])
        self._handle_timers(now)

    def _handle_timers(self, now: float) -> None:
        while (due := self._timers.pop_due(now)) is not None:
            kind, subject = due
            if kind == TIMER_COLLECT:
                self._start_ordering(now)
            elif kind == TIMER_REPORT and subject in self.dispatcher.workers:
                self._takeover.on_report_overdue(subject, now)
            elif kind == TIMER_EXPIRE and subject in self.jobs:
                self._ends.expire(self.jobs[subject], now)
            elif kind == TIMER_UNLOCATED:
                self._takeover.recompute_unlocated(now)
            elif kind == TIMER_REQUESTS:
                self._takeover.retry_early_losses(now)
                self._requests.answer_waiting(now)
            elif kind == TIMER_SLICE:
                self._touched[subject] = True

    def next_deadline(self) -> float:
        """Return when `handle_deadline` is wanted next."""
        if not self.is_leading:
            return math.inf
        first = min(self._timers.next_deadline(), self.dispatcher.experience.due_at, self.ledger.due_at)
        for part in self._components.parts:
            when = part.next_deadline()
            if when < first:
                first = when
        return first

    def has_effects(self) -> bool:
        """Return whether `take_effects` would return any."""
        if len(self._effects) + len(self.term.effects) > 0:
            return True
        return self.watches.has_effects() or (self.is_leading and self.dispatcher.has_effects())

    def take_effects(self) -> list[Effect]:
        """Return and clear the effects, oldest first: messages, orders, then what watchers are told."""
        effects = self._effects + self.dispatcher.take_effects()
        effects.extend(self.term.effects)
        effects.extend(self.watches.take_effects())
        self._effects.clear()
        self.term.effects.clear()
        return effects
