"""What would be out of reach if a node left now: of that it stays until others have it."""

from __future__ import annotations

from swarm.core.ids import JobId, NodeId, short
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import DONE
from swarm.scheduler.records.job_facts import Holding
from swarm.scheduler.replication.result_durability import is_needed_loan
from swarm.scheduler.workers import Worker
from swarm.wire.messages import KIND_DATA


def only_on(leaving: object, jobs: dict[JobId, Job], workers: dict[NodeId, Worker]) -> dict[str, object]:
    """Return how many large results of ended jobs, and whole records of jobs, no node keeps but one.

    What a job made there that still has tasks to run is made again elsewhere, and does not count. Lent
    data counts as a result, since its client may be asleep or have lost the file.
    ``is_known`` is False while the node has not reported what it has: a new leader may not have heard of it.

    Args:
        leaving: the id of the one that is to leave; of anything else, nothing is anywhere.
        jobs: the leader's.
        workers: the members; those that are about to leave as well keep nothing for anybody.
    """
    node = leaving if isinstance(leaving, bytes) else b""
    others = {one: True for one in workers if one != node and not workers[one].is_draining}
    results, size, records = 0, 0, 0
    for job in jobs.values():
        own = job.replicas.holdings.get(node)
        if own is not None and not any(
            [_has_as_much(job.replicas.holdings.get(other), own) for other in others]
        ):
            records += 1
        has_results = (job.end.verdict != "" or job.end.is_safekeeping) and not job.meta.is_session
        if not (has_results or job.inputs.lent):
            continue
        for task in job.tasks.unpacked():
            is_result = task.state == DONE and task.is_kept and task.spec.kind != KIND_DATA
            if task.is_released or not ((has_results and is_result) or is_needed_loan(job, task)):
                continue
            if task.has_data() or node not in task.holders:
                continue
            if not any([holder in others for holder in task.holders]):
                results += 1
                size += task.output_bytes()
    is_known = node in workers and workers[node].has_reported
    told: dict[str, object] = {"results": results, "bytes": size, "records": records}
    return {**told, "others": len(others), "is_known": is_known}


def movable_scripts(leaving: object, jobs: dict[JobId, Job], workers: dict[NodeId, Worker]) -> int:
    """Return how many scripts on a node another node could start again, to pick up tasks that still run.

    The arguments are those of :func:`only_on`.
    """
    worker = workers.get(leaving) if isinstance(leaving, bytes) else None
    if worker is None:
        return 0
    waiting: dict[str, bool] = {}
    for job in jobs.values():
        if job.meta.life[0] and not (job.end.verdict or job.client.is_abandoned or job.meta.is_auxiliary):
            total, done, failed, _ = job.counts()
            if done + failed < total:
                waiting[job.meta.life[0]] = True
    others = [other for other in workers.values() if other is not worker]
    count = 0
    for (job_id, _, _), given in worker.given.items():
        if short(job_id) in waiting and not given.options.pin:
            count += any([other.could_run(given.options) for other in others])
    return count


def _has_as_much(holding: Holding | None, own: Holding) -> bool:
    """Return whether a keeper has all parts that another one has."""
    return holding is not None and all([number in holding.parts for number in own.parts])
