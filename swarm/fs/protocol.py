"""The fsspec protocol ``swarm://``, by which pandas, Dask, PyArrow and Zarr reach the mesh's files."""

from __future__ import annotations

import errno
import inspect
import io
import shutil
import sys
from datetime import UTC, datetime
from pathlib import Path
from typing import IO, Any, cast

from fsspec import AbstractFileSystem

from swarm.client.specs.reads import note_read
from swarm.formats.file_names import LocalNames
from swarm.fs.filesystem import FileSystem, Info
from swarm.fs.paths import SCHEME, error_about, has_magic, normalize
from swarm.fs.streams import Writer


class SwarmFileSystem(AbstractFileSystem):
    """`swarm.fs.FileSystem` for fsspec.

    Args:
        copies: how many nodes are to have each new file; 2 by default.
    """

    protocol = "swarm"
    root_marker = "/"

    def __init__(self, copies: int | None = None, **options: Any) -> None:
        super().__init__(**options)
        self._files, self._copies = FileSystem(), copies

    def __reduce__(self) -> Any:
        note_read()
        return super().__reduce__()

    @classmethod
    def _strip_protocol(cls, path: Any) -> Any:
        return [normalize(one) for one in path] if isinstance(path, list) else normalize(path)

    def unstrip_protocol(self, name: str) -> str:
        return SCHEME + normalize(name)[1:]

    def info(self, path: str, **_: Any) -> dict[str, Any]:
        try:
            return _details(self._files.stat(path))
        except NotADirectoryError:  # callers expect no other error of a missing path
            raise error_about(normalize(path), errno.ENOENT) from None

    # The inherited three take any error for "no", so a store that cannot be reached would be read as empty.
    def exists(self, path: str, **_: Any) -> bool:
        return self._files.exists(path)

    def isdir(self, path: str) -> bool:
        return self._files.isdir(path)

    def isfile(self, path: str) -> bool:
        return self._files.isfile(path)

    def ls(self, path: str, detail: bool = True, **_: Any) -> list[Any]:
        return [_details(one) if detail else one.path for one in self._files.list(path)]

    def find(
        self, path: str, maxdepth: int | None = None, withdirs: bool = False, detail: bool = False, **_: Any
    ) -> Any:
        if not self.exists(path):
            return {} if detail else []
        top = self._files.stat(path)
        found = [top, *self._files.list(path, recursive=maxdepth != 1)] if top.is_dir else [top]
        deepest = top.path.rstrip("/").count("/") + (maxdepth or sys.maxsize)
        found = [one for one in found if (withdirs or not one.is_dir) and one.path.count("/") <= deepest]
        return {one.path: _details(one) for one in found} if detail else [one.path for one in found]

    def modified(self, path: str) -> datetime:
        return datetime.fromtimestamp(self._files.stat(path).mtime, UTC)

    created = modified

    def mkdir(self, path: str, create_parents: bool = True, **_: Any) -> None:
        if not create_parents:
            self._files.stat(self._parent(path))
        self._files.mkdir(path, exist_ok=False)

    def makedirs(self, path: str, exist_ok: bool = False) -> None:
        self._files.mkdir(path, exist_ok=exist_ok)

    def rm_file(self, path: str) -> None:
        self._files.remove(path)

    rmdir = rm_file

    def rm(self, path: Any, recursive: bool = False, maxdepth: int | None = None) -> None:
        if maxdepth is not None or isinstance(path, list) or (has_magic(str(path)) and not self.exists(path)):
            super().rm(path, recursive, maxdepth)
        else:
            self._files.remove(path, recursive=recursive)

    def mv(self, path1: Any, path2: Any, recursive: bool = False, maxdepth: Any = None, **more: Any) -> None:
        if isinstance(path1, str) and maxdepth is None and self.exists(path1) and not self.isdir(path2):
            is_into = str(path2).endswith("/") and self.isfile(path1)
            target = f"{path2}{self._files.stat(path1).name}" if is_into else path2
            self._files.rename(path1, target, overwrite=True)
        else:
            super().mv(path1, path2, recursive, maxdepth, **more)

    def cp_file(self, path1: str, path2: str, **_: Any) -> None:
        if self.isdir(path1):
            self._files.mkdir(path2)
            return
        with self._files.open(path1) as source, self._files.open(path2, "wb", copies=self._copies) as target:
            shutil.copyfileobj(source, target)

    def cat_file(self, path: str, start: int | None = None, end: int | None = None, **_: Any) -> bytes:
        return self._files.read_bytes(path, start or 0, end)

    def pipe_file(self, path: str, value: bytes, mode: str = "overwrite", **_: Any) -> None:
        self._files.write_bytes(path, value, copies=self._copies, overwrite=mode != "create")

    def get_file(self, rpath: str, lpath: Any = None, *args: Any, **options: Any) -> None:
        if isinstance(lpath, (str, Path)):  # refuse the names from the mesh that the local disk cannot keep
            folder, names, path = Path(lpath), normalize(rpath).split("/"), ""
            while folder.name and folder.name == names.pop():
                folder, path = folder.parent, f"{folder.name}/{path}"
            LocalNames().place(folder, path)
        super().get_file(rpath, lpath, *args, **options)

    def put_file(
        self, lpath: str, rpath: str, callback: Any = None, mode: str = "overwrite", **_: Any
    ) -> None:
        if Path(lpath).is_dir():
            self._files.mkdir(rpath)
        elif mode == "create" and self.exists(rpath):
            raise error_about(normalize(rpath), errno.EEXIST)
        else:
            self._files.put(lpath, rpath, copies=self._copies)

    def _open(self, path: str, mode: str = "rb", autocommit: bool = True, **_: Any) -> IO[bytes]:
        if mode == "rb":
            reader: Any = self._files.open(path)
            reader.size, reader.path, reader.fs = reader.raw.size, path, self
            return cast("IO[bytes]", reader)
        if not autocommit:
            raise NotImplementedError(f"{SCHEME} has no transactions; write to another folder, then mv() it")
        writer = self._files.open(path, "wb" if mode == "ab" else mode, copies=self._copies)
        if mode == "ab" and self.exists(path):  # files never change, so appending copies
            with self._files.open(path) as before:
                shutil.copyfileobj(before, writer)
        return cast("IO[bytes]", _Output(cast("Writer", writer), self))


class _Output(io.BufferedIOBase):
    """A writer for libraries whose ``with`` blocks close their files in the same way after an exception."""

    mode = "wb"

    def __init__(self, writer: Writer, fs: SwarmFileSystem) -> None:
        self._writer, self._handled = writer, sys.exception()
        self.name, self.path, self.fs = writer.name, writer.name, fs

    def writable(self) -> bool:
        return True

    def tell(self) -> int:
        return self._writer.tell()

    def write(self, buffer: Any) -> int:
        return self._writer.write(buffer)

    def discard(self) -> None:
        self._writer.discard()

    def close(self) -> None:
        super().close()
        frame = inspect.currentframe() if sys.exception() not in (None, self._handled) else None
        while frame is not None and frame.f_code.co_name != "__exit__":
            frame = frame.f_back
        (self._writer.close if frame is None else self.discard)()

    def __exit__(self, kind: object, *_: object) -> None:
        if kind is not None:
            self.discard()
        self.close()

    def __del__(self) -> None:
        """Leave it to the `Writer`, which does not take an unclosed file for whole."""


def _details(info: Info) -> dict[str, Any]:
    kind = "directory" if info.is_dir else "file"
    return {"name": info.path, "size": info.size, "type": kind, "mtime": info.mtime, "version": info.version}
