"""Why a task waits, or runs where it does, in words: the `why` of `swarm job`.

Placement only notes a number (`swarm.scheduler.placement.decisions`). The rest is read from the leader
when somebody asks, once for each kind of task, so explanations cost nothing while nobody looks.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.ids import AttemptKey, NodeId, name_of, short
from swarm.core.resources import resource_words, whole_cores
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_graph import producers_of
from swarm.scheduler.jobs.task_states import ASSIGNED, DONE, READY, STATE_NAMES, WAITING, Task
from swarm.scheduler.placement import decisions
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.placement.node_choice import is_refused_by_all
from swarm.scheduler.validation.verdicts import why_of
from swarm.scheduler.workers import Worker, nearest_miss
from swarm.wire.facts import REUSED
from swarm.wire.job_part import TaskOptions

_PLACED: Final = {
    decisions.WHY_ONLY_FIT: "the only node that could run it",
    decisions.WHY_EARLIEST: "the free node that would finish it first",
    decisions.WHY_AWAY: "away from the machine that submitted it",
    decisions.WHY_TAKEN_OVER: "taken over from a slower node",
    decisions.WHY_SECOND_RUN: "an earlier run had to be confirmed",
    decisions.WHY_FOLLOWS: "its input was made there",
    decisions.WHY_SECOND_COPY: "its second copy finished first",
}


@final
class Explainer:
    """Explains the tasks of a job at one instant.

    Args:
        job, now, names: which, at what time, and what nodes are called.
        dispatcher: the leader's; None for a job that is read from its archive.
    """

    def __init__(self, job: Job, now: float, names: dict[NodeId, str], dispatcher: Dispatcher | None) -> None:
        self._job: Final = job
        self._now: Final = now
        self._names: Final = names
        self._dispatcher: Final = dispatcher
        self._workers: Final[dict[NodeId, Worker]] = {} if dispatcher is None else dispatcher.workers
        self._of_class: dict[int, str] = {}
        self._name_counts: dict[str, int] = {}
        self._in_slots: dict[NodeId, dict[AttemptKey, bool]] = {}

    def why(self, task: Task) -> str:
        """Return one line about a task; "" when there is nothing to say, as of one that never ran."""
        if task.tally is not None and task.state in (READY, ASSIGNED, DONE):
            return why_of(task.tally, [self._name(node) for node in task.running.values()], self._names)
        if task.is_final() or self._job.end.verdict:
            has_run = task.state == DONE or any(task.ran_on)
            return _why_there(task) if has_run and not task.is_data else ""
        if task.state == ASSIGNED:
            return self._why_running(task)
        if task.index in self._job.pause.tasks:
            return "it is suspended"
        if self._job.pause.is_suspended:
            return "its job is suspended"
        if task.state == WAITING:
            return f"waits for {self._awaited(task)}"
        assert task.state == READY, "a task that is not final waits, is ready or runs"
        if task.klass not in self._of_class:
            self._of_class[task.klass] = self._why_no_room(task.spec.options)
        return self._why_held(task) or self._of_class[task.klass]

    def state(self, task: Task) -> str:
        """Return the state of a task as people see it."""
        if task.is_final():
            return STATE_NAMES[task.state]
        if not task.running:
            return "suspended" if task.index in self._job.pause.tasks else STATE_NAMES[task.state]
        return "frozen" if all([self._is_frozen(node) for node in task.running.values()]) else "running"

    def _is_frozen(self, node: NodeId) -> bool:
        return node in self._workers and self._workers[node].is_frozen

    def _name(self, node: NodeId) -> str:
        return name_of(node, self._names)

    def _awaited(self, task: Task) -> str:
        """Return the first input of a task that is not done, and how many others are not."""
        for index in producers_of(task):
            source = self._job.tasks[index]
            if source.state != DONE and index in self._job.groups.by_task:
                return self._awaited(source)
            if not source.is_final():
                more = f" and {task.waiting_count - 1} more" if task.waiting_count > 1 else ""
                return f"{self._label(source)}{more}"
        return "its inputs"

    def _label(self, task: Task) -> str:
        """Return the name of a task as `swarm job` lists it: with its number if others have that name."""
        if self._job.tasks.packed_count:  # too many to look
            return f"{task.spec.name}#{task.number}"
        if not self._name_counts:
            for other in self._job.tasks.unpacked():
                if not other.is_data:
                    self._name_counts[other.spec.name] = self._name_counts.get(other.spec.name, 0) + 1
        name = task.spec.name
        return f"{name}#{task.number}" if self._name_counts.get(name, 0) > 1 else name

    def _why_running(self, task: Task) -> str:
        attempts = sorted(task.running)
        node = task.running[attempts[0]]
        if len(attempts) == 1 and self._is_frozen(node):
            return f"{self._name(node)} is not computing: {self._workers[node].held}"
        if len(attempts) > 1:
            copy = self._name(task.running[attempts[-1]])
            return f"slow on {self._name(node)}, so a second copy runs on {copy}"
        if attempts[0] == task.spare_attempt:
            return "its second copy; the first run has failed or was lost"
        if task.waiting_count:
            return f"sent ahead; waits there for {self._awaited(task)}"
        worker, key = self._workers.get(node), (self._job.job, task.index, attempts[0])
        if worker is not None:  # it was sent before the node told of the claim
            for name, _ in task.spec.options.resources:
                if name in worker.claimed and len(worker.claimed[name]) >= worker.resources.get(name, 0):
                    return f"waits there for {name}; job {worker.claimed[name][0]} holds it"
        if worker is None or not task.spec.options.cpus or task.spec.options.is_process:
            return _why_there(task)
        if key in worker.beside:
            is_parked = worker.given[key].is_parked
            return (
                "gave up its core while its client was away"
                if is_parked
                else "waits for tasks that it submitted"
            )
        if node not in self._in_slots:
            self._in_slots[node] = dict.fromkeys(worker.in_slots(), True)
        return _why_there(task) if key in self._in_slots[node] else "queued there until a core is free"

    def _why_held(self, task: Task) -> str:
        """Return what keeps this ready task in particular, "" if it only waits like others of its kind."""
        if task.not_before > self._now:
            cause = "it came back from its node"
            if task.failures or task.node_faults:
                cause = "it failed"
            elif task.node_deaths:
                cause = f"{task.node_deaths} nodes were lost while they ran it"
            return f"{cause}; next attempt in {_duration(task.not_before - self._now)}"
        if task.refusals is not None and is_refused_by_all(task, list(self._workers.values())):
            node = next(iter(task.refusals))
            return f"no node accepts it; {self._name(node)}: {task.refusals[node]}"
        put_off = {} if self._dispatcher is None else self._dispatcher.put_off.get(self._job.job, {})
        if task.index in put_off:
            return put_off[task.index].removeprefix("waiting: ")
        if task.why == decisions.WHY_AWAITS_CHECK:
            return "has run, and waits until another node has confirmed that result or a like one"
        if task.why == decisions.WHY_AWAITS_NODE:
            start = f", in about {_duration(task.why_s - self._now)}" if task.why_s > self._now else ""
            return f"waits for {self._name(task.why_node)}, where it would finish first{start}"
        if task.why == decisions.WHY_AWAITS_INPUTS:
            return f"waits until {self._name(task.why_node)} has fetched {_size(task.why_bytes)} of inputs"
        if task.why == decisions.WHY_AWAITS_MEASUREMENT:
            return "waits until the first tasks of its job have been measured"
        return ""

    def _why_no_room(self, options: TaskOptions) -> str:
        """Return why no node takes a kind of task, narrowing down the nodes step by step."""
        workers = list(self._workers.values())
        fitting = [worker for worker in workers if not worker.why_unfit(options)]
        if not fitting:
            nearest = nearest_miss(workers, options)
            if nearest is None:
                return "no node runs tasks"
            return f"no node can run it; {self._name(nearest.node)}: {nearest.why_unfit(options)}"
        able = [worker for worker in fitting if worker.could_run(options)]
        if not able:
            first = fitting[0]
            return f"no node that fits is available; {self._name(first.node)}: {_why_unavailable(first)}"
        for worker in able:
            if worker.reserved == options and worker.is_set_aside():
                return f"{self._name(worker.node)} is kept free for it, once the tasks there have ended"
        first = able[0]
        able = [worker for worker in able if worker.has_free(options.resources)]
        if not able:
            wanted = ", ".join(resource_words(options.resources))
            return f"waits for {wanted}, in use on every node that fits{self._holder(first, options)}"
        if options.memory_bytes and all(
            [one.memory + options.memory_bytes > one.memory_bytes for one in able]
        ):
            return f"waits for {_size(options.memory_bytes)} of memory, in use on every node that fits"
        return self._why_no_cores(options, able)

    def _holder(self, worker: Worker, options: TaskOptions) -> str:
        """Return which job holds a resource that a task lacks on a node, as the end of a sentence."""
        lacking = [name for name, count in options.resources if not worker.has_free(((name, count),))]
        for name in lacking:
            if name in worker.claimed:
                return f"; on {self._name(worker.node)}, job {worker.claimed[name][0]} holds it"
        for key, given in worker.given.items():
            if any([name in lacking for name, _ in given.options.resources]):
                return f"; on {self._name(worker.node)}, job {short(key[0])} holds it"
        return ""

    def _why_no_cores(self, options: TaskOptions, workers: list[Worker]) -> str:
        cores = whole_cores(options.cpus)
        if options.is_process or (cores and all([one.processes and one.slots < cores for one in workers])):
            return "waits for processes and actors, which fill every node that fits (see `swarm actors`)"
        for worker in workers:
            if cores and worker.cpus + cores <= worker.slots and worker.quarantine:
                return f"waits for a core; {self._name(worker.node)} is idle but quarantined"
            if cores and worker.cpus + cores <= worker.slots and worker.is_set_aside():
                return f"waits for a core; {self._name(worker.node)} is kept free for a larger task"
        wanted = f"waits for {cores:g} free cores on one node" if cores > 1 else "waits for a free core"
        if not cores:
            return "waits for one of the places for tasks without a core"
        return f"{wanted}; {self._usage(workers)}"

    def _usage(self, workers: list[Worker]) -> str:
        """Return who uses the cores of some nodes: this job, and the job that has most of the others."""
        used: dict[bytes, float] = {}
        for worker in workers:
            for key in worker.in_slots():
                used[key[0]] = used.get(key[0], 0.0) + whole_cores(worker.given[key].options.cpus)
        own = used.pop(self._job.job, 0.0)
        text = f"this job has {own:g} of {sum([worker.slots for worker in workers]):g}"
        shares = {} if self._dispatcher is None else self._dispatcher.shares.shares
        others = sorted([(-cores, job) for job, cores in used.items() if job in shares])
        if not others:
            return text
        most, other = -others[0][0], shares[others[0][1]]
        rank = ""
        if other.priority > self._job.meta.priority + self._job.ancestry.parent_priority:
            rank = f" with priority {other.priority}"
        listed = other.job.meta.script or other.job.job  # `swarm jobs` shows a script for its work
        return f"{text}, job {short(listed)[:8]} of {other.account.name}{rank} has {most:g}"


def why_unfit_without(
    job: Job, nodes: list[object], names: dict[NodeId, str], dispatcher: Dispatcher | None
) -> str | None:
    """Return why some tasks cannot run without some nodes: "" if all can, None while parts are missing."""
    if job.end.verdict or dispatcher is None:
        return ""
    if not job.parts.has_all():
        return None
    others = [worker for worker in dispatcher.workers.values() if worker.node not in nodes]
    for options in job.classes.by_options:
        if not any([worker.could_run(options) for worker in others]):
            fitting = [worker for worker in others if not worker.why_unfit(options)]
            nearest = fitting[0] if fitting else nearest_miss(others, options)
            if nearest is None:
                return "none runs tasks"
            why = nearest.why_unfit(options) or _why_unavailable(nearest)
            return f"{name_of(nearest.node, names)}: {why}"
    return ""


def _why_unavailable(worker: Worker) -> str:
    return worker.held or ("it is leaving" if worker.is_draining else "it does not answer")


def _why_there(task: Task) -> str:
    """Return why a task was given to its node."""
    if task.ran_on == REUSED:
        return "reused from an earlier job"
    if task.why == decisions.WHY_PLANNED:
        return f"the job would end soonest with it there (expected {_duration(task.why_s)})"
    if task.why == decisions.WHY_INPUTS_THERE:
        hints = task.spec.hints
        if hints is not None and hints.prefer:
            return f"it prefers {hints.prefer}"
        return f"{_size(task.why_bytes)} of its inputs were there"
    return _PLACED.get(task.why, "" if task.why else "placed by an earlier leader")


def _duration(seconds: float) -> str:
    if seconds < 1:
        return f"{math.ceil(seconds * 1000)} ms"
    return f"{seconds:.0f} s" if seconds < 120 else f"{seconds / 60:.0f} min"


def _size(size_bytes: int) -> str:
    for unit, factor in (("GB", 1e9), ("MB", 1e6), ("kB", 1e3)):
        if size_bytes >= 0.9995 * factor:
            return f"{size_bytes / factor:.3g} {unit}"
    return f"{size_bytes} bytes"
