"""What is expected of the tasks of one job, guesses included, and which of them can be planned."""

from __future__ import annotations

from typing import Final, final

from swarm.core.resources import whole_cores
from swarm.scheduler.jobs.estimates import Estimates, Mean
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.workers import Worker
from swarm.wire.job_part import TaskOptions

LARGE_BYTES: Final = 256 * 1024
"""A smaller object is not worth an order to fetch it ahead."""
COUNTED_BYTES: Final = 64 * 1024
"""A smaller object travels in about the time of an order, so it does not count."""
GUESS_BYTES: Final = 4e6
"""The size of an output while no task of the job has ended."""
GUESS_MAX_S: Final = 30.0
"""Tasks that have not ended raise the guess for those that wait to this at most. What is expected of the
former goes on growing, so in the end nothing waits for them."""
DOUBT_WEIGHT: Final = 0.05
"""Of the latest run in the mean error of the estimates."""
RETRACTIONS_MAX: Final = 2


@final
class Forecast:
    """Estimates, and for tasks without any the means of what the job has done so far.

    Attributes:
        count: tasks that have ended.
    """

    def __init__(self, job: Job, estimates: Estimates) -> None:
        self.job: Final = job
        self.estimates: Final = estimates
        self.count = 0
        self._total_s = 0.0
        self._outputs, self._total_bytes = 0, 0.0
        self._running_s = 0.0
        self._error_s: Final = Mean(DOUBT_WEIGHT)
        self._larger_s: Final = Mean(DOUBT_WEIGHT)

    def note_done(self, task: Task, speed: float) -> None:
        """Take a task that has ended on a node of some speed."""
        self.count += 1
        self._total_s += task.duration_s * speed
        if task.dependents and task.outputs is not None:
            for output in task.outputs:
                self._outputs += 1
                self._total_bytes += output.size

    def note_run(self, task: Task, duration_s: float) -> None:
        """Take how long a task took, at speed 1, before the estimates learn from it."""
        expected_s = self.duration_s(task)
        self._error_s.add(abs(duration_s - expected_s))
        self._larger_s.add(max(duration_s, expected_s))

    def doubt(self) -> float:
        """Return by what share the job's run times have been off, from 0 to 1."""
        return self._error_s.value / self._larger_s.value if self._larger_s.value > 0 else 0.0

    def revise(self, workers: list[Worker], now: float) -> None:
        """Take how long the tasks have run of which nothing was known: they take at least that."""
        longest_s = 0.0
        for worker in workers:
            for key, given in worker.given.items():
                if given.is_guessed and key[0] == self.job.job:
                    longest_s = max(longest_s, (now - given.since) * worker.speed)
        self._running_s = min(2 * longest_s, GUESS_MAX_S)

    def mean_s(self) -> float:
        """Return the mean duration of the tasks that have ended, 0 if none has."""
        return self._total_s / max(self.count, 1)

    def duration_s(self, task: Task) -> float:
        """Return how long a task is expected to run on a node of speed 1."""
        duration_s = self.estimates.task_s(task)
        return (
            duration_s
            if self.estimates.is_measured(task)
            else max(duration_s, self.mean_s(), self._running_s)
        )

    def output_bytes(self, task: Task, output: int) -> float:
        """Return the true or expected size of an output."""
        size_bytes = self.estimates.output_bytes(task, output)
        if size_bytes >= 0:
            return size_bytes
        return self._total_bytes / self._outputs if self._outputs else GUESS_BYTES

    def total_bytes(self, task: Task) -> float:
        """Return the same for all outputs of a task."""
        total_bytes = 0.0
        for output in range(task.spec.output_count):
            total_bytes += self.output_bytes(task, output)
        return total_bytes


def is_usable(worker: Worker) -> bool:
    """Return whether tasks may be planned for a node."""
    is_there = worker.has_reported and not worker.is_draining
    return is_there and worker.slots > 0 and not worker.held and not worker.quarantine


def can_be_planned(job: Job, task: Task, now: float, knows_programs: bool = False) -> bool:
    """Return whether a task needs cores for a while and nothing else, and has had no trouble.

    All others are left to `swarm.scheduler.placement.node_choice`, which knows what to do about trouble.
    """
    options = task.spec.options
    if not options.cpus or options.resources or options.is_process or task.is_unplanned:
        return False
    hints = task.spec.hints
    misses_program = job.left_out.misses_program and not knows_programs
    if job.classes.has_validation or misses_program or (hints is not None and (hints.reads or hints.prefer)):
        return False  # a plan knows one run of each, and no programs, files or preferences
    if task.failed_on is not None or task.avoided is not None or task.failed_builds is not None:
        return False
    if task.not_before > now or task.node_deaths or task.retractions > RETRACTIONS_MAX:
        return False
    return job.meta.caller is None and job.meta.avoided is None and not job.is_held_back(task.index)


def width_of(options: TaskOptions, worker: Worker) -> float:
    """Return the cores that a task takes of a node, or as many as its share of the memory comes to."""
    width = whole_cores(options.cpus)
    if 0 < options.memory_bytes <= worker.memory_bytes:
        return max(width, worker.slots * options.memory_bytes / worker.memory_bytes)
    return width


def width_on(options: TaskOptions, worker: Worker, now: float) -> float:
    """Return :func:`width_of`, or 0 if such a task is not to be planned for the node."""
    if not is_usable(worker) or worker.why_unfit(options):
        return 0.0
    width = width_of(options, worker)
    return width if width <= worker.slots and worker.may_build(options.environment, now) else 0.0
