"""Making room for the tasks that a review wants run again (`swarm.scheduler.jobs.review`)."""

from __future__ import annotations

from typing import Final

from swarm.core.ids import NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.review import Review
from swarm.scheduler.jobs.task_states import READY, Task
from swarm.scheduler.workers import Worker

AWAITS_HOME: Final = (
    "waiting: the nodes that are left gave other results than the submitter's; start its node, "
    "or submit the job again with --unchecked"
)
OPEN_MAX: Final = 512
"""Each pass looks at all open tasks. With more, the nodes whose runs wait get no new tasks."""


def is_open(job: Job, task: Task) -> bool:
    """Return whether a run of a task is held back."""
    return job.quorums.review is not None and task.index in job.quorums.review.open


def waiting_tasks(job: Job, review: Review) -> list[Task]:
    """Return the open tasks that do not run, oldest first."""
    tasks = [job.tasks[index] for index in review.wanted if index in job.tasks]
    return [task for task in tasks if task.state == READY]


def pause_nodes(job: Job, review: Review, workers: dict[NodeId, Worker], awaited: list[NodeId]) -> None:
    """Keep new tasks from the `awaited` nodes, and from those whose runs others are busy repeating.

    A broken node fails fast, and would else take most of the job before its first failure is understood.
    """
    counts: dict[NodeId, int] = {}
    for index, nodes in review.wanted.items():
        if nodes or len(review.open) > OPEN_MAX:
            node = review.open[index][0].node
            counts[node] = counts.get(node, 0) + 1
    full = [node for node, count in counts.items() if node in workers and count > workers[node].slots]
    review.paused.clear()
    review.paused.update(dict.fromkeys([*awaited, *full], True))
    review.waiting_count = len(waiting_tasks(job, review))


def without_paused(job: Job, workers: list[Worker]) -> list[Worker]:
    """Return the nodes that may get a new task of a job."""
    review = job.quorums.review
    return [one for one in workers if one.node not in review.paused] if review and review.paused else workers


def new_task_count(job: Job) -> int:
    """Return how many READY tasks of a job are not open."""
    return max(job.counters.ready - (job.quorums.review.waiting_count if job.quorums.review else 0), 0)
