"""Where a job ran and for how long: the field ``usage`` of its row. Nothing is decided by it.

``nodes`` has [name, seconds] of the busiest nodes, and ``node_count`` counts all. ``run_s`` is the summed run
time, None where that is unknown or would include waiting. ``why`` explains a single node.

With several nodes, ``shares`` has [name, share of the work], and ``alone`` [name, estimated seconds] for the
whole job on one node that ran some of it: the submitter's, or else the one that did the most.
``commands`` is a `swarm.wire.usage.Commands`, by which a client on that node corrects the estimate.
``builds`` names the programs of which different builds did the work. Only runs whose outcomes count are used.
``discarded`` has [name, runs, trouble] of the nodes whose runs were replaced, unless they were left out.
``unchecked`` is [tasks, an effect] of those that could not be repeated for their check.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import JobId, NodeId, name_of
from swarm.core.resources import whole_cores
from swarm.scheduler.jobs.estimates import family_of
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.workers import Worker
from swarm.wire.fan_outs import TEMPLATE_TAG
from swarm.wire.job_part import GROUP_TAG, TaskOptions
from swarm.wire.usage import NO_TASKS, NONE_SOONER, ONE_TASK, ONLY_NODE, Commands

NODES_NAMED_MAX: Final = 5
REASON_SIZE_MAX: Final = 120
SPEED_RUNS: Final = 2.0
"""With so many like tasks on a node, their number says as much about its work as its speed does."""
BYTES_PER_CPU_S: Final = 50e6
"""About what a client and its node hash, send and store."""
TASK_CPU_S: Final = 0.02
"""About what they spend on each command besides."""
_OF_DATA: Final = TaskOptions()
_OF_LEADER: Final = frozenset([GROUP_TAG, TEMPLATE_TAG])


def usage_of(job: Job, is_script: bool, jobs: dict[JobId, Job], dispatcher: Dispatcher) -> dict[str, object]:
    """Return the usage of a job. A script that has started tasks counts those instead of itself."""
    started = _descendants(job, jobs) if is_script else []
    seconds: dict[NodeId, float] = {}
    # The jobs of early pools expire. An actor waits for calls, and the caller of nested tasks for those.
    is_timed = sum([max(one.client.items[0], 0) for one in started]) >= job.client.pool_calls[0]
    for one in started or [job]:
        for node, run_s in one.history.run_s.items():
            seconds[node] = seconds.get(node, 0.0) + run_s
        has_waited = one.meta.is_process or (one is not job and one.meta.caller is not None)
        is_timed = is_timed and not has_waited and one.history.count() >= one.counts()[1]
    why = ""
    if len(seconds) == 1 and is_timed:
        why = _why_one_node(started or [job], next(iter(seconds)), is_script and not started, dispatcher)
    busiest = sorted([(-run_s, _name(node, dispatcher)) for node, run_s in seconds.items()])
    return {
        "nodes": [[name, round(-run_s, 6)] for run_s, name in busiest[:NODES_NAMED_MAX]],
        "node_count": len(seconds),
        "run_s": round(sum(seconds.values()), 6) if is_timed else None,
        "why": why,
        **_of_review(job, dispatcher),
        **(_gain(job, started or [job], seconds, dispatcher) if is_timed and len(seconds) > 1 else {}),
    }


def _of_review(job: Job, dispatcher: Dispatcher) -> dict[str, object]:
    if job.quorums.review is None:
        return {}
    named = [key[0] for key in job.left_out.rows]
    rows = [
        [_name(node, dispatcher), *one]
        for node, one in job.quorums.review.contradicted.items()
        if node not in named
    ]
    fields: dict[str, object] = {
        "builds": job.quorums.review.mixed_programs(),
        "discarded": rows[:NODES_NAMED_MAX],
    }
    fields["unchecked"] = list(job.quorums.review.unchecked) if job.quorums.review.unchecked[0] else []
    return {key: value for key, value in fields.items() if value}


def _gain(
    job: Job, jobs: list[Job], seconds: dict[NodeId, float], dispatcher: Dispatcher
) -> dict[str, object]:
    work: dict[NodeId, float] = {}
    for one in jobs:
        for node, amount in _work_by_node(one, dispatcher).items():
            work[node] = work.get(node, 0.0) + amount
    total = sum(work.values())
    nodes = sorted([node for node in work if work[node]], key=lambda node: -work[node])
    shares = [[_name(node, dispatcher), round(work[node] / total, 4)] for node in nodes[:NODES_NAMED_MAX]]
    present = [dispatcher.workers[node] for node in nodes if node in dispatcher.workers]
    kinds = [options for one in jobs for options in one.classes.by_options]
    for worker in sorted(present, key=lambda one: one.node not in job.client.home):
        if not any(map(worker.why_unfit, kinds)):
            at_once = max(worker.slots // max([1.0, *[whole_cores(one.cpus) for one in kinds]]), 1.0)
            at_once = min(at_once, max(sum([one.counters.work for one in jobs]), 1))
            scale = total / work[worker.node] / at_once
            return {"shares": shares, **_alone(job, worker.node, seconds[worker.node], scale, dispatcher)}
    return {"shares": shares}


def _alone(job: Job, node: NodeId, run_s: float, scale: float, dispatcher: Dispatcher) -> dict[str, object]:
    """Return the time of a job on one node. Swarm's own work there is left out, if all runs measured it."""
    review = job.quorums.review
    times = review.command_times.get(node) if review is not None and job.end.verdict else None
    if times is None or times[2] < job.history.run_counts.get(node, 0):
        return {"alone": [_name(node, dispatcher), round(run_s * scale, 3)]}
    cpu_s, waited_s, count = times
    commands = Commands(scale, run_s, cpu_s, min(waited_s, run_s))
    own_s = count * TASK_CPU_S + (_moved_bytes(job) / BYTES_PER_CPU_S if node in job.client.home else 0.0)
    fields: dict[str, object] = {
        "alone": [_name(node, dispatcher), round(commands.alone_s(cpu_s + own_s), 3)]
    }
    if node in job.client.home:
        fields["commands"] = [round(value, 6) for value in commands]
    return fields


