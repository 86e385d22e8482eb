"""The sending side of `swarm cp`: listing them, and reading them as compressed pieces."""

from __future__ import annotations

import os
import stat
import zlib
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final, TypeAlias

from swarm.core.errors import ConfigError
from swarm.deploy.receiving import DIRECTORY, FILE, LINK, Entry, digest_of_file, error_text
from swarm.formats.file_names import mode_for_nodes
from swarm.trees.walk import walk

PIECE_BYTES: Final = 4 * 1024 * 1024
PIECES_AHEAD: Final = 6
"""How many pieces are under way at once; the client has these in memory."""
_SAMPLE_STEP: Final = 256 * 1024
_SAMPLE_BYTES: Final = 4096

Span: TypeAlias = tuple[str, int, int]
"""Path, start and size of some bytes of a file."""
Listed: TypeAlias = list[tuple[str | bytes, Entry]]
"""What a node offers: each entry with its path there, or with its content."""


def list_sources(sources: Sequence[Path | str], recursive: bool) -> list[tuple[Path, Entry]]:
    """Return what is to be copied, directories before their contents. Links inside directories stay links.

    As with cp, ``.`` and ``site/.`` stand for what is inside the directory.

    Raises:
        ConfigError: a source is missing, unreadable or no ordinary file, or two have the same name.
    """
    named: dict[str, Path] = {}
    found: list[tuple[Path, Entry]] = []
    try:
        for source in sources:
            for path, name, about in _tops(source, recursive):
                if name not in named:
                    found.append((path, entry_of(path, name, about)))
                    if stat.S_ISDIR(about.st_mode):
                        for entry in walk(path):
                            found.append(
                                (entry.path, entry_of(entry.path, f"{name}/{entry.name}", entry.status))
                            )
                if named.setdefault(name, path) != path:
                    both = f"{str(named[name])!r} and {str(path)!r}"
                    raise ConfigError(f"{both} have the same name; copy them apart")
    except OSError as error:
        raise ConfigError(f"cannot read a source: {error_text(error)}") from None
    return found


def _tops(source: Path | str, recursive: bool) -> list[tuple[Path, str, os.stat_result]]:
    """Return (path, name, status) of what a source puts directly into the target directory."""
    path = Path(source)
    name = os.path.basename(os.path.abspath(path))  # noqa: PTH100, PTH119 - a link keeps its own name
    if not name:
        raise ConfigError(f"{str(path)!r} has no name to be copied under; name what is inside it")
    if path.is_dir() and not recursive:
        raise ConfigError(f"{str(path)!r} is a directory; add -r to copy it")
    if os.path.basename(str(source).rstrip("/")) == ".":  # noqa: PTH119 - Path drops the dot
        return [(child, child.name, child.lstat()) for child in sorted(path.iterdir())]
    return [(path, name, path.stat())]


def entry_of(path: Path, name: str, about: os.stat_result) -> Entry:
    """Return the entry of a file, link or directory; raises OSError, or ConfigError for anything else."""
    mode = mode_for_nodes(path, about.st_mode) & 0o755  # neither set-user-ID nor writable for others
    if stat.S_ISLNK(about.st_mode):
        return Entry(name, LINK, mode, 0, os.readlink(path))  # noqa: PTH115 - Path would tidy it
    if stat.S_ISREG(about.st_mode):
        return Entry(name, FILE, mode, about.st_size, digest_of_file(path, about.st_size))
    if stat.S_ISDIR(about.st_mode):
        return Entry(name, DIRECTORY, mode, 0, "")
    raise ConfigError(
        f"{str(path)!r} is a pipe, socket or device; only files, links and directories are copied"
    )


def spans_of(listed: Sequence[tuple[Path | str, Entry]]) -> Iterator[list[Span]]:
    """Yield which bytes of which files, one after the other, each piece of `PIECE_BYTES` has."""
    spans: list[Span] = []
    room = PIECE_BYTES
    for path, entry in listed:
        start = 0
        while size := min(entry.size - start, room):
            spans.append((str(path), start, size))
            start, room = start + size, room - size
            if not room:
                yield spans
                spans, room = [], PIECE_BYTES
    if spans:
        yield spans


def read_piece(spans: list[Span]) -> bytes:
    """Return one compressed piece.

    Raises:
        ConfigError: a file cannot be read, or has shrunk since it was listed.
    """
    piece = bytearray()
    for path, start, size in spans:
        try:
            with Path(path).open("rb") as file:
                file.seek(start)
                chunk = file.read(size)
        except OSError as error:
            raise ConfigError(f"cannot read a source: {error_text(error)}") from None
        if len(chunk) < size:
            raise ConfigError(f"{path!r} changed while it was copied; try again")
        piece += chunk
    return _compressed(piece)


def _compressed(piece: bytearray) -> bytes:
    """Return a piece in zlib's format; what a sample shows to be packed already is only wrapped."""
    sample = b"".join([piece[at : at + _SAMPLE_BYTES] for at in range(0, len(piece), _SAMPLE_STEP)])
    is_packed = len(zlib.compress(sample, 1)) > 0.95 * len(sample)
    return zlib.compress(piece, 0 if is_packed else 1)
