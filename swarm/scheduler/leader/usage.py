"""Where a job ran and for how long: the field ``usage`` of its row. Nothing is decided by it.

``nodes`` has [name, seconds] of the busiest nodes, and ``node_count`` counts all. ``run_s`` is the summed run
time, None where that is unknown or would include waiting. ``why`` explains a single node.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import JobId, NodeId, short
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.parentage import parent_of
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.workers import Worker
from swarm.wire.job_part import TaskOptions
from swarm.wire.processes import META_KEY

NODES_NAMED_MAX: Final = 5
REASON_SIZE_MAX: Final = 120
_OF_DATA: Final = TaskOptions()


def usage_of(job: Job, is_script: bool, jobs: dict[JobId, Job], dispatcher: Dispatcher) -> dict[str, object]:
    """Return the usage of a job. A script that has started tasks counts those instead of itself."""
    started = _descendants(job, jobs) if is_script else []
    seconds: dict[NodeId, float] = {}
    is_timed = True  # an actor waits for calls, and the caller of nested tasks for those
    for one in started or [job]:
        for node, run_s in one.history.run_s.items():
            seconds[node] = seconds.get(node, 0.0) + run_s
        has_waited = META_KEY in one.meta or (one is not job and one.caller is not None)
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
    }


def _descendants(job: Job, jobs: dict[JobId, Job]) -> list[Job]:
    family = {job.job: job}
    for one in jobs.values():
        if parent_of(one.meta) in family and one.counts()[0]:
            family[one.job] = one
    return list(family.values())[1:]


def _why_one_node(jobs: list[Job], used: NodeId, is_lone_script: bool, dispatcher: Dispatcher) -> str:
    others = [worker for worker in dispatcher.workers.values() if worker.node != used and worker.cores]
    if not others:
        return "no other node runs tasks"
    if is_lone_script:
        return "the script started no tasks"
    if sum([job.counts()[0] for job in jobs]) == 1:
        return "the job has one task"
    reasons = [_why_left_out(jobs, worker) for worker in others]
    if all(reasons):
        more = f", nor could {len(others) - 1} more" if len(others) > 1 else ""
        return f"{_name(others[0].node, dispatcher)} could not help ({reasons[0][:REASON_SIZE_MAX]}){more}"
    if any([job.counts()[0] > job.counts()[1] + job.counts()[2] for job in jobs]):
        return ""  # other nodes may have tasks that have not ended
    return "no other node was expected to finish a task sooner"


def _why_left_out(jobs: list[Job], worker: Worker) -> str:
    for job in jobs:
        for options in job.classes:
            if options != _OF_DATA and (why := worker.why_unfit(options)):
                return why
        for key, row in job.left_out.items():
            if key[0] == worker.node:
                return str(row[1]).partition("\n")[0]
    if not worker.has_reported:
        return "it does not answer"
    own = {job.job for job in jobs}
    if worker.cpus >= worker.slots and not any([key[0] in own for key in worker.given]):
        return "it is busy with other jobs"
    return worker.held or worker.quarantine or ("it is leaving" if worker.is_draining else "")


def _name(node: NodeId, dispatcher: Dispatcher) -> str:
    return dispatcher.names.get(node) or short(node)
