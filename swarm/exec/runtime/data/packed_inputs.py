"""Reading the inputs of a task that lie in packs; see `swarm.client.jobs.building.packs`."""

from __future__ import annotations

import contextlib
from pathlib import Path

from swarm.exec.runtime.data.task_data import TaskInput
from swarm.exec.runtime.failures import AttemptFailed, missing_object
from swarm.wire.facts import digest_of
from swarm.wire.messages import ENCODING_MEMBER
from swarm.wire.slices import SliceEntry, member_untrusted


def unpack_members(inputs: list[TaskInput]) -> list[TaskInput]:
    """Return the inputs as the payload counts them: with the bytes of members, and without their packs.

    The packs come last, in the order in which members name them.

    Raises:
        AttemptFailed: the node's store has lost a pack, or it is damaged.
    """
    members = {
        at: member_untrusted(one.read()) for at, one in enumerate(inputs) if one.encoding == ENCODING_MEMBER
    }
    if not members:
        return inputs
    numbers = dict.fromkeys([number for number, _ in members.values()])
    own, packs = inputs[: -len(numbers)], dict(zip(numbers, inputs[-len(numbers) :], strict=True))
    for at, (number, entry) in members.items():
        own[at] = TaskInput([entry.digest, entry.encoding, _read(packs[number], entry), None], Path())
    return own


def _read(pack: TaskInput, entry: SliceEntry) -> bytes:
    with pack.open() as file:
        file.seek(entry.offset)
        data = file.read(entry.size)
    if digest_of(data) != entry.digest:  # a signature covers the member, and not its pack
        assert pack.path is not None, "a pack is in the store"
        with contextlib.suppress(OSError):  # the node then fetches it again
            pack.path.unlink()
        raise AttemptFailed(missing_object(pack.path))
    return data
