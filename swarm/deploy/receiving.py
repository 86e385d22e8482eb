"""The receiving side of `swarm cp`. On a node these functions run as tasks, and return (value, error text).

The files come as one stream, cut into compressed pieces. All are written under temporary names and checked
against their digests before the first one takes its place. Running a function twice does no harm.
"""

from __future__ import annotations

import collections
import contextlib
import hashlib
import os
import stat
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

from swarm.exec.isolation.sandbox import SANDBOX_VARIABLE
from swarm.trees.changes import version_at
from swarm.trees.writer import Pieces, TreeWriter, drafted, is_equal

FILE: Final = "file"
DIRECTORY: Final = "directory"
LINK: Final = "link"
ISOLATED: Final = "the node isolates its tasks (--sandbox isolated), so nothing may change its files"


class Entry(NamedTuple):
    """One thing to create; `path` is relative, and `content` is a file's SHA-256 or a link's target."""

    path: str
    kind: str
    mode: int
    size: int
    content: str


class Refusal(Exception):
    """Something that the user has to decide."""


def is_isolated() -> bool:
    """Return whether this task is locked into its scratch directory, which it takes for its home."""
    return os.environ.get(SANDBOX_VARIABLE) == "isolated"


def digest_of_file(path: Path, size: int) -> str:
    """Return the SHA-256 of a file's first `size` bytes, in hexadecimal: a log may grow meanwhile."""
    digest = hashlib.sha256()
    with path.open("rb") as file:
        while chunk := file.read(min(size - file.tell(), 1 << 20)):
            digest.update(chunk)
    return digest.hexdigest()


def error_text(error: OSError | Refusal) -> str:
    """Return a refusal, or an error of the file system, as one line."""
    if isinstance(error, Refusal):
        return str(error)
    path = error.filename2 or error.filename
    return f"{error.strerror or error}" + (f": {os.fsdecode(path)!r}" if path else "")


def check(entries: list[Entry], directory: str, force: bool) -> tuple[tuple[str, bool] | None, str]:
    """Return the absolute directory and whether anything is to be written there; change nothing."""
    try:
        root = _root_of(directory)
        return (str(root), bool(missing_paths(entries, root, force))), ""
    except (Refusal, OSError) as error:
        return None, error_text(error)


def arrive(_piece: Path, _before: object) -> None:
    """Do nothing: that this has run shows that a piece, and those before it, are on the node."""


def install(
    entries: list[Entry], directory: str, force: bool, pieces: list[Path], _before: object
) -> tuple[None, str]:
    """Write the files."""
    try:
        root = _root_of(directory)
        write_files(
            entries, missing_paths(entries, root, force), root, (Path(one).read_bytes() for one in pieces)
        )
    except (Refusal, OSError) as error:
        return None, error_text(error)
    return None, ""


def write_files(entries: list[Entry], missing: set[str], root: Path, pieces: Iterator[bytes]) -> None:
    """Write the `missing` ones of some entries, whose contents the pieces have; raises Refusal or OSError."""
    writer, stream = TreeWriter(root), _Stream(pieces)
    drafts: dict[str, Path] = {}
    before = {name: version_at(writer.place(name)) for name in missing}
    writer.folder("")
    with contextlib.ExitStack() as stack:
        for entry in entries:
            chunks = stream.take(entry.size)
            if entry.path not in missing:
                collections.deque(chunks, 0)
            elif entry.kind == DIRECTORY:
                writer.folder(entry.path, entry.mode)
            else:
                mode, content = entry.mode, _checked(entry, chunks)
                if entry.kind == LINK:
                    mode, content = stat.S_IFLNK, [os.fsencode(entry.content)]
                drafts[entry.path] = stack.enter_context(drafted(writer.place(entry.path), mode, content))
        for name, draft in drafts.items():
            target = writer.place(name)
            is_edited = not target.is_symlink() and version_at(target) not in (None, before[name])
            if is_edited and not is_equal(draft, target):  # nodes may share a disk
                raise Refusal(f"{str(target)!r} changed during the copy, so nothing was replaced; try again")
        for name, draft in drafts.items():
            writer.put(draft, name)


def _root_of(directory: str) -> Path:
    if is_isolated():
        raise Refusal(ISOLATED)
    try:
        root = Path.home() / Path(directory).expanduser()
    except RuntimeError:
        raise Refusal(f"the node has no home directory for {directory!r}; give an absolute path") from None
    there = next(place for place in (root, *root.parents) if place.exists())
    if not there.is_dir():
        raise Refusal(f"{str(there)!r} is not a directory")
    if not os.access(there, os.W_OK | os.X_OK):
        raise Refusal(f"the node's user may not write into {str(there)!r}; choose another directory")
    return root


def missing_paths(entries: list[Entry], root: Path, force: bool) -> set[str]:
    """Return the paths of the entries that are not there as they should be."""
    missing: set[str] = set()
    differing: list[str] = []
    for entry in entries:
        target = root / entry.path
        if not os.path.lexists(target):
            missing.add(entry.path)
        elif not _is_equal(entry, target):
            if entry.kind == DIRECTORY or stat.S_ISDIR(target.lstat().st_mode):
                raise Refusal(f"{str(target)!r} is in the way of a {entry.kind}; remove it first")
            missing.add(entry.path)
            differing.append(str(target))
    if differing and not force:
        more = f" (and {len(differing) - 1} more)" if len(differing) > 1 else ""
        raise Refusal(f"{differing[0]!r} exists and differs{more}; --force overwrites it")
    return missing


def _is_equal(entry: Entry, target: Path) -> bool:
    if entry.kind == DIRECTORY:
        return target.is_dir()
    if entry.kind == LINK:
        return target.is_symlink() and os.readlink(target) == entry.content  # noqa: PTH115 - Path would tidy it
    found = target.lstat()
    lacks_execute = entry.mode & ~found.st_mode & stat.S_IXUSR
    is_exposed = found.st_mode & ~entry.mode & (stat.S_IRGRP | stat.S_IROTH)
    is_alike = stat.S_ISREG(found.st_mode) and found.st_size == entry.size
    has_mode = os.name == "nt" or not (lacks_execute or is_exposed)
    return is_alike and has_mode and digest_of_file(target, entry.size) == entry.content


def _checked(entry: Entry, chunks: Iterator[memoryview]) -> Pieces:
    digest = hashlib.sha256()
    for chunk in chunks:
        digest.update(chunk)
        yield chunk
    if digest.hexdigest() != entry.content:
        raise Refusal(f"{entry.path!r} does not match its digest; did it change while it was copied?")


class _Stream:
    """The bytes of the pieces, with one of them in memory at a time."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces = pieces
        self._rest = memoryview(b"")

    def take(self, size: int) -> Iterator[memoryview]:
        while size:
            if not self._rest:
                self._rest = memoryview(zlib.decompress(next(self._pieces)))
            chunk, self._rest = self._rest[:size], self._rest[size:]
            size -= len(chunk)
            yield chunk