def _moved_bytes(job: Job) -> int:
    """Return the size of a map's items and results. Shared inputs have moved before its tasks began."""
    tasks = [one for one in job.tasks.unpacked() if len(one.dependents) < 2]
    return sum([task.output_bytes() for task in tasks])


def _work_by_node(job: Job, dispatcher: Dispatcher) -> dict[NodeId, float]:
    """Return the run times at speed 1. Where tasks are alike, their number corrects the nodes' speeds."""
    history, times = job.history, dispatcher.maps.times.get(job.job)
    if times is not None and (work := times.stage_work()):
        return {node: amount for node, amount in work.items() if node in history.run_s}
    work = {node: history.run_s[node] for node in history.run_counts}
    for worker in [dispatcher.workers[node] for node in work if node in dispatcher.workers]:
        work[worker.node] *= worker.speed if times is None else times.speed(worker, dispatcher.now)
    if work and (job.meta.is_map or len(set(map(family_of, history.names))) == 1):
        busiest = max(work, key=history.run_counts.__getitem__)
        each = work[busiest] / history.run_counts[busiest]
        for node, count in history.run_counts.items():
            work[node] = (count * count * each + SPEED_RUNS * work[node]) / (count + SPEED_RUNS)
    return work


def _descendants(job: Job, jobs: dict[JobId, Job]) -> list[Job]:
    family = {job.job: job}
    for one in jobs.values():
        if one.meta.script in family and one.counts()[0]:
            family[one.job] = one
    return list(family.values())[1:]


def _why_one_node(jobs: list[Job], used: NodeId, is_lone_script: bool, dispatcher: Dispatcher) -> str:
    others = [worker for worker in dispatcher.workers.values() if worker.node != used and worker.cores]
    if not others:
        return ONLY_NODE
    if is_lone_script:
        return NO_TASKS
    if sum([job.counts()[0] for job in jobs]) == 1:
        return ONE_TASK
    reasons = [_why_left_out(jobs, worker) for worker in others]
    if all(reasons):
        more = f", nor could {len(others) - 1} more" if len(others) > 1 else ""
        return f"{_name(others[0].node, dispatcher)} could not help ({reasons[0][:REASON_SIZE_MAX]}){more}"
    if any([job.counts()[0] > job.counts()[1] + job.counts()[2] for job in jobs]):
        return ""  # other nodes may have tasks that have not ended
    return NONE_SOONER


def _why_left_out(jobs: list[Job], worker: Worker) -> str:
    for job in [job for job in jobs if not job.meta.is_auxiliary]:  # swarm aims those at nodes
        for options in job.classes.by_options:
            is_run = options != _OF_DATA and _OF_LEADER.isdisjoint(options.tags)
            if is_run and (why := worker.why_unfit(options)):
                return why
        for key, row in job.left_out.rows.items():
            if key[0] == worker.node:
                return str(row[1]).partition("\n")[0].partition("; ")[0]  # its cure was told before
    if not worker.has_reported:
        return "it does not answer"
    own = {job.job for job in jobs}
    if worker.cpus >= worker.slots and not any([key[0] in own for key in worker.given]):
        return "it is busy with other jobs"
    return worker.held or worker.quarantine or ("it is leaving" if worker.is_draining else "")


def _name(node: NodeId, dispatcher: Dispatcher) -> str:
    return name_of(node, dispatcher.names)
