"""What was built on a result that is lost and has come out otherwise the second time counts no more (P3).

All results downstream are taken for lost at once, so that no task ever gets inputs of both histories. As with
any loss, only those are made again that somebody needs. Their bytes stay in the stores until the job goes.

That may need other results again which were released, and differ in their turn. It ends, because a task that
has been seen to differ keeps its outputs from then on (`Job.release_if_idle`).
"""

from __future__ import annotations

from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_graph import descendants_of, forget_bytes
from swarm.scheduler.jobs.task_states import DONE, Task
from swarm.wire.facts import Completion


def outdate_descendants(job: Job, task: Task) -> None:
    """Stop what runs downstream of a task whose outputs were replaced, and lose what is done there."""
    if job.end.verdict:
        return
    # A group that is in use follows its members by itself.
    descendants = [
        other for other in descendants_of(job.tasks, task) if other.index not in job.groups.by_task
    ]
    for other in descendants:
        job.take_back(other)
        other.is_outdated = True
        if other.has_data():  # it counts again if its inputs come out as before
            about = (other.index, max(other.attempts, 1), other.ran_on, other.inputs_digest, other.duration_s)
            job.early.setdefault(other.index, []).append(Completion(*about, other.outputs, None))
        if other.state == DONE:
            forget_bytes(other)
    for other in descendants:
        job.revive_if_lost(other)
    for other in descendants:
        if other.state == DONE:
            other.is_released = True  # nobody needs it, and a copy that turns up must not count
