"""Giving tasks to nodes: one pass per batch of events, orders in batches, and taking work back.

A pass fills the windows of all nodes (`workers`), job by job in the order of `shares`. Tasks for which
the choice of a node matters follow a plan (`planning`); the others go to a node with room
(`node_choice`). The orders for a node are then cut into `pieces`. When a node stands idle and nothing is
ready, the longest queue gives back what it has not started. The commands of a map have their own rules
(`maps`).
"""

from __future__ import annotations

import math
from collections.abc import Callable
from typing import Final

from swarm.core.effects import Effect, Message, Notify
from swarm.core.ids import INDEX_MAX, AttemptKey, JobId, NodeId, name_of, short
from swarm.core.rounding import to_ms
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.review import Review
from swarm.scheduler.jobs.tally import Vote
from swarm.scheduler.jobs.task_graph import give_up_outputs
from swarm.scheduler.jobs.task_states import ASSIGNED, READY, Task
from swarm.scheduler.placement.cold_starts import ColdStarts, prefer_warm
from swarm.scheduler.placement.decisions import (
    WHY_AWAITS_CHECK,
    WHY_AWAITS_NODE,
    WHY_AWAY,
    WHY_EARLIEST,
    WHY_FOLLOWS,
    WHY_INPUTS_THERE,
    WHY_ONLY_FIT,
    WHY_PLANNED,
    WHY_SECOND_RUN,
)
from swarm.scheduler.placement.early_loads import HELD_PER_PASS, awaited_by_load
from swarm.scheduler.placement.group_orders import describe_groups, needs_slices
from swarm.scheduler.placement.left_out import note_unfit
from swarm.scheduler.placement.locality import PASSED_MAX, WAIT_MAX_S, Locality, away_from_sender
from swarm.scheduler.placement.maps import Maps
from swarm.scheduler.placement.nesting import Nesting
from swarm.scheduler.placement.node_choice import (
    awaited_builder,
    choose_ahead,
    choose_worker,
    is_refused_by_all,
    lacking_data,
    make_assignment,
    most_urgent_dependent,
    without_avoided,
    without_failed_builds,
)
from swarm.scheduler.placement.node_deaths import why_spared
from swarm.scheduler.placement.pieces import Member
from swarm.scheduler.placement.planning.experience import Experience
from swarm.scheduler.placement.planning.forwarding import Forwarding
from swarm.scheduler.placement.planning.plan import Plan
from swarm.scheduler.placement.planning.planner import Course, Planner
from swarm.scheduler.placement.planning.queues import Queues, report_pause_s, runs_low
from swarm.scheduler.placement.redundancy import Redundancy, make_comparison, why_too_few
from swarm.scheduler.placement.second_runs import (
    AWAITS_HOME,
    is_open,
    pause_nodes,
    waiting_tasks,
    without_paused,
)
from swarm.scheduler.placement.shared_inputs import leave_layers_remote, prefer_peers
from swarm.scheduler.placement.shares import Shares
from swarm.scheduler.workers import CUT_S, Worker, nearest_miss
from swarm.wire.batches import BYTES_MAX, cut_rows
from swarm.wire.facts import Completion
from swarm.wire.job_part import TaskOptions
from swarm.wire.levels import LEVEL_0_11
from swarm.wire.messages import (
    ASSIGN,
    CANCEL_ATTEMPTS,
    KIND_PROGRAM,
    KIND_PYTHON,
    KIND_SCRIPT,
    OBJECT_FORWARD,
    OBJECT_GIVE,
    OBJECT_WANTED,
    RELEASE_OBJECTS,
    RETRACT,
)
from swarm.wire.orders import (
    REFERRED_BYTES_MIN,
    Assignment,
    InputRef,
    brought_rows,
    refer_to_payload,
    share_environments,
)
from swarm.wire.task_checkpoints import TaskCheckpoint

ORDER_BATCH: Final = 1000
QUEUED_BYTES_MAX: Final = 4e6
"""Intermediate results of this size fill the queue of a slot, however quickly they are made."""
RETRACTIONS_MAX: Final = 2
RETRACT_PAUSE_S: Final = 0.1
RETRY_S: Final = 0.5
RETRIED_TASKS_S: Final = 10_000
"""How long tasks wait that no node accepts, or whose client's bytes no node has: at least the one, and a
second for so many tasks of the job. That may last a day, and to look at 100,000 takes half a second."""
RELAYED_RETRY_S: Final = 0.1
RELAYED_TASKS_S: Final = 200
"""The same for tasks whose inputs are being relayed."""
LINK_MARGIN: Final = 2.0
"""Tasks stay with the nodes that have their payloads if those run them so many times as fast as a link could
carry them to others. The rate of the link may be a guess."""
BURST_S: Final = 1.0
"""Lent calls arrive in bursts. Short ones wait so long for their holders before those count as overloaded."""
CONFINED_RETRY_S: Final = 0.1
CONFINED_MAX: Final = 100
"""So many tasks of a kind, whose only nodes are full, one pass sets aside in favour of those behind them."""
NAMED_MAX: Final = 8
INPUT_ROW_BYTES: Final = 56
DESCRIBING_PAUSE_S: Final = 0.005
"""Between two slices of the groups of one task (`group_orders`), or of the loads that are held back."""


