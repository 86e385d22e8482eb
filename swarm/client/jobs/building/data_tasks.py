"""The tasks that bring the functions and arguments of a job, each once."""

from __future__ import annotations

import functools
from typing import Final, Protocol, final

from swarm.client.jobs.building.data_cache import DataCache
from swarm.client.jobs.building.lending import Lending
from swarm.client.jobs.building.mesh_link import MeshLink
from swarm.client.jobs.building.packs import JobPacks
from swarm.client.jobs.building.pending import PendingTasks
from swarm.client.jobs.building.recording import Recording
from swarm.client.jobs.building.retention import Retention
from swarm.client.jobs.building.task_keys import BROUGHT
from swarm.client.specs.options import make_options
from swarm.client.specs.parts import PART_UPLOAD_BYTES_MAX, Data, PendingTask, Upload
from swarm.wire.messages import INLINE_SIZE_MAX, KIND_DATA

_FUNCTIONS_MIN: Final = 4


class Append(Protocol):
    """Adds a task to the job, and returns its number. One that `is_own` is signed."""

    def __call__(self, pending: PendingTask, is_own: bool = True, key: bytes = BROUGHT) -> int: ...


@final
class DataTasks:
    """Finds or appends the task for some bytes. Its callers hold the lock of the job's builder.

    Attributes:
        packs: of the inputs that are too many to travel one by one.
        lending: chooses the calls that are lent, by the tasks here.
    """

    def __init__(
        self,
        append: Append,
        pending: PendingTasks,
        link: MeshLink,
        retention: Retention,
        recording: Recording,
        is_session: bool,
    ) -> None:
        self.packs: Final = JobPacks(functools.partial(append, is_own=False), pending.complete_pack)
        self.lending: Final = Lending()
        self._append: Final = append
        self._pending: Final = pending
        self._link: Final = link
        self._retention: Final = retention
        self._recording: Final = recording
        self._is_session: Final = is_session
        self._inline: Final[dict[bytes, int]] = {}
        self._uploaded: Final = DataCache(1)
        self._functions: Final = DataCache(_FUNCTIONS_MIN)

    def add(self, data: Data, is_kept: bool | None, key: bytes = BROUGHT) -> int:
        """Return the task of some data; an earlier one with equal bytes will do if `is_kept` is False."""
        if is_kept is False:
            known = self._inline.get(data.key, self._uploaded.get(data.key))
            if known is not None:
                return known
        is_inline = data.size <= INLINE_SIZE_MAX
        is_checkpointed = self._retention.is_checkpointed
        task = PendingTask(KIND_DATA, data.name, -1, data.payload(), [], 1, make_options(), is_kept)
        if not is_inline:
            task.upload_size = data.size
            task.is_kept = is_checkpointed if is_kept is False else is_kept  # while it is cached
        index = self._append(task, key=key)
        if is_checkpointed:
            self.lending.data.add(index)
        if is_inline and data.file is not None:
            task.shelve(data)
        if not is_inline and self._recording.found is None:
            pending = self._pending
            pending.uploads.append(Upload(index, data.data, data.encoding, data.key[:-1], file=data.file))
            before = pending.size - len(task.payload) - data.size
            if before <= PART_UPLOAD_BYTES_MAX < pending.size:
                self._link.hurry()  # the network works while the rest of a map is pickled
        if is_kept is False and is_inline:
            self._inline[data.key] = index
        elif is_kept is False:
            self._uploaded.put(data.key, index, data.size)
        return index

    def add_input(self, data: Data) -> int:
        """Return the task of an input. A session needs no packs: its backlog and checkpoints bound it."""
        may_pack = not self._is_session and self._link.level() > 0
        members = self.packs.members
        if may_pack and data.key not in members and data.key not in self._inline:
            if self.packs.takes(data, self._link.memory_free()):
                self.packs.add(data, self._append)
        return members[data.key] if data.key in members else self.add(data, False)

    def add_function(self, data: Data) -> int:
        """Return the task that has the bytes of a function."""
        index = self._functions.get(data.key)
        if index is None:
            index = self.add(data, True)
            self._functions.put(data.key, index, len(data.data))
        return index

    def forget(self, data: Data) -> None:
        """Let the next small input with these bytes have a task of its own."""
        self._inline.pop(data.key, None)
        self.packs.members.pop(data.key, None)

    def forget_inline(self) -> None:
        """Let later tasks use none of the small data so far."""
        self._inline.clear()

    def evict(self) -> None:
        """Have what no longer fits the caches released, after a call was added."""
        if evicted := self._functions.evict() + self._uploaded.evict():
            self._retention.note_evicted(evicted)
