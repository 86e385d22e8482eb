"""Assignments: the leader's order to a node to run a task, and its layout on the wire.

``[job, task, attempt, kind, name, function | nil, payload, inputs, output_count, cpus, memory_bytes,
timeout_s, disk_bytes, environment, resources, checkpoint | nil, signature, shares, pin, is_intermediate,
digest_key]``, those after the timeout only as far as one of them is set, with function and each input
``[task, output, digest | nil, size, encoding, data | nil, holders]``; objects belong to the job of the task
that uses them. Resources are rounded up, and shares are the exact ones if there is a fraction. From level 4
on, a node that has the task's part may get ``[part, digest]`` for the payload. From level 11 on, the
environment may be ``true``, for that of the last assignment of the message that has one.

An input with ENCODING_GROUP names a group, whose description went ahead as an object of that encoding:
``[digest, is_sliced, members]``, each member as an input.

From level 5 on, an environment may have an *attachment*, which belongs to one job. It is then a zero byte,
the u32 length of the description, the description and the attachment.
"""

from __future__ import annotations

import zlib
from typing import Final, NamedTuple, final

from swarm.core.errors import DecodeError
from swarm.core.ids import (
    DIGEST_SIZE,
    GATHERED,
    INDEX_MAX,
    JOB_ID_SIZE,
    NODE_ID_SIZE,
    AttemptKey,
    JobId,
    NodeId,
    ObjectName,
)
from swarm.core.records import Record
from swarm.core.resources import Resources, resource_words, resources_untrusted, whole_units
from swarm.wire.codec import Body, are_counts, body_of, list_of, unpack_body_untrusted
from swarm.wire.facts import Output, digest_of
from swarm.wire.task_checkpoints import TaskCheckpoint, task_checkpoint_untrusted

PAYLOAD_AT: Final = 6
_ENVIRONMENT_AT: Final = 13
REFERRED_BYTES_MIN: Final = 4096
"""A payload of this size is not sent to a node that has it in a part."""
_DESCRIPTION_AT: Final = 5


def with_attachment(description: bytes, attachment: bytes) -> bytes:
    """Return an environment that has both."""
    return b"\0" + len(description).to_bytes(4, "little") + description + attachment


def without_attachment(environment: bytes) -> bytes:
    """Return the description of an environment, which is equal for tasks that can share an executor."""
    if not environment or environment[0]:
        return environment
    size = int.from_bytes(environment[1:_DESCRIPTION_AT], "little")
    return environment[_DESCRIPTION_AT : _DESCRIPTION_AT + size]


class WarmExecutors(NamedTuple):
    """Those that a node has for one environment, and how long the slowest of them took to start."""

    executors: int
    start_s: float


def environment_number(environment: bytes) -> int:
    """Return the number by which a node tells that it has executors for an environment."""
    return zlib.crc32(without_attachment(environment))


def attachment_of(environment: bytes) -> bytes:
    """Return the attachment of an environment, b"" for none."""
    return environment[_DESCRIPTION_AT + len(without_attachment(environment)) :]


@final
class InputRef(Record):
    """An object that a task needs, as the leader names it to the node that will run the task.

    Attributes:
        task, output: which object of the job.
        digest: the winner's digest; None when an earlier assignment to the same node makes the object
            (the node waits for its own result), or its holder forwards it.
        size: bytes, 0 while unknown.
        encoding: an ENCODING_ of `swarm.wire.messages`.
        data: the bytes when they ride along; None when the node has them or must fetch them.
        holders: nodes that have the object in their store, best first.
        members: of a gathered object, those whose slices it has; never on the wire.
    """

    __slots__ = ("data", "digest", "encoding", "holders", "members", "output", "size", "task")

    def __init__(
        self,
        task: int,
        output: int,
        digest: bytes | None,
        size: int,
        encoding: int,
        data: bytes | None,
        holders: list[NodeId],
    ) -> None:
        self.task: Final = task
        self.output: Final = output
        self.digest: Final = digest
        self.size: Final = size
        self.encoding: Final = encoding
        self.data: Final = data
        self.holders: Final = holders
        self.members: list[InputRef] | None = None

    def fields(self) -> tuple[object, ...]:
        return (self.task, self.output, self.digest, self.size, self.encoding, self.data, self.holders)

    def is_forwarded(self) -> bool:
        """Return whether another node is to send it unasked; from level 11 on."""
        return self.digest is None and len(self.holders) > 0

    def to_wire(self) -> list[object]:
        """Return the layout described at the top of this module."""
        return [self.task, self.output, self.digest, self.size, self.encoding, self.data, self.holders]


