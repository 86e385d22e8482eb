"""The commands of a step that fans out. Clients and nodes both make them."""

from __future__ import annotations

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import click

from swarm.core.errors import GraphError
from swarm.exec.ipc.step_orders import ItemRow
from swarm.exec.placeholders.template import VERBATIM, Item, Row, Template, check_syntax
from swarm.formats.documents import excerpt

_LABEL_SIZE_MAX: Final = 120


def rows_of(files: Sequence[str], values: Sequence[Sequence[str]]) -> list[Row]:
    """Return every combination of a file and a row of values; either may be missing."""
    here = Path()
    firsts: list[Row] = [(Item(name, here),) for name in files] or [()]
    return [(*first, *map(Item, row)) for first in firsts for row in values or [()]]


def command_for(argv: list[str], is_shell: bool, item: object) -> list[str]:
    """Return the words for an `ItemRow`, or for the result of a task; raises GraphError."""
    if isinstance(item, bytes):  # what a command has printed
        item = os.fsdecode(item.removesuffix(b"\n").removesuffix(b"\r"))
    if not isinstance(item, ItemRow):
        (values,), columns = cells_of([item], "its item is")
        item = ItemRow("", values, columns, 0)
    rows = rows_of([item.file] if item.file else [], [item.values])
    return commands_of(argv, is_shell, rows, item.columns, range(1), item.number)[0][1]


def cells_of(items: list[Any], what: str) -> tuple[tuple[tuple[str, ...], ...], tuple[str, ...]]:
    """Return some items as rows of texts, and the names of their columns; a GraphError begins with `what`."""
    columns = list(items[0]) if isinstance(items[0], Mapping) else []
    rows: list[tuple[str, ...]] = []
    for item in items:
        cells = list(item) if isinstance(item, list | tuple) else [item]
        if columns:
            is_alike = isinstance(item, Mapping) and item.keys() == {*columns}
            cells = [item[name] for name in columns] if is_alike else []
        is_nested = any([one is None or isinstance(one, Mapping | list | tuple | Exception) for one in cells])
        if not cells or is_nested or (rows and len(cells) != len(rows[0])):
            raise GraphError(f"{what} {excerpt(item)}; give values, or lists or tables with the same columns")
        rows.append(tuple([str(one).lower() if isinstance(one, bool) else str(one) for one in cells]))
    return tuple(rows), tuple(map(str, columns))


def commands_of(
    argv: list[str], is_shell: bool, rows: list[Row], columns: Sequence[str], chosen: range, first: int = 1
) -> list[tuple[str, list[str]]]:
    """Return the label and the words of some rows, which are numbered from `first`.

    Raises:
        GraphError: a placeholder is faulty.
    """
    words, width = ["sh", "-c"] * is_shell + argv, len(rows[0])
    names = [""] * (width - len(columns)) + [*columns] if columns else []
    try:
        check_syntax(words)
        template = Template(words, width, names, width > 1 or bool(columns))
        if is_shell and template.words != words:
            raise GraphError(f"the command {argv[0]!r:.80} has no placeholder; write {{}} for the item")
        places = range(2 * is_shell, len(template.words))
        return [
            (
                " ".join([item.text for item in rows[at]])[-_LABEL_SIZE_MAX:],
                [word for place in places for word in template.word_at(place, rows[at], first + at)],
            )
            for at in chosen
        ]
    except click.UsageError as error:
        text = error.message
        if VERBATIM in text:  # its advice is about options of `swarm map`
            text = f"{text.partition('; ')[0]}; correct it, or move that part of the command into a script"
        raise GraphError(text) from None
