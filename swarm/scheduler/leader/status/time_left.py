"""Counts the tasks of a job by stage, and estimates when it will end. No decision rests on this.

An open task is expected to take the mean of its stage's finished tasks. The job then needs at least its
critical path. Also, the tasks that are followed by a path of t seconds or more must all end t seconds before
the job does, so it needs t plus their work spread over the slots (Fernández and Bussell, "Bounds on the
number of processors and time for multiprocessor optimal schedules", 1973). The estimate is the largest bound.

A job that is too large to walk, or whose tasks are shorter than their overhead, goes by its pace so far.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.ids import AttemptKey, JobId, NodeId
from swarm.core.resources import whole_cores
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.stages import OTHERS, STAGES_MAX, Outlook, stage_name
from swarm.scheduler.jobs.task_states import DONE, FAILED, Task
from swarm.scheduler.leader.status.job_rows import is_script
from swarm.scheduler.placement.node_deaths import begun_on
from swarm.scheduler.workers import Worker
from swarm.wire.facts import REUSED
from swarm.wire.progress import UNKNOWN_S, Stage

FRESH_S: Final = 0.4
FRESH_TASK_S: Final = 0.0003
"""An outlook is kept so much longer for each task, which bounds its cost to about a hundredth of a core."""
SHORT_S: Final = 0.02
"""Tasks with a lower mean go by the pace."""
PACE_SHARE_MIN: Final = 0.02
PACE_MIN_S: Final = 1.0
"""The share of the tasks that must have ended, and for how long they must have been ending, for a pace."""
GROWTH_MAX: Final = 2.0
"""Overdue tasks raise the mean of their stage so many times at most: they may only wait for a process."""


@final
class _Slots:
    """The cores that a job can expect, and how long its running tasks have had theirs.

    Attributes:
        cores, speed: how many, and their mean speed.
        ran_s: by task, in seconds on a node of speed 1.
    """

    def __init__(self, job: Job, workers: dict[NodeId, Worker], now: float) -> None:
        self.ran_s: Final[dict[int, float]] = {}
        used: list[tuple[float, float]] = []
        offered: list[tuple[float, float]] = []
        for worker in workers.values():
            if not is_working(worker):
                continue
            offered.append((worker.slots, worker.speed))
            for key, began_at in starts_on(worker).items():
                task = job.tasks.get(key[1]) if key[0] == job.job else None
                if task is not None and not task.waiting_count:
                    self.ran_s[task.index] = max(0.0, now - began_at) * worker.speed
                    used.append((_cores_of(task), worker.speed))
        # While ready tasks wait, the job has all that tags, memory and other jobs leave to it.
        shares = used if job.counters.ready else offered
        self.cores: Final[float] = sum([cores for cores, _ in shares], 0.0)
        power = sum([cores * speed for cores, speed in shares], 0.0)
        self.speed: Final[float] = power / self.cores if self.cores else 0.0


def starts_on(worker: Worker) -> dict[AttemptKey, float]:
    """Return when the attempts that a node has begun did so. A queued one began when another had ended."""
    starts: dict[AttemptKey, float] = {}
    ends = list(worker.end_times)
    for key in reversed(begun_on(worker)):
        given = worker.given[key]
        starts[key] = max(given.since, given.began_at)
        if given.began_at < 0 and ends:
            starts[key] = max(given.since, ends.pop())
    return starts


def is_working(worker: Worker) -> bool:
    """Return whether a node takes tasks at present."""
    return worker.slots > 0 and not worker.held and not worker.is_draining


def outlook_of(job: Job, workers: dict[NodeId, Worker], now: float) -> Outlook:
    """Return the stages and the time left of a job, which are worked out again when they are too old."""
    outlook = job.outlook
    has_just_ended = job.end.verdict != "" and outlook.fresh_until < math.inf
    if now < outlook.fresh_until and not has_just_ended and job.client.items[0] < 0:
        return outlook
    outlook.left_s = UNKNOWN_S
    outlook.is_lower_bound = False
    if job.tasks.packed_count or len(job.tasks) < job.counters.tasks or job.client.items[0] >= 0:
        outlook.stages = [_whole_job(job)]
        outlook.left_s = _left_by_pace_s(outlook.stages[0], job, now)
    else:
        tasks = job.tasks.unpacked()
        outlook.fresh_until = now + FRESH_S + FRESH_TASK_S * len(tasks)
        _count_stages(outlook, tasks)
        if job.counters.running and not job.end.verdict:
            _estimate(job, tasks, workers, now)
    if job.end.verdict and not job.pause.is_loading:
        outlook.fresh_until = math.inf
        outlook.stage_names = {}
    return outlook


def children_of(jobs: dict[JobId, Job]) -> dict[JobId, list[Job]]:
    """Return the work that the tasks of each job have submitted, without that of replaced attempts."""
    children: dict[JobId, list[Job]] = {}
    for job in jobs.values():
        is_work = not job.meta.is_auxiliary and not job.meta.is_process
        if job.meta.script and is_work and not job.client.is_abandoned and not job.pause.is_loading:
            children.setdefault(job.meta.script, []).append(job)
    return children


def whole_outlook(
    job: Job, children: dict[JobId, list[Job]], workers: dict[NodeId, Worker], now: float
) -> Outlook:
    """Return the stages and the time left of a job with all that its tasks have submitted."""
    family = [job]
    for member in family:  # which grows meanwhile
        family.extend([child for child in children.get(member.job, []) if child is not job])
    whole = Outlook()
    stages: dict[str, Stage] = {}
    for member in family[1:] if is_script(job) else family:
        outlook = outlook_of(member, workers, now)
        for stage in outlook.stages:
            name = stage.name if stage.name in stages or len(stages) < STAGES_MAX else OTHERS
            stages.setdefault(name, Stage(name)).add(stage)
        whole.left_s = max(whole.left_s, outlook.left_s)
        is_open = not member.end.verdict and not all([stage.is_finished() for stage in outlook.stages])
        whole.is_lower_bound |= outlook.is_lower_bound or (is_open and outlook.left_s < 0)
    if job.client.pool_calls[1] >= 0:
        calls = stages["calls"] = Stage("calls")
        calls.done, calls.total = job.client.pool_calls
        whole.left_s = max(whole.left_s, _left_by_pace_s(calls, job, now))
    whole.stages = list(stages.values())
    whole.left_s = float(math.ceil(whole.left_s))
    return whole


def _left_by_pace_s(counts: Stage, job: Job, now: float) -> float:
    """Return the time left if the open tasks among `counts` end at the pace so far, or `UNKNOWN_S`.

    The pace counts from the first result, since processes and packages have to be started only once.
    """
    left = counts.total - counts.done - counts.failed
    ended = counts.done + counts.failed - len(job.history.reused)
    since = max(job.started_at, job.history.first_end_at)
    is_started = ended >= max(1.0, PACE_SHARE_MIN * (ended + left)) and now - since >= PACE_MIN_S
    is_timed = (
        job.started_at >= 0 and not job.end.verdict and not job.pause.is_suspended and not job.pause.reason
    )
    if not is_started or not is_timed or left <= 0:
        return UNKNOWN_S
    return (now - since) * left / ended


def _whole_job(job: Job) -> Stage:
    stage = Stage(job.meta.name)
    stage.total, stage.done, stage.failed, stage.running = job.counts()
    if job.client.items[0] >= 0:  # its tasks stand for several items each
        stage.done, stage.total = job.client.items
        stage.failed = 0
        stage.total = max(stage.total, stage.done)
    return stage


def _count_stages(outlook: Outlook, tasks: list[Task]) -> None:
    stages: dict[str, Stage] = {}
    for task in tasks:
        if task.is_data:
            continue
        name = outlook.stage_names.get(task.spec.name)
        if name is None:
            name = outlook.stage_names[task.spec.name] = stage_name(task.spec.name)
        if name not in stages and len(stages) >= STAGES_MAX:
            name = OTHERS
        stage = stages.get(name)
        if stage is None:
            stage = stages[name] = Stage(name)
        stage.total += 1
        if task.state == DONE:
            stage.done += 1
        elif task.state == FAILED:
            stage.failed += 1
        elif task.running:
            stage.running += 1
    outlook.stages = list(stages.values())


def _estimate(job: Job, tasks: list[Task], workers: dict[NodeId, Worker], now: float) -> None:
    outlook = job.outlook
    slots = _Slots(job, workers, now)
    means = _stage_means(job, tasks, workers, slots)
    if not means or not slots.speed:
        return
    if max(means.values()) < SHORT_S and max([0.0, *slots.ran_s.values()]) < 1:
        outlook.left_s = _left_by_pace_s(_whole_job(job), job, now)
        return
    durations_s: dict[int, float] = {}
    unmeasured_count = 0
    for task in tasks:
        if task.is_data or task.is_final():
            continue
        mean = means.get(outlook.stage_names[task.spec.name])
        if mean is None:
            unmeasured_count += 1
        else:  # one that is overdue needs as long again as it is overdue
            durations_s[task.index] = abs(mean - slots.ran_s.get(task.index, 0.0)) / slots.speed
    if unmeasured_count < len(durations_s):
        outlook.left_s = _makespan_s(tasks, durations_s, slots.cores)
        outlook.is_lower_bound = unmeasured_count > 0


def _stage_means(
    job: Job, tasks: list[Task], workers: dict[NodeId, Worker], slots: _Slots
) -> dict[str, float]:
    """Return the mean duration of each stage that has run a task, in seconds on a node of speed 1."""
    names = job.outlook.stage_names
    samples: dict[str, list[float]] = {}
    for task in tasks:
        if task.state == DONE and not task.is_data and task.ran_on != REUSED:
            worker = workers.get(task.ran_on)
            speed = slots.speed if worker is None else worker.speed
            samples.setdefault(names[task.spec.name], []).append(task.duration_s * speed)
    running: dict[str, list[float]] = {}
    for index, ran_s in slots.ran_s.items():
        running.setdefault(names.get(job.tasks[index].spec.name, ""), []).append(ran_s)
    means: dict[str, float] = {}
    first_count = math.ceil(slots.cores)
    for name, durations_s in samples.items():
        # The first task in each process also loads the modules.
        later_s = durations_s[first_count:] if len(durations_s) >= 2 * first_count else durations_s
        mean_s = sum(later_s, 0.0) / len(later_s)
        # The short tasks of a stage finish first, so overdue ones count as well.
        later_s = later_s + [2 * ran_s - mean_s for ran_s in running.get(name, []) if ran_s > mean_s]
        means[name] = min(sum(later_s, 0.0) / len(later_s), GROWTH_MAX * mean_s)
    return means


def _makespan_s(tasks: list[Task], durations_s: dict[int, float], cores: float) -> float:
    """Return the largest of the bounds in the module's text, given the durations of the open tasks."""
    paths_s: dict[int, float] = {}
    tails: list[tuple[float, float]] = []
    longest_s = 0.0
    for task in reversed(tasks):  # a task comes after its inputs
        if task.is_final():
            continue
        tail_s = 0.0
        for dependent in task.dependents:
            tail_s = max(tail_s, paths_s.get(dependent, 0.0))
        duration_s = durations_s.get(task.index, 0.0)
        paths_s[task.index] = tail_s + duration_s
        longest_s = max(longest_s, tail_s + duration_s)
        tails.append((tail_s, duration_s * _cores_of(task)))
    work_s = 0.0
    for tail_s, core_s in sorted(tails, reverse=True):
        work_s += core_s
        longest_s = max(longest_s, tail_s + work_s / cores)
    return longest_s


def _cores_of(task: Task) -> float:
    return max(1.0, whole_cores(task.spec.options.cpus))
