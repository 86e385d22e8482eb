"""What a completion changes: the winner and what was given ahead of it, or a retry and its pause."""

from __future__ import annotations

from typing import Final

from swarm.core.ids import NodeId
from swarm.core.rounding import to_ms
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.invalidation import outdate_descendants
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_graph import is_available
from swarm.scheduler.jobs.task_states import DONE, Task
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.placement.left_out import note_unmet_need
from swarm.wire.facts import REUSED, Completion, Failure
from swarm.wire.lent_calls import is_stub
from swarm.wire.messages import (
    ERROR_CANCELLED,
    ERROR_DEPENDENCY,
    ERROR_EXECUTOR_DIED,
    ERROR_FUNCTION,
    ERROR_NODE,
    ERROR_TASK,
)

BACKOFF_MAX_S: Final = 10.0


def take_success(
    job: Job, task: Task, completion: Completion, dispatcher: Dispatcher, is_live: bool
) -> list[Task]:
    """Take a success of a task.

    Args:
        job, task: what succeeded.
        completion: the fact.
        dispatcher: takes back what was given ahead of the task in vain.
        is_live: whether the node that ran it tells it now, and so has the outputs. Of an old fact,
            inventories tell who has them.

    Returns:
        The tasks that are DONE now, and whose outputs nobody is known to have.
    """
    worker = dispatcher.workers.get(completion.node)
    if completion.node != REUSED:  # its duration says nothing about a run
        dispatcher.observe(job, task, completion)
    if task.index in job.inputs.calls.sizes:
        completion = job.inputs.calls.usable(completion, is_live)
        if is_stub(completion.outputs):
            is_live, job.inputs.stubs[task.index] = False, True
        elif is_stub(task.outputs):
            job.revive_if_lost(task)
    if is_live and worker is None and _is_made_anew(task, completion):
        return []
    if task.is_final() and (task.outputs is None or task.is_released):
        # Nobody needs what this late run has made.
        dispatcher.release(job, task.index, len(completion.outputs or []), [completion.node])
    # What follows it on the node that ran it has its outputs, although an old fact tells of nobody who has.
    maker = completion.node if task.running.get(completion.attempt) == completion.node else b""
    if not job.accept_success(task, completion, is_live and worker is not None) and task.state != DONE:
        dispatcher.recall_ahead(job, task)
    won = job.outbox.won
    job.outbox.won = []
    doubtful: list[Task] = []
    for index in won:
        winner = job.tasks[index]
        job.history.note_accepted(winner)
        dispatcher.planner.note_done(job, winner, 1.0 if worker is None else worker.speed, dispatcher.now)
        if winner.is_replaced:
            outdate_descendants(job, winner)
        supplied = _supplied(job, task, completion) if winner is task and maker else []
        dispatcher.recall_ahead(job, winner, [*winner.holders, *supplied])
        if not is_available(winner):
            doubtful.append(winner)
    return doubtful


def _supplied(job: Job, task: Task, completion: Completion) -> list[NodeId]:
    """Return the nodes whose followers get the outputs of a task's last attempt without another order."""
    if task.targets is None or job.has_layers or completion.evidence:
        return [completion.node]
    return [completion.node, *[node for node, _ in task.targets]]


def _is_made_anew(task: Task, completion: Completion) -> bool:
    """Return whether outputs that stayed on a node that is gone are being made on another one already."""
    if all(output.data is not None for output in completion.outputs or ()):
        return False
    return any(node != completion.node for node in task.running.values())


