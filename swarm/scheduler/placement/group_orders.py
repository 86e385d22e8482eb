"""What placement needs of groups (`swarm.scheduler.jobs.groups`): descriptions, and bytes by node.

Both take a pass over the members, once for each node and not for each reader. A task with thousands of inputs
has them in many groups, which are described to its node over several steps before it is given out.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import INDEX_MAX, NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.wire.codec import pack
from swarm.wire.failed_inputs import failure_as_input
from swarm.wire.messages import ENCODING_GROUP
from swarm.wire.orders import InputRef

DESCRIBED_BYTES_MAX: Final = 1024 * 1024
"""Of the small outputs inside one description; the others go ahead as objects of their own."""


def _undescribed(job: Job, task: Task, node: NodeId) -> list[Task]:
    groups = [
        job.tasks[index] for index in dict.fromkeys(task.spec.inputs[::2]) if index in job.groups.by_task
    ]
    return [group for group in groups if group.outputs is not None and node not in group.copies]


def needs_slices(job: Job, task: Task, node: NodeId) -> bool:
    """Return whether it takes more than one step to describe the groups of a task to a node."""
    groups = _undescribed(job, task, node)
    return sum([len(group.spec.inputs) // 2 for group in groups[:-1]]) >= job.slice_tasks


def describe_groups(job: Job, task: Task, node: NodeId, most: int = INDEX_MAX) -> list[object]:
    """Return the rows of an OBJECT_GIVE for the groups of a task that a node has not been told of.

    It stops after the group with which it has described `most` members.
    """
    rows: list[object] = []
    for group in _undescribed(job, task, node):
        if most <= 0:
            break
        assert group.outputs is not None, "only a group that is done is described"
        most -= len(group.spec.inputs) // 2
        group.copies[node] = {}
        mark = job.tasks.mark()
        members: list[object] = []
        inputs, room = group.spec.inputs, DESCRIBED_BYTES_MAX
        for position in range(0, len(inputs), 2):
            member, output = job.tasks[inputs[position]], inputs[position + 1]
            if member.index in job.groups.by_task:  # the template of a fan-out without items
                continue
            if member.outputs is None:
                assert member.failure is not None, (
                    "a group that is done has members that are, or tolerates them"
                )
                made = failure_as_input(job.job, member.index, member.spec.name, member.failure)
            else:
                made = member.outputs[output]
            data, holders = made.data, list(member.holders) if made.data is None else []
            if data is not None and made.size > room and member.outputs is not None:
                if not member.is_at(node, output):
                    rows.append([job.job, member.index, output, made.size, made.encoding, data])
                    member.note_copy(node, output)
                data = None
            room -= 0 if data is None else made.size
            ref = InputRef(member.index, output, made.digest, made.size, made.encoding, data, holders)
            members.append(ref.to_wire())
        job.tasks.repack(mark)  # else one later step would pack the members of all groups
        packed = pack([group.outputs[0].digest, len(group.spec.payload) > 0, members])
        rows.append([job.job, group.index, 0, len(packed), ENCODING_GROUP, packed])
    return rows


def missing_group_bytes(job: Job, group: Task, node: NodeId, reader: Task) -> int:
    """Return how many bytes a node lacks for one reader of a group that is done.

    If the reader has more members than fit into a step, a sample of them tells.
    """
    if node in group.copies and not group.spec.payload:
        return 0  # an earlier reader brings the members there
    known = job.groups.by_task[group.index]
    if node not in known:
        inputs, total = group.spec.inputs, 0
        sample_count = max(job.slice_tasks // len(reader.spec.inputs), 1)
        stride = max(len(inputs) // 2 // sample_count, 1)
        for position in range(0, len(inputs), 2 * stride):
            member, output = job.tasks[inputs[position]], inputs[position + 1]
            if member.outputs is not None and not member.is_at(node, output):
                total += stride * member.outputs[output].size
        known[node] = total // group.spec.output_count
    return known[node]
