"""Which jobs are planned, and when they are planned again.

A task is planned if the choice of its node matters: it has large inputs or outputs, or it is long and the
mesh has cores to spare. All other tasks go to whichever node has room, at no cost for planning.

A job is planned again when its plan is used up, when the nodes change, and when things go differently than
planned. The last is paid for from a *credit* that grows with each task given out and with time, so planning
takes a bounded effort per task and a small share of the leader's time.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.ids import JobId, NodeId, ObjectName
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.decisions import (
    WHY_AWAITS_MEASUREMENT,
    WHY_INPUTS_THERE,
    WHY_PLANNED,
)
from swarm.scheduler.placement.node_choice import is_within_reach
from swarm.scheduler.placement.planning.fetching import Fetcher
from swarm.scheduler.placement.planning.following import Follower
from swarm.scheduler.placement.planning.forecast import (
    COUNTED_BYTES,
    LARGE_BYTES,
    Forecast,
    can_be_planned,
    is_usable,
    width_on,
)
from swarm.scheduler.placement.planning.forwarding import Forwarding
from swarm.scheduler.placement.planning.links import Links
from swarm.scheduler.placement.planning.plan import Plan, power_of
from swarm.scheduler.placement.planning.search import Search, effort_of
from swarm.scheduler.placement.planning.survey import START_MAX_S, WHOLE_MAX, Survey
from swarm.scheduler.placement.planning.transfers import Transfers
from swarm.scheduler.workers import Worker
from swarm.wire.messages import KIND_DATA
from swarm.wire.orders import environment_number
from swarm.wire.ranges import MARK

LONG_S: Final = 0.25
"""A shorter task is not worth a plan, unless it has large inputs or outputs."""
LAG_S: Final = 0.03
"""Or unless the slowest node needs so much longer for it than the fastest. Maps have their own rules."""
MEASURING_S: Final = 0.25
"""For so long the first tasks of a job, if nothing is known of them, run on the best node alone. The start of
its executors does not count."""
EQUAL: Final = 0.75
"""Nodes count as alike if the weakest has this share of the best one's power, or speed."""
ONE_HOST_BYTES_S: Final = 400e6
"""The assumed rate of a link while all nodes are on one machine."""

CREDIT_MAX: Final = 12_000.0
"""In the unit of `swarm.scheduler.placement.planning.search.effort_of`; a job begins with it."""
CREDIT_PER_TASK: Final = 0.5
CREDIT_PER_JOB: Final = 12_000.0
"""Spread over the tasks of a job, so that a small job can be planned often."""
CREDIT_PER_S: Final = 400.0
"""About a twentieth of the time of an interpreted leader on a board."""
REVISION_SCHEDULES: Final = 4
"""So many schedules are compared when a job is planned again."""
LARGE_JOB_SCHEDULES: Final = 2
"""The same for any plan of a large job. A plan is one step, in which the leader sends no heartbeat; the other
strategies have their turns in the job's later plans."""
UNINFORMED_S: Final = 1.0
"""Until a task has ended, a job is not revised sooner: that would spend its credit on the same guesses."""
STIR_S: Final = 0.001
LOOK_MIN_S: Final = 0.1
LOOKS: Final = 50
"""How often a plan is checked for lateness in the time that it covers."""


@final
class Course:
    """The planning of one job.

    Attributes:
        plan: None while there is none.
        credit, credited_at: effort that it may take, as of when.
        effort: what its last schedule took, 0 before the first.
        look_at: when it has to be looked at although nothing has happened.
        measuring_until: when its first tasks may leave the best node; -1 before one has waited for that.
        was_starting: whether that node had no executor for them when last seen.
    """

    def __init__(self, job: Job, estimates: Estimates, now: float) -> None:
        self.job: Final = job
        self.forecast: Final = Forecast(job, estimates)
        self.search: Final = Search()
        self.plan: Plan | None = None
        self.began_at: Final = now
        self.credit, self.credited_at, self.effort = CREDIT_MAX, now, 0.0
        self.look_at, self.measuring_until = math.inf, -1.0
        self.was_starting = False


