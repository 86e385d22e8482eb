"""The commands of a step that fans out. Clients and nodes both make them."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import click

from swarm.core.errors import GraphError
from swarm.exec.placeholders.template import VERBATIM, Item, Row, Template, check_syntax

_LABEL_SIZE_MAX: Final = 120


def rows_of(files: Sequence[str], values: Sequence[Sequence[str]]) -> list[Row]:
    """Return every combination of a file and a row of values; either may be missing."""
    here = Path()
    firsts: list[Row] = [(Item(name, here),) for name in files] or [()]
    return [(*first, *map(Item, row)) for first in firsts for row in values or [()]]


def commands_of(
    argv: list[str], is_shell: bool, rows: list[Row], columns: Sequence[str], chosen: range
) -> list[tuple[str, list[str]]]:
    """Return the label and the words of some rows; GraphError for a faulty placeholder."""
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
                [word for place in places for word in template.word_at(place, rows[at], at + 1)],
            )
            for at in chosen
        ]
    except click.UsageError as error:
        text = error.message
        if VERBATIM in text:  # its advice is about options of `swarm map`
            text = f"{text.partition('; ')[0]}; correct it, or move that part of the command into a script"
        raise GraphError(text) from None
