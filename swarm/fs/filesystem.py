"""The interface of the mesh's files."""

from __future__ import annotations

import builtins
import contextlib
import errno
import io
import itertools
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Final, cast

from swarm.client.specs.pickling.reads import note_read
from swarm.formats.text import TextWriter
from swarm.fs import copying
from swarm.fs.appending import Appender
from swarm.fs.checking import Check, blocks_of, check
from swarm.fs.checksums import CHUNK_BYTES
from swarm.fs.paths import AnyPath, error_about, normalize
from swarm.fs.remote import Located, Remote
from swarm.fs.streams import COPIES, Reader, Writer
from swarm.patterns import has_magic, matches
from swarm.wire.files import BLOCK_BYTES, Row

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh

COPIES_MAX: Final = 1000
_MODES: Final = ("r", "rt", "rb", "w", "wt", "wb", "x", "xt", "xb", "a", "at", "ab")


@dataclass(frozen=True)
class Info:
    """A file or a folder.

    Attributes:
        path: absolute.
        size: in bytes; 0 for a folder.
        is_dir: whether it is a folder.
        mtime: when it was written, in seconds since 1970 by its writer's clock.
        copies: how many nodes are to have it; 0 for a folder.
        version: differs after each write to the path, and stays through a rename.
    """

    path: str
    size: int
    is_dir: bool
    mtime: float
    copies: int
    version: str

    @property
    def name(self) -> str:
        """The last part of the path."""
        return self.path.rpartition("/")[2]


@dataclass(frozen=True)
class Usage:
    """The space that files take.

    Attributes:
        files, size: how many files there are, and their bytes.
        stored: bytes of all their copies on the nodes that are up.
        short: paths of the files that have fewer copies than they should.
        lost: those among them of which some part is on no node that is up, or is known to be damaged on all.
    """

    files: int
    size: int
    stored: int
    short: tuple[str, ...]
    lost: tuple[str, ...]