class Dispatcher:
    """The nodes, the estimates and the orders not sent yet."""

    def __init__(self, config: SchedulerConfig, experience: Experience | None = None) -> None:
        """Make one that starts from what earlier leaders have measured, or from nothing."""
        self._config = config
        self.workers: Final[dict[NodeId, Worker]] = {}
        self._listed: list[Worker] = []  # for the loops of every pass: compiled code walks a list faster
        self.experience: Final = experience or Experience(config)
        self.estimates: Final = self.experience.estimates
        self.forwarding: Final = Forwarding(self.workers, self.estimates, self.experience.links)
        self.planner: Final = Planner(config, self.estimates, self.experience.links, self.forwarding)
        self._queues: Final = Queues(config, self.forwarding)
        self.delayed: list[tuple[float, Job, Task]] = []
        self.checkpoints: dict[JobId, dict[int, TaskCheckpoint]] = {}  # those of the scheduler
        self.names: dict[NodeId, str] = {}  # likewise; of absent members too
        self.scripts_given: Final[list[tuple[JobId, int, int, Worker]]] = []  # for `record_starts`
        self.now = 0.0
        self.stores_results = False  # see ASSIGN
        self._fitting: dict[TaskOptions, list[Worker]] = {}
        self._assign: dict[NodeId, list[object]] = {}
        self._members: Final[dict[NodeId, list[Member]]] = {}  # one for each of those rows
        self._own: Final[dict[NodeId, dict[JobId, bool]]] = {}  # see ASSIGN
        self._bring: dict[NodeId, list[object]] = {}
        self._cancel: dict[NodeId, list[object]] = {}
        self._release: dict[NodeId, list[object]] = {}
        self.relay: Callable[[Job, Task, list[Worker], float], str] | None = None  # `Results.relay_inputs`
        # The simulator's seam: a researcher's policy gives out the tasks of a pass in place of swarm's own.
        self.policy: Callable[[Dispatcher, list[Job], float], None] | None = None
        self.put_off: Final[dict[JobId, dict[int, str]]] = {}  # tasks that no node can run now -> why
        self._cuts_until = -math.inf
        self._can_all_copy = True
        self._held_count = 0  # of loads, in this pass
        self.shares: Final = Shares(config, self.estimates)
        self.pieces: Final = self.shares.pieces
        self.locality: Final = Locality(config.bandwidth_bytes_s)
        self.maps: Final = Maps(config, self.experience.links)
        self.nesting: Final = Nesting()
        self._cold_starts: Final = ColdStarts(self.estimates, self.experience.links)
        self.redundancy: Final = Redundancy(config)
        self._effects: list[Effect] = []

    # Nodes

    def update_worker(self, node: NodeId, facts: dict[str, object]) -> Worker:
        """Take a member's facts; it is known from now on."""
        worker = self.workers.get(node)
        if worker is None:
            worker = Worker(node, facts)
            self.workers[node] = worker
            if self._listed and node < self._listed[-1].node:  # a new leader is told of all in order
                for key in sorted(self.workers):  # in place: the parts of the leader share the dictionary
                    self.workers[key] = self.workers.pop(key)
            self._listed = list(self.workers.values())
        else:
            worker.update(facts)
        worker.set_pace(self.estimates.pace(node))
        if worker.copies_nothing == self._can_all_copy:
            self._can_all_copy = not any([other.copies_nothing for other in self._listed])
        self._fitting = {}
        return worker

    def raise_level(self, worker: Worker, level: int) -> None:
        """Take the level that a report shows: gossip leaves it out beside very long tags."""
        if level > worker.level:
            worker.level, self._fitting = level, {}

    def remove_worker(self, node: NodeId) -> Worker | None:
        """Forget a node."""
        self._fitting = {}
        for orders in (self._assign, self._bring, self._cancel, self._release, self.forwarding.orders):
            orders.pop(node, None)
        self._members.pop(node, None)
        self.planner.fetcher.orders.pop(node, None)
        self.planner.transfers.forget_node(node, self.now)
        self._listed = [worker for worker in self._listed if worker.node != node]
        return self.workers.pop(node, None)

    def note_cut(self, taker: NodeId, holder: NodeId, now: float) -> None:
        """Take that a node could not fetch an object from another one."""
        if taker in self.workers and holder in self.workers and taker != holder:
            self.workers[taker].note_cut(holder, False, now)
            self._cuts_until = now + CUT_S

    def has_all_reports(self) -> bool:
        """Return whether no node still owes the answer to a REPORT_WANTED."""
        for worker in self.workers.values():
            if not worker.has_reported:
                return False
        return True

    def has_given(self, node: NodeId, attempt: AttemptKey) -> bool:
        """Return whether a node was given an attempt that has not ended, as far as is known."""
        worker = self.workers.get(node)
        return worker is not None and attempt in worker.given

    def end_attempt(self, node: NodeId, attempt: AttemptKey, now: float = 0.0) -> None:
        """Take that an attempt has ended on a node; `now` serves only the time left."""
        worker = self.workers.get(node)
        if worker is not None:
            worker.take_back(attempt)
            worker.ended_count += 1
            worker.end_times.append(now)

    def observe(self, job: Job, task: Task, completion: Completion) -> None:
        """Learn from a success."""
        worker = self.workers.get(completion.node)
        speed = 1.0 if worker is None else worker.speed
        outputs = completion.outputs or []
        if job.meta.has_commands and worker is not None:
            self.maps.times_of(job, self.now).note_success(task, worker, completion, self.now)
        if job.meta.has_steps and outputs and not outputs[-1].size:
            return  # a batch without items says nothing about the others
        self.planner.note_run(job, task, completion.duration_s * speed)
        load = 1.0 if worker is None else min((worker.cpus + 1) / max(worker.slots, 1.0), 1.0)
        other = self.estimates.observe_run(task, completion.node, speed, completion.duration_s, outputs, load)
        if other and worker is not None:
            worker.set_pace(self.estimates.pace(worker.node))
            if other in self.workers:
                self.workers[other].set_pace(self.estimates.pace(other))

    # A pass

    def place(self, jobs: list[Job], now: float) -> None:
        """Give out what can be given out now."""
        self._held_count = 0
        self.nesting.begin(jobs, self._listed, now)
        for job in jobs:
            if job.pause.reason and not job.counters.ready and not job.pause.is_suspended:
                self._note_stall(job, "")
        shares = self.shares
        self.experience.forgive(self.workers, now)
        self.experience.losses.update_rates(self.workers, now)
        self.planner.begin(jobs, self.workers, self._listed, now)
        if self.policy is not None:
            self.policy(self, jobs, now)
        else:
            for job in jobs:
                if job.quorums.review is not None and not job.pause.is_suspended:
                    self._place_second_runs(job, job.quorums.review, now)
            self.maps.begin(jobs)
            shares.begin(jobs, self.workers, self._listed, now)
            while (served := shares.next_job()) is not None:
                shares.end_turn(self._take_turn(served, shares.most, now))
            for plan in self.planner.plans() if self.pieces.is_on else []:
                self._fill_queues(plan, now)
            for node, attempts in shares.finish(now).items():
                self.retract(node, attempts)
            for job in jobs:
                if job.meta.has_commands:
                    self._effects.extend(self.maps.stop_losers(job, self.workers, now))
                    self._effects.extend(self.maps.take_over(job, self._listed, now))
            if self._cold_starts.due_at <= now:
                self._effects.extend(self._cold_starts.take_back(self._listed, now))
            self.planner.wake_at = min(self.planner.wake_at, self.maps.wake_at, self._cold_starts.due_at)
        self.planner.finish(now)

    def _fill_queues(self, plan: Plan, now: float) -> None:
        """Give out the next steps of a plan ahead of time; see `planning.queues`."""
        job = plan.job
        filled: dict[NodeId, Worker] = {}
        count = -1 if runs_low(plan) else len(plan.steps)
        while count != len(plan.steps):
            count = len(plan.steps)
            for lane in plan.lanes:
                task = self._queues.next_task(plan, lane, now)
                if task is None or not self.nesting.admitting(job, task, [lane.worker]):
                    continue
                if task.state == READY and awaited_by_load(job, task, self.estimates) >= 0:
                    continue
                task.why, task.why_node, task.why_s = WHY_PLANNED, lane.worker.node, lane.steps[0].run_s
                self.give(job, task, lane.worker, task.state != READY, True, is_queued=True)
                filled[lane.worker.node] = lane.worker
        for worker in filled.values():
            self.pieces.note_queued(worker, report_pause_s(plan), now)

    def _place_second_runs(self, job: Job, review: Review, now: float) -> None:
        """Give out the open tasks of a job, ahead of all others: finished work waits for them."""
        awaited: list[NodeId] = []
        for task in waiting_tasks(job, review):
            wanted = review.wanted[task.index]
            workers = [self.workers[node] for node in wanted if node in self.workers]
            if wanted and not workers:
                self.put_off.setdefault(job.job, {})[task.index] = AWAITS_HOME
            until = self.ready_at(job, task, workers, now) if workers else math.inf
            task.why = WHY_AWAITS_CHECK
            if until > now:
                self.planner.wake_at = min(self.planner.wake_at, until)
            elif task.index not in job.pause.tasks:
                workers = without_failed_builds(job, task, workers, now)
                worker = self.choose(job, task, workers, now)
                if worker is None:
                    awaited.extend([one.node for one in workers])
                else:
                    task.why = WHY_SECOND_RUN
                    self.give(job, task, worker, False, True)
        pause_nodes(job, review, self.workers, awaited)

    def _take_turn(self, job: Job, most: int, now: float) -> int:
        """Give out so many runs of a job at most; those of begun tasks with a quorum go first."""
        if not job.classes.has_validation:
            return self._place_some(job, most, now)
        placed = self.redundancy.give_runs(job, most, now)
        placed += self._place_some(job, most - placed, now)
        return placed + self.redundancy.give_runs(job, most - placed, now)

    def _place_some(self, job: Job, most: int, now: float) -> int:
        course = self.planner.prepare(job, now)
        placed = self._place_unplanned(course, most, now)
        while placed < most and course.plan is not None:
            chosen = self.planner.next_task(course, now)
            if chosen is not None and awaited_by_load(job, chosen[0], self.estimates) >= 0:
                course.plan.close(course.plan.steps[chosen[0].index])
                placed += self._place_unplanned(course, most - placed, now)  # which holds it
            elif chosen is not None and self.nesting.admitting(job, chosen[0], [chosen[1]]):
                self._start(job, chosen[0], chosen[1], True)
                placed += 1
            elif self.planner.release(course, None if chosen is None else chosen[0]):
                placed += self._place_unplanned(course, most - placed, now)
            else:
                break
        return placed

    def _place_unplanned(self, course: Course, most: int, now: float) -> int:
        """Hand the READY tasks in a job's heaps to its plan, or give them out; return how many of these."""
        job = course.job
        placed = 0
        stall = ""
        for options, klass in job.classes.by_options.items():
            if options.python or (options.environment and job.ready.heaps[klass]):
                note_unfit(job, options, self._listed, now)
            if not job.ready.heaps[klass]:
                continue
            workers = self._fitting.get(options)
            if workers is None:
                workers = [worker for worker in self.workers.values() if worker.is_open_to(options)]
                self._fitting[options] = workers
            too_few = why_too_few(options, workers) if workers else ""
            if workers and not too_few:
                placed += self._place_class(course, klass, workers, most - placed, now)
                continue
            task = job.ready.pop(job.tasks, klass)  # what the heap has may have ended
            if task is not None:
                job.ready.push(task)
                stall = too_few or self._why_nothing_fits(task)
        self._note_stall(
            job, stall or job.quorums.disagreement or self._why_put_off(job) or _why_suspended(job)
        )
        return placed

    def _place_class(self, course: Course, klass: int, workers: list[Worker], most: int, now: float) -> int:
        """Give out READY tasks of one kind to nodes that fit; return how many, `most` at most."""
        job, planner = course.job, self.planner
        placed = 0
        confined = 0
        passed: list[tuple[Task, list[Worker]]] = []
        last: Worker | None = None
        neighbours = self.pieces.neighbour_count(job)
        while placed < most and len(passed) < PASSED_MAX and self._held_count < HELD_PER_PASS:
            task = job.ready.pop(job.tasks, klass)
            if task is None:
                break
            is_waiting = self._is_put_off(job, task, workers, now) or planner.holds(course, task, now)
            if is_waiting or self._holds_load(job, task, now):
                continue
            if job.meta.has_commands and self.maps.covers(
                job, task, workers, self.pieces.is_large_mesh() and self.pieces.extra_s(job, task) > 0, now
            ):
                if not self._place_command(job, task, workers, now):
                    break
                placed += 1
                continue
            if planner.wants(course, task, now):
                job.ready.push(task)
                if planner.plan(course, task, now):
                    continue
                break
            may_lack = job.left_out.misses_program or task.spec.options.environment != b""
            able = without_failed_builds(job, task, workers, now) if may_lack else workers
            able = prefer_warm(task, able) if task.retractions else able
            able = planner.measuring(course, task, able, now)
            able = able if job.quorums.review is None else without_paused(job, able)
            able = self.redundancy.for_first_run(job, task, able, now) if job.classes.has_validation else able
            near = self.locality.nearest(task, able, now)
            why_near = WHY_INPUTS_THERE if near or job.meta.avoided is None else WHY_AWAY
            near = near or away_from_sender(job, task, able, now)
            if not near and len(job.payload_of(task)) >= REFERRED_BYTES_MIN:
                near = self._with_payload(job, task, able, now)
            worker = self._choose_beside(job, task, near or able, last if placed % neighbours else None)
            if worker is not None:
                last = worker
                task.why = why_near if near else WHY_EARLIEST if len(workers) > 1 else WHY_ONLY_FIT
                self._start(job, task, worker, len(near) > 0)
                placed += 1
            elif near and self._has_room(task, able):
                passed.append((task, able))
            elif confined < CONFINED_MAX and self._has_room(task, able):
                # The nodes that get its inputs are full, others are not.
                self.delayed.append((now + CONFINED_RETRY_S, job, task))
                confined += 1
            else:
                self.shares.note_full(job, task.spec.options)
                job.ready.push(task)
                break
        return placed + self._place_passed(job, passed, most - placed, now)

    def _choose_beside(self, job: Job, task: Task, able: list[Worker], last: Worker | None) -> Worker | None:
        """Do what :meth:`choose` does, but let a tiny task go to the node of the one before it."""
        is_drawn = last is not None and last in able and self.pieces.is_tiny(task)
        worker = self.choose(job, task, [last], self.now) if last is not None and is_drawn else None
        return worker or self.choose(job, task, able, self.now)

    def _holds_load(self, job: Job, task: Task, now: float) -> bool:
        """Keep a task out of its heap if it is an early load; return whether it is."""
        awaited = awaited_by_load(job, task, self.estimates)
        if awaited < 0:
            return False
        job.ready.held.setdefault(awaited, []).append(task.index)
        self._held_count += 1
        if self._held_count == HELD_PER_PASS:
            self.planner.wake_at = min(self.planner.wake_at, now + DESCRIBING_PAUSE_S)
        return True

    def _place_command(self, job: Job, task: Task, workers: list[Worker], now: float) -> bool:
        """Give out the next task of a map, or put it back; return whether it was given out."""
        able = self.nesting.admitting(job, task, without_failed_builds(job, task, workers, now))
        worker = self.maps.choose(
            job, task, able if job.quorums.review is None else without_paused(job, able), now
        )
        if worker is not None:
            task = self.maps.nearest(job, task, worker, workers, now)
            self.pieces.note_chosen(worker, job, task, 0.0, now)
            self._start(job, task, worker, True)
            return True
        if task.why != WHY_AWAITS_NODE:
            self.shares.note_full(job, task.spec.options)
        job.ready.push(task)
        return False

    def _with_payload(self, job: Job, task: Task, able: list[Worker], now: float) -> list[Worker]:
        """Return the nodes that have a task's payload if it should wait for them, else []."""
        holders: list[Worker] = []
        cores, link_bytes_s = 0.0, 0.0
        for worker in able:
            if not (worker.is_leader or _keeps_payload(job, task, worker)):
                link_bytes_s = max(link_bytes_s, self.experience.links.rate_bytes_s(worker.node, False))
            elif worker.could_run(task.spec.options) and not worker.is_stuck and not worker.quarantine:
                if worker.backlog_s <= LINK_MARGIN * self._config.window_s * worker.cores:  # no long tasks
                    holders.append(worker)
                    cores += worker.cores * worker.speed
        if not (link_bytes_s and cores and self.estimates.is_measured(task)) or task.failed_on:
            return []
        size = len(job.payload_of(task)) + max(self.estimates.output_bytes(task, 0), 0.0)
        task_s, is_lent = self.estimates.task_s(task), task.index in job.inputs.calls.held
        run_s, carry_s = task_s * task.spec.options.cpus / cores, size / link_bytes_s
        # A lent call would cross the leader's link both ways, which it has to share with the client. More
        # nodes do not widen that link, so they get only what piles up in front of the holders.
        if (1.0 if is_lent else LINK_MARGIN) * run_s <= carry_s:
            wait_s = WAIT_MAX_S
        elif is_lent and task_s <= self._config.window_s:
            wait_s = to_ms(BURST_S * min(1.0, 2 * LINK_MARGIN * carry_s / run_s))
        else:
            return []
        task.local_until, task.why_bytes = task.local_until or now + wait_s, len(job.payload_of(task))
        return holders

    def _place_passed(self, job: Job, passed: list[tuple[Task, list[Worker]]], most: int, now: float) -> int:
        """Give the tasks that have waited long enough for the nodes with their files to any node."""
        placed = 0
        for task, able in passed:
            is_due = task.local_until <= now
            worker = self.choose(job, task, able, now) if is_due and placed < most else None
            if worker is not None:
                task.why = WHY_EARLIEST
                self._start(job, task, worker, False)
                placed += 1
            else:
                job.ready.push(task)
                self.planner.wake_at = min(self.planner.wake_at, math.inf if is_due else task.local_until)
        return placed

    def choose(self, job: Job, task: Task, able: list[Worker], now: float) -> Worker | None:
        """Return the one of these nodes that is to run a task now, None if none admits it and has room."""
        admitting = self.nesting.admitting(job, task, able)
        extra_s = self.pieces.extra_s(job, task)
        worker = choose_worker(job, task, admitting, self.estimates, self._config, now, extra_s)
        if worker is not None and (extra_s or job.meta.has_commands):
            self.pieces.note_chosen(worker, job, task, extra_s, now)
        return worker or self.nesting.lender(job, task, able)

    def _is_put_off(self, job: Job, task: Task, workers: list[Worker], now: float) -> bool:
        """Let a task wait outside its heap that cannot run anywhere now; return whether it does."""
        if job.pause.tasks and task.index in job.pause.tasks:
            return True  # it is pushed back when it may go on
        if job.quorums.review is not None and is_open(job, task):
            return True  # likewise
        if task.tally is not None:
            self.redundancy.begin(job, task)
            return True
        until = self.ready_at(job, task, workers, now)
        if until > now:
            self.delayed.append((until, job, task))
        return until > now

    def ready_at(self, job: Job, task: Task, workers: list[Worker], now: float) -> float:
        """Return when to look again at a task that none of these nodes can run, and note why; else `now`.

        A reason that begins with "waiting:" is also that of the job.
        """
        why, until = "", now + max(RETRY_S, len(job.tasks) / RETRIED_TASKS_S)
        reasons = self.put_off.get(job.job)
        if task.not_before > now:
            why, until = why_spared(task), task.not_before
        elif task.refusals and workers and is_refused_by_all(task, workers):
            why = f"waiting: no node accepts task {task.spec.name!r}: {next(iter(task.refusals.values()))}"
        elif task.build_error and (away := awaited_builder(job, task, self.workers, now)):
            why = (
                f"waiting: {name_of(away, self.names)} is away, and no other node gets the packages of task "
                f"{task.spec.name!r}: {task.build_error}"
            )
        elif job.inputs.calls.lacks(task.index):
            why = f"waiting: its client has to send task {task.spec.name!r} again; wake it if it sleeps"
        elif job.inputs.has_brought and lacking_data(job, task) >= 0:
            why = self._why_no_input(job, task)
        elif (now < self._cuts_until or reasons) and self.relay is not None:
            why = self.relay(job, task, without_avoided(task, workers), now)
            pause_s = RETRY_S if why.startswith("waiting:") else RELAYED_RETRY_S
            until = now + max(pause_s, len(reasons or ()) / RELAYED_TASKS_S)
        if why:
            self.put_off.setdefault(job.job, {})[task.index] = why
            return until
        if reasons:
            reasons.pop(task.index, None)
        return max(task.not_before, now)

    def _why_no_input(self, job: Job, task: Task) -> str:
        """Name the nodes to start. A leader that has not seen the input go names all that are away."""
        away = [node for node in job.inputs.lost_with if node not in self.workers]
        away = away or [node for node in self.names if node not in self.workers]
        names = ", ".join(sorted({name_of(node, self.names) for node in away})[:NAMED_MAX])
        return (
            f"waiting: no running node has an input of task {task.spec.name!r}; unless its client sends it "
            f"again, start {names or 'the nodes that are off'}, or cancel the job and submit it again"
        )

    def _why_put_off(self, job: Job) -> str:
        reasons = self.put_off.get(job.job, {})
        for index in list(reasons):
            if index not in job.tasks or job.tasks.state_of(index) != READY:
                del reasons[index]
            elif reasons[index].startswith("waiting:"):
                return reasons[index]
        return ""

    def _start(self, job: Job, task: Task, worker: Worker, is_planned: bool) -> None:
        if job.groups.by_task and needs_slices(job, task, worker.node):
            self._describe_groups(job, task, worker.node, job.slice_tasks)
            task.not_before = self.now + DESCRIBING_PAUSE_S
            job.ready.push(task)
            return
        self.shares.note_given(task.spec.options)
        self.give(job, task, worker, False, is_planned)  # a plan may leave other nodes idle on purpose
        if task.dependents:
            self._give_followers(job, task, worker)

    def _has_room(self, task: Task, workers: list[Worker]) -> bool:
        """Return whether some node would take a task of this kind."""
        estimate_s = self.estimates.task_s(task)
        is_known = self.estimates.is_measured(task)
        for worker in workers:
            if worker.has_room(task.spec.options, estimate_s, is_known, self._config):
                return True
        return False

    def _why_nothing_fits(self, task: Task) -> str:
        options = task.spec.options
        reasons: list[str] = []
        held: list[str] = []
        for worker in self.workers.values():
            reasons.append(worker.why_unfit(options))
            if not reasons[-1]:
                held.append(worker.held)
        if held:
            return f"waiting: {len(held)} of {len(reasons)} nodes fit but are unavailable ({held[0]})"
        nearest = nearest_miss(list(self.workers.values()), options)
        if nearest is None:
            return "waiting: no node runs tasks"
        name = task.spec.name
        cores = max([worker.cores for worker in self.workers.values()])
        if options.cpus > cores:
            return f"waiting: task {name!r} needs {options.cpus:g} cores; no node has more than {cores:g}"
        why = nearest.why_unfit(options)
        return f"waiting: no node can run task {name!r}; one was ruled out because {why}"

    def _note_stall(self, job: Job, stall: str) -> None:
        if job.pause.report(stall) and stall:
            self._effects.append(Notify("job_stalled", {"job": short(job.job), "reason": stall}))

    def give(
        self,
        job: Job,
        task: Task,
        worker: Worker,
        is_ahead: bool,
        is_fixed: bool = False,
        is_queued: bool = False,
    ) -> None:
        """Order a node to run a new attempt of a task, beside any others; see also `Worker.give`.

        A task that `is_queued` is part of a deep queue (`planning.queues`).
        """
        stack: InputRef | None = None
        layers: list[int] | None = None
        if job.has_layers:
            if not job.has_layers_for(task):
                return
            stack, layers = job.layers.for_order(job.tasks, task, worker.node)
            job.layers.link(job.tasks, task, layers)
        spec = task.spec
        may_forward = (
            len(self._listed) > 1 and len(spec.inputs) > 0 and self.forwarding.suits(job, task, worker)
        )
        attempt = job.start(task, worker.node, is_ahead)
        if spec.kind == KIND_SCRIPT and job.is_single() and not job.classes.has_validation:
            self.scripts_given.append((job.job, task.index, attempt, worker))
        is_fixed = is_fixed or is_ahead or task.retractions >= RETRACTIONS_MAX
        estimate_s = self.estimates.task_s(task)
        if job.begins_chain(task):
            filled = min(self.estimates.output_bytes(task, 0) * spec.output_count / QUEUED_BYTES_MAX, 0.5)
            estimate_s = max(estimate_s, filled * self._config.window_s * worker.speed)
        given = worker.give((job.job, task.index, attempt), spec.options, estimate_s, is_fixed, self.now)
        given.is_guessed, given.is_queued = not self.estimates.is_measured(task), is_queued
        self.planner.note_given(job, task)
        if len(self._listed) > 1 and not spec.options.pin:
            self._cold_starts.note_given(job, task, attempt, worker, self.now)
        if spec.options.validation is not None:
            self.redundancy.note_given(job, task, worker, self.now)
        is_lent = worker.memory > worker.memory_bytes  # see `nesting`
        # The runs of a quorum or a review must be independent, or one faulty node would spoil them all.
        may_resume = (
            job.job in self.checkpoints and spec.options.validation is None and not is_open(job, task)
        )
        saved = self.checkpoints[job.job].get(task.index) if may_resume else None
        self._describe_groups(job, task, worker.node)
        order = make_assignment(job, task, attempt, worker.node, is_lent, saved, stack, layers)
        order.is_intermediate = self._is_intermediate(job, task)
        order.digest_key = digest_key = self._digest_key(job, task)
        if job.meta.has_numbered_steps or stack is not None:
            leave_layers_remote(job, task, worker, order)
        if job.client.home and job.meta.has_commands:
            prefer_peers(job, task, worker, order)
        if _is_overloaded(order):
            # Its inputs would not fit into a message: they go ahead by themselves, and it finds them there.
            self._bring.setdefault(worker.node, []).extend(brought_rows(order))
            order = make_assignment(job, task, attempt, worker.node, is_lent, saved, stack, layers)
            order.digest_key = digest_key
        if may_forward:
            worker.prolong(given, self.forwarding.arrange(job, order, worker, self.now))
        # On several slots, a piece of a deep queue would hold up the tasks of the others.
        is_in_piece = worker.slots <= 1 if is_queued else is_ahead
        self._order(
            worker, _row_of(job, task, worker, order), self.pieces.member(job, task, given, is_in_piece)
        )
        if job.client.is_attached and worker.node in job.client.home:
            self._own.setdefault(worker.node, {})[job.job] = True

    def _digest_key(self, job: Job, task: Task) -> bytes:
        """Return none where nodes are not trusted, since all know the key."""
        if task.spec.kind != KIND_PYTHON or task.spec.signature or job.classes.has_validation:
            return b""
        return job.meta.digest_key

    def _is_intermediate(self, job: Job, task: Task) -> bool:
        """Return whether only tasks need a task's result, and can fetch it from its node.

        The members of a group with several readers travel in its description, once for all tasks of a node.
        """
        if task.is_kept or not task.dependents or job.classes.has_validation or job.meta.has_steps:
            return False
        if task.dependents[0] in job.groups.by_task:
            group = job.tasks[task.dependents[0]]
            if len(group.dependents) != 1 or group.spec.payload or group.index in job.fan_outs.templates:
                return False
        return self._can_all_copy and self.now >= self._cuts_until

    def give_comparison(self, job: Job, task: Task, worker: Worker, votes: list[Vote]) -> int:
        """Order a node to compare two results of a task; return the number of that attempt."""
        attempt = job.start(task, worker.node, False)
        worker.give(
            (job.job, task.index, attempt), task.spec.options, self._config.overhead_s, True, self.now
        )
        if task.spec.options.environment:  # it gets the inputs of the task too
            self._describe_groups(job, task, worker.node)
        order = make_comparison(job, task, attempt, worker.node, votes)
        self._order(worker, order.to_wire(), Member())
        return attempt

    def _order(self, worker: Worker, row: list[object], member: Member) -> None:
        self._assign.setdefault(worker.node, []).append(row)
        self._members.setdefault(worker.node, []).append(member)
        worker.has_new_orders = True

    def _describe_groups(self, job: Job, task: Task, node: NodeId, most: int = INDEX_MAX) -> None:
        if job.groups.by_task and (rows := describe_groups(job, task, node, most)):
            self._bring.setdefault(node, []).extend(rows)

    def _give_followers(self, job: Job, task: Task, worker: Worker) -> None:
        # What is made again may come out otherwise, and must not meet what was built on it before. Where
        # runs have differed, a node may have an earlier result, and would take it for the awaited one.
        # The run of a command may not count, which only its review can tell.
        if task.spec.kind == KIND_PROGRAM and task.spec.options.environment:
            return
        extra_s = self.pieces.extra_s(job, task)
        if worker.quarantine or job.counters.unsure or job.meta.has_steps:
            return
        sources = [task]
        tail = task  # of the chain of most urgent dependents, which may take any time
        for source in sources:
            if source.lost is not None:
                continue
            urgent = most_urgent_dependent(job, source) if source is tail else -1
            if urgent >= 0 and (follower := self._follower(job, source, urgent, worker)) is not None:
                if not self._give_follower(job, follower, worker, extra_s):
                    return
                sources.append(tail := follower)
            for index in source.dependents if self.pieces.is_tiny(source) else []:
                follower = self._follower(job, source, index, worker)
                if follower is not None and self.pieces.is_tiny(follower):
                    if not self._give_follower(job, follower, worker, extra_s):
                        return
                    sources.append(follower)

    def _follower(self, job: Job, source: Task, index: int, worker: Worker) -> Task | None:
        """Return a dependent of a task that was just given to a node, if it may follow there."""
        follower = choose_ahead(job, index, worker, self._config)
        if follower is None or follower.spec.options.resources:  # units would be held before it can start
            return None
        is_measured = self.estimates.is_measured(follower)
        return follower if is_measured and self.planner.lets_follow(job, source, follower, worker) else None

    def _give_follower(self, job: Job, follower: Task, worker: Worker, extra_s: float) -> bool:
        """Give a task out ahead of its inputs; return False if the node has no room for it."""
        estimate_s = self.estimates.task_s(follower)
        if not worker.has_room(follower.spec.options, estimate_s, True, self._config, extra_s):
            return False
        follower.why = WHY_FOLLOWS
        self.give(job, follower, worker, True)
        return True

    def forget_job(self, job: Job) -> None:
        """Cancel what runs of a job that is gone, and forget what waits."""
        self.cancel_stopped(job)
        for task in job.tasks.unpacked():
            for attempt, node in list(task.running.items()):
                self.cancel(job, task.index, attempt, node)
        self.delayed = [entry for entry in self.delayed if entry[1] is not job]
        self.put_off.pop(job.job, None)
        self.maps.times.pop(job.job, None)
        self.planner.forget_job(job.job, self.now)

    def wake_delayed(self, now: float) -> float:
        """Make tasks whose back-off is over ready again; return when the next one is due."""
        waiting: list[tuple[float, Job, Task]] = []
        earliest = math.inf
        for entry in self.delayed:
            if entry[0] <= now:
                entry[1].ready.push(entry[2])
            else:
                waiting.append(entry)
                earliest = min(earliest, entry[0])
        self.delayed = waiting
        return earliest

    # Taking back

    def cancel(self, job: Job, index: int, attempt: int, node: NodeId) -> None:
        """Tell a node that an attempt is of no use."""
        worker = self.workers.get(node)
        if worker is not None:
            worker.take_back((job.job, index, attempt))
            if not worker.has_reported:
                worker.cancelled[(job.job, index, attempt)] = True
            self._cancel.setdefault(node, []).append([job.job, index, attempt])

    def cancel_stopped(self, job: Job) -> None:
        """Tell nodes of the attempts of a job that are of no use any more."""
        for index, attempt, node in job.outbox.stopped:
            self.cancel(job, index, attempt, node)
        job.outbox.stopped = []

    def release_idle(self, job: Job, may_pack: bool = True) -> None:
        """Tell nodes of the outputs of a job that nobody needs any more, and pack what has ended."""
        if job.has_layers:
            job.free_layers()
            for index, output, holders in job.layers.dropped:
                self.release(job, index, output + 1, holders, output)
            job.layers.dropped = []
        for index in job.outbox.released:
            holders = give_up_outputs(job.tasks[index])
            self.release(job, index, job.tasks[index].output_count(), holders)
        job.outbox.released = []
        # At its end nearly all tasks of a job are due, which would take a board longer than an election.
        most = job.slice_tasks // 2 + 1 if job.end.verdict else INDEX_MAX
        for task, holders in job.pack_finished(most if may_pack else 0):
            self.release(job, task.index, task.spec.output_count, holders)

    def recall_ahead(self, job: Job, task: Task, makers: list[NodeId] | None = None) -> None:
        """Take back the attempts that were given out ahead of `task`, except on nodes that get its outputs.

        Args:
            job, task: what has ended, or was taken back.
            makers: those nodes; none unless it has succeeded.
        """
        stack = [task]
        while stack:
            source = stack.pop()
            for index in source.dependents:
                if job.tasks.state_of(index) == ASSIGNED and job.tasks[index].ahead:
                    dependent = job.tasks[index]
                    for attempt, node in list(dependent.running.items()):
                        if source is not task or makers is None or node not in makers:
                            self.cancel(job, index, attempt, node)
                            job.give_back(dependent, attempt)
                            stack.append(dependent)

    def retract(self, node: NodeId, attempts: list[AttemptKey]) -> None:
        """Ask a node to give back those of the attempts that it has not started."""
        if attempts and node in self.workers:
            rows: list[object] = [list(attempt) for attempt in attempts]
            self._effects.append(Message(node, RETRACT, [rows]))

    def release(self, job: Job, index: int, output_count: int, holders: list[NodeId], first: int = 0) -> None:
        """Tell the holders of a task's outputs to drop them, from the `first` on."""
        for node in holders:
            if node in self.workers:
                rows = self._release.setdefault(node, [])
                for output in range(first, output_count):
                    rows.append([job.job, index, output])

    def steal(self, now: float) -> bool:
        """Ask the longest queue for its unstarted tasks if a node is idle; return whether one was asked."""
        if len(self.workers) < 2:
            return False
        idle: list[Worker] = []
        victim: Worker | None = None
        for worker in self._listed:
            worker.look(now)
            if worker.quarantine or worker.held or worker.is_set_aside():
                continue
            if worker.has_reported and not worker.is_draining and worker.cpus < worker.slots:
                idle.append(worker)
            elif (
                worker.cpus > worker.slots
                and (worker.loose_count or worker.is_stuck)
                and not worker.retract_open
                and now >= worker.retract_at
            ):
                is_behind = worker.is_stuck or worker.backlog_s > self._config.steal_backlog_s * worker.cores
                if is_behind and (victim is None or worker.backlog_s > victim.backlog_s):
                    victim = worker
        attempts = [] if victim is None or not idle else _surplus(victim, idle)
        if victim is None or not attempts:
            return False
        victim.retract_open = True
        # A node that is stuck may have begun all that it has: it is asked ever more seldom.
        victim.retract_at = now + (now - victim.moved_at if victim.is_stuck else RETRACT_PAUSE_S)
        self.retract(victim.node, attempts)
        return True

    # Orders

    def has_effects(self) -> bool:
        """Return whether `take_effects` would return any."""
        orders = len(self._cancel) + len(self._bring) + len(self._assign) + len(self._release)
        orders += len(self.forwarding.orders)
        return orders + len(self._effects) + len(self.planner.fetcher.orders) > 0

    def take_effects(self) -> list[Effect]:
        """Return and clear the effects and the orders gathered since the last time."""
        effects = self._effects
        self._effects = []
        _flush(self._cancel, CANCEL_ATTEMPTS, effects)
        _flush(self._bring, OBJECT_GIVE, effects)
        for node, rows in self._assign.items():
            effects.extend(self._assignments(self.workers[node], rows))
        self._assign.clear()
        self._members.clear()
        self._own.clear()
        _flush(self.forwarding.orders, OBJECT_FORWARD, effects)
        for node, rows in self.planner.fetcher.orders.items():
            effects.extend([Message(node, OBJECT_WANTED, [batch, True]) for batch in cut_rows(rows)])
        self.planner.fetcher.orders.clear()
        _flush(self._release, RELEASE_OBJECTS, effects)
        return effects

    def _assignments(self, worker: Worker, rows: list[object]) -> list[Message]:
        """Return the messages that give a node its new tasks, cut into pieces."""
        node = worker.node
        worker.has_new_orders = False
        pause_s = self.pieces.take_report_pause_s(node)
        own = list(self._own[node]) if node in self._own else []
        all_cuts = self.pieces.cut(worker, self._members[node]) if len(rows) > 1 else [0]
        messages: list[Message] = []
        first = 0
        for batch in cut_rows(rows):
            if worker.level >= LEVEL_0_11:
                share_environments(batch)
            body: list[object] = [batch]
            if len(all_cuts) < len(rows):
                cuts = [at - first for at in all_cuts if first <= at < first + len(batch)]
                body += [self.stores_results, pause_s, own, cuts]
            elif self.stores_results or pause_s or own:
                body += [self.stores_results, pause_s, own]
            messages.append(Message(node, ASSIGN, body))
            first += len(batch)
        return messages


