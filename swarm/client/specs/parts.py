"""The pieces that a job part is made of, on the client's side: pending tasks, their inputs, uploads."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple, Protocol

from swarm.client.specs.groups import Members
from swarm.client.specs.source_files import PackedFiles, SourceFile
from swarm.core.durability import Durability
from swarm.serialization.serialize import Reference
from swarm.wire.facts import Output, digest_of
from swarm.wire.job_part import TaskOptions, TaskSpec, data_payload
from swarm.wire.messages import INLINE_SIZE_MAX, KIND_DATA, KIND_GROUP

PART_TASKS_MAX: Final = 2_500
"""A node reads a part in one step, which has to be short on a small board too."""
NAMED_PART_TASKS_MAX: Final = 50_000
"""A job that is named by its content must be cut as every release has cut it."""
PART_BYTES_MAX: Final = 1024 * 1024
"""Each node copies a part several times, and no task of it starts before that."""
PART_UPLOAD_BYTES_MAX: Final = 8 * 1024 * 1024
TASK_WEIGHT: Final = 2000
"""Bytes that a task takes in the memory of the leader besides its payload, about."""
UNBOUNDED: Final = 2**62


@dataclass(slots=True, eq=False, repr=False)
class Upload:
    """Bytes too large for a message, to be put into the store of the node that gets the part.

    Without a `durability` of its own, it gets that of its job when its part is taken. If it is lent, other
    nodes may get it, and `node` is the one that did.
    """

    task: int
    data: bytes
    encoding: int
    digest: bytes = b""
    output: int = 0
    file: SourceFile | PackedFiles | None = None  # has the bytes in place of `data`
    durability: Durability | None = None
    node: bytes = b""

    @property
    def is_lent(self) -> bool:
        """Whether this client keeps it, to send it again."""
        return self.durability in (Durability.LENT, Durability.SESSION, Durability.DEFERRED)

    @property
    def size(self) -> int:
        """How many bytes it has."""
        return len(self.data) if self.file is None else self.file.size


@dataclass(slots=True, eq=False, repr=False)
class Part:
    """A part of a job, ready to be sent and to be sent again.

    Attributes:
        number: its place in the job, from 0.
        total: how many parts the job has, 0 while more may follow.
        weight: bytes that its tasks take in the mesh until they have ended, about.
        run_count: how many of its tasks are not mere data.
        may_run_first: whether its tasks may run before it is durable; the client sends the same again.
        payloads: of its lent calls, by task (`swarm.wire.lent_calls`).
    """

    number: int
    blob: bytes
    uploads: list[Upload]
    total: int
    weight: int = 0
    run_count: int = 0
    may_run_first: bool = False
    payloads: dict[int, bytes] = field(default_factory=dict)


class Data(Reference):
    """Bytes that the client brings, on their way to become a task; equal ones become one.

    Attributes:
        origin: the future whose result they are, if any. Results of different futures stay different inputs
            of a task, which may change one and not the other.
        file: has the bytes in place of `data`, which is empty then.
    """

    __slots__ = ("data", "encoding", "file", "key", "name", "origin", "size")

    def __init__(
        self, data: bytes | SourceFile, encoding: int, name: str = "data", origin: object = None
    ) -> None:
        if isinstance(data, SourceFile):
            file, content, size, digest = data, b"", data.size, data.digest
        else:
            file, content, size, digest = None, data, len(data), digest_of(data)
        self.origin: Final = origin
        self.data: Final = content
        self.file: Final = file
        self.size: Final = size
        self.encoding: Final = encoding
        self.name: Final = name
        self.key: Final = digest + bytes((encoding,))

    def read(self, size_max: int = -1) -> bytes:
        """Return the bytes, or their beginning; ConfigError if their file has changed."""
        if self.file is not None:
            return self.file.read(size_max)
        return self.data if size_max < 0 else self.data[:size_max]

    def payload(self) -> bytes:
        """Return the payload of its task, which has the bytes if they are few."""
        inline = self.read() if self.size <= INLINE_SIZE_MAX else None
        return data_payload(Output(self.key[:-1], self.size, self.encoding, inline))


class Arguments(NamedTuple):
    """Those of one call: all as they are pickled, the constant ones, and the tasks that give the others."""

    payload: bytes
    args: tuple[Any, ...]
    kwargs: dict[str, Any]
    sources: list[int]


class Sources(Protocol):
    """Knows what references stand for; a job's builder does."""

    def source_of(self, reference: Reference) -> tuple[int, int] | Data:
        """Return (task, output) that a reference stands for, or its data."""

    def member_of(self, reference: Reference, number: int | None) -> tuple[int, int] | Data:
        """Do the same for a member of a group, or for one of its slices."""