@final
class GroupDescription:
    """A decoded description of a group; the constructor raises DecodeError.

    Attributes:
        packed: what it was decoded from.
        stored: the members whose bytes are not in it.
        serial: tells it from other descriptions on a node.
    """

    def __init__(self, packed: bytes) -> None:
        body = unpack_body_untrusted(packed)
        self.packed: Final = packed
        self.digest: Final = body.take_id(DIGEST_SIZE)
        self.is_sliced: Final = body.take_bool()
        self.members: Final = [_input_untrusted(item) for item in body.take_list()]
        self.stored: Final = [member for member in self.members if member.data is None]
        self.serial = 0
        if any([member.digest is None for member in self.members]):
            raise DecodeError("the members of a group have digests")


@final
class Assignment(Record):
    """An order to run one attempt of a task.

    Attributes:
        job, task, attempt: which run this is.
        kind: a task kind of `swarm.wire.messages`.
        name: for people.
        function: the object that holds the pickled callable, None when the kind has none.
        payload: see the task kinds.
        inputs: in the order in which the payload refers to them.
        output_count: outputs of a success, >= 1.
        cpus: share of the node's cores it occupies, >= 0, fractions allowed.
        memory_bytes: what it may use, 0 for no limit of its own.
        timeout_s: how long one run may take, 0 for ever.
        disk_bytes: what it may write into its folder, 0 for the node's own limit.
        environment: of its executor; see `TaskOptions`.
        resources: what it holds alone while it runs.
        checkpoint: what it resumes from, None to start afresh.
        signature: see `swarm.wire.signed_work`; b"" for unsigned work.
        pin: see `TaskOptions`.
        is_intermediate: whether only other tasks need its outputs, so that no record has to hold them.
        digest_key: under which its large values are digested (`swarm.formats.keyed_digests`), b"" for none.
        follows: whether it is in one piece with the assignment before it. ASSIGN tells that beside the rows.
    """

    __slots__ = (
        "attempt",
        "checkpoint",
        "cpus",
        "digest_key",
        "disk_bytes",
        "environment",
        "follows",
        "function",
        "inputs",
        "is_intermediate",
        "job",
        "kind",
        "memory_bytes",
        "name",
        "output_count",
        "payload",
        "pin",
        "resources",
        "signature",
        "task",
        "timeout_s",
    )

    def __init__(
        self,
        job: JobId,
        task: int,
        attempt: int,
        kind: int,
        name: str,
        function: InputRef | None,
        payload: bytes,
        inputs: list[InputRef],
        output_count: int,
        cpus: float,
        memory_bytes: int,
        timeout_s: float,
        disk_bytes: int = 0,
        environment: bytes = b"",
        resources: Resources = (),
        checkpoint: TaskCheckpoint | None = None,
        signature: bytes = b"",
        pin: bytes = b"",
        is_intermediate: bool = False,
        digest_key: bytes = b"",
    ) -> None:
        self.follows = False
        self.digest_key = digest_key
        self.is_intermediate = is_intermediate
        self.pin: Final = pin
        self.job: Final = job
        self.task: Final = task
        self.attempt: Final = attempt
        self.kind: Final = kind
        self.name: Final = name
        self.function: Final = function
        self.payload = payload
        self.inputs: Final = inputs
        self.output_count: Final = output_count
        self.cpus: Final = cpus
        self.memory_bytes: Final = memory_bytes
        self.timeout_s: Final = timeout_s
        self.disk_bytes: Final = disk_bytes
        self.environment: Final = environment
        self.resources: Final = resources
        self.checkpoint: Final = checkpoint
        self.signature: Final = signature

    def fields(self) -> tuple[object, ...]:
        return (
            self.job,
            self.task,
            self.attempt,
            self.kind,
            self.name,
            self.function,
            self.payload,
            self.inputs,
            self.output_count,
            self.cpus,
            self.memory_bytes,
            self.timeout_s,
            self.disk_bytes,
            self.environment,
            self.resources,
            self.checkpoint,
            self.signature,
            self.pin,
            self.is_intermediate,
            self.digest_key,
        )

    def to_wire(self) -> list[object]:
        """Return the layout described at the top of this module."""
        fields: list[object] = [
            self.job,
            self.task,
            self.attempt,
            self.kind,
            self.name,
            None if self.function is None else self.function.to_wire(),
            self.payload,
            [item.to_wire() for item in self.inputs],
            self.output_count,
            self.cpus,
            self.memory_bytes,
            self.timeout_s,
        ]
        saved = self.checkpoint
        whole = whole_units(self.resources) if self.resources else self.resources
        has_last = self.is_intermediate or len(self.digest_key) > 0
        has_shares = whole != self.resources or len(self.pin) > 0 or has_last
        has_more = saved is not None or len(self.signature) > 0 or has_shares
        if self.disk_bytes or self.environment or self.resources or has_more:
            fields += [self.disk_bytes, self.environment]
        if self.resources or has_more:
            fields.append(resource_words(whole))
        if has_more:
            fields.append(None if saved is None else saved.to_wire())
        if self.signature or has_shares:
            fields.append(self.signature)
        if has_shares:
            fields.append(resource_words(self.resources))
        if self.pin or has_last:
            fields.append(self.pin)
        if has_last:
            fields.append(self.is_intermediate)
        if self.digest_key:
            fields.append(self.digest_key)
        return fields


