"""One task with its inputs, for a client that runs it itself (`swarm.client.management.debugging`)."""

from __future__ import annotations

from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_graph import own_inputs
from swarm.scheduler.jobs.task_states import FAILED, STATE_NAMES, Task
from swarm.scheduler.leader.answers.resubmit import available_input
from swarm.scheduler.leader.status.results import ANSWER_BYTES_MAX
from swarm.scheduler.records.core import JobRecords
from swarm.wire.failed_inputs import failure_as_input


def task_with_inputs(job: Job, records: JobRecords, task: Task) -> dict[str, object]:
    """Return the answer to "again" with ``task``.

    ``inputs`` are as the payload counts them, with the members of groups, and followed by any function. Each
    is [task, output, slice or -1, name or "" for data, state, whether it is stored, the object or nil].
    An object that is not stored may still be in a node's cache.
    """
    spec = task.spec
    wanted: list[tuple[int, int, int]] = []
    inputs = own_inputs(task) + job.layers.of_ended(job.tasks, task)
    for index, output in zip(inputs[::2], inputs[1::2], strict=True):
        if index in job.groups.by_task:
            group = job.tasks[index].spec
            members = zip(group.inputs[::2], group.inputs[1::2], strict=True)
            wanted += [(member, number, output if group.payload else -1) for member, number in members]
        else:
            wanted.append((index, output, -1))
    if spec.function >= 0:
        wanted.append((spec.function, 0, -1))
    rows: list[object] = []
    room = ANSWER_BYTES_MAX
    for index, output, slice_number in wanted:
        source = job.tasks[index]
        stored = available_input(job, source, output, records)
        if source.state == FAILED and source.failure and job.tolerates(task.index, index):
            stored = failure_as_input(job.job, index, source.spec.name, source.failure)
        elif stored is not None and stored.data is not None:
            room -= stored.size
            stored = stored if room >= 0 else stored.bare()
        known = stored or (source.outputs[output] if source.outputs else None)
        name = "" if source.is_data else source.spec.name
        rows.append(
            [
                index,
                output,
                slice_number,
                name,
                STATE_NAMES[source.state],
                bool(stored),
                known and known.to_wire(),
            ]
        )
    return {
        "job": job.job,
        "kind": spec.kind,
        "payload": job.payload_of(task),
        "environment": spec.options.environment,
        "inputs": rows,
        "step_records": task.failure.records if task.failure else b"",
    }
