"""The leader's scheduler: a view over job facts, rebuilt by every new leader, and the orders it gives.

Every node has a scheduler, which works only in the one that leads. There is one for each term: `lead` and
`follow` return the next. A leader starts from nothing: it asks every node for its records, facts and
inventory (REPORT_WANTED), waits until all that seem alive have answered, at most `collect_s`, adopts what
runs and what is held, and only then gives orders.
Its parts share a `swarm.scheduler.term.Term`.

It then reads the record of each job in the background (`swarm.scheduler.recovery.loading`), successes first,
so that the outcome does not depend on the order of facts. Jobs that have been read run meanwhile.

Timers: the end of the collection; reports asked again, each time later; retries whose back-off is over;
ended jobs that expire. Invariants J1 to J5 are those of `jobs`, and

K1 Only a leader has jobs, workers or watches.
K2 An attempt counted at a worker runs in its job on that node, and the other way round.
K3 No orders are given while collecting, or to a node that has not reported.
"""

from __future__ import annotations

import math
from collections.abc import Iterator
from typing import Final

from swarm.core.effects import Effect, Message, Notify
from swarm.core.errors import DecodeError
from swarm.core.ids import JOB_ID_SIZE, NODE_ID_SIZE, JobId, NodeId, short
from swarm.core.timers import Timers
from swarm.scheduler.background import WAIT, Background
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.compaction import apply_checkpoint, note_brought
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import DONE, READY, Task
from swarm.scheduler.leader.files.core import Files
from swarm.scheduler.leader.intake import is_coming_back, take_end, take_intent, take_part, take_waiting
from swarm.scheduler.leader.job_cleanup import ask_for_ends, crowded_out, finish_job, tell_end
from swarm.scheduler.leader.job_rows import summary_to_keep
from swarm.scheduler.leader.listings import Listings
from swarm.scheduler.leader.lost_clients import LostClients
from swarm.scheduler.leader.outcomes import note_trouble, take_failure, take_success
from swarm.scheduler.leader.pinned_tasks import PinnedTasks
from swarm.scheduler.leader.processes import Directory
from swarm.scheduler.leader.reports import (
    completions_untrusted,
    drop_released,
    give_back,
    take_beside,
    take_lost,
    take_output,
    take_release,
    take_retracted,
)
from swarm.scheduler.leader.requests import TIMER_EXPIRE, TIMER_REQUESTS, Requests
from swarm.scheduler.leader.retention.archive_reader import Request
from swarm.scheduler.leader.retention.archivist import Archivist
from swarm.scheduler.leader.retention.log_replicas import LogReplicas
from swarm.scheduler.leader.retention.periods import first_ttl_of, keep_of, ttl_of
from swarm.scheduler.leader.subscriptions import SLICE_PAUSE_S, Watches, has_sizable_results
from swarm.scheduler.leader.suspension import take_suspension
from swarm.scheduler.leader.task_intents import heed_task_intents, is_overruled
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.placement.quarantine import Quarantine
from swarm.scheduler.placement.stragglers import Stragglers
from swarm.scheduler.records.budget import TINY_BYTES
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.records.job_facts import (
    NEWS_COMPLETION,
    NEWS_FORGET,
    NEWS_HOLDER,
    NEWS_INTENT,
    NEWS_PART,
    NEWS_SYNC,
    JobRecord,
    News,
)
from swarm.scheduler.recovery.death_counts import COUNT_BASE, NodeDeaths
from swarm.scheduler.recovery.earlier_winners import CHOOSER, choice_of, winners_first
from swarm.scheduler.recovery.early_reports import Pending
from swarm.scheduler.recovery.inventory import Found, adopt_found, attempts_untrusted, copies_untrusted
from swarm.scheduler.recovery.loading import (
    COMPLETION_COST,
    READING,
    Load,
    by_task,
    failure_order,
    read_meta,
    split_plain,
    verdict_of,
)
from swarm.scheduler.recovery.script_starts import record_starts, started_attempt
from swarm.scheduler.replication.loans import Loans
from swarm.scheduler.replication.record_replicas import Custody
from swarm.scheduler.replication.replicator import Replicator
from swarm.scheduler.replication.result_durability import Results
from swarm.scheduler.replication.task_checkpoints import TaskCheckpoints
from swarm.scheduler.replication.trimming import Trimming
from swarm.scheduler.term import Part, Term
from swarm.scheduler.validation.ledger import Ledger
from swarm.scheduler.validation.reputation import Reputation
from swarm.scheduler.validation.validator import Validator
from swarm.wire.codec import Body
from swarm.wire.facts import Completion
from swarm.wire.files import FILES_OP, is_block, is_name_record
from swarm.wire.levels import LEVEL_0_1, LEVEL_0_2
from swarm.wire.messages import (
    ASK,
    COMPLETIONS,
    ERROR_CANCELLED,
    ERROR_DEPENDENCY,
    ESTIMATES,
    INVENTORY,
    JOB_FORGET,
    JOB_RELEASE,
    KIND_DATA,
    NODE_RECORDS,
    OBJECT_COPIED,
    OBJECT_KEPT,
    OBJECT_LOST,
    OBJECT_PUSHED,
    REPORT_WANTED,
    REPORTS_LOST,
    RETRACTED,
    TASK_CHECKPOINT,
    TASK_OUTPUT,
    TASKS_BESIDE,
    WATCH,
)
from swarm.wire.processes import META_KEY
from swarm.wire.task_checkpoints import checkpoint_row_untrusted

TIMER_COLLECT: Final = 1
TIMER_REPORT: Final = 2
TIMER_DELAYED: Final = 3
TIMER_DOUBT: Final = 6
TIMER_SLICE: Final = 20
LOSSES_MAX: Final = 10_000
"""So many messages about lost objects are kept while a new leader collects."""
SILENT_MAX_S: Final = 3.0
COUNTS: Final = ("malformed", "late", "duplicates", "stale_orders")


