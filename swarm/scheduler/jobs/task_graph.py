"""Questions about the edges of a job's graph, and the failure that travels along them."""

from __future__ import annotations

from typing import Final

from swarm.core.ids import NodeId
from swarm.scheduler.jobs.task_specs import ITEMS_PART
from swarm.scheduler.jobs.task_states import CANCELLED, DONE, FAILED, Task
from swarm.scheduler.jobs.task_table import TaskTable
from swarm.wire.facts import Completion, Failure, digest_of_inputs
from swarm.wire.failed_inputs import digest_of_failure
from swarm.wire.job_part import JobPart
from swarm.wire.messages import ERROR_CANCELLED, ERROR_DEPENDENCY, ERROR_DEPENDENCY_CANCELLED, KIND_GROUP

PASSED_ON_BYTES_MAX: Final = 4096
"""An exception up to this size is also raised for every task that needed the failed one."""


def producers_of(task: Task) -> list[int]:
    """Return the tasks whose outputs a task needs, each once, its function's first."""
    spec = task.spec
    inputs = spec.inputs
    if not inputs:
        return [spec.function] if spec.function >= 0 else []
    producers = inputs[::2]
    last, may_repeat = -1, False
    for producer in producers:
        may_repeat = may_repeat or producer <= last or producer == spec.function
        last = producer
    if spec.function >= 0:
        producers.insert(0, spec.function)
    return list(dict.fromkeys(producers)) if may_repeat else producers


def own_inputs(task: Task) -> list[int]:
    """Return the inputs of a task as its client has submitted them, without its edges to `layers`."""
    inputs = task.spec.inputs
    return inputs[: len(inputs) - 2 * task.layer_count] if task.layer_count else inputs


def tolerated_producers(task: Task) -> dict[int, bool]:
    """Return the tasks whose failure a task takes as an input, instead of failing too."""
    producers = task.spec.inputs[::2]
    return {producers[at]: True for at in task.spec.options.tolerated if at < len(producers)}


def descendants_of(tasks: TaskTable, task: Task) -> list[Task]:
    """Return the tasks behind a task, by index; not those that are outdated, with all behind them."""
    seen: dict[int, bool] = {}
    stack = [task]
    while stack:
        for index in stack.pop().dependents:
            if index not in seen and not tasks[index].is_outdated:
                seen[index] = True
                stack.append(tasks[index])
    return [tasks[index] for index in sorted(seen)]


def expected_inputs_digest(tasks: TaskTable, task: Task, more: list[bytes] | None = None) -> bytes | None:
    """Return the digest that a success of `task` must carry (P3), None while an input has no winner.

    The digests of its layers are `more`.
    """
    digests: list[bytes] = []
    inputs = own_inputs(task)
    for position in range(0, len(inputs), 2):
        source = tasks[inputs[position]]
        output = inputs[position + 1]
        outputs = source.outputs
        if source.state == FAILED and task.spec.options.tolerated:
            digests.append(digest_of_failure(source.job, source.index))
        elif source.state != DONE or outputs is None or output >= len(outputs):
            return None
        else:
            digests.append(outputs[output].digest)
    return digest_of_inputs(digests + more if more else digests)


def is_available(task: Task) -> bool:
    """Return whether a DONE task's outputs can still be had."""
    return bool(task.holders) or task.has_data()


def dependency_failure(needed: Task) -> Failure:
    """Return the failure of a task that needs one which has failed or was cancelled."""
    if needed.spec.kind == KIND_GROUP and needed.failure is not None:
        return needed.failure  # it names the member
    cause = ERROR_DEPENDENCY if needed.failure is None else needed.failure.kind
    kind, fate = ERROR_DEPENDENCY, "failed"
    if needed.state == CANCELLED or cause in (ERROR_CANCELLED, ERROR_DEPENDENCY_CANCELLED):
        kind, fate = ERROR_DEPENDENCY_CANCELLED, "was cancelled"
    elif needed.failure is not None and needed.failure.is_for_script():  # which no task tolerates
        kind, fate = ERROR_DEPENDENCY_CANCELLED, "is left to the script"
    pickled = b"" if needed.failure is None else needed.failure.pickled
    passed_on = pickled if len(pickled) <= PASSED_ON_BYTES_MAX else b""
    return Failure(kind, "", f"not run: it needs {needed.spec.name}, which {fate}", "", passed_on)


def give_up_outputs(task: Task) -> list[NodeId]:
    """Give up the copies of a released task; return who held them, [] when it is wanted again."""
    if task.state != DONE or not task.is_released or task.outputs is None:
        return []
    holders = list(task.holders)
    holders.extend([node for node in task.copies if node not in task.holders])
    if task.avoided is not None:
        # They were believed to have lost the outputs, and may have them.
        holders.extend([node for node in task.avoided if node not in holders])
    if task.has_data():  # the facts hold these bytes anyway
        task.holders, task.copies = {}, {}
    else:
        forget_bytes(task)
    return holders


def forget_bytes(task: Task) -> None:
    """Keep only the digests of a DONE task's outputs: who needs them has them made again."""
    assert task.outputs is not None, "J4: a task that is done has outputs"
    task.holders = {}
    task.copies = {}
    task.outputs = [output.bare() for output in task.outputs]


def missing_output(tasks: TaskTable, part: JobPart) -> str:
    """Return why an input that a part takes from earlier parts cannot exist, "" when all can.

    Inputs from within a part were checked when it was decoded, and every task has a first output.
    """
    for position, spec in enumerate(part.tasks):
        for place in range(0, len(spec.inputs), 2):
            source, output = spec.inputs[place], spec.inputs[place + 1]
            known = tasks.get(source) if output and source < part.first_task else None
            if known is not None and known.state != FAILED and output >= known.spec.output_count:
                index = part.first_task + position
                return f"task {index} needs output {output} of task {source}, which has none of that number"
    return ""


def told_failure(task: Task) -> Completion:
    """Return the completion by which watchers learn of a failed task.

    That of an item has its name in place of the digest of inputs, since no client has submitted it.
    """
    assert task.failure is not None, "a failed task has a failure"
    attempt = max(task.attempts, 1)
    name = task.spec.name.encode() if task.part == ITEMS_PART else b""
    return Completion(task.index, attempt, task.ran_on, name, task.duration_s, None, task.failure)