def refer_to_payload(row: list[object], part: int, payload: bytes) -> None:
    """Replace the payload in the row of an assignment by where it is, for a node that keeps that part."""
    row[PAYLOAD_AT] = [part, digest_of(payload)]


def share_environments(rows: list[object]) -> None:
    """Leave out the repeated environments of assignments; each is several times as long as the rest."""
    last: object = b""
    for row in rows:
        if isinstance(row, list) and len(row) > _ENVIRONMENT_AT and row[_ENVIRONMENT_AT]:
            if row[_ENVIRONMENT_AT] == last:
                row[_ENVIRONMENT_AT] = True
            else:
                last = row[_ENVIRONMENT_AT]


def restore_environments(rows: list[object]) -> list[object]:
    """Undo :func:`share_environments` in place, and return the rows. What is malformed stays so."""
    last: object = None
    for row in rows:
        if isinstance(row, list) and len(row) > _ENVIRONMENT_AT and row[_ENVIRONMENT_AT]:
            if row[_ENVIRONMENT_AT] is True:
                row[_ENVIRONMENT_AT] = last
            else:
                last = row[_ENVIRONMENT_AT]
    return rows


def assignment_untrusted(fields: list[object]) -> Assignment:
    """Return the assignment that a peer sent.

    Raises:
        DecodeError: the layout is wrong.
    """
    body = Body(fields)
    job = body.take_id(JOB_ID_SIZE)
    task, attempt, kind = body.take_index(), body.take_index(), body.take_int()
    name = body.take_text()
    function_field = body.take_any()
    function = None if function_field is None else _input_untrusted(function_field)
    payload = body.take_bytes()
    inputs = [_input_untrusted(item) for item in body.take_list()]
    output_count = body.take_int()
    cpus = body.take_number()
    memory_bytes = body.take_int()
    timeout_s = body.take_number()
    disk_bytes = body.take_int() if body.has_more() else 0
    environment = body.take_bytes() if body.has_more() else b""
    resources = resources_untrusted(body.take_list()) if body.has_more() else ()
    checkpoint = task_checkpoint_untrusted(body.take_any()) if body.has_more() else None
    signature = body.take_bytes() if body.has_more() else b""
    if body.has_more():
        resources = resources_untrusted(body.take_list()) or resources
    if attempt < 1 or output_count < 1 or cpus < 0 or timeout_s < 0:
        raise DecodeError("an assignment has attempt and outputs >= 1, cpus and timeout >= 0")
    return Assignment(
        job,
        task,
        attempt,
        kind,
        name,
        function,
        payload,
        inputs,
        output_count,
        cpus,
        memory_bytes,
        timeout_s,
        disk_bytes,
        environment,
        resources,
        checkpoint,
        signature,
        body.take_bytes() if body.has_more() else b"",
        body.has_more() and body.take_bool(),
        body.take_bytes() if body.has_more() else b"",
    )


