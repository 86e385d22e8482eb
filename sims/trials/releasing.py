"""M1 and M2 at the end of a trial: open sessions keep what their futures need, and little else."""

from __future__ import annotations

from typing import Final

from sims.checkers.base import Violation
from sims.checkers.checkpoints import JOB_SIZE, has_replacement
from sims.client import SimulatedClient
from sims.mesh.host import Host
from sims.trials.case import JobPlan
from sims.trials.jobs import groups_of, held_tasks, task_count
from sims.trials.trial import Trial
from swarm.scheduler.jobs.job import Job

LIMIT_S: Final = 120.0
"""Copies of a checkpoint that were refused are tried again within this time."""
STEP_S: Final = 1.0
TASK_BYTES: Final = 2000
ROW_BYTES: Final = 360
"""What a leader needs for a task, and a checkpoint for one that is held, besides arguments and results."""


def judge_released(trial: Trial, plan: JobPlan, client: SimulatedClient, core: list[Host]) -> None:
    """Demand M1 and M2 of a session whose tasks are all done, and that is still open.

    M1 its client has the result of every future that it holds, and the mesh counts every task once.
    M2 the tasks that the leader knows and nobody holds take at most twice the bytes of a checkpoint of the
    others, and no node has an object, a completion or a part that the last checkpoint does not need.

    Raises:
        Violation: that is not so within `LIMIT_S`.
    """
    engine = trial.cluster.engine
    limit_s = engine.now + LIMIT_S
    while not client.is_final():
        missing, left = _missing(plan, client), _left_over(plan, client, core)
        if not missing and not left:
            return
        if engine.now > limit_s:
            text = f"{engine.now:.3f} s: job {client.job.hex()[:6]}: {missing or left}"
            raise Violation("M1" if missing else "M2", text)
        trial.step(engine.now + STEP_S)


def _missing(plan: JobPlan, client: SimulatedClient) -> str:
    lacking = [task for task in held_tasks(plan) if task not in client.results]
    count = task_count(plan) - len(groups_of(plan)) - (1 if plan.brought_bytes else 0)
    if client.counts != [count, count, 0, 0]:
        return f"{count} tasks are counted as {client.counts}"
    return f"the results of the held tasks {lacking} are not told" if lacking else ""


def _result_bytes(views: list[Job]) -> dict[int, int]:
    """Return the tasks that leaders know, and how many bytes of their results they have in memory."""
    return {
        task.index: sum([len(output.data or b"") for output in task.outputs or []])
        for view in views
        for task in view.tasks.read(view.tasks.indexes())
    }


def _left_over(plan: JobPlan, client: SimulatedClient, core: list[Host]) -> str:
    views = [host.node.scheduler.jobs.get(client.job) for host in core if host.node is not None]
    known, held = _result_bytes([view for view in views if view is not None]), held_tasks(plan)
    spare = sum([TASK_BYTES + size for task, size in known.items() if task not in held])
    if spare > 2 * sum([ROW_BYTES + known.get(task, 0) for task in held]):
        return f"the leader knows the tasks {list(known)}, and only {held} are held"
    for host in core:
        tasks = [key[0] for key in host.disk.completions(client.job)]
        tasks += [name[1] for name in host.store if name[0] == client.job]
        if host.node is not None:
            tasks += [one.task for one in host.node.records.facts_of(client.job).values()]
            tasks += [name[1] for name, _, _, _ in host.node.exec.inventory([client.job])[1]]
        forgotten = sorted({task for task in tasks if task not in known})
        if forgotten:
            return f"{host.spec.name} has completions or objects of the forgotten tasks {forgotten}"
        for key in host.disk.tables.get("parts", {}):
            if key.startswith(client.job) and has_replacement(host, key):
                return (
                    f"{host.spec.name} keeps part {int.from_bytes(key[JOB_SIZE:], 'big')}, which is replaced"
                )
    return ""