class FileSystem:
    """The files of a mesh. Any thread may use it; in a task's arguments it arrives as ``FileSystem()``.

    Paths are text, such as ``/a/b``, ``a/b`` or ``swarm://a/b``. Missing parent folders are made. Errors are
    the builtin ones, such as `FileNotFoundError`; see the guide for the others. Without a mesh, methods raise
    `ConnectFailed` or `ConnectionLost`.

    Args:
        mesh: by default the innermost open one; else that of the task, or the one that `swarm.connect` finds.
    """

    def __init__(self, mesh: Mesh | None = None) -> None:
        self._remote = Remote(mesh)

    def __reduce__(self) -> tuple[object, ...]:
        note_read()
        return (FileSystem, ())

    def open(
        self,
        path: AnyPath,
        mode: str = "rb",
        *,
        copies: int | None = None,
        encoding: str | None = None,
        errors: str | None = None,
        newline: str | None = None,
        replaces: str = "",
    ) -> IO[Any]:
        """Open a file. A reader can seek; a writer streams, and its file appears whole when it is closed.

        Nothing appears after an exception inside ``with``, or after the writer's ``discard()``.

        Args:
            path: of the file.
            mode: "r", "w", "x" or "a", with "b" for bytes. "x" fails, at the latest when closed, if the path
                exists. "a" appends in one piece when closed, and copies the whole file to do so.
            copies: how many nodes are to have a new file; 2 by default.
            encoding, errors, newline: of text, as for `open`; the default encoding is UTF-8.
            replaces: with "w", the `Info.version` that the file must still have when the writer is closed.

        Raises:
            ValueError: another mode; files cannot be changed in place.
            OSError: at closing, ESTALE if the file is no longer the version in `replaces`.
        """
        path = normalize(path)
        if mode not in _MODES:
            raise ValueError(
                f"cannot open {path!r} with mode {mode!r}: files are written whole; use r, w, x or a"
            )
        if "r" in mode:
            return _reader(self._remote, self._located(path), mode, encoding, errors, newline)
        io.TextIOWrapper(io.BytesIO(), encoding, errors, newline)  # faulty ones raise now
        size = 0
        with contextlib.suppress(FileNotFoundError):
            info = self.stat(path)
            if info.is_dir or "x" in mode:
                raise error_about(path, errno.EEXIST if "x" in mode else errno.EISDIR)
            size = info.size
        writer = (
            Appender(self._remote, path, _checked(copies), size)
            if "a" in mode
            else Writer(self._remote, path, _checked(copies) or COPIES, "w" in mode, bytes.fromhex(replaces))
        )
        return cast(
            "IO[Any]", writer if "b" in mode else TextWriter(writer, encoding or "utf-8", errors, newline)
        )

    def _located(self, path: str) -> Located:
        found = self._remote.stat(path, blocks=True)
        if found.row.is_folder():
            raise error_about(path, errno.EISDIR)
        return found

    def read_bytes(self, path: AnyPath, start: int = 0, end: int | None = None) -> bytes:
        """Return the bytes ``[start:end]`` of a file, and fetch hardly more."""
        found = self._located(normalize(path))
        start, end, _ = slice(start, end).indices(found.row.content.size)
        return b"".join(copying.pieces_of(self._remote, found, start, end))

    def write_bytes(
        self, path: AnyPath, data: bytes, *, copies: int | None = None, overwrite: bool = True
    ) -> None:
        """Write a file; without `overwrite`, raise `FileExistsError` if the path exists."""
        path = normalize(path)
        if path == "/":
            raise error_about(path, errno.EISDIR)
        with Writer(self._remote, path, _checked(copies) or COPIES, overwrite) as writer:
            writer.write(data)

    def stat(self, path: AnyPath) -> Info:
        """Return what is known of a file or a folder."""
        return _info(self._remote.stat(normalize(path)).row)

    def _kind(self, path: AnyPath) -> bool | None:
        try:
            return self.stat(path).is_dir
        except (FileNotFoundError, NotADirectoryError):
            return None

    def exists(self, path: AnyPath) -> bool:
        """Return whether a file or a folder has this path."""
        return self._kind(path) is not None

    def isdir(self, path: AnyPath) -> bool:
        """Return whether a folder has this path."""
        return self._kind(path) is True

    def isfile(self, path: AnyPath) -> bool:
        """Return whether a file has this path."""
        return self._kind(path) is False

    def list(self, path: AnyPath = "/", *, recursive: bool = False) -> builtins.list[Info]:
        """Return what is in a folder, or anywhere below it, sorted by path; for a file, that file."""
        return [_info(row) for row, _ in self._remote.rows(normalize(path), deep=recursive)]

    def glob(self, pattern: AnyPath) -> builtins.list[Info]:
        """Return what matches a pattern with ``*``, ``?``, ``[ab]``, ``[^a]`` and ``**``, sorted by path."""
        names = normalize(pattern).split("/")
        plain = next((at for at, name in enumerate(names) if has_magic(name)), len(names))
        top, is_deep = "/".join(names[:plain]), names[plain:] == ["**"] or plain < len(names) - 1
        try:
            found = [self.stat(top)] if plain == len(names) else self.list(top, recursive=is_deep)
        except (FileNotFoundError, NotADirectoryError):
            return []
        return [one for one in found if matches(names, one.path.split("/"))]

    def mkdir(self, path: AnyPath, *, exist_ok: bool = True) -> None:
        """Make a folder; without `exist_ok`, raise `FileExistsError` if there is one."""
        self._remote.ask("mkdir", normalize(path), overwrite=bool(exist_ok))

    def remove(self, path: AnyPath, *, recursive: bool = False, missing_ok: bool = False) -> None:
        """Remove a file or an empty folder; with `recursive`, a folder and all that is in it, at once."""
        path = normalize(path)
        if path == "/":
            raise error_about(path, errno.EINVAL, "the root cannot be removed; name what is in it")
        with contextlib.suppress(*([FileNotFoundError, NotADirectoryError] if missing_ok else [])):
            self._remote.ask("move", path, deep=bool(recursive))

    def rename(self, source: AnyPath, target: AnyPath, *, overwrite: bool = False) -> None:
        """Give a file or a folder another path, atomically; no data moves.

        Raises:
            FileExistsError: `target` exists. With `overwrite`, a file replaces a file, and a folder an empty
                one.
        """
        source, target = normalize(source), normalize(target)
        if source == "/" or target.startswith(source + "/"):
            raise error_about(source, errno.EINVAL, "a folder cannot be moved into itself")
        self._remote.ask("move", source, target=target, overwrite=bool(overwrite))

    def put(self, local: AnyPath, path: AnyPath, *, copies: int | None = None) -> int:
        """Copy a local file or folder to `path`, and return how many bytes were sent.

        Files that the mesh has unchanged and intact are skipped, and others in an existing folder stay. Links
        are followed.

        Raises:
            OSError: EBUSY if a file changes while it is read; it is not stored.
        """
        return copying.put(self._remote, Path(local), normalize(path), _checked(copies))

    def get(self, path: AnyPath, local: AnyPath) -> int:
        """Copy a file or a folder to the local path `local`, and return how many bytes that were.

        A name in the folder that the local disk cannot keep, such as ``a`` beside ``A``, is changed with a
        warning.

        Raises:
            OSError: EINVAL if a single file would replace one whose name is in other case.
        """
        return copying.get(self._remote, normalize(path), Path(local))

    def usage(self, path: AnyPath = "/") -> Usage:
        """Return the space that a file or a folder takes, and which files lack copies."""
        files, size, stored, short, lost = 0, 0, {}, [], []
        damaged, doubtful = set(self._remote.ask("usage", "/").get("damaged", ())), []
        for row, holders in self._remote.rows(normalize(path), deep=True, blocks=True):
            if not row.is_folder():
                files, size = files + 1, size + row.content.size
                for block, nodes in zip(row.content.blocks, holders, strict=True):
                    stored[block.name] = block.size * len(nodes)
                fewest = min(map(len, holders), default=row.content.copies)
                is_doubtful = any(block.digest in damaged for block in row.content.blocks)
                doubtful += [Located(row, holders)] * is_doubtful
                short += [row.path] * (fewest < row.content.copies or is_doubtful)
                lost += [row.path] * (not fewest)
        for one in blocks_of(doubtful):
            if one.ref.digest in damaged:
                lost += one.damaged_files(self._remote)
        return Usage(files, size, sum(stored.values()), tuple(short), tuple(sorted(set(lost))))

    def check(self, path: AnyPath = "/") -> Check:
        """Have the nodes read all copies of a file or a folder from their disks, and return what is damaged.

        The mesh then repairs what it can. :meth:`put` replaces the other files.
        """
        return check(self._remote, normalize(path))

    def file(self, path: AnyPath, start: int = 0, end: int | None = None) -> File:
        """Return a handle of the present version of a file, or of its bytes ``[start:end]``, for tasks."""
        info = self.stat(path)
        if info.is_dir:
            raise error_about(info.path, errno.EISDIR)
        start, end, _ = slice(start, end).indices(info.size)
        return File(info.path, info.size, start, max(start, end), info.version, self._remote)


