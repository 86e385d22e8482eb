"""Completions: the facts that attempts leave behind, and their layout on the wire.

``[task, attempt, node, inputs_digest, duration_s, outputs | nil, error | nil]`` with outputs a list of
``[digest, size, encoding, data | nil, unstarted, record]`` and error ``[kind, type, message, traceback,
pickled, status, records, is_of_node, printed_bytes]``; empty fields at the end of either are left out.
``ended_at, slot`` may follow, and then ``fetch_began_s, fetch_ended_s``, and then ``evidence``.
A fact is never changed and never fenced: anybody may report it at any time (docs/internals/protocol.md).
"""

from __future__ import annotations

from hashlib import blake2b, file_digest
from typing import Any, Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import DIGEST_SIZE, INDEX_MAX, NODE_ID_SIZE, NodeId
from swarm.core.records import Record
from swarm.core.work import WORK
from swarm.wire.codec import Body, are_counts
from swarm.wire.messages import ERROR_RESULT, ERROR_TASK

MISSING_EDGE: Final = "MissingEdge"
NEEDS_SCRIPT: Final = "NeedsScript"
NO_ROOM_TO_WAIT: Final = "NoRoomToWait"
"""The type name of a failure that `Failure.is_refused_wait` recognises."""
WORK_REFUSED: Final = "WorkRefused"
"""The type name of a failure that `Failure.is_refused_work` recognises."""
CANNOT_FETCH: Final = "this node cannot fetch it on demand"
"""In the message of a `FileUnavailable` that another node would not raise. Programs know its type name."""
PROGRAM_NOT_FOUND: Final = "ProgramNotFound"
NODE_LOST: Final = "NodeLost"
"""The type name of a failure that `Failure.is_node_lost` recognises."""
RECORD_BYTES_MAX: Final = 16 * 1024
"""Of `Output.record`."""
REUSED: Final = b"\xfe" * NODE_ID_SIZE
"""Stands for the node in a success that a client offers from an earlier job (`swarm.client.reuse`)."""


@final
class Output(Record):
    """One output of a successful attempt; `data` is None when it stays in its maker's store.

    Attributes:
        unstarted: in the first output of a command or script, the programs that it could not start.
            Here they last as long as the result does.
        record: in the first output of a task, some or all of its record (`swarm.workspace.steps.records`).
    """

    __slots__ = ("data", "digest", "encoding", "record", "size", "unstarted")

    def __init__(
        self,
        digest: bytes,
        size: int,
        encoding: int,
        data: bytes | None,
        unstarted: tuple[str, ...] = (),
        record: bytes = b"",
    ) -> None:
        self.digest: Final = digest
        self.size: Final = size
        self.encoding: Final = encoding
        self.data: Final = data
        self.unstarted: Final = unstarted
        self.record: Final = record

    def bare(self) -> Output:
        """Return it without its bytes."""
        return Output(self.digest, self.size, self.encoding, None, self.unstarted, self.record)

    def fields(self) -> tuple[object, ...]:
        return (self.digest, self.size, self.encoding, self.data)

    def to_wire(self) -> list[object]:
        """Return the layout described at the top of this module."""
        row: list[object] = [self.digest, self.size, self.encoding, self.data]
        if self.unstarted or self.record:
            row.append(list(self.unstarted))
        if self.record:
            row.append(self.record)
        return row


