"""The items of `swarm map`, one for each task: files, numbers or lines; and their place in the command."""

from __future__ import annotations

import os
import posixpath
import re
from collections.abc import Sequence
from pathlib import Path
from typing import IO, Final, NamedTuple

import click

from swarm.cli.submit.input_files import absolute
from swarm.formats.text import DATA_SIZE_MAX, decode_text, read_stream

ITEMS_MAX: Final = 1_000_000
NAME_SIZE_MAX: Final = 120

_PLACEHOLDER: Final = re.compile(r"\{(|\.|/|//|/\.|#)\}")
_RANGE: Final = re.compile(r"(\d{1,18})(?:(?:-|\u2013|\.\.)(\d{1,18})(?::(\d{1,18}))?)?", re.ASCII)


class Item(NamedTuple):
    """What one task is about.

    Attributes:
        text: replaces ``{}``; of a file, its path in the task's folder.
        file: where that file is on this computer, None for a number or line.
    """

    text: str
    file: Path | None = None


def file_items(names: Sequence[str]) -> list[Item]:
    """Return files and directories, each under its path below the directory that contains them all.

    Raises:
        UsageError: one does not exist, or its name is not UTF-8.
    """
    for name in names:
        if not os.path.exists(name):  # noqa: PTH110 - a Path may raise
            raise click.UsageError(
                f"the input {name!r} does not exist; for values that are not files, use --lines or --range"
            )
    paths = [absolute(Path(name)) for name in names]
    if len({path.anchor for path in paths}) > 1:
        raise click.UsageError("the inputs are on different drives; map those of one drive at a time")
    top = os.path.commonpath([path.parent for path in paths]) if paths else ""
    items = [Item(path.relative_to(top).as_posix(), path) for path in paths]
    for name, item in zip(names, items, strict=True):
        try:
            item.text.encode()
        except UnicodeEncodeError:
            raise click.UsageError(f"the name of the input {name!r} is not UTF-8; rename it") from None
    return items


def range_items(text: str) -> list[Item]:
    """Return the numbers of ``1-200``, ``0-100:10`` or ``1,5,7-9``; those of ``001-200`` have three digits.

    Raises:
        UsageError: it is no such list, or too long.
    """
    items: list[Item] = []
    for part in "".join(text.split()).split(","):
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


def read_lines(file: IO[bytes]) -> list[str]:
    """Return the lines of a file that are not blank, or its pieces between NUL bytes (``find -print0``).

    Raises:
        ConfigError: it is not text, or too large.
    """
    name = str(getattr(file, "name", "the list"))
    text = decode_text(read_stream(file, name, DATA_SIZE_MAX), name, allows_nul=True)
    return [line for line in text.split("\0" if "\0" in text else "\n") if line.strip()]


def check_count(count: int) -> None:
    """Refuse more than `ITEMS_MAX` items with a UsageError."""
    if count > ITEMS_MAX:
        raise click.UsageError(f"that makes {count} tasks and a map has at most {ITEMS_MAX}; split it")


def task_names(items: Sequence[Item]) -> list[str]:
    """Return a name for each item's task: its text, shortened if long and numbered if it repeats."""
    names: dict[str, None] = {}
    for number, item in enumerate(items, 1):
        name = item.text if len(item.text) <= NAME_SIZE_MAX else f"{item.text[:NAME_SIZE_MAX]}…"
        while name in names:
            name = f"{name}-{number}"
        names[name] = None
    return list(names)


def command_for(command: Sequence[str], item: Item, number: int) -> list[str]:
    """Return the command of one task; without a placeholder in it, the item is its last argument.

    Args:
        command: words with the placeholders of GNU parallel.
        item: what the task is about.
        number: its position, from 1.
    """
    text = f"./{item.text}" if item.file and item.text.startswith("-") else item.text  # not an option
    folder, name = posixpath.split(text)
    values = {
        "": text,
        ".": posixpath.splitext(text)[0],
        "/": name,
        "//": folder or ".",
        "/.": posixpath.splitext(name)[0],
        "#": str(number),
    }
    if not any([_PLACEHOLDER.search(word) for word in command]):
        return [*command, text]
    return [_PLACEHOLDER.sub(lambda found: values[found[1]], word) for word in command]