class Inputs:
    """Collects the inputs of one task while its arguments are pickled.

    Attributes:
        groups: what stands for each `swarm.shuffle.group` in the pickle.
    """

    __slots__ = ("_job", "_positions", "groups", "sources")

    def __init__(self, job: Sources) -> None:
        self._job = job
        self._positions: dict[object, int] = {}
        self.sources: list[tuple[int, int] | Data] = []
        self.groups: dict[Members, tuple[int, int, None]] = {}

    def position_of(self, reference: Reference) -> Any:
        """Return what stands for a reference in the pickle; the `InputOf` of the task."""
        if type(reference) is Members:
            return self._add_members(reference)
        return self.add(reference if type(reference) is Data else self._job.source_of(reference))

    def _add_members(self, members: Members) -> tuple[int, int, None]:
        if members not in self.groups:
            job, number = self._job, members.number
            found = [job.member_of(one, number) for one in members.references]
            self.groups[members] = (len(self.sources), members.most or len(found), None)
            self.sources += found
        return self.groups[members]

    def add(self, source: tuple[int, int] | Data) -> int:
        """Return the position of a source among the inputs, a new one when it was not there."""
        key = source if isinstance(source, tuple) else (source.key, source.origin)
        count = len(self.sources)
        position = self._positions.setdefault(key, count)
        if position == count:
            self.sources.append(source)
        return position


@dataclass(slots=True, eq=False, repr=False)
class PendingTask:
    """A task added and not taken yet; `is_kept` None means as long as somebody holds a future of it.

    Attributes:
        signature: see `TaskSpec`.
        last_use: the last task that was added with an output of this one as input, -1 for none.
        shelved: the data from whose file the payload is read again, and the size of that payload.
        is_lendable: whether it is a call that a session may lend.
    """

    kind: int
    name: str
    function: int
    payload: bytes
    inputs: list[int]
    output_count: int
    options: TaskOptions
    is_kept: bool | None
    signature: bytes = b""
    last_use: int = -1
    upload_size: int = 0
    shelved: tuple[Data, int] | None = None
    is_lendable: bool = False

    def shelve(self, data: Data) -> None:
        """Drop the payload until it is sent: many small files together may not fit in memory."""
        self.shelved, self.payload = (data, len(self.payload)), b""

    def payload_size(self) -> int:
        """Return the bytes of its payload."""
        return len(self.payload) if self.shelved is None else self.shelved[1]

    def spec(self, is_kept: bool) -> TaskSpec:
        """Return the task as parts carry it."""
        return TaskSpec(
            self.kind,
            self.name,
            self.function,
            self.payload if self.shelved is None else self.shelved[0].payload(),
            self.inputs,
            self.output_count,
            self.options,
            is_kept,
            None,
            self.signature,
        )


def bounded_count(pending: list[PendingTask], room: int = UNBOUNDED, most: int = PART_TASKS_MAX) -> int:
    """Return how many of the pending tasks fit into one part, and into a weight of `room`."""
    size, uploaded, has_work = 0, 0, False
    members = 0
    for count, task in enumerate(pending):
        if uploaded > PART_UPLOAD_BYTES_MAX and pending[count - 1].kind != KIND_DATA:
            return count  # no task begins before all uploads of its part have arrived
        uploaded += task.upload_size
        payload_size = task.payload_size()
        size += payload_size + len(task.signature) + 8 * len(task.inputs)
        room -= payload_size + task.upload_size + TASK_WEIGHT
        if members > PART_TASKS_MAX:
            return count  # a member of a group costs the leader about as much as a task
        members += len(task.inputs) // 2 if task.kind == KIND_GROUP else 0
        if (count and (count >= most or size > PART_BYTES_MAX)) or (room < 0 and has_work):
            return count
        has_work = has_work or task.kind != KIND_DATA or task.is_kept is None
    return len(pending)
