"""What tasks get in place of local files: a share of `swarm.localfiles` in the forms that libraries take.

What this module's functions and classes are called stands in pickles: they keep their names.
"""

from __future__ import annotations

import contextlib
import functools
import os
import shutil
import tempfile
import uuid
from pathlib import Path
from typing import Any, Final

from fsspec import AbstractFileSystem
from fsspec.core import OpenFile
from fsspec.implementations.local import LocalFileSystem

from swarm.localfiles import FileInfo, SharedPath

_copies: Final[dict[SharedPath, Path]] = {}


class ClientFileSystem(AbstractFileSystem):
    """The disk of the submitting program as an fsspec file system, as far as it is shared.

    Args:
        shared: any path of the share.
        origin: stands for the program's process, where this is loaded as the local file system again.
        once: of the files that are opened for writing, the n-th counts only once with this key.
    """

    protocol = "swarm-client"
    root_marker = "/"
    cachable = False

    def __init__(self, shared: SharedPath, origin: str = "", once: str = "") -> None:
        super().__init__()
        self.shared, self.origin, self._once, self._opened = shared, origin or _own_origin(), once, 0

    def __reduce__(self) -> Any:
        return _arrive, (self.shared, self.origin)

    def __eq__(self, other: object) -> bool:
        return isinstance(other, ClientFileSystem) and self.shared == other.shared

    def __hash__(self) -> int:
        return hash(self.shared)

    def info(self, path: str, **_options: Any) -> dict[str, Any]:
        return _details(path, (self.shared / path).stat())

    def exists(self, path: str, **_options: Any) -> bool:
        # The base class takes every error for "no", also a refusal or a lost connection.
        return (self.shared / path).exists()

    def isfile(self, path: str) -> bool:
        return (self.shared / path).is_file()

    def isdir(self, path: str) -> bool:
        return (self.shared / path).is_dir()

    def ls(self, path: str, detail: bool = False, **_options: Any) -> list[Any]:
        try:
            rows = [_details(f"{path.rstrip('/')}/{info.path}", info) for info in (self.shared / path).ls()]
        except NotADirectoryError:
            rows = [self.info(path)]
        return rows if detail else [row["name"] for row in rows]

    def cat_file(self, path: str, start: int | None = None, end: int | None = None, **_options: Any) -> bytes:
        if (start or 0) < 0 or (end or 0) < 0:
            start, end, _ = slice(start, end).indices(self.size(path))
        return (self.shared / path).read_bytes(start or 0, end)

    def mkdir(self, path: str, create_parents: bool = True, **_options: Any) -> None:
        (self.shared / path).mkdir()

    def makedirs(self, path: str, exist_ok: bool = False) -> None:
        (self.shared / path).mkdir()

    def rm_file(self, path: str) -> None:
        (self.shared / path).remove()

    rmdir = rm_file

    def _open(self, path: str, mode: str = "rb", **_options: Any) -> Any:
        self._opened += 1
        return (self.shared / path).open(mode, once=self._once and f"{self._once}.{self._opened}")


class ClientFile(OpenFile):
    """An `OpenFile` whose write is dropped after an exception, and counts once if its task runs twice.

    Dask writes a single CSV file by appending to it.
    """

    def __init__(self, once: str, system: Any, *args: Any) -> None:
        if isinstance(system, ClientFileSystem):
            system = ClientFileSystem(system.shared, system.origin, once)
        super().__init__(system, *args)
        self._once = once

    def __reduce__(self) -> Any:
        return ClientFile, (self._once, *super().__reduce__()[1])

    def __exit__(self, kind: object, *_error: object) -> None:
        if kind is None or not hasattr(self.fobjects[0], "discard"):
            self.close()
            return
        self.fobjects[0].discard()
        while self.fobjects:
            with contextlib.suppress(ValueError):  # what is on top of it cannot flush any more
                self.fobjects.pop().close()


def zarr_store(system: Any, is_read_only: bool, root: str) -> Any:
    """Return the Zarr store in a folder of a file system."""
    from fsspec.implementations.asyn_wrapper import AsyncFileSystemWrapper
    from zarr.storage import FsspecStore, LocalStore

    if isinstance(system, LocalFileSystem):
        return LocalStore(root, read_only=is_read_only)
    wrapper = AsyncFileSystemWrapper(system, asynchronous=True, skip_instance_cache=True)
    return FsspecStore(wrapper, read_only=is_read_only, path=root)


def arrow_system(system: Any) -> Any:
    """Return a file system as PyArrow takes it."""
    from pyarrow.fs import FSSpecHandler, PyFileSystem

    return PyFileSystem(FSSpecHandler(system))


def local_copy(shared: SharedPath) -> str:
    """Return the path of a file on this node; its copy stays until a later computation needs one."""
    info = shared.stat()
    with contextlib.suppress(OSError):
        own = Path(shared.path).stat()
        if (own.st_size, own.st_mtime) == (info.size, info.mtime):  # a shared file system
            return shared.path
    for other in [other for other in _copies if other / "/" != shared / "/"]:
        shutil.rmtree(_copies.pop(other).parent, ignore_errors=True)
    if shared not in _copies or not _copies[shared].exists():
        copy = Path(tempfile.mkdtemp(prefix="copy-"), shared.name)
        shared.get(copy)
        _copies[shared] = copy
    return os.fspath(_copies[shared])


@functools.cache
def _own_origin() -> str:
    """It is not drawn at the import, which the executors of a node share."""
    return uuid.uuid4().hex


def _arrive(shared: SharedPath, origin: str) -> Any:
    return LocalFileSystem() if origin == _own_origin() else ClientFileSystem(shared, origin)


def _details(name: str, info: FileInfo) -> dict[str, Any]:
    return {
        "name": name,
        "size": info.size,
        "type": "directory" if info.is_dir else "file",
        "mtime": info.mtime,
    }