def _input_untrusted(item: object) -> InputRef:
    if not isinstance(item, list) or len(item) < 7:
        raise DecodeError("an input is an array of at least 7")
    task, output, digest, size, encoding, data = item[0], item[1], item[2], item[3], item[4], item[5]
    if not (are_counts(task, output, INDEX_MAX - 1) and are_counts(size, encoding)):
        raise DecodeError("an input has a task, an output, a size and an encoding")
    if digest is not None and (not isinstance(digest, bytes) or len(digest) != DIGEST_SIZE):
        raise DecodeError("an input's digest is missing or a digest")
    if data is not None and (not isinstance(data, bytes) or digest is None or len(data) != size):
        raise DecodeError("an input's data is missing or as long as its size, with a digest")
    holders: list[NodeId] = []
    for holder in list_of(item[6]):
        if not isinstance(holder, bytes) or len(holder) != NODE_ID_SIZE:
            raise DecodeError("an input's holders are node ids")
        holders.append(holder)
    return InputRef(task, output, digest, size, encoding, data, holders)


def wanted_objects_untrusted(rows: list[object]) -> list[tuple[ObjectName, InputRef]]:
    """Return the results that an OBJECT_WANTED names, each with its digest and without data.

    Raises:
        DecodeError: the layout is wrong.
    """
    wanted: list[tuple[ObjectName, InputRef]] = []
    for row in rows:
        body = body_of(row)
        job = body.take_id(JOB_ID_SIZE)
        ref = _input_untrusted(body.take_list())
        if ref.digest is None or ref.data is not None:
            raise DecodeError("a wanted object has a digest and no data")
        wanted.append(((job, ref.task, ref.output), ref))
    return wanted


def forwards_untrusted(rows: list[object]) -> list[tuple[ObjectName, NodeId]]:
    """Return the objects that an OBJECT_FORWARD names, each with its target; raises DecodeError."""
    return [(body.take_key(), body.take_id(NODE_ID_SIZE)) for body in map(body_of, rows)]


def attempts_untrusted(rows: list[object]) -> list[AttemptKey]:
    """Return rows [job, task, number] as keys, of attempts or of objects: both look the same.

    Raises:
        DecodeError: a row is malformed.
    """
    return [body_of(row).take_key() for row in rows]


def brought_rows(order: Assignment) -> list[object]:
    """Return the rows of an OBJECT_GIVE with everything that rides along with an assignment."""
    rows: list[object] = []
    refs = list(order.inputs)
    if order.function is not None:
        refs.append(order.function)
    for ref in refs:
        if ref.data is not None and ref.output < GATHERED:
            rows.append([order.job, ref.task, ref.output, ref.size, ref.encoding, ref.data])
    return rows


def given_objects_untrusted(rows: list[object]) -> list[tuple[ObjectName, Output]]:
    """Return the objects of an OBJECT_GIVE.

    Raises:
        DecodeError: a row is malformed.
    """
    objects: list[tuple[ObjectName, Output]] = []
    for row in rows:
        body = body_of(row)
        name = body.take_key()
        size, encoding = body.take_int(), body.take_int()
        data = body.take_bytes()
        if len(data) != size:
            raise DecodeError(f"an object of {len(data)} bytes that should have {size}")
        objects.append((name, Output(digest_of(data), size, encoding, data)))
    return objects