@final
class Planner:
    """See the module's text. A pass is `begin`, `prepare` and `next_task` for each job's turn, `finish`."""

    def __init__(
        self, config: SchedulerConfig, estimates: Estimates, links: Links, forwarding: Forwarding
    ) -> None:
        self._config: Final = config
        self._forwarding: Final = forwarding
        self._estimates: Final = estimates
        self.transfers: Final = Transfers(links)
        self.fetcher: Final = Fetcher(self.transfers)
        self.follower: Final = Follower(config, self.transfers)
        self.courses: Final[dict[JobId, Course]] = {}
        self._planned: Final[dict[JobId, Course]] = {}
        self._workers: dict[NodeId, Worker] = {}
        self._listed: list[Worker] = []
        self._waiting_jobs = 0
        self._usable = -1
        self._lag = 0.0  # seconds more that the slowest node takes than the fastest, for a second of work
        self._is_one_host, self._has_probe, self._are_alike = False, False, False
        self.wake_at = math.inf

    # Events

    def note_given(self, job: Job, task: Task) -> None:
        """Take that a task was given to a node, by whatever choice."""
        course = self._planned.get(job.job)
        if course is not None and course.plan is not None and (step := course.plan.steps.get(task.index)):
            course.plan.close(step)
            course.credit += CREDIT_PER_TASK + CREDIT_PER_JOB / max(job.counters.work, 1)

    def note_run(self, job: Job, task: Task, duration_s: float) -> None:
        """Take how long a task took, at speed 1, before the estimates learn from it."""
        course = self.courses.get(job.job)
        if course is not None and course.effort:
            course.forecast.note_run(task, duration_s)

    def note_done(self, job: Job, task: Task, speed: float, now: float) -> None:
        """Take that a task is DONE, by a run on a node of some speed."""
        course = self.courses.get(job.job)
        if course is not None:
            course.forecast.note_done(task, speed)
            if course.plan is not None:
                course.plan.note_done(task, now)

    def note_arrived(self, node: NodeId, name: ObjectName, now: float) -> None:
        """Take that a node has an object now; one that was fetched ahead goes into its job's timeline."""
        flight, course = self.transfers.end(node, name, True, now), self.courses.get(name[0])
        if flight is not None and course is not None and flight.consumer in course.job.tasks:
            course.job.history.note_fetched(course.job.tasks[flight.consumer], node, flight.began_at, now)
            if course.plan is not None and flight.needed_at == math.inf:  # see `Fetcher.try_link`
                course.plan.has_new_link = True

    def forget_job(self, job: JobId, now: float) -> None:
        """Forget a job that has ended or is gone."""
        course = self.courses.pop(job, None)
        if course is not None and course.effort:
            self._drop(course)
            self.transfers.forget_job(job, now)
        self._planned.pop(job, None)

    # A pass

    def begin(self, jobs: list[Job], workers: dict[NodeId, Worker], listed: list[Worker], now: float) -> None:
        """Begin a pass; `listed` has the values of `workers`."""
        self._workers, self._listed, self._usable, self._waiting_jobs = workers, listed, -1, 0
        self.wake_at = math.inf
        for job in jobs:
            if job.counters.ready and not job.pause.is_suspended and not job.end.verdict:
                self._waiting_jobs += 1
        if self.transfers.due_at <= now:
            self.transfers.expire(now)
        self._heed_transfers()
        for course in list(self._planned.values()):
            self._revise(course, now)

    def prepare(self, job: Job, now: float) -> Course:
        """Return the course of a job whose turn it is."""
        course = self.courses.get(job.job)
        if course is None or course.job is not job:
            course = self.courses[job.job] = Course(job, self._estimates, now)
        return course

    def plans(self) -> list[Plan]:
        """Return the plans of the jobs that may run."""
        plans = [course.plan for course in self._planned.values()]
        return [plan for plan in plans if plan is not None and not plan.job.pause.is_suspended]

    def holds(self, course: Course, task: Task, now: float) -> bool:
        """Return whether the plan takes a READY task that has come out of its heap."""
        plan = course.plan
        if plan is None or task.index not in plan.steps:
            return False
        step = plan.steps[task.index]
        if step.task is not task:  # it was packed meanwhile
            plan.close(step)
            return False
        if not is_within_reach(course.job, task, step.lane.worker, now):
            task.is_unplanned = True
            plan.close(step)
            return step.is_held  # then it is back in its heap
        plan.hold(step)
        return True

    def wants(self, course: Course, task: Task, now: float) -> bool:
        """Return whether a READY task that is in no plan should wait for one."""
        forecast = course.forecast
        if not (task.spec.inputs or task.dependents) and course.job.counters.ready > WHOLE_MAX:
            return False
        if self._count_usable() < 2:
            return False
        if not self._has_data(forecast, task):
            if self._estimates.is_measured(task):
                is_long = self._is_long(course.job, task)
            else:
                is_long = forecast.mean_s() >= LONG_S or (
                    len(task.dependents) > 0 and 0 <= course.measuring_until <= now
                )
            if not is_long or self._is_contended(course.job):
                return False
        return can_be_planned(course.job, task, now) and self._has_choice(task, now)

    def measuring(self, course: Course, task: Task, workers: list[Worker], now: float) -> list[Worker]:
        """Return those of some nodes that an unplanned task may go to at present.

        A task that takes no time and leaves gigabytes on a slow node does harm that no later choice undoes.
        """
        if not task.dependents or 0 <= course.measuring_until <= now or self._estimates.is_measured(task):
            return workers
        if self._is_contended(course.job) or self._is_one_host or not can_be_planned(course.job, task, now):
            return workers
        best = max(workers, key=power_of)
        weakest = min([worker.slots * worker.speed for worker in workers])
        if weakest >= EQUAL * power_of(best) or not is_within_reach(course.job, task, best, now):
            return workers
        is_starting = best.is_cold(environment_number(task.spec.options.environment))
        if course.measuring_until < 0 or (course.was_starting and not is_starting):
            course.measuring_until = now + (START_MAX_S if is_starting else MEASURING_S)
        course.was_starting = is_starting
        self.wake_at = min(self.wake_at, course.measuring_until)
        task.why = WHY_AWAITS_MEASUREMENT
        return [best] if best.cpus + task.spec.options.cpus <= best.slots else []

    def plan(self, course: Course, task: Task, now: float) -> bool:
        """Plan a job for a task that `wants` it and is in its heap; return False if the task has to wait."""
        plan = course.plan
        if plan is not None and 4 * len(plan.steps) > plan.size:
            is_idle = plan.has_idle_lane()
            is_worth_it = (is_idle or plan.is_whole) and self._can_afford(course, 1, now)
            if not is_worth_it and not (is_idle and 2 * len(plan.steps) <= plan.size):
                task.is_unplanned = is_idle and not self._has_data(course.forecast, task)
                return task.is_unplanned
        self._replan(course, now)
        plan = course.plan
        task.is_unplanned = plan is None or (plan.is_whole and task.index not in plan.steps)
        return True

    def lets_follow(self, job: Job, task: Task, follower: Task, worker: Worker) -> bool:
        """Return whether the plan, if any, lets a task be given to a node ahead of time, behind another."""
        course = self._planned.get(job.job)
        step = None if course is None or course.plan is None else course.plan.steps.get(follower.index)
        if step is None:
            return True
        is_short = max(step.run_s, self._estimates.task_s(task) / worker.speed) <= self._config.window_s
        return is_short and step.lane.worker is worker

    def next_task(self, course: Course, now: float) -> tuple[Task, Worker] | None:
        """Return a planned task that can start now and its node, None when there is none."""
        plan = course.plan
        if plan is None:
            return None
        for lane in plan.lanes:
            has_news = lane.has_news or lane.seen_cpus != lane.worker.cpus
            step = self.follower.next_step(plan, lane, now) if has_news else None
            if step is not None:
                task = step.task
                task.why_bytes = _made_there_bytes(course.job, task, lane.worker.node)
                task.why = WHY_INPUTS_THERE if task.why_bytes >= LARGE_BYTES else WHY_PLANNED
                task.why_node, task.why_s = lane.worker.node, step.run_s
                return (task, lane.worker)
        return None

    def release(self, course: Course, refused: Task | None) -> bool:
        """Put a task back into its heap for good that its node may never take; return whether there was one.

        That is one which `next_task` has just returned in vain, or one for which other jobs leave too few
        cores.
        """
        step, self.follower.blocked = self.follower.blocked, None
        plan = course.plan
        if plan is not None and refused is not None:
            step = plan.steps[refused.index]
        if step is None or plan is None or plan.steps.get(step.task.index) is not step:
            return False
        if refused is None and self._waiting_jobs < 2 and step.lane.worker.reserved is None:
            return False
        step.task.is_unplanned = True
        plan.close(step)
        return True

    def finish(self, now: float) -> None:
        """End a pass: order transfers, and set `wake_at`."""
        wake_at = self.wake_at
        for course in self._planned.values():
            plan = course.plan
            if plan is not None and not course.job.pause.is_suspended:
                self.fetcher.fetch(plan, now)
                if plan.has_data:
                    self.fetcher.try_link(plan, now)
                wake_at = min(wake_at, course.look_at)
        self.wake_at = now + STIR_S if self.transfers.stirred else min(wake_at, self.transfers.due_at)

    def _heed_transfers(self) -> None:
        stirred = self.transfers.stirred
        if not stirred:
            return
        self.transfers.stirred = {}
        for course in self._planned.values():
            plan = course.plan
            for node in stirred:
                if plan is not None and node in plan.lane_of:
                    plan.lane_of[node].has_news = True
                    plan.fetching[node] = plan.lane_of[node]

    # Planning

    def _revise(self, course: Course, now: float) -> None:
        """Drop a plan that is of no use any more, or replace one that is out of date."""
        plan, job = course.plan, course.job
        if job.end.verdict:
            self.forget_job(job.job, now)
        elif (
            plan is None
            or not plan.steps
            or job.pause.is_suspended
            or (not plan.has_data and self._is_contended(job))
        ):
            self._drop(course)
        elif not plan.fits(self._workers):
            self._replan(course, now)
        else:
            is_due = course.look_at <= now
            if is_due:
                plan.note_lateness(now)
                self._look_later(course, plan, now)
            is_stale = plan.is_out_of_date(now) or (is_due and plan.is_uncertain)
            is_informed = course.forecast.count > 0 or now - course.began_at >= UNINFORMED_S
            if is_stale and is_informed and self._can_afford(course, REVISION_SCHEDULES, now):
                self._replan(course, now)

    def _can_afford(self, course: Course, schedules: int, now: float) -> bool:
        course.credit = min(course.credit + CREDIT_PER_S * (now - course.credited_at), CREDIT_MAX)
        course.credited_at = now
        return course.credit >= schedules * course.effort

    def _replan(self, course: Course, now: float) -> None:
        is_first = course.plan is None
        self._drop(course)
        if self._count_usable() < 2:
            return
        survey = Survey(course.forecast, self._workers, self.transfers, now)
        model = survey.model
        if not model.works:
            return
        model.copy_byte_s = self._config.copy_byte_s
        self._add_other_plans(survey)
        self._can_afford(course, 0, now)
        course.effort = effort_of(model)
        allowed = course.credit if is_first else min(course.credit, REVISION_SCHEDULES * course.effort)
        if course.job.counters.work > WHOLE_MAX:
            allowed = min(allowed, LARGE_JOB_SCHEDULES * course.effort)
        course.plan = Plan(course.job, survey, course.search.run(model, allowed), self._forwarding, now)
        model.discard()
        course.credit = max(0.0, course.credit - course.search.effort)
        self._planned[course.job.job] = course
        self._look_later(course, course.plan, now)

    def _add_other_plans(self, survey: Survey) -> None:
        """Count each node as taken by other jobs' plans for as long as it would be shared with them."""
        own_s = math.fsum([work.duration_s for work in survey.model.works])
        for course in self._planned.values():
            for lane in [] if course.plan is None else course.plan.lanes:
                host = survey.hosts.get(lane.worker.node)
                if host is not None and host.slots and lane.steps:
                    host.busy.append((min(lane.work_s, own_s / host.speed) / host.slots, host.slots))
                    survey.is_uncertain = True

    def _drop(self, course: Course) -> None:
        if course.plan is not None:
            course.plan.drop()
        course.plan = None
        self._planned.pop(course.job.job, None)

    def _look_later(self, course: Course, plan: Plan, now: float) -> None:
        pause_s = max((plan.end_at - now) / LOOKS, (now - plan.end_at) / 2)
        if plan.is_uncertain:
            pause_s = min(pause_s, max(now - course.began_at, 1.0))
        course.look_at = now + max(pause_s, LOOK_MIN_S)

    # What is worth a plan

    def _count_usable(self) -> int:
        """Return how many nodes plans may use; the first call of a pass looks at all."""
        if self._usable < 0:
            self._usable, self._is_one_host, self._has_probe = 0, True, False
            host, slowest, fastest = b"", math.inf, 0.0
            for worker in self._listed:
                self._usable += 1 if is_usable(worker) else 0
                self._has_probe = self._has_probe or (worker.is_probed and worker.quarantine != "")
                self._is_one_host = self._is_one_host and host in (b"", worker.host)
                host = worker.host
                if worker.slots > 0:
                    slowest, fastest = min(slowest, worker.speed), max(fastest, worker.speed)
            self._are_alike = slowest >= EQUAL * fastest
            self._lag = 0.0 if self._are_alike else 1.0 / slowest - 1.0 / fastest
            assumed_bytes_s = self._config.bandwidth_bytes_s
            self.transfers.links.assumed_bytes_s = ONE_HOST_BYTES_S if self._is_one_host else assumed_bytes_s
        return self._usable

    def _is_contended(self, job: Job) -> bool:
        """Return whether every core should be busy, or tasks should start in the order of their heaps."""
        self._count_usable()
        if job.expansion.due_roots and job.parts.has_all():
            return True  # a wide fan-out has only its first items yet
        if self._are_alike and len(job.tasks) - job.counters.done > WHOLE_MAX:
            return True  # any core is as good as another, and the end is far
        return (
            self._waiting_jobs > 1
            or job.counters.ready > WHOLE_MAX
            or job.meta.is_in_order
            or self._has_probe
        )

    def _is_long(self, job: Job, task: Task) -> bool:
        """Return whether a measured task is long, or would keep a slow node much longer than a fast one."""
        task_s = self._estimates.task_s(task)
        if task_s >= LONG_S:
            return True
        return task_s * self._lag >= LAG_S and not job.meta.has_commands and job.payload_of(task)[:1] != MARK

    def _has_data(self, forecast: Forecast, task: Task) -> bool:
        """Return whether a task has a large input that some node lacks, or a large output that is needed."""
        inputs = task.spec.inputs
        for position in range(0, len(inputs), 2):
            source, output = forecast.job.tasks[inputs[position]], inputs[position + 1]
            least_bytes = LARGE_BYTES if source.spec.kind == KIND_DATA else COUNTED_BYTES
            if (
                self._estimates.output_bytes(source, output) >= least_bytes
                and len(source.holders) < self._usable
            ):
                return True
        if task.dependents:
            for output in range(task.spec.output_count):
                if self._estimates.output_bytes(task, output) >= COUNTED_BYTES:
                    return True
        return False

    def _has_choice(self, task: Task, now: float) -> bool:
        """Return whether a plan could put a task on more than one node."""
        count = 0
        for worker in self._workers.values():
            count += 1 if width_on(task.spec.options, worker, now) > 0 else 0
            if count > 1:
                return True
        return False


def _made_there_bytes(job: Job, task: Task, node: NodeId) -> int:
    total = 0
    inputs = task.spec.inputs
    for position in range(0, len(inputs), 2):
        source = job.tasks[inputs[position]]
        if (
            source.ran_on == node
            and source.outputs is not None
            and inputs[position + 1] < len(source.outputs)
        ):
            total += source.outputs[inputs[position + 1]].size
    return total