def take_failure(
    job: Job,
    task: Task,
    completion: Completion,
    failure: Failure,
    dispatcher: Dispatcher,
    config: SchedulerConfig,
    now: float,
) -> None:
    """Take a failure of a task: it is tried again after a pause, or has failed for good.

    An attempt that killed its executor, or whose node could not do its part, counts against another bound
    than one that failed by itself. Of several runs at once only the last one can end a task.
    """
    was_running = task.running.get(completion.attempt) == completion.node
    job.stop(task, completion.attempt, completion.node)
    if task.is_final():
        return
    note_trouble(job, task, completion.node, failure, dispatcher, now)
    is_unloadable = failure.kind == ERROR_FUNCTION and task.spec.options.is_process
    if _had_other_inputs(job, task, completion, failure):
        is_over = False
    elif (
        failure.kind in (ERROR_CANCELLED, ERROR_DEPENDENCY)
        or is_unloadable
        or task.spec.options.pin
        or failure.is_for_script()
    ):
        is_over = True
    elif failure.is_unmet_need() and _may_move_on(task, completion.node, failure, config):
        task.failed_builds = [*(task.failed_builds or []), completion.node]
        task.build_error = failure.message if failure.is_failed_build() else ""
        is_over = False
    elif failure.is_refused_work() and completion.node not in (task.refusals or {}):
        task.refusals = {**(task.refusals or {}), completion.node: failure.message}
        is_over = False
    elif failure.kind == ERROR_EXECUTOR_DIED and not task.spec.options.is_process:
        task.deaths += 1
        task.not_before = max(task.not_before, now)
        is_over = task.deaths >= (task.spec.options.crashes_max or config.executor_deaths_max)
        if is_over:
            failure = _given_up(f"{task.deaths} executors that ran it died", failure)
    elif failure.kind == ERROR_NODE:
        task.node_faults += 1
        job.layers.forget_shown()
        is_over = task.node_faults >= config.node_faults_max
        # After a refused wait, placement holds the task back until there is room.
        task.not_before = now + _pause_s(1 if failure.is_refused_wait() else task.node_faults, config)
        if is_over:
            failure = _given_up(f"{task.node_faults} attempts failed because of their nodes", failure)
    else:
        task.failures += 1
        is_over = task.failures > task.spec.options.retries
        task.not_before = now + _pause_s(task.failures, config)
    task.ran_on = completion.node
    task.duration_s = completion.duration_s
    dispatcher.recall_ahead(job, task)
    if is_over and not _goes_on_elsewhere(task, failure):
        job.history.note_accepted(task)
        job.fail(task, job.details.fitted(failure))
    elif was_running:
        job.give_back(task, completion.attempt)


def _had_other_inputs(job: Job, task: Task, completion: Completion, failure: Failure) -> bool:
    """Return whether a task's own error came from inputs or files that are not the winners' (P3)."""
    if failure.kind != ERROR_TASK or not completion.inputs_digest or task.spec.options.pin:
        return False
    return job.expected_digest(task, completion.inputs_digest) not in (None, completion.inputs_digest)


def note_trouble(
    job: Job, task: Task, node: NodeId, failure: Failure, dispatcher: Dispatcher, now: float
) -> None:
    """Take what a failure says about its node: it lacks what the task needs, or has no room to wait."""
    worker = dispatcher.workers.get(node)
    if worker is not None and failure.is_unmet_need():
        note_unmet_need(job, task, worker, failure, list(dispatcher.workers.values()), now)
    if failure.is_refused_work():
        task.note_failed_on(node)
    if worker is not None and failure.is_refused_wait():
        dispatcher.nesting.note_refusal(worker, now)


def _goes_on_elsewhere(task: Task, failure: Failure) -> bool:
    """Return whether another of a task's simultaneous runs may still succeed."""
    return (
        task.runs_max() > 1
        and len(task.running) > 0
        and failure.kind not in (ERROR_CANCELLED, ERROR_DEPENDENCY)
    )


def _may_move_on(task: Task, node: NodeId, failure: Failure, config: SchedulerConfig) -> bool:
    """Return whether a failure to build the task's environment or find its program is free of charge.

    A task goes back to such a node only when no other is left, so the second failure there is its own. The
    nodes that are present do not count here: a new leader must reach the same verdict from the facts alone.
    """
    tried = task.failed_builds or []
    return node not in tried and (failure.is_missing_program() or len(tried) + 1 < config.node_faults_max)


def _pause_s(count: int, config: SchedulerConfig) -> float:
    """Return the pause after so many failures of a kind."""
    return to_ms(min(config.retry_backoff_s * 2.0 ** min(count - 1, 16), BACKOFF_MAX_S))


def _given_up(why: str, last: Failure) -> Failure:
    """Return the failure of a task that is given up although its own code did not fail."""
    message = f"given up: {why}, the last one: {last.message}"
    return last.with_message(message)