@final
class Failure(Record):
    """Why an attempt failed.

    Attributes:
        kind: one of the ERROR_ kinds of `swarm.wire.messages`.
        type_name: the exception's class, "" when there was none.
        message: one line for people.
        traceback: as text, "" when there was none.
        pickled: the pickled exception, b"" when it cannot be pickled.
        status: how the program ended that the attempt ran: its exit code in digits, or the name of the signal
            that killed it; "" when there was none.
        records: what the failed step of a graph has used (`swarm.workspace.steps.records`), else b"".
    """

    __slots__ = (
        "is_of_node",
        "kind",
        "message",
        "pickled",
        "printed_bytes",
        "records",
        "status",
        "traceback",
        "type_name",
    )

    def __init__(
        self,
        kind: int,
        type_name: str,
        message: str,
        traceback: str = "",
        pickled: bytes = b"",
        status: str = "",
        records: bytes = b"",
        is_of_node: bool = False,
        printed_bytes: int = 0,
    ) -> None:
        self.records: Final = records
        self.is_of_node: Final = is_of_node  # it lacks a file or the memory that another node may have
        self.printed_bytes: Final = printed_bytes  # of a command's standard output, which the log may cut
        self.kind: Final = kind
        self.type_name: Final = type_name
        self.message: Final = message
        self.traceback: Final = traceback
        self.pickled: Final = pickled
        self.status: Final = status

    def fields(self) -> tuple[object, ...]:
        return (
            self.kind,
            self.type_name,
            self.message,
            self.traceback,
            self.pickled,
            self.status,
            self.records,
            self.is_of_node,
            self.printed_bytes,
        )

    def with_records(self, records: bytes) -> Failure:
        """Return the same failure with the records of its step."""
        return Failure(
            self.kind,
            self.type_name,
            self.message,
            self.traceback,
            self.pickled,
            self.status,
            records,
            self.is_of_node,
            self.printed_bytes,
        )

    def with_message(self, message: str) -> Failure:
        """Return the same failure with another message."""
        return Failure(
            self.kind,
            self.type_name,
            message,
            self.traceback,
            self.pickled,
            self.status,
            self.records,
            self.is_of_node,
            self.printed_bytes,
        )

    def size_bytes(self) -> int:
        """Return about how much memory its texts and its exception take."""
        return len(self.message) + len(self.traceback) + len(self.pickled)

    def summary(self) -> str:
        """Return the message; that of a function's own error with its type, as a traceback ends."""
        if self.kind == ERROR_TASK and self.type_name and self.traceback and not self.status:
            return f"{self.type_name}: {self.message}" if self.message else self.type_name
        return self.message

    def is_refused_wait(self) -> bool:
        """Return whether the task was stopped because its node had no room for one more that waits."""
        return self.type_name == NO_ROOM_TO_WAIT and not self.traceback

    def is_refused_work(self) -> bool:
        """Return whether the task never started because no key that its node trusts had signed it."""
        return self.type_name == WORK_REFUSED and not self.traceback

    def is_node_lost(self) -> bool:
        """Return whether a pinned task has no result because of its node; it may or may not have run."""
        return self.type_name == NODE_LOST and not self.traceback

    def spares_node(self) -> bool:
        """Return whether its node is surely still good for other work."""
        return self.is_unmet_need() or self.is_refused_work() or self.is_node_lost() or self.is_for_script()

    def is_for_script(self) -> bool:
        """Return whether the task has to run in the script that has submitted its graph."""
        return self.type_name == NEEDS_SCRIPT and not self.traceback

    def is_unmet_need(self) -> bool:
        """Return whether its node lacks the packages, program, files or memory that another may have."""
        return self.is_of_node or self.is_failed_build() or self.is_missing_program()

    def is_missing_program(self) -> bool:
        """Return whether the task's program is not installed on its node."""
        return self.type_name == PROGRAM_NOT_FOUND and (self.status != "" or not self.traceback)

    def is_failed_build(self) -> bool:
        """Return whether the task never started because its node could not build its environment."""
        return self.type_name == "EnvironmentFailed" and not self.traceback

    def to_wire(self) -> list[object]:
        """Return the layout described at the top of this module."""
        row: list[object] = [self.kind, self.type_name, self.message, self.traceback, self.pickled]
        later: list[object] = [self.status, self.records, self.is_of_node, self.printed_bytes]
        while later and not later[-1]:
            later.pop()
        return row + later


def needs_script(reason: str) -> Failure:
    """Return a failure that `Failure.is_for_script`."""
    return Failure(ERROR_RESULT, NEEDS_SCRIPT, reason)


def node_lost(message: str) -> Failure:
    """Return a failure that `Failure.is_node_lost`; its kind is final for leaders of earlier releases too."""
    return Failure(ERROR_TASK, NODE_LOST, message)


