"""Tables that fit the terminal by dropping columns; names and addresses are never cut."""

from __future__ import annotations

import os
import shutil
import sys
from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import click
from rich.cells import cell_len, set_cell_size

from swarm.cli.text import printable

GAP: Final = "  "
PROSE_MIN: Final = 20
"""Characters that a column of prose keeps when it is shortened."""

_COLOURS: Final = {
    "alive": "green",
    "done": "green",
    "running": "cyan",
    "suspect": "yellow",
    "waiting": "yellow",
    "suspended": "yellow",
    "restarting": "yellow",
    "lost": "red",
    "dead": "red",
    "failed": "red",
    "cancelled": "magenta",
}

wide_option = click.option("--wide", is_flag=True, help="Show all columns, even if they do not fit.")


def print_table(
    titles: Sequence[str],
    rows: Iterable[Sequence[object]],
    drop: Sequence[str] = (),
    prose: str = "",
    wide: bool = False,
) -> None:
    """Print the lines of :func:`table_lines`."""
    for line in table_lines(titles, rows, drop, prose, wide):
        click.echo(line)


def table_lines(
    titles: Sequence[str],
    rows: Iterable[Sequence[object]],
    drop: Sequence[str] = (),
    prose: str = "",
    wide: bool = False,
) -> Iterator[str]:
    """Yield rows under titles for standard output. A pipe or file gets all columns, unless COLUMNS is set.

    Args:
        titles: of the columns.
        rows: cells; None is empty.
        drop: titles of the columns that may be left out, the least important first.
        prose: title of a last column that may be shortened.
        wide: print everything.
    """
    texts = [list(titles), *[["" if cell is None else printable(cell) for cell in row] for row in rows]]
    widths = {column: max([cell_len(row[column]) for row in texts]) for column in range(len(titles))}
    if not wide and (sys.stdout.isatty() or os.environ.get("COLUMNS")):
        widths = _fitted(texts, widths, drop, prose, shutil.get_terminal_size().columns)
    is_coloured = sys.stdout.isatty() and not os.environ.get("NO_COLOR")
    for row in texts:
        cells: list[str] = []
        for column, width in widths.items():
            text = row[column]
            if cell_len(text) > width:
                text = set_cell_size(text, width - 1) + "…"
            padding = " " * (width - cell_len(text))
            if is_coloured and text and (row is texts[0] or titles[column] == "state"):
                text = click.style(text, fg=_COLOURS.get(text), bold=row is texts[0])
            cells.append(text + padding)
        yield GAP.join(cells).rstrip()


def _fitted(
    texts: list[list[str]], widths: dict[int, int], drop: Sequence[str], prose: str, room: int
) -> dict[int, int]:
    """Return the widths of the columns that stay, by their position."""
    titles = texts[0]

    def excess(columns: dict[int, int]) -> int:
        return sum(columns.values()) + len(GAP) * (len(columns) - 1) - room

    if excess(widths) <= 0:
        return widths
    useful = {column for column in widths if any([row[column] not in ("", "-") for row in texts[1:]])}
    kept = {
        column: min(width, PROSE_MIN) if prose and titles[column] == prose else width
        for column, width in widths.items()
        if column in useful or titles[column] not in (*drop, prose)
    }
    for title in drop:
        if excess(kept) > 0:
            kept.pop(titles.index(title), None)
    if prose and (last := titles.index(prose)) in kept:
        kept[last] = min(widths[last], kept[last] + max(0, -excess(kept)))
    return kept
