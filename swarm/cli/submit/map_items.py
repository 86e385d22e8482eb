"""The items of `swarm map`: files, numbers, lines and cells. Each task has one row of them."""

from __future__ import annotations

import functools
import os
import re
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

import click

from swarm.cli.jobs.retrying.submissions import running_update
from swarm.cli.shared import complain
from swarm.cli.submit.map_tables import check_count
from swarm.exec.placeholders.template import Item, Row
from swarm.trees.walk import absolute, listed

NAME_SIZE_MAX: Final = 120
CACHED_MAX: Final = 4096
"""Paths of which a map remembers what it has found out."""

_RANGE: Final = re.compile(
    r"\s*(\d{1,18})\s*(?:(?:-|\u2013|\.\.)\s*(\d{1,18})\s*(?::\s*(\d{1,18})\s*)?)?", re.ASCII
)
_folder: Final = functools.lru_cache(16)(Path)  # items share their origin
_THOUSANDS: Final = re.compile(r"(?<!\d)[1-9]\d{0,2},0\d\d(?!\d)")


def file_items(names: Sequence[str]) -> list[Item]:
    """Return files and directories, as :func:`kept_item` does.

    Raises:
        UsageError: one does not exist, or its name is not UTF-8.
    """
    for name in () if running_update() else names:  # finished tasks may have deleted their inputs
        if not os.path.exists(name):  # noqa: PTH110 - a Path may raise
            raise click.UsageError(
                f"the input {name!r} does not exist; "
                "for values that are not files, use --lines or --range without --files"
            )
    items = list(map(kept_item, names))
    for name, item in zip(names, items, strict=True):
        try:
            item.text.encode()
        except UnicodeEncodeError:
            raise click.UsageError(f"the name of the input {name!r} is not UTF-8; rename it") from None
    return items


def is_below(text: str) -> bool:
    """Return whether a path is relative and leads into the current directory without ``..``."""
    path = Path(text)
    return bool(path.parts) and not path.anchor and ".." not in path.parts


def kept_item(name: str) -> Item:
    """Return a file under the path that it was given by.

    The place of an absolute path, or of one with ``..``, is relative: to the current directory if it is
    inside, else to the root.
    """
    here = _folder(Path.cwd())
    if is_below(name):
        return Item(name.replace(os.sep, "/"), here)
    path = absolute(name)
    if (typed := _folder(os.environ.get("PWD", "."))) in path.parents and typed.resolve() == here:
        path = here / path.relative_to(typed)  # the shell has entered the folder through a link
    origin = here if here in path.parents else _folder(path.anchor)
    return Item(path.relative_to(origin).as_posix(), origin, spelled=name.replace(os.sep, "/"))


def cell_item(text: str, are_files: bool | None) -> Item:
    """Return a cell or a value after ``:::``, with the file that it names, if any.

    Args:
        text: the value.
        are_files: True sends any file, False none, and None those named by a path below this directory.
    """
    may_be_file = is_below(text) if are_files is None else are_files
    return kept_item(text) if may_be_file and os.path.exists(text) else Item(text)  # noqa: PTH110


def table_rows(cells: Iterable[Sequence[str]], are_files: bool | None, shared: Iterable[Path]) -> list[Row]:
    """Return the rows of a table, given `are_files` as for :func:`cell_item`, and the paths of ``--with``.

    A cell may spell a file by chance. So hidden and private files stay here unless the user has asked for
    them, and one line names the other files that no scan would send.
    """
    from swarm.trees.privacy import is_key, leads_to_private
    from swarm.trees.secrets import HIDDEN, MAY_BE_SECRET, PRIVATE
    from swarm.trees.selection import Selection

    selection, asked = Selection(), [absolute(path) for path in shared]
    kept: dict[str, None] = {}
    sent: dict[str, None] = {}

    @functools.lru_cache(CACHED_MAX)
    def item_of(cell: str) -> Item:
        item = cell_item(cell, are_files)
        if are_files or not item.origin or any(map(item.file.is_relative_to, asked)):
            return item
        path, reasons = item.file, selection.reasons_to_keep(item.place)
        is_secret = (
            reasons
            and path.is_file()
            and (leads_to_private(path) if path.is_symlink() else is_key(str(path)))
        )
        if is_secret or reasons & {HIDDEN, PRIVATE, MAY_BE_SECRET}:
            kept[item.place] = None
            return Item(cell, is_withheld=True)
        if reasons:
            sent[item.place] = None
        return item

    rows = [tuple(map(item_of, row)) for row in cells]
    if kept:
        complain(f"not sending {listed([*kept])} (hidden or private); to send what cells name, add --files")
    if sent:
        complain(
            f"also sending {listed([*sent])} (hidden, ignored or private); --no-files takes cells as text"
        )
    return rows


def range_items(text: str) -> list[Item]:
    """Return the numbers of ``1-200``, ``0-100:10`` or ``1,5,7-9``; those of ``001-200`` have three digits.

    Raises:
        UsageError: it is no such list, or too long.
    """
    if grouped := _THOUSANDS.search(text):
        raise click.UsageError(
            f"--range {text!r} is ambiguous: write {grouped[0].replace(',', '')} for one number, or "
            f"{grouped[0].replace(',', ', ')!r} for two"
        )
    items: list[Item] = []
    for part in text.split(","):
        found = _RANGE.fullmatch(part)
        step = 0 if found is None else int(found[3] or 1)
        numbers = range(int(found[1]), int(found[2] or found[1]) + 1, step) if found and step else range(0)
        if found is None or not numbers:
            raise click.UsageError(
                f"--range takes rising numbers such as 1-200, 0-100:10 or 1,5,7-9, not {text!r}"
            )
        check_count(len(items) + len(numbers))
        width = len(found[1]) if found[1].startswith("0") else 0
        items += [Item(str(number).zfill(width)) for number in numbers]
    return items


def task_names(rows: Sequence[Row]) -> list[str]:
    """Return a name for each row's task: its text, shortened if long and numbered if it repeats."""
    names: dict[str, None] = {}
    for number, row in enumerate(rows, 1):
        text = " ".join([item.spelled or item.text for item in row]) or str(number)
        name = text if len(text) <= NAME_SIZE_MAX else f"{text[:NAME_SIZE_MAX]}…"
        while name in names:
            name = f"{name}-{number}"
        names[name] = None
    return list(names)