@final
class Completion(Record):
    """An attempt ended: with outputs (a success) or a failure, exactly one of the two.

    Attributes:
        task: index in its job.
        attempt: number of the attempt, >= 1.
        node: who ran it.
        inputs_digest: :func:`digest_of_inputs` of the objects it really used.
        duration_s: run time in the executor, seconds >= 0.
        outputs: None for a failure.
        failure: None for a success.
        ended_at: Unix time of its node, 0 where that was not told. This and the following serve timelines
            only, and do not count when completions are compared.
        slot: number of the executor that ran it.
        fetch_began_s, fetch_ended_s: how long before its end its inputs were downloaded; 0 if none was.
        evidence: of a traced command, see `swarm.wire.evidence`; else b"". It is not compared either.
    """

    __slots__ = (
        "attempt",
        "duration_s",
        "ended_at",
        "evidence",
        "failure",
        "fetch_began_s",
        "fetch_ended_s",
        "inputs_digest",
        "node",
        "outputs",
        "slot",
        "task",
    )

    def __init__(
        self,
        task: int,
        attempt: int,
        node: NodeId,
        inputs_digest: bytes,
        duration_s: float,
        outputs: list[Output] | None,
        failure: Failure | None,
    ) -> None:
        assert (outputs is None) != (failure is None), "a completion has outputs or a failure"
        self.task: Final = task
        self.attempt: Final = attempt
        self.node: Final = node
        self.inputs_digest: Final = inputs_digest
        self.duration_s: Final = duration_s
        self.outputs: Final = outputs
        self.failure: Final = failure
        self.ended_at = 0.0
        self.slot = 0
        self.fetch_began_s = 0.0
        self.fetch_ended_s = 0.0
        self.evidence = b""

    def timed_like(self, other: Completion) -> Completion:
        """Take the times, the slot and the evidence of another one, and return this."""
        self.ended_at = other.ended_at
        self.slot = other.slot
        self.evidence = other.evidence
        self.fetch_began_s = other.fetch_began_s
        self.fetch_ended_s = other.fetch_ended_s
        return self

    def fields(self) -> tuple[object, ...]:
        return (
            self.task,
            self.attempt,
            self.node,
            self.inputs_digest,
            self.duration_s,
            self.outputs,
            self.failure,
        )

    def to_wire(self) -> list[object]:
        """Return the layout described at the top of this module."""
        outputs: list[object] | None = None
        if self.outputs is not None:
            outputs = [output.to_wire() for output in self.outputs]
        failure = None if self.failure is None else self.failure.to_wire()
        row: list[object] = [self.task, self.attempt, self.node, self.inputs_digest, self.duration_s]
        row.append(outputs)
        row.append(failure)
        if self.ended_at or self.evidence:
            row.append(self.ended_at)
            row.append(self.slot)
            if self.fetch_began_s or self.evidence:
                row.append(self.fetch_began_s)
                row.append(self.fetch_ended_s)
            if self.evidence:
                row.append(self.evidence)
        return row


def data_bytes(completion: Completion) -> int:
    """Return the bytes of outputs that ride along with a completion."""
    total = 0
    if completion.outputs is not None:
        for output in completion.outputs:
            total += 0 if output.data is None else output.size
    return total


def with_outputs(one: Completion, outputs: list[Output]) -> Completion:
    """Return the same success with other outputs."""
    made = Completion(one.task, one.attempt, one.node, one.inputs_digest, one.duration_s, outputs, None)
    return made.timed_like(one)


def without_data(completion: Completion) -> Completion:
    """Return the same completion with none of its outputs' bytes."""
    if completion.outputs is None:
        return completion
    return with_outputs(completion, [output.bare() for output in completion.outputs])


def digest_of(data: bytes) -> bytes:
    """Return the digest by which objects are compared: BLAKE2b of 16 bytes."""
    return blake2b(data, digest_size=DIGEST_SIZE).digest()


def digest_of_file(file: Any) -> bytes:
    """Return `digest_of` the content of a binary file that has just been opened; raises OSError."""
    return file_digest(file, _new_hash).digest()