def _row_of(job: Job, task: Task, worker: Worker, order: Assignment) -> list[object]:
    row = order.to_wire()
    if len(order.payload) >= REFERRED_BYTES_MIN and _keeps_payload(job, task, worker):
        refer_to_payload(row, task.part, order.payload)
    return row


def _keeps_payload(job: Job, task: Task, worker: Worker) -> bool:
    """Return whether another node has the part of a task. One that has lost it gives the task back."""
    holding = job.replicas.holdings.get(worker.node)
    is_able = not worker.is_leader and not task.retractions
    if task.index in job.inputs.calls.held:
        return is_able and worker.node == job.inputs.calls.held[task.index].entry
    is_kept = holding is not None and task.part in holding.parts
    return is_able and (is_kept or worker.node in job.replicas.passed_by.get(task.part, []))


def _is_overloaded(order: Assignment) -> bool:
    """Return whether an order carries the bytes of inputs, and does not fit into a message with them."""
    carried_bytes = 0
    for ref in order.inputs:
        carried_bytes += 0 if ref.data is None else ref.size
    other_bytes = INPUT_ROW_BYTES * len(order.inputs) + len(order.payload) + len(order.environment)
    return carried_bytes > 0 and carried_bytes + other_bytes > BYTES_MAX


def _flush(orders: dict[NodeId, list[object]], kind: int, effects: list[Effect]) -> None:
    for node, rows in orders.items():
        for batch in cut_rows(rows):
            effects.append(Message(node, kind, [batch]))
    orders.clear()


def _surplus(victim: Worker, idle: list[Worker]) -> list[AttemptKey]:
    """Return what a node is asked to give back for others: half of its queue, or all when it is stuck.

    What waits for longer tasks than were expected waits for as long, however short it is itself.
    """
    if victim.is_stuck:
        fits = {given.options: False for given in victim.given.values()}
        for options in fits:
            fits[options] = any([thief.why_unfit(options) == "" for thief in idle])
        return [key for key, given in victim.given.items() if fits[given.options]][-ORDER_BATCH:]
    attempts = victim.loose()
    wanted = victim.given[attempts[-1]].options
    count = min((len(attempts) - max(int(victim.cores), 1) + 1) // 2, ORDER_BATCH)
    if count < 1 or all([thief.why_unfit(wanted) != "" for thief in idle]):
        return []
    return attempts[-count:]


def _why_suspended(job: Job) -> str:
    """Return that a task could run and is suspended, "" when none is."""
    for index in job.pause.tasks:
        if job.tasks[index].state == READY:
            return f"task {index} is suspended: `swarm continue {short(job.job)[:8]} {index}` lets it go on"
    return ""
