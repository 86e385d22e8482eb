"""The fsspec protocol ``swarm://``, by which pandas, Dask, PyArrow and Zarr reach the mesh's files."""

from __future__ import annotations

import contextlib
import errno
import inspect
import io
import os
import posixpath
import shutil
import sys
from collections.abc import Callable
from datetime import UTC, datetime
from pathlib import Path
from typing import IO, Any, cast

from fsspec import AbstractFileSystem
from fsspec.callbacks import DEFAULT_CALLBACK
from fsspec.spec import AbstractBufferedFile
from fsspec.utils import isfilelike, other_paths

from swarm.client.specs.pickling.reads import note_read
from swarm.formats.file_names import LocalNames
from swarm.fs.filesystem import FileSystem, Info
from swarm.fs.moving import move
from swarm.fs.paths import SCHEME, error_about, normalize
from swarm.fs.streams import Output
from swarm.patterns import has_magic, matches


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

    def walk(
        self, path: str, maxdepth: Any = None, topdown: bool = True, on_error: Any = None, **more: Any
    ) -> Any:
        return super().walk(path, maxdepth, topdown, on_error or _omit_missing, **more)

    def glob(self, path: str, maxdepth: int | None = None, detail: bool = False, **more: Any) -> Any:
        _check_depth(maxdepth)
        names = normalize(path).split("/")
        found = self._files.glob(path)
        if names[-1] == "**":  # for fsspec it matches the folder above it, and no file of that name
            above = [one for one in self._files.glob("/".join(names[:-1])) if one.is_dir]
            found = above + [one for one in found if matches([*names, "*"], one.path.split("/"))]
        deepest = names.index("**") + maxdepth - 1 if maxdepth and "**" in names else sys.maxsize
        details = {
            one.path: _details(one)
            for one in sorted(found, key=lambda one: one.path)
            if (more.get("withdirs", True) if one.is_dir else not str(path).endswith("/"))
            and one.path.count("/") <= deepest
        }
        return details if detail else list(details)

    def _is_pattern(self, path: Any) -> bool:
        """Return whether to expand a path: a file called ``a[1]`` must never stand for ``a1``."""
        return has_magic(str(path)) and not self.exists(path)

    def expand_path(
        self, path: Any, recursive: bool = False, maxdepth: int | None = None, **_: Any
    ) -> list[str]:
        _check_depth(maxdepth)
        found: set[str] = set()
        for one in [path] if _is_one(path) else path:
            is_pattern = self._is_pattern(one)
            depth = maxdepth - 1 if maxdepth and is_pattern else maxdepth
            for match in self.glob(normalize(one), maxdepth) if is_pattern else [normalize(one)]:
                found.update(self.find(match, depth, withdirs=True) if recursive and depth != 0 else [match])
        if not found:
            raise error_about(str(path).removeprefix(SCHEME), errno.ENOENT)
        return sorted(found)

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

    def rmdir(self, path: str) -> None:
        if self.isfile(path):
            raise error_about(normalize(path), errno.ENOTDIR)
        self._files.remove(path)

    def rm(self, path: Any, recursive: bool = False, maxdepth: int | None = None) -> None:
        if maxdepth is not None or not _is_one(path) or self._is_pattern(path):
            super().rm(path, recursive, maxdepth)
        else:
            self._files.remove(path, recursive=recursive)

    def mv(self, path1: Any, path2: Any, recursive: bool = False, maxdepth: Any = None, **_: Any) -> None:
        """Rename files and folders to the paths that `copy` would give them."""
        _check_depth(maxdepth)
        if not _is_one(path2):
            sources, targets = self.expand_path(path1) if _is_one(path1) else path1, path2
        elif not _is_one(path1):
            sources = self.expand_path(path1)
            targets = other_paths(sources, normalize(path2), flatten=True)
        elif self._is_pattern(path1):
            sources = [
                one for one in self.expand_path(path1, False, maxdepth) if recursive or self.isfile(one)
            ]
            targets = sources and other_paths(sources, normalize(path2), exists=len(sources) == 1)
            maxdepth = maxdepth and maxdepth - 1
        elif self.isdir(path1):
            is_into = (
                self.isdir(path2) and not str(path1).endswith("/") and normalize(path1) != normalize(path2)
            )
            sources, targets = [path1], [_inside(path2, path1) if is_into else path2]
        else:
            sources, targets = [path1], [_place_of_file(path1, path2, self.isdir)]
        move(self._files, list(zip(map(normalize, sources), map(normalize, targets), strict=True)), maxdepth)

    # The inherited two take a name with a bracket for a pattern, and so the target for a folder.
    def copy(self, path1: Any, path2: Any, *args: Any, **more: Any) -> None:
        if _is_one(path1) and _is_one(path2) and self.isfile(path1):
            path1, path2 = [path1], [_place_of_file(path1, path2, self.isdir)]
        super().copy(path1, path2, *args, **more)

    def get(self, rpath: Any, lpath: Any, *args: Any, **more: Any) -> None:
        if _is_one(rpath) and _is_one(lpath) and self.isfile(rpath):
            local = os.path.expanduser(lpath).replace(os.sep, "/").removeprefix("file://")  # noqa: PTH111 - keeps a slash
            rpath, lpath = [rpath], [_place_of_file(rpath, local, os.path.isdir)]
        super().get(rpath, lpath, *args, **more)

    def get_file(self, rpath: str, lpath: Any = None, callback: Any = DEFAULT_CALLBACK, **more: Any) -> None:
        if isinstance(lpath, (str, Path)):  # refuse the names from the mesh that the local disk cannot keep
            folder, names, path = Path(lpath), normalize(rpath).split("/"), ""
            while folder.name and folder.name == names.pop():
                folder, path = folder.parent, f"{folder.name}/{path}"
            LocalNames().place(folder, path)
        if more.get("outfile") is not None or isfilelike(lpath) or self.isdir(rpath):
            super().get_file(rpath, lpath, callback, **more)
        else:  # the inherited one has emptied the local file when a read fails
            size = self._files.get(rpath, lpath)
            callback.set_size(size)
            callback.relative_update(size)

    def touch(self, path: str, truncate: bool = True, **_: Any) -> None:
        with contextlib.suppress(FileExistsError):
            self._files.write_bytes(path, b"", copies=self._copies, overwrite=truncate)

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

    def put_file(
        self, lpath: str, rpath: str, callback: Any = None, mode: str = "overwrite", **_: Any
    ) -> None:
        if Path(lpath).is_dir():
            self._files.mkdir(rpath)
        elif mode == "create":
            with (
                Path(lpath).open("rb") as source,
                self._files.open(rpath, "xb", copies=self._copies) as target,
            ):
                shutil.copyfileobj(source, target)
        else:
            self._files.put(lpath, rpath, copies=self._copies)

    def _open(self, path: str, mode: str = "rb", autocommit: bool = True, **options: Any) -> IO[bytes]:
        if mode == "rb":
            reader: Any = self._files.open(path)
            reader.fs = self
            return cast("IO[bytes]", _CachedInput(reader, options) if options.get("cache_type") else reader)
        if not autocommit:
            raise NotImplementedError(f"{SCHEME} has no transactions; write to another folder, then mv() it")
        writer = self._files.open(path, mode, copies=self._copies)
        return cast("IO[bytes]", _Output(cast("Output", writer), self))