def _new_hash() -> blake2b:
    return blake2b(digest_size=DIGEST_SIZE)


def digest_of_inputs(digests: list[bytes]) -> bytes:
    """Return one digest for the inputs of an attempt, in order; b"" for none."""
    if not digests:
        return b""
    return digest_of(b"".join(digests))


def completion_untrusted(fields: list[object]) -> Completion:
    """Return the completion that a peer sent.

    Raises:
        DecodeError: the layout is wrong.
    """
    WORK.units += 1
    if len(fields) < 7:
        raise DecodeError("a completion has at least 7 fields")
    task: Any = fields[0]
    attempt: Any = fields[1]
    node, inputs_digest, made, error = fields[2], fields[3], fields[5], fields[6]
    duration_s = Body(fields[4:5]).take_number()
    if not are_counts(task, attempt, INDEX_MAX - 1) or attempt < 1 or duration_s < 0:
        raise DecodeError("a completion has a task, an attempt >= 1 and a duration >= 0")
    if not (isinstance(node, bytes) and len(node) == NODE_ID_SIZE and isinstance(inputs_digest, bytes)):
        raise DecodeError("a completion has a node and a digest of its inputs")
    if isinstance(made, list) and error is None:
        completion = Completion(task, attempt, node, inputs_digest, duration_s, outputs_untrusted(made), None)
    elif isinstance(error, list) and made is None:
        completion = Completion(
            task, attempt, node, inputs_digest, duration_s, None, failure_untrusted(error)
        )
    else:
        raise DecodeError("a completion has an array of outputs or a failure")
    return _timed(completion, Body(fields[7:])) if len(fields) > 7 else completion


def _timed(completion: Completion, rest: Body) -> Completion:
    completion.ended_at = rest.take_number()
    completion.slot = rest.take_index()
    if rest.has_more():
        completion.fetch_began_s = max(0.0, rest.take_number())
        completion.fetch_ended_s = max(0.0, rest.take_number())
    if rest.has_more():
        completion.evidence = rest.take_bytes()
    return completion


def outputs_untrusted(fields: list[object]) -> list[Output]:
    """Return the outputs that a peer or an executor sent.

    Raises:
        DecodeError: the layout is wrong.
    """
    return [output_untrusted(item) for item in fields]


def failure_untrusted(fields: list[object]) -> Failure:
    """Return the failure that a peer or an executor sent.

    Raises:
        DecodeError: the layout is wrong.
    """
    body = Body(fields)
    kind = body.take_int()
    type_name, message, traceback = body.take_text(), body.take_text(), body.take_text()
    pickled = body.take_bytes()
    status = body.take_text() if body.has_more() else ""
    records = body.take_bytes() if body.has_more() else b""
    if body.has_more():
        is_of_node = body.take_bool()
    else:  # releases before 0.9 say so only in words
        is_of_node = type_name == "FileUnavailable" and not traceback and CANNOT_FETCH in message
    printed_bytes = body.take_int() if body.has_more() else 0
    return Failure(kind, type_name, message, traceback, pickled, status, records, is_of_node, printed_bytes)


def output_untrusted(item: object) -> Output:
    """Return one output; raises DecodeError. Several nodes decode each, and a `Body` takes thrice as long."""
    if not isinstance(item, list) or len(item) < 4:
        raise DecodeError("an output is an array of at least 4")
    digest, size, encoding, data = item[0], item[1], item[2], item[3]
    if not (isinstance(digest, bytes) and len(digest) == DIGEST_SIZE and are_counts(size, encoding)):
        raise DecodeError("an output has a digest, a size and an encoding")
    if data is not None and (not isinstance(data, bytes) or len(data) != size):
        raise DecodeError("an output's data is missing or as long as its size")
    if len(item) == 4:
        return Output(digest, size, encoding, data)
    names, record = item[4], item[5] if len(item) > 5 else b""
    if not (isinstance(names, list) and isinstance(record, bytes)):
        raise DecodeError("an output ends with a list of programs and a record")
    unstarted = tuple([Body([name]).take_text() for name in names]) if names else ()
    return Output(digest, size, encoding, data, unstarted, record)