@dataclass(frozen=True)
class File:
    """A range of one version of a file. A task that has it among its arguments runs where those bytes are.

    Reading it raises `OSError` (ESTALE) if the file has been replaced since.

    Attributes:
        path, size, version: of the whole file.
        start, end: of the range, in bytes.
    """

    path: str
    size: int
    start: int
    end: int
    version: str
    _remote: Remote = field(default_factory=lambda: Remote(None), compare=False, repr=False)

    def __reduce__(self) -> tuple[object, ...]:
        note_read(self.path, self.start, self.end)
        return (File, (self.path, self.size, self.start, self.end, self.version))

    def _located(self) -> Located:
        found = self._remote.stat(self.path, blocks=True)
        if found.row.id.hex() != self.version:
            raise error_about(self.path, errno.ESTALE, "the file was replaced after this work was submitted")
        return found

    def open(
        self,
        mode: str = "rb",
        *,
        encoding: str | None = None,
        errors: str | None = None,
        newline: str | None = None,
    ) -> IO[Any]:
        """Open the whole file for reading, positioned at `start`; reading does not stop at `end`."""
        if mode not in _MODES or "r" not in mode:
            raise ValueError(f"cannot open the handle of {self.path!r} with mode {mode!r}; use r or rb")
        return _reader(self._remote, self._located(), mode, encoding, errors, newline, self.start)

    def read_bytes(self) -> bytes:
        """Return the bytes of the range."""
        return b"".join(copying.pieces_of(self._remote, self._located(), self.start, self.end))

    def split(self, size: int | None = None) -> list[File]:
        """Cut the range at the multiples of `size` bytes, by default `BLOCK_BYTES`, into one or more."""
        size = BLOCK_BYTES if size is None else size
        if size < 1:
            raise ValueError(f"a range has at least 1 byte, not {size}")
        cuts = [self.start, *range(self.start - self.start % size + size, self.end, size), self.end]
        return [replace(self, start=start, end=end) for start, end in itertools.pairwise(cuts)]


class _BufferedReader(io.BufferedReader):
    """Can be pickled: the copy reads the same version from the same position."""

    def __init__(self, remote: Remote, file: Located) -> None:
        super().__init__(Reader(remote, file), CHUNK_BYTES)
        self.path, self.size, self._version = file.row.path, file.row.content.size, file.row.id.hex()

    def __reduce_ex__(self, protocol: object) -> tuple[object, ...]:
        start = 0 if self.closed else self.tell()
        return (File.open, (File(self.path, self.size, start, max(start, self.size), self._version),))


def _reader(
    remote: Remote,
    file: Located,
    mode: str,
    encoding: str | None,
    errors: str | None,
    newline: str | None,
    start: int = 0,
) -> IO[Any]:
    reader = _BufferedReader(remote, file)
    reader.seek(start)
    return reader if "b" in mode else io.TextIOWrapper(reader, encoding or "utf-8", errors, newline)


def _info(row: Row) -> Info:
    content = row.content
    return Info(row.path, max(content.size, 0), row.is_folder(), content.mtime, content.copies, row.id.hex())


def _checked(copies: int | None) -> int | None:
    if copies is not None and (type(copies) is not int or not 1 <= copies <= COPIES_MAX):
        raise ValueError(f"copies must be a whole number from 1 to {COPIES_MAX}, not {copies!r}")
    return copies
