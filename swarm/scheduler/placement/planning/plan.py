"""A schedule being followed: a queue of steps for each node, and the objects that they need there.

Long tasks stay at the leader until they can start, and short ones until shortly before (`queues`). So a plan
can be replaced at any time at no cost but the copies made for it.
The order of a queue is kept as far as it matters: a step may pass earlier ones that cannot start
yet (backfilling).
"""

from __future__ import annotations

import heapq
from typing import Final, final

from swarm.core.ids import NodeId, ObjectName
from swarm.core.resources import whole_cores
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import DONE, READY, Task
from swarm.scheduler.placement.decisions import WHY_AWAITS_INPUTS, WHY_AWAITS_NODE
from swarm.scheduler.placement.planning.forecast import LARGE_BYTES, is_usable
from swarm.scheduler.placement.planning.forwarding import Forwarding
from swarm.scheduler.placement.planning.list_scheduling import Schedule
from swarm.scheduler.placement.planning.survey import Survey
from swarm.scheduler.workers import Worker

DRIFT: Final = 0.03
"""A plan is out of date when something is off by this share of the time that it still covers."""
POWER_DRIFT: Final = 0.2
"""It is replaced at once when the power of a node has changed by this share."""


@final
class Step:
    """A task of a plan.

    Attributes:
        lane: where it is to run.
        start_at, run_s: when, and for how long.
        rank_s: its urgency.
        needs: its large inputs that are made, and that the node lacked when last seen.
        is_held: whether it is READY and out of the job's heaps.
        is_open: whether it is still to be given out.
    """

    def __init__(self, task: Task, lane: Lane, start_at: float, run_s: float, rank_s: float) -> None:
        self.task: Final = task
        self.lane: Final = lane
        self.start_at: Final = start_at
        self.run_s: Final = run_s
        self.rank_s: Final = rank_s
        self.width: Final = whole_cores(task.spec.options.cpus)
        self.needs: Final[list[Need]] = []
        self.is_held, self.is_open = False, True


@final
class Need:
    """An input of a step; `is_ordered` once its transfer was begun. Its size is 0 until it is made."""

    def __init__(self, step: Step, source: Task, name: ObjectName) -> None:
        self.step: Final = step
        self.source: Final = source
        self.name: Final = name
        self.size_bytes = 0
        self.is_ordered = False

    def is_lacking(self) -> bool:
        """Return whether the object exists, and the step's node would have to fetch it."""
        source = self.source
        if source.state != DONE or not source.holders:
            return False
        return not source.is_at(self.step.lane.worker.node, self.name[2])


@final
class Lane:
    """What a plan has for one node.

    Attributes:
        steps: open ones, by start.
        wanted: a heap of the inputs to fetch, by the start of their steps.
        power: cores times speed of the node when the plan was made; 0 if it was not usable.
        work_s: core seconds of the steps.
        has_news: whether a step may be able to start; False once a look has found none.
        seen_cpus: that may also change when other cores than these are in use.
    """

    def __init__(self, worker: Worker) -> None:
        self.worker: Final = worker
        self.steps: Final[list[Step]] = []
        self.wanted: Final[list[tuple[float, int, Need]]] = []
        self.power: Final = power_of(worker)
        self.work_s = 0.0
        self.has_news = True
        self.seen_cpus = 0.0


