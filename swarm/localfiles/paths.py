"""Shares, and the paths with which tasks use them."""

from __future__ import annotations

import errno
import io
import os
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import IO, TYPE_CHECKING, Any, Final, NamedTuple, Self, TypeAlias, cast, final

from swarm.core.errors import ConfigError, LocalProtocolError
from swarm.formats.file_names import LocalNames
from swarm.formats.text import TextWriter
from swarm.localfiles.access import PIECE_BYTES, os_error
from swarm.localfiles.requests import Ticket
from swarm.localfiles.server import Server, server_for, servers
from swarm.localfiles.streams import BUFFER_BYTES, Reader, Writer
from swarm.trees.descriptors import reading
from swarm.wire.levels import OLDEST_LEVEL

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh

StrPath: TypeAlias = str | os.PathLike[str]

_ABSOLUTE: Final = re.compile("/|[A-Za-z]:/")
_MODE: Final = re.compile("[rwxa][bt]?")


class FileInfo(NamedTuple):
    """What is known of a file or a folder.

    Attributes:
        path: relative to the path that was asked; "" for that one itself.
        size: in bytes; 0 for a folder.
        mtime: when it was last modified, in seconds since 1970.
        is_dir: whether it is a folder.
        mode: its permission bits.
    """

    path: str
    size: int
    mtime: float
    is_dir: bool
    mode: int


def share(path: StrPath, mode: str = "r", *, mesh: Mesh | None = None) -> SharedPath:
    """Let tasks use a file or a folder of this computer, and return the path to pass to them.

    The share ends with its `with` block, with :meth:`SharedPath.close`, or when the mesh is closed.

    Args:
        path: what to share. Links inside a folder are followed only as far as they stay in the share.
        mode: "r" for reading; "w" also for writing, and then the path need not exist.
        mesh: where the tasks run; by default the innermost open mesh.

    Raises:
        FileNotFoundError: there is nothing to read at the path.
        ConfigError: the mode is neither "r" nor "w".
        LocalProtocolError: no mesh is open.
    """
    server = server_for(mesh)
    empty = SharedPath(Ticket(server.pid, server.begin()), "")
    try:
        return empty.include(path, mode)
    except BaseException:
        empty.close()
        raise


def can_share(mesh: Mesh) -> bool:
    """Return whether a mesh runs tasks that use shares, as it does unless a member is far too old."""
    return mesh.engine.session.mesh_level >= OLDEST_LEVEL


