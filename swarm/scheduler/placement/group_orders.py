"""What placement needs of groups (`swarm.scheduler.jobs.groups`): descriptions, and bytes by node.

Both take a pass over the members, once for each node and not for each reader.
"""

from __future__ import annotations

from typing import Final

from swarm.core.ids import NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import Task
from swarm.wire.codec import pack
from swarm.wire.failed_inputs import failure_as_input
from swarm.wire.messages import ENCODING_GROUP
from swarm.wire.orders import InputRef

DESCRIBED_BYTES_MAX: Final = 1024 * 1024
"""Of the small outputs inside one description; the others go ahead as objects of their own."""


def describe_groups(job: Job, task: Task, node: NodeId) -> list[object]:
    """Return the rows of an OBJECT_GIVE for the groups of a task that a node has not been told of."""
    rows: list[object] = []
    for index in task.spec.inputs[::2]:
        group = job.tasks[index] if index in job.groups else None
        if group is None or group.outputs is None or node in group.copies:
            continue
        group.copies[node] = {}
        members: list[object] = []
        inputs, room = group.spec.inputs, DESCRIBED_BYTES_MAX
        for position in range(0, len(inputs), 2):
            member, output = job.tasks[inputs[position]], inputs[position + 1]
            if member.index in job.groups:  # the template of a fan-out without items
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
        packed = pack([group.outputs[0].digest, len(group.spec.payload) > 0, members])
        rows.append([job.job, index, 0, len(packed), ENCODING_GROUP, packed])
    return rows


def missing_group_bytes(job: Job, group: Task, node: NodeId) -> int:
    """Return how many bytes a node lacks for one reader of a group that is done."""
    if node in group.copies and not group.spec.payload:
        return 0  # an earlier reader brings the members there
    known = job.groups[group.index]
    if node not in known:
        inputs, total = group.spec.inputs, 0
        for position in range(0, len(inputs), 2):
            member, output = job.tasks[inputs[position]], inputs[position + 1]
            if member.outputs is not None and not member.is_at(node, output):
                total += member.outputs[output].size
        known[node] = total // group.spec.output_count
    return known[node]
