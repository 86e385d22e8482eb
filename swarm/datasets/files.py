"""Input files and output folders: the driver's own, or the mesh's under ``swarm://`` and ``hdfs://``."""

from __future__ import annotations

import contextlib
import dataclasses
import errno
import importlib
import os
import re
import secrets
import shutil
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path, PurePath
from typing import IO, TYPE_CHECKING, Any, Final, final

from swarm.datasets.errors import DatasetError
from swarm.datasets.lines import LineTooLong, line_chunks, placed_lines
from swarm.datasets.listing import Entry, Listing, Tree
from swarm.patterns import expand_choices, local_glob

if TYPE_CHECKING:
    from swarm import Mesh

BLOCK_BYTES_MAX: Final = 32 * 1024 * 1024
BLOCK_BYTES_MIN: Final = 1024 * 1024
"""Unless a number of partitions is asked for."""
_SLACK: Final = 1.1
"""The last block of a file may be so much longer than the others, as in Hadoop."""
_CODECS: Final = {"gz": "gzip", "bz2": "bz2", "xz": "lzma"}
_FOREIGN_CODECS: Final = ("deflate", "lz4", "lzo", "snappy", "zst")
_URL: Final = re.compile(r"(\w[\w+.-]*)://([^/]*)(.*)|(file|hdfs):()(/.*)", re.DOTALL)

Paths = str | os.PathLike[str] | Iterable[str | os.PathLike[str]]


def parse_path(path: str | os.PathLike[str]) -> tuple[str, str]:
    """Return the scheme of a path of the mesh, or "" for one of this computer, and the absolute path.

    Raises:
        DatasetError: it has another scheme, or is empty.
    """
    text = os.fspath(path)
    match = _URL.fullmatch(text)
    scheme, host, rest = (
        [part for part in match.groups() if part is not None] if match else ("file", "", text)
    )
    if scheme not in ("file", "hdfs", "swarm") or not text:
        raise DatasetError(
            f"cannot use the path {text!r}; give a local path, or one that starts with swarm://"
        )
    if scheme == "file":
        if match and PurePath(drive := (host + rest).removeprefix("/")).drive:  # file:///C:/a on Windows
            rest = drive
        return "", Path(rest).expanduser().absolute().as_posix()
    return scheme, "/" + (host + rest if scheme == "swarm" else rest).strip("/")


def split_paths(paths: Paths) -> list[str]:
    """Return several paths as a list; in one text, commas outside braces separate them."""
    if isinstance(paths, str):
        found: list[str] = []
        for piece in [paths] if os.path.lexists(paths) else paths.split(","):
            is_open = found and found[-1].count("{") > found[-1].count("}")
            found.append(f"{found.pop()},{piece}" if is_open else piece)
        return found
    return [os.fspath(path) for path in ([paths] if isinstance(paths, os.PathLike) else paths)]


@final
@dataclasses.dataclass(frozen=True)
class Block:
    """A range of an input file, which a task can read.

    Attributes:
        path: absolute, with slashes, and with its scheme if the file is the mesh's.
        start, end: offsets in bytes. A compressed file is one block.
        file_size: of the whole file as it is stored, in bytes.
        version: differs after the file has been written again.
    """

    path: str
    start: int
    end: int
    handle: Any = dataclasses.field(repr=False)
    file_size: int = dataclasses.field(default=0, repr=False)
    version: str = dataclasses.field(default="", repr=False)

    def open(self) -> IO[bytes]:
        """Open the whole file as it is stored, at the start of the block."""
        file: IO[bytes] = self.handle.open("rb")
        if self.start:
            file.seek(self.start)
        return file

    def read(self) -> bytes:
        """Return the bytes of the block, uncompressed."""
        with self.uncompressed() as file:
            return bytes(file.read(-1 if _codec_of(self.path) else self.end - self.start))

    def chunks(self) -> Iterator[bytes]:
        """Yield the block's lines, many at a time, each ended by LF. Every line is in exactly one block.

        Raises:
            DatasetError: a line is longer than 64 MiB.
        """
        with self.uncompressed() as file:
            yield from line_chunks(file, self.start, None if _codec_of(self.path) else self.end)

    def placed_lines(self, delimiter: bytes = b"") -> Iterator[tuple[int, bytes]]:
        """Yield each line of a whole file with its offset in bytes; `delimiter` replaces the usual ends."""
        with self.uncompressed() as file:
            yield from placed_lines(file, delimiter)

    @contextlib.contextmanager
    def uncompressed(self) -> Iterator[Any]:
        """Give what :meth:`open` gives, uncompressed if the file's name asks for that."""
        codec = _codec_of(self.path)
        with self.open() as file:
            try:
                with importlib.import_module(codec).open(file) if codec else file as plain:
                    yield plain
            except LineTooLong as error:
                raise DatasetError(f"in {self.path}, {error}; split it, or read the file whole") from None
            except Exception as error:
                if not codec or getattr(error, "errno", None):  # of the file, not of its content
                    raise
                raise DatasetError(f"{self.path} cannot be uncompressed with {codec}: {error}") from None