@final
class SharedPath:
    """A path in a share; made by :func:`share` and with ``/``. It can be pickled, compared and hashed.

    Its methods work in tasks and in the program that made the share. They raise the usual kinds of `OSError`:
    `PermissionError` outside the share and after its end, `ConnectionError` when the program is gone, and
    :class:`FileChanged` for reading a file that has changed since the share first saw it.

    Attributes:
        path: the absolute path on the program's computer.
    """

    def __init__(self, ticket: Ticket, path: str) -> None:
        self._ticket: Final = ticket
        self.path: Final = path

    def __truediv__(self, name: StrPath) -> SharedPath:
        text = Path(name).as_posix()
        if text == ".":
            return self
        return SharedPath(self._ticket, text if _ABSOLUTE.match(text) else f"{self.path.rstrip('/')}/{text}")

    def __repr__(self) -> str:
        return f"SharedPath({self.path!r})"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, SharedPath) and (self._ticket, self.path) == (other._ticket, other.path)

    def __hash__(self) -> int:
        return hash((self._ticket, self.path))

    @property
    def name(self) -> str:
        """The last part of the path."""
        return self.path.rpartition("/")[2]

    def include(self, path: StrPath, mode: str = "r") -> SharedPath:
        """Add another file or folder to this share and return its path; see :func:`share`.

        Raises:
            LocalProtocolError: this is not the program that made the share.
        """
        if mode not in ("r", "w"):
            raise ConfigError(f"the mode of a share is 'r' or 'w', not {mode!r}")
        place = Path(path).expanduser().absolute()
        text = (place.resolve() if ".." in place.parts else place).as_posix()
        self._server().allow(self._ticket.token, text, mode == "w")
        return SharedPath(self._ticket, text)

    def close(self) -> None:
        """End the whole share and delete its unfinished writes; harmless the second time.

        Raises:
            LocalProtocolError: this is not the program that made the share.
        """
        self._server().end(self._ticket.token)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()

    def open(
        self,
        mode: str = "r",
        encoding: str | None = None,
        errors: str | None = None,
        newline: str | None = None,
        *,
        once: str = "",
    ) -> IO[Any]:
        """Open the file, as text in UTF-8 or with "b" as bytes.

        A reader can seek. What is written appears whole when the file is closed, and not at all after an
        exception in its `with` block, after its `discard()`, or if it is never closed. Folders are made.

        Args:
            mode: "r" reads, "w" replaces, "x" creates and "a" appends.
            encoding, errors, newline: as for the built-in `open`.
            once: of all writes to the share with this key only the first counts, even if a task runs twice.

        Raises:
            ValueError: another mode.
        """
        if not _MODE.fullmatch(mode):
            raise ValueError(f"a shared file is opened with r, w, x or a, and optionally b; not {mode!r}")
        file: Any
        if mode[0] == "r":
            file = io.BufferedReader(Reader(self._ticket, self.path), BUFFER_BYTES)
        else:
            file = Writer(self._ticket, self.path, mode[0], once=once)
        if "b" not in mode:
            file = (io.TextIOWrapper if mode[0] == "r" else TextWriter)(
                file, encoding or "utf-8", errors, newline
            )
        return cast("IO[Any]", file)

    def read_bytes(self, start: int = 0, end: int | None = None) -> bytes:
        """Return the bytes from `start` to before `end`, or to the end of the file if that comes first."""
        if start < 0 or (end or 0) < 0:
            raise ValueError(f"a range of a file has no negative ends, unlike {start} to {end}")
        with Reader(self._ticket, self.path, start, PIECE_BYTES if end is None else end - start) as reader:
            return reader.readall() if end is None else reader.read_to(end)

    def read_text(self, encoding: str | None = None, errors: str | None = None) -> str:
        """Return the text of the file."""
        return io.TextIOWrapper(io.BytesIO(self.read_bytes()), encoding or "utf-8", errors).read()

    def write_bytes(self, data: bytes | bytearray | memoryview) -> int:
        """Replace the file; return the number of bytes."""
        with self.open("wb") as file:
            return file.write(data)

    def write_text(self, text: str, encoding: str | None = None, errors: str | None = None) -> int:
        """Replace the file; return the number of characters."""
        with self.open("w", encoding, errors) as file:
            return file.write(text)

    def stat(self) -> FileInfo:
        """Return what is known of the file or folder."""
        return FileInfo(*self._ticket.ask("stat", self.path))

    def exists(self) -> bool:
        """Return whether there is a file or a folder; outside the share this raises `PermissionError`."""
        return self._found() is not None

    def is_dir(self) -> bool:
        """Return whether there is a folder."""
        return (info := self._found()) is not None and info.is_dir

    def is_file(self) -> bool:
        """Return whether there is a file."""
        return (info := self._found()) is not None and not info.is_dir

    def ls(self, recursive: bool = False) -> list[FileInfo]:
        """Return what is in the folder, or everything below it, sorted by path.

        A link that leads out of the share is listed as an empty file, and reading it is refused.
        """
        return [FileInfo(*row) for row in self._ticket.ask("ls", self.path, recursive=recursive)]

    def iterdir(self) -> Iterator[SharedPath]:
        """Return the paths of what is in the folder, sorted."""
        return iter([self._below(info) for info in self.ls()])

    def mkdir(self) -> None:
        """Make the folder and those above it, unless they exist."""
        self._ticket.ask("mkdir", self.path)

    def remove(self, recursive: bool = False) -> None:
        """Delete a file or an empty folder; with `recursive`, any folder."""
        self._ticket.ask("remove", self.path, recursive=recursive)

    def rename(self, target: SharedPath) -> None:
        """Move the file or folder to another path of the same share, replacing a file there."""
        if target._ticket != self._ticket:
            raise os_error(errno.EXDEV, target.path, "in another share; add it to this one with include()")
        self._ticket.ask("rename", self.path, target=target.path)

    def get(self, local_path: StrPath) -> None:
        """Copy the file, or the folder with all that is in it, to a path of the caller's own disk."""
        root, own, names = Path(local_path), self.stat(), LocalNames()
        root.parent.mkdir(parents=True, exist_ok=True)
        for info in [own, *(self.ls(recursive=True) if own.is_dir else ())]:
            target = names.place(root, info.path)
            if info.is_dir:
                target.mkdir(exist_ok=True)
                continue
            with Reader(self._ticket, self._below(info).path, 0, PIECE_BYTES) as source:
                try:
                    with target.open("wb") as file:
                        shutil.copyfileobj(source, file, PIECE_BYTES)
                except BaseException:
                    target.unlink(missing_ok=True)
                    raise
            target.chmod(target.stat().st_mode | info.mode & 0o111)
            os.utime(target, (info.mtime, info.mtime))

    def put(self, local_path: StrPath) -> None:
        """Copy a file or a folder of the caller's own disk to this path; each file appears whole."""
        source = Path(local_path)
        if source.is_dir():
            entries = sorted(source.iterdir())
            self.mkdir()
            for entry in entries:
                SharedPath(self._ticket, f"{self.path}/{entry.name}").put(entry)
            return
        mode = source.stat().st_mode
        with reading(source) as file, Writer(self._ticket, self.path, "w", mode=mode) as target:
            shutil.copyfileobj(file, target, PIECE_BYTES)

    def _below(self, info: FileInfo) -> SharedPath:
        return SharedPath(self._ticket, f"{self.path.rstrip('/')}/{info.path}") if info.path else self

    def _found(self) -> FileInfo | None:
        try:
            return self.stat()
        except (FileNotFoundError, NotADirectoryError):
            return None

    def _server(self) -> Server:
        if self._ticket.pid not in servers:
            raise LocalProtocolError(
                f"only the program that shared {self.path!r} can extend or end the share"
            )
        return servers[self._ticket.pid]