@final
class Plan:
    """See the module's text.

    Attributes:
        lanes, lane_of: in the order of the nodes, and by node.
        steps: the open ones by task.
        held: those of them that are held, in the order in which they became so.
        fetching: the lanes that may be able to begin a transfer.
        size: how many steps it began with.
        end_at: when its last task ends.
        is_whole, is_uncertain: see `Model` and `Survey`.
        has_data: whether it has large objects.
        has_new_link: whether a link that it does not use has been measured since.
        error_s: the most by which anything has been off.
    """

    def __init__(
        self, job: Job, survey: Survey, schedule: Schedule, forwarding: Forwarding, now: float
    ) -> None:
        self.job: Final = job
        self._forwarding: Final = forwarding
        lanes = [Lane(worker) for worker in survey.workers]
        self.lanes: Final = lanes
        self.lane_of: Final[dict[NodeId, Lane]] = {lane.worker.node: lane for lane in lanes}
        self.steps: Final[dict[int, Step]] = {}
        self.held: Final[dict[int, Step]] = {}
        self.fetching: dict[NodeId, Lane] = {}
        self.size: Final = len(survey.tasks)
        self.end_at: Final = now + max(schedule.ends_s)
        self.is_whole: Final = survey.model.is_whole
        self.is_uncertain: Final = survey.is_uncertain
        self.has_data: Final = len(survey.model.items) > 0
        self.has_new_link = False
        self.error_s = 0.0
        self._needs: Final[dict[int, list[Need]]] = {}
        self._ends_at: Final = {index: now + left_s for index, left_s in survey.ends_s.items()}
        self._count = 0
        for work in survey.model.works:
            number = work.number
            start_s, end_s = schedule.starts_s[number], schedule.ends_s[number]
            step = Step(
                survey.tasks[number],
                lanes[schedule.hosts[number]],
                now + start_s,
                end_s - start_s,
                work.rank_s,
            )
            self._add(step, now)
        for lane in lanes:
            lane.steps.sort(key=_start)
        for index in survey.taken:
            self.hold(self.steps[index])

    def _add(self, step: Step, now: float) -> None:
        task = step.task
        step.lane.steps.append(step)
        step.lane.work_s += step.run_s * step.width
        self.steps[task.index] = step
        self._ends_at[task.index] = step.start_at + step.run_s
        inputs = task.spec.inputs
        for position in range(0, len(inputs), 2):
            source, output = self.job.tasks[inputs[position]], inputs[position + 1]
            name = (self.job.job, source.index, output)
            if source.state != DONE:
                self._needs.setdefault(source.index, []).append(Need(step, source, name))
            elif self.has_data:
                self._want(Need(step, source, name), now)

    def _want(self, need: Need, now: float) -> None:
        """Take that an input is made; it is to be fetched if it is large, and will not be forwarded."""
        outputs, step = need.source.outputs, need.step
        need.size_bytes = 0 if outputs is None or need.name[2] >= len(outputs) else outputs[need.name[2]].size
        if need.size_bytes >= LARGE_BYTES and need.is_lacking() and not self._is_forwarded(need, now):
            self._count += 1
            step.needs.append(need)
            heapq.heappush(step.lane.wanted, (step.start_at, self._count, need))
            self.fetching[step.lane.worker.node] = step.lane

    def _is_forwarded(self, need: Need, now: float) -> bool:
        task, worker = need.step.task, need.step.lane.worker
        if not (self._forwarding.is_short(task, worker) and self._forwarding.suits(self.job, task, worker)):
            return False
        return self._forwarding.sender_of(need.source, need.name[2], worker, now) is not None

    def hold(self, step: Step) -> None:
        """Take that the task of a step is READY, and was taken out of its heap."""
        task = step.task
        if not step.is_held:
            step.is_held = step.lane.has_news = True
            self.held[task.index] = step
            self.job.ready.planned[task.klass] = True
            lacking = 0
            for need in step.needs:
                lacking += need.size_bytes if need.is_lacking() else 0
            task.why, task.why_node = WHY_AWAITS_INPUTS if lacking else WHY_AWAITS_NODE, step.lane.worker.node
            task.why_s, task.why_bytes = step.start_at, lacking

    def close(self, step: Step) -> None:
        """Take a step out; its task goes back into its heap if it is still READY."""
        step.is_open = False
        step.needs.clear()
        step.lane.steps.remove(step)
        step.lane.work_s -= step.run_s * step.width
        step.lane.has_news = True
        del self.steps[step.task.index]
        if self.held.pop(step.task.index, None) is not None:
            self._let_go(step.task)
            if not self.held:
                self.job.ready.planned.clear()

    def drop(self) -> None:
        """Put all held tasks back into their heaps; the plan is not to be used afterwards."""
        for step in self.held.values():
            self._let_go(step.task)
        self.job.ready.planned.clear()
        # A daemon's collector would leave these cycles in memory for long.
        for step in self.steps.values():
            step.needs.clear()
        for lane in self.lanes:
            lane.steps.clear()
            lane.wanted.clear()

    def _let_go(self, task: Task) -> None:
        if task.state == READY and self.job.tasks.get(task.index) is task:
            task.why = 0
            self.job.ready.push(task)

    def note_done(self, task: Task, now: float) -> None:
        """Take that a task has ended."""
        self.error_s = max(self.error_s, abs(now - self._ends_at.pop(task.index, now)))
        for need in self._needs.pop(task.index, ()):
            if need.step.is_open:
                need.step.lane.has_news = True
                self._want(need, now)

    def note_lateness(self, now: float) -> None:
        """Take how long the steps have waited beyond their starts."""
        for lane in self.lanes:
            lane.has_news = True
            if lane.steps:
                self.error_s = max(self.error_s, now - lane.steps[0].start_at)

    def is_out_of_date(self, now: float) -> bool:
        """Return whether things have gone so differently that another plan may be better."""
        return self.has_new_link or self.error_s > DRIFT * (self.end_at - now)

    def has_idle_lane(self) -> bool:
        """Return whether some node has a free core and no step."""
        for lane in self.lanes:
            if not lane.steps and lane.power > 0 and lane.worker.cpus < lane.worker.slots:
                return True
        return False

    def fits(self, workers: dict[NodeId, Worker]) -> bool:
        """Return whether the nodes are those that it was made for, and about as strong."""
        if len(workers) != len(self.lanes):
            return False
        for position, worker in enumerate(workers.values()):
            lane = self.lanes[position]
            if lane.worker is not worker:
                return False
            if abs(power_of(worker) - lane.power) > POWER_DRIFT * lane.power:
                return False
        return True


def power_of(worker: Worker) -> float:
    """Return how much work a node does in a second, 0 if nothing is to be planned for it."""
    return worker.slots * worker.speed if is_usable(worker) else 0.0


def _start(step: Step) -> tuple[float, float]:
    return (step.start_at, -step.rank_s)
