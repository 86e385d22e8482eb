"""Following a plan: which step starts now."""

from __future__ import annotations

from typing import Final, final

from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.task_states import READY, WAITING
from swarm.scheduler.placement.decisions import WHY_AWAITS_NODE
from swarm.scheduler.placement.node_choice import is_within_reach
from swarm.scheduler.placement.planning.forecast import can_be_planned
from swarm.scheduler.placement.planning.plan import Lane, Plan, Step
from swarm.scheduler.placement.planning.transfers import Transfers

LOOK_AHEAD: Final = 32
"""So many steps of a queue are looked at."""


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
        lane.has_news, lane.seen_cpus = False, worker.cpus
        if worker.cpus >= worker.slots and worker.backlog_s >= self._config.window_s * worker.cores:
            return None
        is_first = True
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
                    if is_first and worker.cpus < worker.slots:
                        self.blocked = step
                elif not is_first and worker.cpus >= worker.slots and plan.job.begins_chain(task):
                    return None  # it would queue in front of the ends of begun chains
                else:
                    return step
            is_first = False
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
        """Return whether the node has the inputs, or will in a moment and then start the task by itself."""
        needs = step.needs
        while needs:
            need = needs[-1]
            if need.is_lacking():
                flight = self._transfers.find(step.lane.worker.node, need.name)
                if not need.is_ordered or (flight is not None and not (flight.is_overdue or flight.is_brief)):
                    return False
            needs.pop()
        step.task.why = WHY_AWAITS_NODE
        return True
