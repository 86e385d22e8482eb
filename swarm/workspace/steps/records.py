"""What a run of a step has used and changed. The records of its runs are the last output of a step's task."""

from __future__ import annotations

import contextlib
import zlib
from typing import Any, Final, NamedTuple

import msgpack

from swarm.core.errors import DecodeError
from swarm.workspace.observations import Seen

_PLAIN_BYTES_MAX: Final = 256 * 1024 * 1024

DECLARED: Final = b"declared"
"""Stands for the digest of an output that a program passes on as a result."""


class StepRecord(NamedTuple):
    """Its paths are relative to the project.

    Attributes:
        order: as in `Change`.
        parents: the numbers of the steps that it needs.
        step, name: of its step, and of this run.
        is_shown: whether its standard output or value is for the user, and not for other steps.
        for_files: in the first run of a fan-out, its patterns.
        key, of_node, stdout_bytes: only in the records of release 0.9 and earlier; `of_node` shows a trace.
        seen: all that it has read, tested or missed.
        listed: the names in each folder that it has listed, and whether they were inherited.
        wildcards: for each of those folders, the patterns of the names that can matter to it.
        made: the names that it has created, even for a moment.
        changes: by name the kind and digest of each, and whether the name has appeared or disappeared.
        doubts: as for `pack_originals`.
        printed: the standard output of a function in a submitted workflow.
        is_checked: whether it lacks a trace that it needs; none is needed under ``--unchecked``.
        left_outside, used_outside: the files that it has left on its node, and the paths there at which it
            may have expected an ancestor's. They begin with ``/`` or ``~/``.
        unrelocated: its files that work only on its node.
        is_stacked: whether the leader passes its layer on (`layers.stacked`). Its place in the graph is then
            blank, and so are the names of a function without a `StepOrder`.
        is_serial: as in `StepOrder`; such a run needs no trace.
        claimed: those of `changes` that it has created as a lock or a database; see `CLAIMED`.
    """

    order: tuple[int, int]
    parents: tuple[int, ...]
    step: str
    name: str
    is_shown: bool = False
    for_files: tuple[str, ...] = ()
    key: bytes = b""
    seen: dict[str, Seen] = {}  # noqa: RUF012 - records are never changed
    listed: dict[str, dict[str, bool]] = {}  # noqa: RUF012
    wildcards: dict[str, tuple[str, ...]] = {}  # noqa: RUF012
    made: tuple[str, ...] = ()
    changes: dict[str, tuple[int, bytes, bool]] = {}  # noqa: RUF012
    of_node: bytes = b""
    doubts: dict[str, str] = {}  # noqa: RUF012
    stdout_bytes: int = 0
    printed: bytes = b""
    is_reused: bool = False
    is_checked: bool = True
    left_outside: tuple[str, ...] = ()
    used_outside: tuple[str, ...] = ()
    unrelocated: tuple[str, ...] = ()
    is_stacked: bool = False
    is_serial: bool = False
    claimed: tuple[str, ...] = ()

    def builds_on(self, name: str) -> bool:
        """Return whether it has read the file that it was given at a name, or would not have replaced one."""
        seen = self.seen.get(name)
        return name in self.claimed or bool(seen and seen.is_read and seen.version)


def packed_records(records: list[StepRecord]) -> bytes:
    """Return the bytes of an output; b"" for no records."""
    return zlib.compress(msgpack.packb(records, unicode_errors="surrogatepass")) if records else b""


def behind_task_record(task_record: bytes, records: bytes) -> bytes:
    """Return an `Output.record` with the packed records of a step that has no further outputs."""
    return (task_record or zlib.compress(b"")) + records


def from_behind_task_record(data: bytes) -> bytes:
    """Undo :func:`behind_task_record`; b"" for a task that has used no file."""
    reader = zlib.decompressobj()
    with contextlib.suppress(zlib.error):
        reader.decompress(data, _PLAIN_BYTES_MAX)
    return reader.unused_data


def step_records_untrusted(data: bytes) -> list[StepRecord]:
    """Return the records in an output; raises DecodeError."""
    types = list(map(type, StepRecord((0, 0), (), "", "")))
    try:
        plain = zlib.decompressobj().decompress(data, _PLAIN_BYTES_MAX)
        rows: Any = msgpack.unpackb(plain, use_list=False, unicode_errors="surrogatepass") if data else ()
        records = [StepRecord(*row[: len(types)]) for row in rows]
        for one in records:
            if list(map(type, one)) != types or list(map(type, one.order)) != [int, int]:
                raise TypeError("a field has the wrong type")
            one.seen.update({name: Seen._make(row) for name, row in one.seen.items()})
    except (zlib.error, ValueError, TypeError, LookupError) as error:
        raise DecodeError(f"the record of a step is malformed: {error}") from None
    return records
