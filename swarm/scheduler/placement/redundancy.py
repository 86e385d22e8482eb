"""Which nodes may run a task with a quorum, and the order to compare two of its results.

The first run of such a task is given out like any other task. From then on the task is *open*, and
`swarm.scheduler.validation.validator` gives out its other runs, in the turns of its job.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final, final

from swarm.core.ids import JobId, NodeId, borrowed_output
from swarm.core.machines import CPU_TAG
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.tally import Tally, Vote
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.node_choice import is_within_reach, make_assignment
from swarm.scheduler.workers import Worker
from swarm.wire.codec import pack
from swarm.wire.job_part import TaskOptions
from swarm.wire.messages import KIND_COMPARISON
from swarm.wire.orders import Assignment, InputRef
from swarm.wire.validation import Validation

UNSERVED_MAX: Final = 256
"""No task of a job is begun while so many of its open tasks wait for a node: each pass looks at them all."""


@final
class Redundancy:
    """The open tasks, and the nodes that they may go to.

    Attributes:
        open: by job, the tasks that are begun and have no accepted result.
        unserved: by job, how many of them got no node for a run in this pass.
        due: by job, those that may still get a run in this pass.
        giver: `Validator.give_next`.
    """

    def __init__(self, config: SchedulerConfig) -> None:
        self._config: Final = config
        self.open: Final[dict[JobId, dict[int, Task]]] = {}
        self.unserved: Final[dict[JobId, int]] = {}
        self.due: Final[dict[JobId, dict[int, Task]]] = {}
        self.giver: Callable[[Job, Task, float], bool] | None = None
        self._platforms: Final[dict[NodeId, str]] = {}

    def begin(self, job: Job, task: Task) -> Tally:
        """Open a task, unless it is final, and return its tally."""
        tally, rules = task.tally, task.spec.options.validation
        if tally is None:
            assert rules is not None, "only tasks with a quorum have a tally"
            tally = task.tally = Tally(rules)
        if task.is_final():
            return tally
        if tally.winner is not None:  # it was done, and its result is lost
            tally.winner = None
            tally.lose(None)
        self.open.setdefault(job.job, {})[task.index] = task
        self.due.setdefault(job.job, {})[task.index] = task
        return tally

    def give_runs(self, job: Job, most: int, now: float) -> int:
        """Give out up to `most` runs and comparisons that the open tasks of a job lack; return how many."""
        due, giver = self.due.get(job.job), self.giver
        placed = 0
        while due and giver is not None and placed < most:
            index = next(iter(due))
            if giver(job, due[index], now):
                placed += 1
            else:
                del due[index]
        return placed

    def note_given(self, job: Job, task: Task, worker: Worker, now: float) -> None:
        """Take that a node has a run of a task."""
        self.begin(job, task)
        worker.probe_at = now + worker.suspect_pause_s
        self._platforms[worker.node] = _platform_of(worker)

    def for_first_run(self, job: Job, task: Task, workers: list[Worker], now: float) -> list[Worker]:
        """Return those of the fitting nodes that may begin a task now."""
        rules = task.spec.options.validation
        if rules is None:
            return workers
        if self.unserved.get(job.job, 0) >= UNSERVED_MAX:
            return []
        return self.preferred(task, _among_enough(rules, workers), now)

    def unused(self, task: Task, tally: Tally, workers: dict[NodeId, Worker]) -> list[Worker]:
        """Return the nodes that fit an open task, and neither run it nor have a result that counts."""
        used = _used(task, tally)
        fitting = [worker for worker in workers.values() if worker.is_open_to(task.spec.options)]
        if tally.rules.is_same_platform:
            known = [self._platform(node, workers) for node in used]
            platform = next(iter([one for one in known if one]), "")
            same = [worker for worker in fitting if _platform_of(worker) == platform]
            fitting = same if platform else _among_enough(tally.rules, fitting)
        return [worker for worker in fitting if worker.node not in used]

    def _platform(self, node: NodeId, workers: dict[NodeId, Worker]) -> str:
        return _platform_of(workers[node]) if node in workers else self._platforms.get(node, "")

    def preferred(self, task: Task, workers: list[Worker], now: float) -> list[Worker]:
        """Return those of the possible nodes among which a run is placed now.

        A suspected node gets it when its pause is over, or no other is possible. One on which the task has
        failed gets it when no other is. Where the quorum is adaptive, little is queued on a node that is not
        trusted yet: every result from there costs a second run.
        """
        options = task.spec.options
        able = [worker for worker in workers if worker.could_run(options)]
        able = [worker for worker in able if worker.node not in (task.failed_on or {})] or able
        sound = [worker for worker in able if not worker.suspect_pause_s]
        for worker in able if len(sound) < len(able) else []:
            is_due = worker.suspect_pause_s > 0 and worker.probe_at <= now and not worker.given
            if is_due and worker.has_room(options, 0.0, False, self._config):
                return [worker]
        able = sound or able
        if options.validation is None or not options.validation.is_adaptive:
            return able
        return [one for one in able if one.is_trusted or one.has_room(options, 0.0, False, self._config)]


def on_other_machines(
    job: Job, task: Task, tally: Tally, able: list[Worker], workers: dict[NodeId, Worker], now: float
) -> list[Worker]:
    """Return the able nodes whose machines have no run of a task yet; all if none of these can run it.

    Nodes of one machine share its faults, so a run rather waits for a busy or suspected node elsewhere.
    """
    hosts = [workers[node].host for node in _used(task, tally) if node in workers]
    others = [worker for worker in able if worker.host not in hosts]
    if len(others) == len(able):
        return able
    found: list[Worker] = []
    for worker in others:
        is_sound = worker.suspect_pause_s > 0 or not worker.quarantine
        has_failed = worker.node in (task.failed_on or {}) or worker.node in (task.refusals or {})
        if is_sound and not has_failed and worker.could_run(task.spec.options):
            if is_within_reach(job, task, worker, now):
                found.append(worker)
    return found or able


def _used(task: Task, tally: Tally) -> list[NodeId]:
    """Return the nodes that run a task, or have a result that counts."""
    voters = [vote.node for vote in tally.votes_on(tally.inputs) if not vote.is_lost]
    return voters + list(task.running.values())


def why_too_few(options: TaskOptions, workers: list[Worker]) -> str:
    """Return that the nodes which fit cannot make the quorum of such tasks, "" when they can."""
    rules = options.validation
    if rules is None or _among_enough(rules, workers):
        return ""
    count = max(_count_platforms(workers).values()) if rules.is_same_platform else len(workers)
    which = " of one platform" if rules.is_same_platform else ""
    need = f"a quorum of {rules.quorum} needs {rules.quorum} nodes{which}"
    return f"waiting: {need}, and only {count} can run the task; add nodes or lower the quorum"


def _among_enough(rules: Validation, workers: list[Worker]) -> list[Worker]:
    """Return the nodes that can make a quorum with others of these."""
    if not rules.is_same_platform:
        return workers if len(workers) >= rules.quorum else []
    counts = _count_platforms(workers)
    return [worker for worker in workers if counts[_platform_of(worker)] >= rules.quorum]


def _count_platforms(workers: list[Worker]) -> dict[str, int]:
    counts: dict[str, int] = {}
    for worker in workers:
        platform = _platform_of(worker)
        counts[platform] = counts.get(platform, 0) + 1
    return counts


def _platform_of(worker: Worker) -> str:
    return " ".join([tag for tag in worker.machine_tags if not tag.startswith(CPU_TAG)]) or "unknown"


def make_comparison(job: Job, task: Task, attempt: int, node: NodeId, votes: list[Vote]) -> Assignment:
    """Return the order to compare two results of a task on a node; see `swarm.wire.validation`.

    Both have the same names, so the node borrows them under others, unless one is in its own store. The
    task's inputs follow if it has an environment, which is among them.
    """
    spec, options = task.spec, task.spec.options
    inputs: list[InputRef] = []
    for place, vote in enumerate(votes):
        for number, made in enumerate(vote.outputs):
            is_own = vote.node == node and made.data is None
            name = number if is_own else borrowed_output(number, 0 if vote is votes[0] else place)
            holders = [vote.node] if made.data is None else []
            inputs.append(
                InputRef(task.index, name, made.digest, made.size, made.encoding, made.data, holders)
            )
    if options.environment:
        inputs.extend(make_assignment(job, task, attempt, node).inputs)
    comparer = b"" if options.validation is None else options.validation.comparer
    keys = [vote.key for vote in votes]
    attempts = [vote.completion.attempt for vote in votes]
    durations_s = [vote.completion.duration_s for vote in votes]
    return Assignment(
        job.job,
        task.index,
        attempt,
        KIND_COMPARISON,
        f"compare {spec.name}",
        None,
        pack([comparer, spec.output_count, keys, attempts, durations_s]),
        inputs,
        1,
        options.cpus,
        0,  # two results need more than the task's own limit
        options.timeout_s,
        0,
        options.environment,
        signature=spec.signature,
    )