class Scheduler:
    """The leader's view of all jobs; see the module's text.

    Args:
        config: settings.
        node_id: this node.
        records: the facts that this node holds.
        before: the scheduler of the last term. It hands on only what every node keeps, leader or not.
    """

    def __init__(
        self, config: SchedulerConfig, node_id: NodeId, records: JobRecords, before: Scheduler | None = None
    ) -> None:
        self._config: Final = config
        self._me: Final = node_id
        self._records: Final = records
        self._effects: list[Effect] = before._effects if before else []  # noqa: SLF001
        self._report_request: int = before._report_request if before else 0  # noqa: SLF001
        self.counts: dict[str, int] = before.counts if before else dict.fromkeys(COUNTS, 0)
        self.ledger: Ledger = before.ledger if before else Ledger(self._effects)
        self.checkpoints: TaskCheckpoints = (
            before.checkpoints if before else TaskCheckpoints(node_id, config.replicas, self._effects)
        )
        self.dispatcher: Dispatcher = Dispatcher(config, before.dispatcher.experience if before else None)
        self.dispatcher.checkpoints = self.checkpoints.jobs
        term = Term(config, node_id, records, self.dispatcher.workers)
        self.term: Final = term
        self.jobs: Final = term.jobs
        self.names: Final = term.names
        self._touched: Final = term.touched
        self.watches: Final = Watches(config.output_bytes_max)
        self.pending: Final = Pending()
        self.background: Final = Background(term)
        self.custody: Final = Custody(term)
        self.replicator: Final = Replicator(term)
        self.results: Final = Results(term, self.replicator)
        self.dispatcher.names = term.names
        self.dispatcher.relay = self.results.relay_inputs
        self._loans: Final = Loans(term, self.results)
        self.quarantine: Final = Quarantine(term)
        self.archivist: Final = Archivist(term, self.watches, self.background, self.replicator)
        self.lost_clients: Final = LostClients(term, self.watches, self.dispatcher, self.pending)
        self.files: Final = Files(term, self.background, self.replicator, self.lost_clients)
        self._listings: Final = Listings(term, self.lost_clients, self.files)
        self.dispatcher.locality.locate = self.files.bytes_held
        self._deaths: NodeDeaths = NodeDeaths(term, before._deaths.runs if before else {})  # noqa: SLF001
        self._pinned: Final = PinnedTasks(term)
        self._stragglers: Final = Stragglers(term, self.dispatcher)
        self._trimming: Final = Trimming(term)
        self._reputation: Final = Reputation(term, self.ledger, self.dispatcher, self.quarantine)
        self._validator: Final = Validator(term, self.dispatcher, self._reputation)
        self._logs: Final = LogReplicas(term, self.watches)
        self._parts: Final[list[Part]] = [
            self.background,
            self.custody,
            self.quarantine,
            self._deaths,
            self._pinned,
            self._stragglers,
            self._validator,
            self._reputation,
            self.results,
            self._loans,
            self._logs,
            self.archivist,
            self.files.blocks,
            self.replicator,
            self.files,
            self._trimming,
            self.lost_clients,
            self._listings,
        ]
        self._directory: Final = Directory(term)
        self.is_leading, self._has_ended, self._order = False, False, 0
        self._doubtful: dict[JobId, list[Task]] = {}
        self._live: Final[dict[int, Job]] = {}  # by their order; see `_live_jobs`
        self._loads: Final[dict[JobId, Load]] = {}
        self._losses: list[tuple[NodeId, list[object]]] = []
        self._timers: Final = Timers()
        self._requests: Final = self._make_requests()

    def _make_requests(self) -> Requests:
        return Requests(
            self.term,
            self.dispatcher,
            self.watches,
            self.archivist,
            self.files,
            self._listings,
            self._directory,
            self._loans,
            self._loads,
            self._timers,
            self._effects,
            self._ask_for_load,
            self._take_completion,
        )

    @property
    def is_collecting(self) -> bool:
        """Whether this leader still waits for the reports of the nodes."""
        return self.term.is_collecting

    # Leadership

    def lead(self, now: float) -> Scheduler:
        """Return the scheduler of a term in which this node leads: it collects what all nodes know first."""
        after = self.follow()
        after.is_leading = after.term.is_collecting = True
        after._timers.set(TIMER_COLLECT, b"", now + self._config.collect_s)  # noqa: SLF001
        return after

    def follow(self, keeps_output: bool = True) -> Scheduler:
        """Return the scheduler of a term in which this node does not lead.

        Args:
            keeps_output: whether to keep what tasks printed. Nobody else may have it, and this node may be
                the next leader. Another leader is told it by the nodes that ran the tasks.
        """
        self.dispatcher.experience.stop_telling()
        self.ledger.tell([])
        after = Scheduler(self._config, self._me, self._records, self)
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
        """Take that a member is present (alive or suspect), changed its facts, or is gone."""
        if not self.is_leading:
            return
        self.names[node] = name
        known = self.dispatcher.workers.get(node)
        if is_present:
            if known is not None and known.instance != facts.get("instance"):
                self._lose(node, now)
            is_new = node not in self.dispatcher.workers
            was_barred = known is not None and known.copies_nothing
            worker = self.dispatcher.update_worker(node, facts)
            worker.is_leader = node == self._me
            if is_new or worker.is_draining or (was_barred and not worker.copies_nothing):
                self._note_members(now)
            if worker.is_draining:
                self._touch([key[0] for key, given in worker.given.items() if given.options.is_process])
            if is_new:
                self._ask_report(node, now)
        elif known is not None:
            self._lose(node, now)

    def write_logs(self, now: float) -> None:
        """Write what jobs have printed into their records now, because this node stops."""
        if self.is_leading:
            self._logs.handle_deadline(now)

    def on_link_lost(self, node: NodeId, now: float) -> None:
        """Take that the stream to a node broke: orders on it are lost, so ask what arrived."""
        if self.is_leading and node in self.dispatcher.workers and node != self._me:
            self._timers.set(TIMER_REPORT, node, self.dispatcher.workers[node].lose_stream(now))

    def _ask_report(self, node: NodeId, now: float) -> None:
        self._report_request += 1
        again_at = self.dispatcher.workers[node].ask(self._report_request, now)
        for part in self._parts:
            part.distrust(node, now)
        unended = [job.job for job in self.jobs.values() if not job.verdict]
        self._effects.extend(ask_for_ends(unended, [node], self._me))
        wanted: list[object] = [self._report_request, [], True]
        self._effects.append(Message(node, REPORT_WANTED, wanted))
        self._timers.set(TIMER_REPORT, node, again_at)

    def _lose(self, node: NodeId, now: float) -> None:
        worker = self.dispatcher.remove_worker(node)
        self._timers.cancel(TIMER_REPORT, node)
        self.lost_clients.lose_watcher(node, worker is None or worker.has_reported, now)
        if worker is None:
            return
        self.pending.drop_node(node)
        for part in self._parts:
            part.distrust(node, now)
            part.lose_node(node, now)
        self._deaths.note_death(worker, now)
        give_back(self.jobs, worker, list(worker.given))
        for job in self.jobs.values():
            job.drop_holder(node)
            if not job.verdict:
                self._touched[job.job] = True
        self._note_members(now)
        self._check_collected(now)

    def _note_members(self, now: float) -> None:
        for part in self._parts:
            part.note_members(now)

    # Facts

    def on_news(self, news: list[News], now: float) -> None:
        """Take what became known about jobs."""
        if not self.is_leading:
            return
        for item in news:
            if item.kind == NEWS_FORGET:
                self._forget(item.job, item.number > 0, now)
            elif item.kind == NEWS_HOLDER:
                self._take_holder(item, now)
            elif item.kind == NEWS_COMPLETION and item.completion is not None:
                self._take_completion(item.job, item.completion, False, now)
            elif item.kind == NEWS_INTENT:
                self._take_intent(item.job, item.number, now)
            elif item.kind == NEWS_PART:
                self._take_part(item, now)
            elif item.kind == NEWS_SYNC:
                self.custody.note_sync(item.job, item.node, now)
                self.background.wake(item.job, now)
            if is_name_record(item.job):
                self.files.note_record(item.job, now)
        if self.background.due_at <= now:
            self.dispatcher.now, self.background.due_at = now, math.inf
            self.background.handle_deadline(now)

    def _take_holder(self, item: News, now: float) -> None:
        record = self._records.record(item.job)
        if record is None:
            return
        job = self._job(item.job, now)
        if item.holding is not None and item.node not in job.records and not self.term.is_collecting:
            self._logs.send(item.job, [item.node])
        self.custody.take_holder(job, item.node, item.holding, now)
        self._trimming.take_holding(job, item.node, item.holding)
        note_brought(job, item.node)

    def _take_part(self, item: News, now: float) -> None:
        record = self._records.record(item.job)
        if record is None or item.number not in record.parts:
            return
        job = self._job(item.job, now)
        if is_name_record(item.job):
            self.custody.note_job(item.job, now)
            return
        if not (job.parts_added or job.is_loading):
            if len(record.facts) or self._records.is_awaited(item.job):
                self._begin_load(job, record, now)
        if job.is_loading and not self._loads[item.job].has_parts:
            return
        if job.is_loading or job.verdict or not self.background.has(item.job):
            count = job.task_count
            self._add_part(job, record, item, now)
            if job.is_loading or job.verdict:
                while job.has_waiting():  # rare: its part came late
                    take_waiting(job, self.dispatcher.estimates)
            elif job.task_count - count > job.slice_tasks:
                self.background.add(item.job, self._read_parts(job, record, job.task_count - count), now)

    def _read_parts(self, job: Job, record: JobRecord, cost: int = 0) -> Iterator[int]:
        """Add the parts of a record that its job lacks, in steps; behind a large one they come this way."""
        read: dict[int, bool] = {}
        while True:
            yield cost
            self._touched[job.job], count = True, job.task_count
            if job.has_waiting():
                cost = take_waiting(job, self.dispatcher.estimates)
                continue
            number = job.parts_added
            if number not in record.parts or number in read:  # a checkpoint has replaced it, or it is to come
                number = min([one for one in record.parts if one >= number and one not in read], default=-1)
            if number < 0:
                return
            read[number] = True
            self._add_part(job, record, News(NEWS_PART, job.job, number, None, None), self.background.now)
            cost = job.task_count - count + len(record.parts[number]) // 256

    def _add_part(self, job: Job, record: JobRecord, item: News, now: float) -> None:
        if not job.parts_added and not record.is_kept:
            self._effects.extend(ask_for_ends([item.job], list(self.dispatcher.workers), self._me))
        self.custody.note_job(item.job, now)
        if not take_part(job, record, item, self.dispatcher.estimates):
            self.counts["malformed"] += 1
        job.passed_by = record.passed_by
        self.custody.note_receiving(item.job, job.passed_by.get(item.number, []))
        self._loans.renew(job, now)
        if apply_checkpoint(job, self.dispatcher.estimates):
            self._take_checkpoint(job, now)
        drop_released(job, self.pending)
        self.lost_clients.watch(item.job, now, is_found=True)

    def _take_checkpoint(self, job: Job, now: float) -> None:
        """Let the other parts of the scheduler forget the tasks that a checkpoint took out of a job."""
        self.dispatcher.cancel_stopped(job)
        self.dispatcher.planner.forget_job(job.job, now)
        self.results.note_job(job, now)
        for index in [index for index in job.early if job.tasks[index].state == READY]:
            for completion in job.early.pop(index):  # its inputs have winners now
                self.pending.hold(job.job, completion)

    def _take_intent(self, job_id: JobId, what: int, now: float) -> None:
        record = self._records.record(job_id)
        if record is not None:
            new_keepers = self.custody.new_keepers(job_id)
            take_intent(self._job(job_id, now), record, what, self._records, new_keepers)

    def _take_completion(self, job_id: JobId, completion: Completion, is_live: bool, now: float) -> None:
        job = self.jobs.get(job_id)
        if job is None or not job.parts_added:
            if not self.pending.has(job_id):  # one is enough to ask about it: the record is read later
                self.pending.hold(job_id, completion)
        elif not job.is_loading:
            self._apply_completion(job, completion, is_live, now)
        elif not self._loads[job_id].will_read(completion):
            self.pending.hold(job_id, completion)

    def _apply_completion(self, job: Job, completion: Completion, is_live: bool, now: float) -> None:
        job_id = job.job
        if not job.may_run(completion.task):
            return
        if completion.task >= job.task_count:
            self.pending.hold(job_id, completion)
            return
        task = job.tasks.get(completion.task)
        if task is not None and completion.node == CHOOSER:
            self._take_note(job, task, completion, now)
        if task is None or completion.node == CHOOSER:
            return  # a faulty checkpoint calls it open, and has dropped its part; or it tells of no run
        self._touched[job_id] = True
        key = (job_id, task.index, completion.attempt)
        if is_live or not self.dispatcher.has_given(completion.node, key):
            self.dispatcher.end_attempt(completion.node, key)
        else:  # an earlier leader gave that node the same number: what it has now is of no use
            self.dispatcher.cancel(job, task.index, completion.attempt, completion.node)
        job.note_attempt(task, completion.attempt)
        job.history.note_completion(task, completion, now)
        if is_overruled(job, task, self._records):
            job.stop(task, completion.attempt, completion.node)
            job.take_back(task)
        elif job.has_validation and _is_vote(task, completion):
            self._take_vote(job, task, completion, is_live, now)
        elif completion.failure is None:
            if is_live:  # else an earlier leader may have granted it
                claimed = self._reputation.claim_of(completion, task.spec.options.cpus)
                self._reputation.grant(completion.node, claimed, now, self._records.archived.wall_offset_s)
            self._take_success(job, task, completion, is_live, now)
        else:
            kind = completion.failure.kind
            if not completion.failure.spares_node():
                self.quarantine.on_failure(job_id, task, completion.node, kind, self.dispatcher, now)
            take_failure(job, task, completion, completion.failure, self.dispatcher, self._config, now)
            self._directory.note_failure(job, completion.failure)

    def _take_note(self, job: Job, task: Task, fact: Completion, now: float) -> None:
        """Take a fact that a leader has recorded about a task."""
        if fact.attempt > COUNT_BASE:
            self._deaths.take_fact(job, task, fact, now)
        elif started_attempt(fact):
            job.note_attempt(task, started_attempt(fact))
        elif task.spec.options.validation is not None:
            self._validator.take(job, task, fact, False, now)

    def _take_vote(self, job: Job, task: Task, completion: Completion, is_live: bool, now: float) -> None:
        """Take the end of an attempt of a task with a quorum; `_judge` draws the conclusions."""
        failure, node = completion.failure, completion.node
        if failure is None:
            self.quarantine.on_success(job.job, task, node, self.dispatcher, now)
        else:
            note_trouble(job, task, node, failure, self.dispatcher, now)
            if not failure.spares_node():
                self.quarantine.on_failure(job.job, task, node, failure.kind, self.dispatcher, now)
        if self._validator.take(job, task, completion, is_live, now):
            self._take_success(job, task, completion, is_live, now)

    def _judge(self, job: Job, now: float) -> None:
        """Accept the results on which quorums agree, and then fail the tasks that will have none."""
        tasks = self._validator.open_tasks(job)
        for task in tasks:
            winner = self._validator.choose_winner(job, task, now)
            if winner is not None:
                self._take_success(job, task, winner.completion, self._validator.is_held(winner), now)
                self._validator.note_losers(task)
        for task in tasks:
            self._validator.give_up(job, task)
        if any([task.is_final() for task in tasks]):
            self._touched[job.job] = True

    def _take_success(self, job: Job, task: Task, completion: Completion, is_live: bool, now: float) -> None:
        self.dispatcher.now = now
        was_unsure, was_done = task.is_unsure, task.state == DONE
        self.quarantine.on_success(job.job, task, completion.node, self.dispatcher, now)
        doubtful = take_success(job, task, completion, self.dispatcher, is_live)
        self.results.note_task(job, task, now)
        if job.has_speculative and task.runs_max() > 1 and task.state == DONE and not was_done:
            self._stragglers.note_success(job, task, completion.attempt)
            if is_live and task.attempts > 1:
                self._records.add_completion(job.job, choice_of(completion))
        if task.is_unsure and not was_unsure:
            told: dict[str, object] = {"job": short(job.job), "task": task.index, "name": task.spec.name}
            self._effects.append(Notify("results_differ", told))
        if doubtful:
            self._doubtful.setdefault(job.job, []).extend(doubtful)
            self._timers.set(TIMER_DOUBT, b"", now + self._config.collect_s)

    # Messages

    def receive_message(self, sender: NodeId, kind: int, body: list[object], now: float) -> None:
        """Take a report or a request for the leader; one that is malformed is counted and dropped.

        So is what comes when this node leads no more: whoever follows another leader says it to that one.
        """
        if not self.is_leading and kind not in (ESTIMATES, NODE_RECORDS, TASK_CHECKPOINT):
            self.counts["late"] += 1
            return
        try:
            if kind == TASK_CHECKPOINT:
                self._take_task_checkpoint(body)
            else:
                self._receive(sender, kind, Body(body), now)
        except DecodeError:
            self.counts["malformed"] += 1

    def _receive(self, sender: NodeId, kind: int, body: Body, now: float) -> None:
        if kind == COMPLETIONS:
            self._take_completions(sender, body, now)
        elif kind == INVENTORY:
            self._take_inventory(sender, body, now)
        elif kind == RETRACTED:
            self._touch(take_retracted(self.jobs, self.dispatcher, self.pending, sender, body, now))
        elif kind == TASK_OUTPUT:
            take_output(self.jobs, self.watches, sender, body)
            self._logs.note_output(now)
        elif kind in (OBJECT_COPIED, OBJECT_KEPT, OBJECT_PUSHED, OBJECT_LOST):
            self._receive_objects(sender, kind, body, now)
        elif kind == TASKS_BESIDE and self.term.is_collecting:
            self._note_found(attempts_untrusted(sender, body, True), now)
        elif kind == TASKS_BESIDE:
            self._note_found(take_beside(self.jobs, self.dispatcher, sender, body), now)
        elif kind == REPORTS_LOST:
            self.on_link_lost(sender, now)
        else:
            self._receive_wish(sender, kind, body, now)

    def _receive_objects(self, sender: NodeId, kind: int, body: Body, now: float) -> None:
        if kind == OBJECT_COPIED:
            self._take_copies(copies_untrusted(sender, body), now)
        elif kind == OBJECT_KEPT:
            for found in copies_untrusted(sender, body):
                self.replicator.note_synced(found, now)
        elif kind == OBJECT_PUSHED:
            name = (body.take_id(JOB_ID_SIZE), body.take_int(), body.take_int())
            self.replicator.note_pushed(name, sender, body.take_id(NODE_ID_SIZE), body.take_bool(), now)
        else:
            self._take_losses(sender, body.take_list(), now)

    def _take_task_checkpoint(self, body: list[object]) -> None:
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

    def _take_copies(self, copies: list[Found], now: float) -> None:
        for row in copies:
            self.dispatcher.planner.note_arrived(row.node, (row.job, row.task, row.output), now)
        self._note_found(copies, now)

    def _receive_wish(self, sender: NodeId, kind: int, body: Body, now: float) -> None:
        """Take what clients of a node want, and what the leader has measured."""
        if kind == WATCH:
            self._take_watch(sender, body.take_id(JOB_ID_SIZE), body.take_bool(), now)
        elif kind == ESTIMATES:
            self.dispatcher.experience.take(body)
        elif kind == NODE_RECORDS:
            self.ledger.take(body, self.is_leading, now)
            if self.is_leading:
                self._reputation.want_look(now)
        elif kind == JOB_RELEASE:
            self._touch(take_release(self.jobs, self.pending, body))
        elif kind == ASK:
            self._take_question(sender, body, now)

    def _take_completions(self, sender: NodeId, body: Body, now: float) -> None:
        completions = completions_untrusted(body)
        for job_id, completion in completions:
            is_live = completion.node == sender
            if self._records.add_completion(job_id, completion, is_live):
                self._take_completion(job_id, completion, is_live, now)
                job = self.jobs.get(job_id)
                if is_live and (job is None or not job.is_final_task(completion.task)):
                    self.pending.note_outputs(job_id, completion)
            else:
                self.counts["duplicates"] += 1
        if sender == self._me and not self.term.is_collecting:
            self.custody.spread_own(completions, now)

    def _take_question(self, sender: NodeId, body: Body, now: float) -> None:
        request, op = body.take_int(), body.take_text()
        asked = Request(sender, request, op, body.take_map(), now)
        (self.files.ask if op == FILES_OP else self._requests.answer)(asked, now)

    def _take_watch(self, node: NodeId, job_id: JobId, is_on: bool, now: float) -> None:
        if not is_on:
            if node in self.watches.watchers(job_id):
                self.watches.unwatch(job_id, node)
                if not self.watches.watchers(job_id):
                    self._loans.note_unwatched(job_id, now)
                self.lost_clients.watch(job_id, now)
            return
        self.watches.watch(job_id, node)
        self.lost_clients.forget_job(job_id)
        self._touched[job_id] = True
        self._ask_for_load(job_id, False, now)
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

    # Collecting

    def _take_inventory(self, sender: NodeId, body: Body, now: float) -> None:
        worker = self.dispatcher.workers.get(sender)
        if worker is None or not worker.has_asked(body.take_int()):
            self.counts["late"] += 1
            return
        self.dispatcher.now = now
        attempts, copies = attempts_untrusted(sender, body), copies_untrusted(sender, body)
        level = LEVEL_0_2 if body.has_more() and body.take_bool() else LEVEL_0_1
        self.dispatcher.raise_level(worker, body.take_int() if body.has_more() else level)
        worker.has_reported = True
        self._touch([job.job for job in self.jobs.values() if job.scope is not None or META_KEY in job.meta])
        self.lost_clients.find(sender)
        self.ledger.send_all(sender)
        self._reputation.want_look(now)
        self.custody.want_spread(now)
        self._timers.cancel(TIMER_REPORT, sender)
        worker.retract_open = False
        if worker.silent_since:  # what an earlier report named, it may have given back on the broken stream
            self.pending.drop_attempts(sender)
        # Nothing was given to it since its report was asked for, so what it does not name never arrived.
        running = {row.key(): True for row in attempts}
        self._touch(give_back(self.jobs, worker, [key for key in worker.given if key not in running]))
        self._note_found(attempts + copies, now)
        self._note_members(now)
        if not self.term.is_collecting:
            self._ask_about([row.job for row in attempts + copies])
        self._check_collected(now)

    def _check_collected(self, now: float) -> None:
        if self.term.is_collecting and self.dispatcher.has_all_reports():
            self._end_collection(now)

    def _end_collection(self, now: float) -> None:
        self.term.is_collecting = False
        self._timers.cancel(TIMER_COLLECT, b"")
        self.dispatcher.now = now
        self._listings.note_members(now)
        self._ask_about(self.pending.jobs())
        self.background.handle_deadline(now)
        self._take_early_losses(now)
        self._requests.answer_waiting(now)
        self._effects.append(
            Notify("leading", {"jobs": len(self.jobs), "nodes": len(self.dispatcher.workers)})
        )

    def _begin_load(self, job: Job, record: JobRecord, now: float) -> None:
        job.is_loading, job.stall = True, READING
        self._loads[job.job] = Load()
        self.background.add(job.job, self._load(job, record, self._loads[job.job]), now)

    def _ask_for_load(self, job_id: JobId, is_deferred: bool, now: float) -> None:
        self._records.history.hurry(job_id)
        if job_id in self._loads:
            self._loads[job_id].is_asked = True
            self.background.defer(job_id, is_deferred, now)

    def _load(self, job: Job, record: JobRecord, load: Load) -> Iterator[int]:
        """Read the record of a job. An ended one waits for others, and if it is large until it is needed."""
        background = self.background
        while True:
            if record.ended and not job.meta:
                read_meta(job, record)
                yield len(record.parts.get(0, b"")) // 256
            if record.ended and not load.is_asked and not self.watches.watchers(job.job):
                background.defer(job.job, True, background.now)
                if "tasks" in record.summary:
                    self._timers.set(TIMER_EXPIRE, job.job, background.now + ttl_of(job, self._config, True))
                    yield WAIT
                    continue
            if not self._records.is_awaited(job.job):
                break
            yield WAIT
        self._timers.cancel(TIMER_EXPIRE, job.job)
        yield from self._read_parts(job, record)
        self.pending.take_held(job.job)
        load.has_parts = True
        pages = record.facts.pages() if job.parts_added else []
        load.unread = dict.fromkeys(sorted(pages, reverse=True), True)
        while load.unread:
            yield self._load_page(job, record.facts.read(load.unread.popitem()[0]), background.now)
            while job.backlog:
                job.work_off()
                yield job.slice_tasks
        yield from self._take_pending(job)
        self._end_load(job, background.now)

    def _load_page(self, job: Job, completions: list[Completion], now: float) -> int:
        for group in by_task(completions):
            plain, waiting = split_plain(job, group)
            for completion in plain:
                self._apply_completion(job, completion, False, now)
            for completion in waiting:
                self.pending.hold(job.job, completion)
        job.updates = []  # watchers are told the whole state at the end
        self.dispatcher.release_idle(job)
        return COMPLETION_COST * len(completions)

    def _end_load(self, job: Job, now: float) -> None:
        del self._loads[job.job]
        job.is_loading, job.stall = False, ""
        self._deaths.note_inherited(job)
        self._touched[job.job] = True
        self._take_orders(job, now)  # before questions are answered, and losses: what ended stays so
        self.watches.owe(job.job, self.watches.watchers(job.job))
        self.lost_clients.watch(job.job, now, is_found=True)
        if self._requests.waiting or self._losses:
            self._timers.set(TIMER_REQUESTS, b"", now)

    def _take_pending(self, job: Job) -> Iterator[int]:
        """Take what waited for a job: completions first, then what was found of its attempts and objects.

        Of a job with quorums, all that may bring a result is taken and judged first. Failures of tasks that
        may run twice at once come last: the other run may be among what was found.
        """
        rest: list[Completion] = []
        last: list[Completion] = []
        has_ended, held = verdict_of(self._records.record(job.job)) != "", self.pending.take_held(job.job)
        for completion in winners_first(job.tasks, held, self.pending.found(job.job), has_ended):
            task = job.tasks.get(completion.task) if completion.failure is not None else None
            if completion.failure is None or (task is not None and _is_vote(task, completion)):
                self._apply_completion(job, completion, False, self.dispatcher.now)
                yield COMPLETION_COST
            elif task is not None and task.runs_max() > 1 and not has_ended:
                last.append(completion)
            else:
                rest.append(completion)
        if job.has_validation:
            self._judge(job, self.dispatcher.now)
        for completion in sorted(rest, key=failure_order):
            self._apply_completion(job, completion, False, self.dispatcher.now)
            yield COMPLETION_COST
        is_sliced = job.is_loading and job.task_count > 0
        bounds = self.pending.slice_copies(job.job, job.slice_tasks) if is_sliced else []
        for at in range(1, len(bounds)):  # the last slice is adopted with the attempts
            self._adopt_rows(job, self.pending.take_copies(job.job, bounds[at - 1], bounds[at]))
            yield job.slice_tasks
        job.is_loading = False
        self._adopt(job.job)
        for completion in last:
            self._apply_completion(job, completion, False, self.dispatcher.now)

    def _take_orders(self, job: Job, now: float) -> None:
        """Take that a job was cancelled or suspended, or ended under an earlier leader."""
        if job.parent:
            job.inherit(self.jobs)
        heed_task_intents(job, self._records, self.dispatcher)
        if take_end(job, self._records):
            self.custody.withhold(job, now)
        take_suspension(
            job, self._records, self.lost_clients.has_stopped(job.job), self._config.unpacked_tasks_max
        )
        if META_KEY in job.meta:
            may_return = self.lost_clients.is_any_lost() or not self.dispatcher.has_all_reports()
            self._directory.steer(job, may_return, now)

    # Time

    def handle_deadline(self, now: float) -> None:
        """Let due timers act."""
        self.dispatcher.now = now
        for part in self._parts:
            if part.next_deadline() <= now:
                part.due_at = math.inf
                part.handle_deadline(now)
        if self.dispatcher.experience.due_at <= now:
            self._effects.extend(self.dispatcher.experience.tell(self.dispatcher.workers, self._me))
        if self.ledger.due_at <= now:
            self.ledger.tell([node for node in self.dispatcher.workers if node != self._me])
        self._handle_timers(now)

    def _handle_timers(self, now: float) -> None:
        while (due := self._timers.pop_due(now)) is not None:
            kind, subject = due
            if kind == TIMER_COLLECT:
                self._end_collection(now)
            elif kind == TIMER_REPORT and subject in self.dispatcher.workers:
                worker = self.dispatcher.workers[subject]
                if now - worker.silent_since >= SILENT_MAX_S:
                    self._deaths.note_death(worker, now)
                    # Not its processes: they would lose their state.
                    tasks = [key for key, given in worker.given.items() if not given.options.is_process]
                    self._touch(give_back(self.jobs, worker, tasks))
                self._ask_report(subject, now)
            elif kind == TIMER_EXPIRE and subject in self.jobs:
                self._let_go(self.jobs[subject], now)
            elif kind == TIMER_DOUBT:
                self._settle_doubts(now, False)
            elif kind == TIMER_REQUESTS:
                self._take_early_losses(now)
                self._requests.answer_waiting(now)
            elif kind == TIMER_SLICE:
                self._touched[subject] = True

    def _let_go(self, job: Job, now: float) -> None:
        """Have an ended job archived or forgotten."""
        if job.is_loading and keep_of(job, self._config):
            self._ask_for_load(job.job, True, now)
            return
        if job.is_loading:
            self._records.forget(job.job, verdict_of(self._records.record(job.job)), now)
            return
        self._logs.write(job, now)
        again_at = self.archivist.let_go(job, now)
        if again_at < math.inf:
            self._timers.set(TIMER_EXPIRE, job.job, again_at)

    def _forget(self, job_id: JobId, is_more: bool, now: float) -> None:
        """Take that a job has a tombstone; `is_more`: that says something new about its results."""
        job = self.jobs.pop(job_id, None)
        is_archived = self.archivist.on_forgotten(job_id, job, self.pending.found(job_id), now)
        if not is_archived and (job is None or not job.verdict):
            why = self._records.archived.why_gone(job_id)
            self.watches.tell_end(job_id, self._records.verdict(job_id), why)
        elif is_archived and (job is None or not job.verdict):
            for node in self.watches.watchers(job_id):
                self.archivist.watch(job_id, node, now)
        if job is not None or is_more or self.pending.has(job_id):
            self._effects.extend(tell_end(job_id, self._records, self.dispatcher, self._me))
        if job is not None:
            self._live.pop(job.order, None)
            self.dispatcher.forget_job(job)
        self.pending.drop_job(job_id)
        self.checkpoints.drop_ended(job_id, None, self.dispatcher.workers)
        for part in self._parts:
            part.forget_job(job_id)
        self._doubtful.pop(job_id, None)
        self._loads.pop(job_id, None)
        if job is not None and job.kept_bytes:  # another may have paused for memory
            self._touch([one.job for one in self._live.values() if one.is_suspended])
        if not is_archived:
            self.watches.drop_job(job_id)
        elif job is not None:
            self.watches.drop_output(job_id)
        self._timers.cancel(TIMER_EXPIRE, job_id)

    # Passes

    def run_pass(self, now: float) -> None:
        """Do the heavy work once for all inputs since the last pass (rule R11)."""
        has_work = self.jobs or self._touched or self.watches.replays
        if not self.is_leading or self.term.is_collecting or not has_work:
            return
        self.dispatcher.now = now
        self._catch_up(now)
        if self.replicator.due_at <= now:
            self.replicator.handle_deadline(now)
        if self._doubtful:
            self._settle_doubts(now, True)
        earliest = self.dispatcher.wake_delayed(now)
        self._settle_jobs(now)
        self.watches.tell_owed(self.jobs, now)
        earliest = min(earliest, self.watches.replay_at) if self.watches.replays else earliest
        if self._records.has_fresh():
            self.custody.want_spread(now)
        jobs = self._live_jobs()
        self._validator.begin_pass(self.jobs, now)
        self.dispatcher.stores_results = self._records.budget.stores_results()
        self.dispatcher.place(jobs, now)
        self._stragglers.look(now)
        self._deaths.clear_healthy(now)
        has_starts = record_starts(self.term, self.dispatcher.scripts_given, now)
        if self._deaths.record_suspects(now) or has_starts:
            self.custody.spread(now)
        self.dispatcher.experience.look(now)
        for job in jobs:
            self.lost_clients.end_uncalled(job, now)
            if job.changed:
                having: list[NodeId] | None = None
                if has_sizable_results(job):
                    having = self.custody.update_keepers(job.job, self.watches.watchers(job.job), now)
                earliest = min(earliest, self.watches.tell_news(job, now, having))
        self.dispatcher.steal(now)
        earliest = min(earliest, self.dispatcher.planner.wake_at)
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
            is_quiet = job.verdict != "" and not (job.changed or job.running or job.stall or job.is_withheld)
            if is_quiet or job.is_loading:
                del self._live[order]
            else:
                live.append(job)
        return live

    def _catch_up(self, now: float) -> None:
        """Draw the conclusions from the facts and orders that have come since the last pass."""
        for job_id in list(self.dispatcher.redundancy.open):
            if not self.jobs[job_id].is_loading:
                self._judge(self.jobs[job_id], now)
        for job_id in list(self._touched):
            job = self.jobs.get(job_id)
            if job is not None and not job.is_loading:
                if self.pending.has(job_id):
                    list(self._take_pending(job))
                self._take_orders(job, now)
                if job.has_pinned:
                    self._fail_pinned(job, now)

    def _fail_pinned(self, job: Job, now: float) -> None:
        """Fail the pinned tasks whose nodes are missing, unless the client may be behind a cut."""
        if self.lost_clients.is_any_lost() and not self.watches.watchers(job.job):
            self._pinned.forget_job(job.job)
            return
        for completion in self._pinned.failures(job, now):
            self._records.add_completion(job.job, completion)
            self._take_completion(job.job, completion, False, now)

    def _settle_jobs(self, now: float) -> None:
        touched = list(self._touched)
        self._touched.clear()
        for job_id in touched:
            job = self.jobs.get(job_id)
            if job is None or job.is_loading:
                continue
            self._live[job.order] = job
            self.dispatcher.cancel_stopped(job)
            if self._may_end(job, now):
                self.custody.spread(now)
                self._logs.write(job, now)
                self.archivist.note_end(job, len(self.watches.watchers(job_id)) > 0)
                keepers = self.custody.new_keepers(job_id)
                self._effects.extend(finish_job(job, self.dispatcher, self._records, self._me, keepers, now))
                self._records.add_summary(job_id, summary_to_keep(job, self.jobs, self._records, now))
                self.custody.withhold(job, now)
            if job.verdict and not self._timers.is_set(TIMER_EXPIRE, job_id):
                self._let_expire(job, now)
                self.results.note_job(job, now)
            if job.verdict:
                self.custody.want_comparison(job_id, now)
            self._tidy(job, now)
            if job_id in self.checkpoints.jobs:
                self.checkpoints.drop_ended(job_id, job, self.dispatcher.workers)
            if job.scope is not None:
                self._effects.extend(self._trimming.tell(job, self.dispatcher.workers))
        self._make_room(now)

    def _tidy(self, job: Job, now: float) -> None:
        """Do a slice of what a job has put off, release unneeded outputs, and pack what has ended."""
        if job.backlog and not self._timers.is_set(TIMER_SLICE, job.job):
            job.work_off()
            self._timers.set(TIMER_SLICE, job.job, now + SLICE_PAUSE_S)
        self.results.note_released(job)
        self.dispatcher.release_idle(job)
        if job.has_more_to_pack():
            self._timers.set(TIMER_SLICE, job.job, now + SLICE_PAUSE_S)

    # Jobs

    def _job(self, job_id: JobId, now: float) -> Job:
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
                job.is_loading = True  # for good: its record is replicated, and nothing of it runs or ends
            elif is_inherited and record is not None:
                self._records.history.hurry(job_id)
                self._begin_load(job, record, now)
        self._touched[job_id] = True
        return job

    def _touch(self, jobs: list[JobId]) -> None:
        for job_id in jobs:
            self._touched[job_id] = True

    def on_goodbye(self, node: NodeId) -> None:
        """Take that a member leaves of its own accord; to be told before it is gone."""
        if node in self.dispatcher.workers:
            self.dispatcher.workers[node].has_left = True

    def _let_expire(self, job: Job, now: float) -> None:
        """Have an ended job forgotten in a while; where nobody knows when it ended, that counts from now."""
        if job.ended_at < 0:
            job.ended_at = now
        record = self._records.record(job.job)
        if record is not None:
            job.kept_bytes += record.log.memory_bytes() + max(record.part_bytes - TINY_BYTES, 0)
        self._timers.set(TIMER_EXPIRE, job.job, now + first_ttl_of(job, self._config, len(self.jobs)))
        self._has_ended = True

    def _make_room(self, now: float) -> None:
        """Have those of the ended jobs forgotten sooner for whose results there is no memory."""
        if self._has_ended:
            self._has_ended = False
            for job in crowded_out(self.jobs, self._config, self._records.budget.bytes_max // 2):
                if not job.is_crowded_out:
                    job.is_crowded_out = True
                    when = max(now, job.ended_at + self._config.session_ttl_s)
                    self._timers.set(TIMER_EXPIRE, job.job, when)

    def _is_in_doubt(self, job: Job) -> bool:
        """Return whether results may have to be made again; which of a session's, only its client knows."""
        return job.job in self._doubtful and (not job.is_session or bool(self.watches.watchers(job.job)))

    def _is_too_early(self, job: Job) -> bool:
        """Return whether it may turn out yet that results which nobody has are not wanted."""
        # The client of a session will say which ones it wants.
        is_unwatched = job.is_session and not self.watches.watchers(job.job)
        return is_unwatched or job.is_loading or is_coming_back(job, self._records)

    def _settle_doubts(self, now: float, is_waiting: bool) -> None:
        """Let tasks run again whose outputs nobody has, once everybody who might have them has reported.

        What an earlier leader let run again runs on: only now is it known which attempts are of use.
        """
        if is_waiting and not self.dispatcher.has_all_reports():
            return
        doubtful = self._doubtful
        self._doubtful = {}
        self._timers.cancel(TIMER_DOUBT, b"")
        for job_id, tasks in doubtful.items():
            job = self.jobs[job_id]
            if self._is_too_early(job):
                self._doubtful[job_id] = tasks
                self._timers.set(TIMER_DOUBT, b"", now + self._config.collect_s)
                continue
            for task in tasks:
                job.revive_if_lost(task)
            self._adopt(job_id)

    def _may_end(self, job: Job, now: float) -> bool:
        """Return whether a job gets its verdict now: nothing is left to run, and its results are safe."""
        if job.verdict or not job.is_complete() or self._is_in_doubt(job) or self.background.has(job.job):
            self.results.stop_waiting(job)
            return False
        may_end = self.results.may_end(job, now)
        if may_end or not job.is_complete():
            self.results.stop_waiting(job)
        return may_end

    # What nodes were found to run, to hold and to lack

    def _take_losses(self, sender: NodeId, rows: list[object], now: float) -> None:
        """Take that a node could not get objects; a new leader knows later who waits for them."""
        early = rows
        late: list[object] = []
        if not self.term.is_collecting:
            late = [row for row in rows if Body([row]).take_body().take_bytes() not in self._loads]
            early = [row for row in rows if Body([row]).take_body().take_bytes() in self._loads]
        if early and len(self._losses) < LOSSES_MAX:
            self._losses.append((sender, early))
        rows = late
        for job, task in take_lost(self.jobs, self.dispatcher, self.results, sender, rows, now):
            self._touched[job.job] = True
            self._validator.take_loss(job, job.tasks[task], sender, now)

    def _take_early_losses(self, now: float) -> None:
        losses, self._losses = self._losses, []
        for sender, rows in losses:
            try:
                self._take_losses(sender, rows, now)
            except DecodeError:
                self.counts["malformed"] += 1

    def _note_found(self, rows: list[Found], now: float) -> None:
        self.dispatcher.now = now
        concerned: dict[JobId, bool] = {}
        ended: dict[JobId, bool] = {}
        for found in rows:
            if is_block(found.job):
                self.files.blocks.take_found(found, now)
                continue
            if self.archivist.take_found(found, now):
                continue
            if not self._records.verdict(found.job):
                self.pending.note(found)
                job = self.jobs.get(found.job)
                if job is not None and found.task < job.task_count:  # else it is adopted with its part
                    concerned[found.job] = True
            elif found.node != self._me and found.job not in ended:
                ended[found.job] = True  # it was away when the job was forgotten
                self._effects.append(Message(found.node, JOB_FORGET, [[self._records.tombstone(found.job)]]))
        if not self.term.is_collecting:
            for job_id in concerned:
                self._adopt(job_id)

    def _ask_about(self, jobs: list[JobId]) -> None:
        """Ask everybody about jobs that nobody offers: they may have ended before this node joined."""
        unknown = [job for job in dict.fromkeys(jobs) if job not in self.jobs and self.pending.has(job)]
        unknown = [job for job in unknown if job not in self._records.history.holders]
        for job in unknown:
            self._listings.note_unknown(job, self.pending.found(job), self.dispatcher.now)
        self._effects.extend(ask_for_ends(unknown, list(self.dispatcher.workers), self._me))

    def _adopt(self, job_id: JobId) -> None:
        job = self.jobs.get(job_id)
        if job is not None and not job.is_loading and job.task_count:
            self._adopt_rows(job, self.pending.take_found(job_id))

    def _adopt_rows(self, job: Job, found: list[Found]) -> None:
        job_id = job.job
        facts, is_doubted = self._records.facts_of(job_id), job_id in self._doubtful
        if job.has_brought and any([_is_brought(job, row) for row in found]):
            self.custody.forgive(job_id)
        for row in adopt_found(job, found, facts, self.dispatcher, is_doubted):
            self.pending.note(row)
        self.results.note_copies(job, found, self.dispatcher.now)
        self._touched[job_id] = True

    # Time and outputs

    def next_deadline(self) -> float:
        """Return when `handle_deadline` is wanted next."""
        if not self.is_leading:
            return math.inf
        first = min(self._timers.next_deadline(), self.dispatcher.experience.due_at, self.ledger.due_at)
        for part in self._parts:
            when = part.next_deadline()
            if when < first:
                first = when
        return first

    def has_effects(self) -> bool:
        """Return whether `take_effects` would return any."""
        if len(self._effects) + len(self.term.effects) > 0:
            return True
        return self.dispatcher.has_effects() or self.watches.has_effects()

    def take_effects(self) -> list[Effect]:
        """Return and clear the effects, oldest first: messages, orders, then what watchers are told."""
        effects = self._effects + self.dispatcher.take_effects()
        effects.extend(self.term.effects)
        effects.extend(self.watches.take_effects())
        self._effects.clear()
        self.term.effects.clear()
        return effects


def _is_vote(task: Task, completion: Completion) -> bool:
    """Return whether a completion belongs into the tally of its task."""
    failure = completion.failure
    return task.spec.options.validation is not None and (
        failure is None or failure.kind not in (ERROR_CANCELLED, ERROR_DEPENDENCY)
    )


def _is_brought(job: Job, row: Found) -> bool:
    """Return whether a row is about a copy of what a client brought."""
    return not row.attempt and row.task in job.tasks and job.tasks[row.task].spec.kind == KIND_DATA
