"""The functions of the tasks at both ends of a fan-out; see `swarm.wire.fan_outs`."""

from __future__ import annotations

import codecs
import contextlib
import datetime
import glob
import itertools
import os
import posixpath
import re
from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence, Sized
from numbers import Number
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from swarm.exec.ipc.step_orders import ItemRow
from swarm.exec.runtime.data.files import wrong
from swarm.exec.runtime.failures import sendable
from swarm.exec.runtime.item_limit import check_item_count
from swarm.wire.fan_outs import ITEMS_MAX, SPLIT_OUTPUTS, packed_table
from swarm.wire.messages import INLINE_SIZE_MAX
from swarm.workspace.steps.wildcards import matches

if TYPE_CHECKING:
    from swarm.exec.runtime.data.task_data import OutputWriter
    from swarm.serialization.buffers import Piece
    from swarm.wire.facts import Output

LABEL_SIZE_MAX: Final = 60
STORED_MAX: Final = 10_000
"""Of the items that are too large for the table."""
_FEW: Final = 1_000
_ROOM_OF_FEW: Final = 1024 * 1024
_ROOM: Final = 24 * 1024 * 1024
"""For the contents of a table, which the leader keeps in memory."""
_LINE: Final = re.compile(rb"[^\r\n]+")
_SCALARS: Final = (str, Number, os.PathLike, datetime.date, type(None))


class Split(NamedTuple):
    """What a split returns: the items, their labels, and their keys or else their count."""

    items: list[Any]
    labels: list[str]
    keys: list[Any] | int

    def outputs(
        self, dump: Callable[[object], tuple[int, Sequence[Piece]]], writer: OutputWriter
    ) -> list[Output]:
        """Return the outputs of its task, given what encodes a value; raises AttemptFailed."""
        dumped = list(map(dump, self.items))
        sizes = [sum(map(len, pieces)) for _, pieces in dumped]
        room = _ROOM_OF_FEW if len(sizes) <= _FEW else _ROOM
        contents: list[bytes | None] = [None] * len(sizes)
        for position in sorted(range(len(sizes)), key=sizes.__getitem__):
            room -= sizes[position]
            if room >= 0 and sizes[position] <= INLINE_SIZE_MAX:
                contents[position] = b"".join(dumped[position][1])
        large = [item for item, content in zip(dumped, contents, strict=True) if content is None]
        if len(large) > STORED_MAX:
            raise wrong(
                f"{len(sizes):,} items of {sum(sizes) / 1e6:,.0f} MB in all are too large for a fan-out; "
                "return their names or numbers, and pass the data along a plain edge"
            )
        table = packed_table(self.labels, [encoding for encoding, _ in dumped], contents)
        first = [writer.keep_pieces(0, *dump(None)), table, writer.keep_pieces(2, *dump(self.keys))]
        return first + [writer.keep_stream(at, *item, True) for at, item in enumerate(large, SPLIT_OUTPUTS)]


def split(value: object, source: str) -> Split:
    """Return the items of the result of a node, given its name; raises AttemptFailed if it has none."""
    if isinstance(value, Mapping):
        keys = _limited(value, source)
        return Split([value[key] for key in keys], _labels(keys), keys)
    # Going through a text gives its letters, and through a data frame the names of its columns.
    if not isinstance(value, Iterable) or isinstance(value, str | bytes) or hasattr(value, "columns"):
        kind = "None" if value is None else f"a value of type {type(value).__name__}"
        raise wrong(sendable(f"{source!r} has returned {kind}; each=True needs a list or a dictionary"))
    items = _limited(value, source)
    if isinstance(value, set | frozenset):  # their order differs from process to process
        with contextlib.suppress(TypeError):
            items = sorted(items)
    return Split(items, _labels(items), len(items))


def split_lines(printed: bytes, source: str) -> Split:
    """Do :func:`split` with the lines that a command has printed, apart from empty ones."""
    lines = _LINE.finditer(printed, len(codecs.BOM_UTF8) if printed.startswith(codecs.BOM_UTF8) else 0)
    return split((os.fsdecode(line[0]) for line in lines), source)


def split_files(patterns: Sequence[str], source: str) -> Split:
    """Do :func:`split` with the matches of some patterns in the task's folder."""
    found: list[str] = []
    for pattern in patterns:
        names = glob.glob(pattern.replace("[^", "[!"), recursive=True)  # noqa: PTH207 - as a shell
        names = [name for name in map(posixpath.normpath, names) if matches(pattern, name)]
        if "**" in pattern:  # as in a shell, it follows no link
            names = [name for name in names if not any(map(Path.is_symlink, Path(name).parents))]
        found += sorted(names)
    if not found:
        raise wrong(f"no file matches {patterns[0]!r}; check the pattern, and what the step needs")
    if any([sendable(name) != name for name in found]):
        raise wrong(f"a match of {patterns[0]!r} has a name that is not UTF-8; rename it")
    return split(list(dict.fromkeys(found)), source)


def split_rows(
    patterns: Sequence[str],
    values: Sequence[tuple[str, ...]],
    columns: tuple[str, ...],
    is_numbered: bool,
    source: str,
) -> Split:
    """Do :func:`split` with each combination of a match and some values; either may be missing."""
    files = split_files(patterns, source).items if patterns else [""]
    pairs = _limited(itertools.product(files, values or [()]), source)
    rows = [ItemRow(file, row, columns, at if is_numbered else 0) for at, (file, row) in enumerate(pairs, 1)]
    return Split(
        rows, _labels([(row.file, *row.values) if row.file else row.values for row in rows]), len(rows)
    )


def collect(keys: list[Any] | int, results: Sequence[Any]) -> list[Any] | dict[Any, Any]:
    """Return the results of all items, given `Split.keys`."""
    if isinstance(keys, int):
        return list(results[:keys])
    return dict(zip(keys, results, strict=False))


def concatenate(keys: list[Any] | int, results: Sequence[Any]) -> bytes:
    """Do :func:`collect` for commands, whose outputs follow each other; failed ones have none."""
    printed = results[: keys if isinstance(keys, int) else len(keys)]
    return b"".join([output for output in printed if isinstance(output, bytes)])


def _limited(value: Iterable[Any], source: str) -> list[Any]:
    try:
        check_item_count(len(value) if isinstance(value, Sized) else 0, source)
    except OverflowError:  # a range may be longer than a length
        check_item_count(ITEMS_MAX + 1, source)
    items = list(itertools.islice(value, ITEMS_MAX + 1))
    check_item_count(len(items), source)
    return items


def _labels(items: list[Any]) -> list[str]:
    """Return a different text for each item: itself if it is simple, else its number from 1."""
    labels: dict[str, None] = {}
    counts = Counter[str]()
    for number, item in enumerate(items, 1):
        parts = (
            item.values() if isinstance(item, dict) else item if isinstance(item, tuple | list) else [item]
        )
        is_simple = len(parts) <= 8 and all([isinstance(part, _SCALARS) for part in parts])
        text = " ".join(" ".join(map(str, parts)).split()) if is_simple else ""
        text = sendable(text[-LABEL_SIZE_MAX:]) if text.isprintable() else ""
        label = text or f"#{number}"
        while label in labels:
            counts[text] += 1
            label = f"{text} #{counts[text] + 1}"
        labels[label] = None
    return list(labels)
