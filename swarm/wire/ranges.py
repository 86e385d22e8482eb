"""Several calls of one `map` as one Python task: its payload, and the report that it gives of them.

The payload of a *range* is `RANGE` and ``[calls, sent_at, lease_s]``: the pickled arguments of each call, the
client's Unix time, and how much later the range may still begin. Output 0 is the result of its last call if
that is too large for the report. Output 1 is the report, ``[values, encodings, elapsed_s, late_s, stop,
node, failure | nil]``: results of the first calls, a byte with the encoding of each, and why it made no more.

A *sequel* is the task of one call that a range may have made. Its payload is `SEQUEL` and ``[call, position,
has_retries, report]``; where the report is empty, the outputs of the range are its first two inputs.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from swarm.core.errors import DecodeError
from swarm.wire.codec import Body, pack, unpack_untrusted
from swarm.wire.facts import Failure, failure_untrusted
from swarm.wire.messages import ERROR_EXECUTOR_DIED, ERROR_NODE

MARK: Final = b"\xff"
"""Begins both payloads, and no pickle."""
RANGE: Final = MARK + b"R"
SEQUEL: Final = MARK + b"S"
RANGE_S: Final = 0.05
"""How long the calls of one range should take together; a task costs the mesh some milliseconds."""

STOP_END: Final = 0
"""It has made all calls, or has used up its time or its bytes."""
STOP_OWN: Final = 1
"""The call of the last value has acted as a task of its own: it asked which it is, or was a generator."""
STOP_APART: Final = 2
"""One more call was made. It has failed, or its result is output 0."""
STOP_STALLED: Final = 3
"""Told while the range runs: the next call takes long, and is its last."""
STOP_LATE: Final = 4
"""Its lease had run out. Calls may have been cancelled meanwhile, so it made none."""
STOP_AGAIN: Final = 5
"""It is not the first attempt. One of the calls may have killed the executor, so it made none."""


class RangeReport(NamedTuple):
    """What a range has done.

    Attributes:
        values, encodings: of the results of its first calls.
        elapsed_s: how long its calls took together.
        late_s: by the node's clock, how long after it was sent it began; at least 0.
        stop: one of the STOP_ constants.
        failure: of the call behind the values, if that has failed.
        node: the name of the node that made the calls.
    """

    values: list[bytes]
    encodings: bytes
    stop: int
    failure: Failure | None = None
    elapsed_s: float = 0.0
    late_s: float = 0.0
    node: str = ""

    def to_wire(self) -> bytes:
        """Return the layout described at the top of this module."""
        failure = None if self.failure is None else self.failure.to_wire()
        return pack([self.values, self.encodings, self.elapsed_s, self.late_s, self.stop, self.node, failure])


def range_report_untrusted(data: bytes) -> RangeReport:
    """Return the report in some bytes.

    Raises:
        DecodeError: they are none.
    """
    fields = unpack_untrusted(data)
    if not isinstance(fields, list) or len(fields) < 7:
        raise DecodeError("the report of a range is an array of 7")
    body = Body(fields)
    values = [value for value in body.take_list() if isinstance(value, bytes)]
    encodings, elapsed_s, late_s = body.take_bytes(), body.take_number(), body.take_number()
    if len(values) != len(encodings) or elapsed_s < 0 or late_s < 0:
        raise DecodeError("the report of a range has an encoding for each value, and no negative time")
    stop, node = body.take_int(), body.take_text()
    failure = None if fields[6] is None else failure_untrusted(body.take_list())
    return RangeReport(values, encodings, stop, failure, elapsed_s, late_s, node)


def is_final(failure: Failure, has_retries: bool) -> bool:
    """Return whether the leader ends a task at its first failure of this kind."""
    return not has_retries and failure.kind != ERROR_NODE and failure.kind != ERROR_EXECUTOR_DIED