def check_compression(file: Block) -> None:
    """Raise DatasetError if a file's name asks for a compression that cannot be undone here."""
    if file.path.rpartition(".")[2] in _FOREIGN_CODECS:
        raise DatasetError(f"the compression of {file.path} is not supported; use gz, bz2, xz or none")


def is_compressed(file: Block) -> bool:
    """Return whether a file is uncompressed when it is read, so that it cannot be cut."""
    return bool(_codec_of(file.path))


def _codec_of(path: str) -> str:
    return _CODECS.get(path.rpartition(".")[2], "")


def _is_hidden(relative: str) -> bool:
    return any(name.startswith(("_", ".")) for name in relative.split("/"))


@final
class Storage:
    """Finds input and prepares output in the driver, and keeps local input shared until it is closed."""

    def __init__(self, mesh: Mesh | None) -> None:
        self._mesh = mesh
        self._shares = contextlib.ExitStack()
        self._renewed: dict[tuple[str, str], Block] = {}

    def close(self) -> None:
        """End the shares."""
        self._shares.close()

    def whole_files(self, paths: Paths, listing: Listing | None = None) -> list[Block]:
        """Return a block for each file; raises FileNotFoundError for a path that names nothing.

        Args:
            paths: files, folders and patterns.
            listing: the rule of Hadoop or Spark for finding them, in place of that of datasets.
        """
        blocks = []
        for given in split_paths(paths):
            scheme, pattern = parse_path(given)
            if listing is not None:
                found: list[Entry] | None = listing.files(self.tree(scheme), pattern, given)
            else:
                found = self._of_mesh(pattern) if scheme else _local(pattern)
            if found is None:
                raise FileNotFoundError(errno.ENOENT, "the input does not exist", given)
            blocks += self._opened(scheme, [one.path for one in found])
        return blocks

    def blocks(self, paths: Paths, count: int, size_min: int, listing: Listing | None = None) -> list[Block]:
        """Cut files into at least `count` blocks, as far as they can be cut into `size_min` bytes."""
        files, blocks = self.whole_files(paths, listing), []
        size = max(size_min, min(sum([file.end for file in files]) // count, BLOCK_BYTES_MAX))
        for file in files:
            check_compression(file)
            starts = [0]
            while not is_compressed(file) and file.end - starts[-1] > _SLACK * size:
                starts.append(starts[-1] + size)
            blocks += [cut(file, *ends) for ends in zip(starts, [*starts[1:], file.end], strict=True)]
        return blocks

    def renewed(self, block: Block) -> Block:
        """Return the whole file of a block as it is now, or the block itself if that has not changed."""
        scheme, path = parse_path(block.path)
        version = self._files().stat(path).version if scheme else _version_of(path)
        if version == block.version:
            return block
        if (block.path, version) not in self._renewed:
            [self._renewed[block.path, version]] = self._opened(scheme, [path])
        return self._renewed[block.path, version]

    def tree(self, scheme: str) -> Tree:
        """Return the files of the mesh, or without a scheme those of this computer."""
        return _MeshTree(self._files()) if scheme else _LocalTree()

    def _files(self) -> Any:
        from swarm.fs import FileSystem

        return FileSystem(self._mesh)

    def _of_mesh(self, pattern: str) -> list[Entry] | None:
        files = self._files()
        if files.exists(pattern):
            matches = [files.stat(pattern)]
        else:
            matches = [match for one in expand_choices(pattern) for match in files.glob(one)]
            matches = [match for match in matches if not _is_hidden(match.name)]
        found = [
            Entry(info.path, False)
            for match in matches
            for info in (files.list(match.path, recursive=True) if match.is_dir else [match])
            if not info.is_dir and not _is_hidden(info.path[len(match.path) :])
        ]
        return found if matches else None

    def _opened(self, scheme: str, paths: list[str]) -> list[Block]:
        if scheme:
            files = map(self._files().file, paths)
            return [Block(f"{scheme}://{one.path}", 0, one.size, one, one.size, one.version) for one in files]
        for path in paths:
            if not Path(path).is_file():
                raise DatasetError(
                    f"the input {path} is a pipe, a device or a broken link; give a regular file"
                )
        versions = list(map(_version_of, paths))
        handles: list[Any] = list(map(Path, paths))
        if self._mesh is not None and paths:
            from swarm.localfiles import share

            shared = self._shares.enter_context(share(paths[0], mesh=self._mesh))
            handles = [shared.include(path) for path in handles]
            sizes = [handle.stat().size for handle in handles]  # from now on, reading a changed file fails
        else:
            sizes = [path.stat().st_size for path in handles]
        rows = zip(paths, sizes, handles, versions, strict=True)
        return [Block(path, 0, size, handle, size, version) for path, size, handle, version in rows]

    def output(
        self, folder: str | os.PathLike[str], exist_ok: bool = False
    ) -> contextlib.AbstractContextManager[Any]:
        """Return a block that gives tasks a hidden folder, which becomes `folder` if the block succeeds.

        With `exist_ok`, its files move into a folder that is there, which has no ``_SUCCESS`` meanwhile.

        Raises:
            FileExistsError: something is there.
        """
        scheme, path = parse_path(folder)
        parent, _, name = Path(path).as_posix().rpartition("/")
        hidden = f"{parent}/.{name[:100]}.{secrets.token_hex(4)}.tmp"

        tree = self.tree(scheme)

        def is_there() -> bool:
            if (found := tree.find(path)) and not (exist_ok and found.is_dir):
                cure = "the output exists already; remove it or choose another"
                raise FileExistsError(errno.EEXIST, cure, os.fspath(folder))
            return found is not None

        def move(source: str, target: str) -> None:
            if scheme:
                self._files().rename(source, target, overwrite=exist_ok)
            else:
                Path(source).replace(target)

        def commit() -> None:
            if not is_there():
                move(hidden, path)
                return
            if tree.find(f"{path}/_SUCCESS"):
                move(f"{path}/_SUCCESS", f"{hidden}/_SUCCESS")
            for one in reversed(tree.inside(hidden)):  # the mark comes last
                move(one.path, f"{path}/{one.name}")
                if not scheme:  # Spark would take the new file for damaged
                    Path(path, f".{one.name}.crc").unlink(missing_ok=True)

        is_there()
        return (self._mesh_output if scheme else self._local_output)(hidden, path, commit)

    @contextlib.contextmanager
    def _mesh_output(self, hidden: str, path: str, commit: Callable[[], None]) -> Iterator[Any]:
        files = self._files()
        files.write_bytes(f"{hidden}/_SUCCESS", b"")  # tasks see from it that their output is still wanted
        try:
            yield _MeshFolder(files, hidden)
            commit()
        except BaseException:
            files.remove(hidden, recursive=True, missing_ok=True)
            raise
        for one in files.list(hidden.rpartition("/")[0] or "/"):
            if _is_draft_of(path, one.name):
                files.remove(one.path, recursive=True, missing_ok=True)

    @contextlib.contextmanager
    def _local_output(self, hidden: str, path: str, commit: Callable[[], None]) -> Iterator[Any]:
        folder = Path(hidden)
        folder.mkdir(parents=True)
        try:
            if self._mesh is None:
                yield folder
            else:
                from swarm.localfiles import share

                with share(folder, "w", mesh=self._mesh) as shared:  # its end shuts out late tasks
                    yield shared
            (folder / "_SUCCESS").touch()
            commit()
        except BaseException:
            shutil.rmtree(folder, ignore_errors=True)
            raise
        for other in folder.parent.glob(".*.tmp"):
            if _is_draft_of(path, other.name):
                shutil.rmtree(other, ignore_errors=True)


def cut(file: Block, start: int, end: int) -> Block:
    """Return a range of a whole file. A task that reads a range of the mesh's runs where that is."""
    handle = file.handle
    if "://" in file.path:
        handle = dataclasses.replace(handle, start=min(start, file.end), end=min(end, file.end))
    return dataclasses.replace(file, start=start, end=end, handle=handle)


def _version_of(path: str) -> str:
    status = Path(path).stat()
    return f"{status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


def _local(pattern: str) -> list[Entry] | None:
    matches = [Path(pattern)]
    if not matches[0].exists():
        found = [name for one in expand_choices(pattern.replace(os.sep, "/")) for name in local_glob(one)]
        matches = [path for path in map(Path, found) if not _is_hidden(path.name)]
    files = [Entry(path.as_posix(), False) for match in matches for path in _files_below(match)]
    return files if matches else None


def _files_below(path: Path) -> Iterator[Path]:
    if path.is_dir():
        for entry in sorted(path.iterdir()):
            if not _is_hidden(entry.name):
                yield from _files_below(entry)
    else:
        yield path


@final
class _LocalTree:
    def find(self, path: str) -> Entry | None:
        return Entry(path, Path(path).is_dir()) if os.path.lexists(path) else None

    def inside(self, folder: str) -> list[Entry]:
        return sorted([Entry(path.as_posix(), path.is_dir()) for path in Path(f"{folder}/").iterdir()])


@final
@dataclasses.dataclass(frozen=True)
class _MeshTree:
    files: Any

    def find(self, path: str) -> Entry | None:
        try:
            info = self.files.stat(path)
        except (FileNotFoundError, NotADirectoryError):
            return None
        return Entry(info.path, info.is_dir)

    def inside(self, folder: str) -> list[Entry]:
        return [Entry(info.path, info.is_dir) for info in self.files.list(f"{folder}/")]


@final
@dataclasses.dataclass(frozen=True)
class _MeshFolder:
    files: Any
    path: str

    @contextlib.contextmanager
    def create(self, name: str) -> Iterator[IO[bytes]]:
        with self.files.open(f"{self.path}/{name}", "wb") as file:
            yield file
            self.files.stat(self.path)  # a task that outlives its action must not bring the folder back
        if not self.files.exists(f"{self.path}/_SUCCESS"):  # the action has ended since that look
            self.files.remove(self.path, recursive=True, missing_ok=True)


def _is_draft_of(output: str, name: str) -> bool:
    """Return whether a name is that of another run's hidden folder, which can no longer become `output`."""
    return bool(re.fullmatch(rf"\.{re.escape(Path(output).name[:100])}\.[0-9a-f]{{8}}\.tmp", name))


def checked_compression(compression: str | None) -> str:
    """Return the suffix of files with a compression; raises DatasetError for an unknown one."""
    if compression is not None and compression not in _CODECS:
        raise DatasetError(f"the compression is 'gz', 'bz2', 'xz' or None, not {compression!r}")
    return f".{compression}" if compression else ""


def write_part(
    folder: Any, write: Callable[[Iterator[Any]], Iterable[bytes]], suffix: str, index: int, records: Any
) -> None:
    """Write the file of a partition into what :meth:`Storage.output` gave, compressed as its suffix says."""
    name = f"part-{index:05}{suffix}"
    with contextlib.ExitStack() as stack:
        opened = folder.create(name) if isinstance(folder, _MeshFolder) else (folder / name).open("wb")
        file: Any = stack.enter_context(opened)
        if codec := _codec_of(name):
            file = stack.enter_context(importlib.import_module(codec).open(file, "wb"))
        for chunk in write(records):
            file.write(chunk)
