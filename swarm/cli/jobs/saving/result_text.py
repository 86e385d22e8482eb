"""Results as the command line prints them: lines of text, or JSON."""

from __future__ import annotations

import io
from collections.abc import Iterator
from typing import Final

from swarm.cli.shared import size_text, to_json
from swarm.cli.text import printable
from swarm.client.management.results import CREATED, FILE, STDOUT, Result, is_text
from swarm.wire.messages import ENCODING_RAW

LISTED_FILES_MAX: Final = 10


def described(result: Result, value: object) -> dict[str, object]:
    """Return a result with its value as ``--json`` shows it."""
    return {
        "task": result.order,
        "output": result.output,
        "name": result.name,
        "role": result.role,
        "path": result.path,
        "size": result.size,
        "value": to_json(value),
    }


def shown(results: list[Result], is_alone: bool, names_files: bool) -> bytes:
    """Return all of :func:`shown_pieces`."""
    return b"".join(shown_pieces(results, is_alone, names_files))


def shown_pieces(results: list[Result], is_alone: bool, names_files: bool) -> Iterator[bytes]:
    """Yield what is printed for the results of one task; values and standard output have been fetched.

    Args:
        results: of the task.
        is_alone: its value is all that the command prints, so no name stands before it.
        names_files: files are listed; not needed where they are saved.
    """
    is_mapped = [result.role for result in results] == [STDOUT, CREATED]
    if results[-1].is_printed:
        return results[-1].content()
    if is_mapped and results[0].encoding == ENCODING_RAW:
        return results[0].content()
    return iter([_lines_of(results, is_alone, names_files and not is_mapped)])


def _lines_of(results: list[Result], is_alone: bool, names_files: bool) -> bytes:
    name = printable(results[0].name)
    lines: list[str] = []
    for result in results:
        if result.role in (FILE, CREATED):
            if names_files:
                lines += [f"{name}: {printable(file)}" for file in _files_in(result)]
            continue
        value = result.value()
        if value is None or (isinstance(value, bytes) and not value):
            continue
        if isinstance(value, bytes):
            value = value.decode() if is_text(value) else f"<binary data, {size_text(len(value))}>"
        text = value.removesuffix("\n") if isinstance(value, str) else repr(value)
        lines.append(text if is_alone else f"{name}: {text}")
    return "".join([f"{line}\n" for line in lines]).encode(errors="backslashreplace")


def _files_in(result: Result) -> list[str]:
    from swarm.serialization.folders.directories import file_sizes
    from swarm.serialization.folders.snapshots import PiecesFile

    if result.role == FILE:
        return [f"{result.path} ({size_text(result.size)})"]
    if not result.size:
        return []
    is_fetched = result.data is not None or (result.pieces and not result.step)
    files = file_sizes(io.BufferedReader(PiecesFile(result.content()))) if is_fetched else {}
    if not files or len(files) > LISTED_FILES_MAX:
        return [f"files ({size_text(result.size)})"]
    return [f"{path} ({size_text(size)})" for path, size in files.items()]
