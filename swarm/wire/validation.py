"""How the results of a task are validated, and the layout of a comparison and of its verdict.

In a task's options: ``[quorum, copies, errors_max, runs_max, deadline_s, is_adaptive, is_same_platform,
comparer, has_check]``.

A *comparison* is an attempt of the task itself, of kind KIND_COMPARISON. Its inputs are the outputs of two
runs, and its payload is ``[comparer, output_count, keys, attempts, durations_s]`` with two items in a list.
Its only output has the encoding ENCODING_VERDICT and is ``[key, key, verdict, message]``. A result's key
stands for its bytes (:func:`key_of`). A result that is compared with itself is checked for being well-formed.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from swarm.core.errors import DecodeError
from swarm.core.ids import DIGEST_SIZE
from swarm.wire.codec import Body, pack, unpack_body_untrusted
from swarm.wire.facts import Output, digest_of
from swarm.wire.messages import ENCODING_VERDICT

VALIDATION_TAG: Final = "validation=yes"
"""Among the tags on the wire only: a leader that knows no quorums finds no node for such a task."""
RUNS_MAX: Final = 100

DIFFERENT: Final = 0
UNDECIDED: Final = 1
"""The comparison raised an exception."""
EQUAL: Final = 2


class Validation(NamedTuple):
    """The rules by which a task's results count; BOINC's names are in brackets.

    Attributes:
        quorum: different nodes whose results have to agree, >= 1 (min_quorum).
        copies: runs that are started at first, >= 1 (target_nresults).
        errors_max: runs that may fail; one more fails the task (max_error_results).
        runs_max: results and errors together (max_total_results); 0 to bound only the results, by
            `2 * quorum - 1` or `copies` (max_success_results).
        deadline_s: after how long a run is replaced without being stopped, 0 for never (delay_bound).
        is_adaptive: whether the result of a trusted node may count alone.
        is_same_platform: whether all runs are on one architecture and system (homogeneous redundancy).
        comparer: the pickled comparison, b"" for equality.
        has_check: whether it also checks single results.
    """

    quorum: int
    copies: int
    errors_max: int
    runs_max: int = 0
    deadline_s: float = 0.0
    is_adaptive: bool = False
    is_same_platform: bool = False
    comparer: bytes = b""
    has_check: bool = False


def validation_untrusted(body: Body) -> Validation:
    """Return the rules in a body that has their `fields`; raises DecodeError."""
    quorum, copies = body.take_index(), body.take_index()
    errors_max, runs_max, deadline_s = body.take_index(), body.take_index(), body.take_number()
    if not (1 <= quorum <= RUNS_MAX and 1 <= copies <= RUNS_MAX and deadline_s >= 0):
        raise DecodeError(f"a quorum of {quorum} with {copies} copies and a deadline of {deadline_s} s")
    is_adaptive, is_same = body.take_bool(), body.take_bool()
    comparer, has_check = body.take_bytes(), body.take_bool()
    return Validation(
        quorum, copies, errors_max, runs_max, deadline_s, is_adaptive, is_same, comparer, has_check
    )


def key_of(outputs: list[Output]) -> bytes:
    """Return one digest for all outputs of a run."""
    return digest_of(pack([[output.digest, output.encoding] for output in outputs]))


def verdict_output(left: bytes, right: bytes, verdict: int, message: str) -> Output:
    """Return the output of a comparison of the results with these keys."""
    data = pack([left, right, verdict, message])
    return Output(digest_of(data), len(data), ENCODING_VERDICT, data)


def verdict_untrusted(data: bytes) -> tuple[bytes, bytes, int, str]:
    """Return the arguments of :func:`verdict_output` from its bytes; raises DecodeError."""
    body = unpack_body_untrusted(data)
    left, right, verdict = body.take_id(DIGEST_SIZE), body.take_id(DIGEST_SIZE), body.take_int()
    if not DIFFERENT <= verdict <= EQUAL:
        raise DecodeError(f"a comparison has the unknown verdict {verdict}")
    return (left, right, verdict, body.take_text())
