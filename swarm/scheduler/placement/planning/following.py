"""Following a plan: which step starts now, and what an idle node may take from one that is behind."""

from __future__ import annotations

import math
from itertools import islice
from typing import Final, final

from swarm.core.ids import NodeId
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.task_states import READY, WAITING
from swarm.scheduler.placement.decisions import WHY_AWAITS_NODE
from swarm.scheduler.placement.node_choice import is_within_reach
from swarm.scheduler.placement.planning.forecast import LARGE_BYTES, can_be_planned
from swarm.scheduler.placement.planning.plan import DRIFT, Lane, Plan, Step
from swarm.scheduler.placement.planning.transfers import Transfers
from swarm.scheduler.workers import Worker

LOOK_AHEAD: Final = 32
"""So many steps of a queue are looked at."""
GRACE: Final = 0.2
"""Cores are kept for a step until it is late by this share of the run time of the one that wants them."""
THIEVES_MAX: Final = 3
STOLEN_TRAFFIC: Final = 0.5
"""A step is taken over only if moving its data takes less than this share of its run time. Whether more pays
depends on other tasks, which only a new plan can tell."""


@final
class Follower:
    """Picks the steps of plans.

    Attributes:
        blocked: the last step that was first in its queue and found some cores free, but too few.
    """

    def __init__(self, config: SchedulerConfig, transfers: Transfers) -> None:
        self._config: Final = config
        self._transfers: Final = transfers
        self.blocked: Step | None = None

    def next_step(self, plan: Plan, lane: Lane, now: float) -> Step | None:
        """Return the step to give to a node now, None for none. Those that cannot run there are closed."""
        worker = lane.worker
        plan.is_balanced = False
        lane.has_news, lane.seen_cpus, lane.wake_at = False, worker.cpus, math.inf
        if worker.cpus >= worker.slots and worker.backlog_s >= self._config.window_s * worker.cores:
            return None
        earlier: list[Step] = []
        for step in lane.steps[:LOOK_AHEAD]:
            task = step.task
            if task.state != WAITING and not self._is_valid(plan, step, now):
                plan.close(step)
                self._transfers.stirred[worker.node] = True  # another pass finds the task in its heap
                continue
            if task.state == READY and self._has_inputs(step):
                if not worker.has_room(task.spec.options, step.run_s * worker.speed, True, self._config):
                    # What keeps it from free cores may end without notice: a reservation, say.
                    lane.has_news = lane.has_news or worker.cpus < worker.slots
                    if not earlier and worker.cpus < worker.slots:
                        self.blocked = step
                elif earlier and worker.cpus >= worker.slots and plan.job.begins_chain(task):
                    return None  # it would queue in front of the ends of begun chains
                elif not self._is_in_the_way(step, earlier, now):
                    return step
            earlier.append(step)
        return None

    def _is_valid(self, plan: Plan, step: Step, now: float) -> bool:
        task, worker = step.task, step.lane.worker
        if task.state != READY or not can_be_planned(plan.job, task, now):
            return False
        if worker.why_unfit(task.spec.options) or not is_within_reach(plan.job, task, worker, now):
            task.is_unplanned = True
            return False
        return True

    def _has_inputs(self, step: Step) -> bool:
        """Return whether no transfer is to be waited for."""
        needs = step.needs
        while needs:
            need = needs[-1]
            if need.is_lacking():
                flight = self._transfers.find(step.lane.worker.node, need.name)
                if not need.is_ordered or (flight is not None and not flight.is_overdue):
                    return False
            needs.pop()
        step.task.why = WHY_AWAITS_NODE
        return True

    def _is_in_the_way(self, step: Step, earlier: list[Step], now: float) -> bool:
        """Return whether a step would take the cores that more urgent ones need before it ends."""
        worker = step.lane.worker
        if step.run_s <= self._config.window_s:
            return False
        free = worker.slots - worker.cpus - step.width
        until = math.inf
        for other in earlier:
            if other.start_at >= now + step.run_s:
                break
            kept_until = other.start_at + GRACE * step.run_s
            if other.task.state == READY and not other.needs:
                free -= other.width
            elif kept_until > now and other.rank_s > step.rank_s:
                free -= other.width
                until = min(until, kept_until)
            if free < 0:
                step.lane.wake_at = min(step.lane.wake_at, until)
                return True
        return False

    def steal(self, plan: Plan, now: float) -> tuple[Step, Worker] | None:
        """Return a held step and an idle node that would finish it sooner than its own, None for none."""
        thieves = [
            lane.worker
            for lane in plan.lanes
            if lane.worker.cpus < lane.worker.slots and lane.power > 0 and not lane.has_news
        ]
        if not thieves:
            return None
        thieves.sort(key=_by_speed)
        for step in islice(plan.held.values(), LOOK_AHEAD):
            for thief in thieves[:THIEVES_MAX]:
                if self._gains(plan, step, thief, now):
                    for sender, size_bytes in _fetches(plan, step, thief).items():
                        self._transfers.note_unordered(sender, size_bytes, now)
                    return (step, thief)
        return None

    def _gains(self, plan: Plan, step: Step, thief: Worker, now: float) -> bool:
        task, owner, links = step.task, step.lane.worker, self._transfers.links
        if thief is owner or task.state != READY or thief.cpus + step.width > thief.slots:
            return False
        if owner.cpus + step.width <= owner.slots:
            return False  # it waits for its inputs
        own = plan.lane_of[thief.node].steps
        run_s = step.run_s * owner.speed / thief.speed * (1.0 + thief.reluctance)
        if own and own[0].rank_s > step.rank_s and own[0].start_at < now + run_s:
            if thief.cpus + step.width + own[0].width > thief.slots:
                return False
        # Its node has a core for the first step when planned or, if that is late, in half a run.
        first_at = step.lane.steps[0].start_at
        wait_s = (
            0.5 * step.run_s if first_at < now - DRIFT * step.run_s else min(first_at - now, 0.5 * step.run_s)
        )
        there_s = wait_s + step.start_at - first_at + step.run_s
        there_s -= plan.doubt * (run_s - step.run_s)  # a wrong estimate costs more on a slower node
        if run_s >= there_s:
            return False
        traffic_s = step.input_bytes / links.between_bytes_s(owner.node, thief.node)
        traffic_s += step.output_bytes / links.between_bytes_s(thief.node, owner.node)
        spare_s = min(STOLEN_TRAFFIC * run_s, there_s - run_s) - traffic_s
        if spare_s <= 0:
            return False
        for sender in _fetches(plan, step, thief):
            if self._transfers.sending_s(sender, now) >= spare_s:
                return False
        options = task.spec.options
        is_able = thief.could_run(options) and options.environment not in thief.failed_builds
        return (
            is_able
            and thief.has_room(options, run_s, True, self._config)
            and can_be_planned(plan.job, task, now)
            and is_within_reach(plan.job, task, thief, now)
        )


def _fetches(plan: Plan, step: Step, thief: Worker) -> dict[NodeId, int]:
    """Return how many bytes of large inputs a node would have to fetch for a step, by sender."""
    fetches: dict[NodeId, int] = {}
    inputs = step.task.spec.inputs
    for position in range(0, len(inputs), 2):
        source, output = plan.job.tasks[inputs[position]], inputs[position + 1]
        if source.outputs is None or output >= len(source.outputs) or source.is_at(thief.node, output):
            continue
        sender, size_bytes = next(iter(source.holders), b""), source.outputs[output].size
        if size_bytes >= LARGE_BYTES and sender in plan.lane_of:
            fetches[sender] = fetches.get(sender, 0) + size_bytes
    return fetches


def _by_speed(worker: Worker) -> tuple[float, float]:
    return (-worker.speed, worker.cpus - worker.slots)
