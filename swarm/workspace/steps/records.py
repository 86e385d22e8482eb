"""The record of what a run of a step, or of a map's command, has used and changed.

It is packed in two parts. Its *row* is the same on every node, so it can be among the task's results. Its
`Dependencies` are not, and lack the files that the row has. They lie in `Output.record` of the first output,
or in the `RECORD` output of a map's task, with the row behind them unless that is the last output of a step.
"""

from __future__ import annotations

import contextlib
import itertools
import zlib
from typing import Any, Final, NamedTuple

import msgpack

from swarm.core.errors import DecodeError
from swarm.workspace.observations import Seen
from swarm.workspace.steps.dependencies import NETWORK, UNKNOWN, Dependencies
from swarm.workspace.steps.task_record import NodeFile, portable_name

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
        listed: the names in each folder that it has listed, and whether they were inherited; none in a map.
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
        begun: in a map, the files that it has looked for, written, and not read again: no scratch files.
        first_lines: in a map, how each of its appends begins.
        has_more_reads: whether `seen` lacks some for want of room, so that it may have read any file.
        dependencies: for reuse.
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
    begun: tuple[str, ...] = ()
    first_lines: dict[str, bytes] = {}  # noqa: RUF012
    has_more_reads: bool = False
    dependencies: Dependencies = UNKNOWN

    def builds_on(self, name: str) -> bool:
        """Return whether it has read the file that it was given at a name, or would not have replaced one."""
        seen = self.seen.get(name)
        return name in self.claimed or bool(seen and seen.is_read and seen.version)


BLANK: Final = StepRecord((0, 0), (), "", "", is_checked=False, is_stacked=True)
"""The record of a task without a `StepOrder` that has used no file."""
_ROW_TYPES: Final = list(map(type, BLANK[:-1]))
_DEPENDENCY_TYPES: Final = list(map(type, Dependencies(packages={})))
NO_DEPENDENCIES: Final = zlib.compress(b"")
"""Stands before a row in place of :func:`packed_dependencies`."""


def packed_records(records: list[StepRecord]) -> bytes:
    """Return the rows of some records; b"" for none."""
    return _packed([record[:-1] for record in records]) if records else b""


def packed_dependencies(dependencies: Dependencies, in_row: dict[str, Seen]) -> bytes:
    """Return the bytes of some dependencies, given the `StepRecord.seen` that their reader will have too."""
    files = dependencies.files
    portable = dependencies._replace(
        obstacle=dependencies.obstacle or (NETWORK if dependencies.uses_network else ""),
        files={name: seen for name, seen in files.items() if in_row.get(name) != seen},
        node_files=tuple([file._replace(name=portable_name(file.name)) for file in dependencies.node_files]),
        of_imports=tuple(map(portable_name, dependencies.of_imports)),
    )
    only_in_row = [name for name in in_row if name not in files]
    return _packed([portable, bool(in_row), only_in_row])


def rows_behind(data: bytes) -> bytes:
    """Return what follows the dependencies in some bytes; b"" for a task that has used no file."""
    reader = zlib.decompressobj()
    with contextlib.suppress(zlib.error):
        reader.decompress(data, _PLAIN_BYTES_MAX)
    return reader.unused_data


def record_untrusted(data: bytes, rows: bytes = b"") -> StepRecord | None:
    """Return the record of a task with its dependencies, None if it has none that this release can read.

    Args:
        data: begins with the dependencies. Release 0.10 and earlier have other bytes there.
        rows: the last output of a step, if it has one.
    """
    runs: list[StepRecord] = []
    with contextlib.suppress(DecodeError):
        runs = step_records_untrusted(rows or rows_behind(data))
    row = runs[0] if len(runs) == 1 else None
    try:
        return (row or BLANK)._replace(dependencies=_dependencies_untrusted(data, row))
    except DecodeError:
        return row


def step_records_untrusted(data: bytes) -> list[StepRecord]:
    """Return the records in some rows, without their dependencies; raises DecodeError."""
    try:
        records = [StepRecord(*row[: len(_ROW_TYPES)]) for row in (unpacked(data) if data else ())]
        for record in records:
            if list(map(type, record[:-1])) != _ROW_TYPES or list(map(type, record.order)) != [int, int]:
                raise TypeError("a field has the wrong type")
            record.seen.update(_files_untrusted(record.seen))
    except (zlib.error, ValueError, TypeError, LookupError) as error:
        raise DecodeError(f"the record of a step is malformed: {error}") from None
    return records


def _dependencies_untrusted(data: bytes, row: StepRecord | None) -> Dependencies:
    try:
        fields, needs_row, only_in_row, *_ = unpacked(data)
        if type(fields) is not tuple:
            raise TypeError("an earlier release has written it")
        found = Dependencies._make(fields[: len(_DEPENDENCY_TYPES)])
        if list(map(type, found._replace(packages=found.packages or {}))) != _DEPENDENCY_TYPES:
            raise TypeError("a field has the wrong type")
        tables: list[Any] = [found.files, found.listed, found.modules, found.sources, found.packages or {}]
        lists: list[Any] = [found.of_worker, found.asked, found.sought, found.of_imports, found.imported]
        if not {*map(type, itertools.chain(*tables, *lists, *found.node_files))} <= {str}:
            raise TypeError("a name is no text")
        files = _files_untrusted(found.files)
        if needs_row:
            if row is None:
                raise LookupError("its row is lost")
            skipped = set(only_in_row)
            files = {name: seen for name, seen in row.seen.items() if name not in skipped} | files
        return found._replace(files=files, node_files=tuple(map(NodeFile._make, found.node_files)))
    except (zlib.error, ValueError, TypeError, LookupError) as error:
        raise DecodeError(f"the record of a task is malformed: {error}") from None


def _files_untrusted(rows: dict[str, Any]) -> dict[str, Seen]:
    files = {name: Seen._make(row) for name, row in rows.items()}
    if not all([type(name) is str and type(seen.version) is tuple for name, seen in files.items()]):
        raise TypeError("a file has the wrong type")
    return files


def _packed(value: object) -> bytes:
    return zlib.compress(msgpack.packb(value, unicode_errors="surrogatepass"))


def unpacked(data: bytes) -> Any:
    """Return the first part of some bytes, unchecked; raises zlib.error or ValueError."""
    plain = zlib.decompressobj().decompress(data, _PLAIN_BYTES_MAX)
    return msgpack.unpackb(plain, use_list=False, unicode_errors="surrogatepass")
