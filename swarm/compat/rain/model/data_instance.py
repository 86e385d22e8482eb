"""The content of a finished data object."""

from __future__ import annotations

import io
import os
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import IO, Any

from swarm.compat.rain.model import directories
from swarm.compat.rain.model.attributes import ObjectInfo, ObjectSpec
from swarm.compat.rain.model.content_type import decode_value
from swarm.compat.rain.model.data_type import DataType
from swarm.compat.rain.model.errors import RainException


class DataInstance:
    """What `fetch` returns, and what a task gets for a data object.

    Args:
        data_type: blob or directory.
        data: the bytes; of a directory, its tar archive.
        path: in place of `data`, a file with these bytes, or the directory itself.
        content_type: for a new instance, which has no `info` yet.
        info, spec: of the data object.

    Raises:
        RainException: not exactly one of `data` and `path` is given.
    """

    def __init__(
        self,
        data_type: DataType,
        *,
        data: bytes | None = None,
        path: str | os.PathLike[str] | None = None,
        content_type: str | None = None,
        info: ObjectInfo | None = None,
        spec: ObjectSpec | None = None,
    ) -> None:
        if (data is None) == (path is None):
            raise RainException("provide either `data` or `path`")
        self.data_type = data_type
        self.info = info or ObjectInfo(content_type=content_type)
        self.spec = spec
        self._data = data
        self._path = None if path is None else Path(path).absolute()
        self._loaded: list[Any] = []
        self._new_path: Callable[[], Path] | None = None  # of the task whose input it is
        self._copies: list[tuple[Path, os.stat_result]] = []

    @property
    def content_type(self) -> str | None:
        """The content type that the producer gave it, else that of its specification."""
        return self.info.content_type or (self.spec.content_type if self.spec else None)

    def load(self, cache: bool = False) -> Any:
        """Return the value, decoded by its content type. With `cache`, later such calls share that value.

        Raises:
            RainException: it has no content type that can be decoded.
        """
        if cache and self._loaded:
            return self._loaded[0]
        value = decode_value(self.get_bytes(), self.content_type)
        if cache:
            self._loaded.append(value)
        return value

    def get_bytes(self) -> bytes:
        """Return the bytes; of a directory, its tar archive."""
        if self._data is not None:
            return self._data
        with self._open() as file:
            return file.read()

    def get_str(self) -> str:
        """Return the bytes as UTF-8 text."""
        return self.get_bytes().decode()

    def write(self, path: str | os.PathLike[str]) -> None:
        """Write a copy that may be changed to `path`.

        Raises:
            RainException: a member of a directory would land outside of `path`.
        """
        target = Path(path)
        if self.data_type is DataType.DIRECTORY:
            with self._open() as archive:
                directories.unpack(archive, target)
        elif self._path is None:
            target.write_bytes(self.get_bytes())
        else:
            shutil.copyfile(self._path, path)
            if os.access(self._path, os.X_OK):
                target.chmod(target.stat().st_mode | 0o100)

    def link(self, path: str | os.PathLike[str]) -> None:
        """Make the content appear at `path`, read-only; a file in a task is not copied."""
        if self._path is None and self._new_path is not None and self.data_type is DataType.BLOB:
            own = self._new_path()  # where a change shows, even if the task moves `path`
            self._copy_read_only(own)
            self._path = own
        if self._path is not None and self.data_type is DataType.BLOB:
            Path(path).symlink_to(self._path)
        else:
            self._copy_read_only(Path(path))

    def _copy_read_only(self, place: Path) -> None:
        self.write(place)
        directories.make_read_only(place)
        if self.data_type is DataType.BLOB:
            earlier = time.time() - 1  # so that a change shows: file clocks tick slowly
            os.utime(place, (earlier, earlier))
            self._copies.append((place.absolute(), place.lstat()))

    def _written_copies(self) -> list[Path]:
        """Return the read-only copies that were written into: mode bits do not bind root."""
        return [place for place, before in self._copies if _is_written(place, before)]

    def _open(self) -> IO[bytes]:
        if self._path is None:
            return io.BytesIO(self.get_bytes())
        if not self._path.is_dir():
            return self._path.open("rb")
        archive = io.BytesIO()
        directories.pack(self._path, archive)
        archive.seek(0)
        return archive

    def __repr__(self) -> str:
        where = f"path={str(self._path)!r}" if self._data is None else f"size={len(self._data)}B"
        return f"<DataInstance {where}>"


def _is_written(place: Path, before: os.stat_result) -> bool:
    try:
        now = place.lstat()
    except OSError:
        return False
    is_same = (now.st_ino, now.st_mode) == (before.st_ino, before.st_mode)
    return is_same and now.st_mtime_ns != before.st_mtime_ns