class _CachedInput(AbstractBufferedFile):
    """A reader behind one of fsspec's caches, such as that of ``blockcache::``."""

    def __init__(self, reader: Any, options: dict[str, Any]) -> None:
        self._reader = reader
        super().__init__(reader.fs, reader.path, **{**options, "size": reader.size})

    def _fetch_range(self, start: int, end: int) -> bytes:
        self._reader.seek(start)
        return bytes(self._reader.read(max(end - start, 0)))

    def __reduce__(self) -> Any:
        self._reader.seek(self.loc)
        return self._reader.__reduce_ex__(None)


class _Output(io.BufferedIOBase):
    """A writer for libraries whose ``with`` blocks close their files in the same way after an exception."""

    mode = "wb"

    def __init__(self, writer: Output, fs: SwarmFileSystem) -> None:
        self._writer, self._handled = writer, sys.exception()
        self.name, self.path, self.fs = writer.name, writer.name, fs

    def writable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return self._writer.seekable()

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
        """Leave it to the `Output`, which does not take an unclosed file for whole."""


def _is_one(paths: object) -> bool:
    return isinstance(paths, (str, os.PathLike))


def _inside(folder: object, path: str) -> str:
    return f"{folder}/{posixpath.basename(normalize(path))}"


def _place_of_file(source: str, target: str, is_dir: Callable[[str], bool]) -> str:
    return _inside(target, source) if str(target).endswith("/") or is_dir(target) else target


def _check_depth(maxdepth: int | None) -> None:
    if maxdepth is not None and maxdepth < 1:
        raise ValueError(f"maxdepth must be at least 1, not {maxdepth}")


def _omit_missing(error: OSError) -> None:
    if not isinstance(error, (FileNotFoundError, NotADirectoryError)):
        raise error


def _details(info: Info) -> dict[str, Any]:
    kind = "directory" if info.is_dir else "file"
    return {"name": info.path, "size": info.size, "type": kind, "mtime": info.mtime, "version": info.version}
