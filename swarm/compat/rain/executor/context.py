"""The ``ctx`` of a running task."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from swarm.compat.rain.model.attributes import ObjectSpec, TaskInfo, TaskSpec
from swarm.compat.rain.model.content_type import encode_blob
from swarm.compat.rain.model.data_instance import DataInstance
from swarm.compat.rain.model.data_type import DataType
from swarm.compat.rain.model.errors import RainException


class Context:
    """The first argument of a `remote` function.

    Attributes:
        spec: of the task.
        info: goes back to the client; a task may fill `info.user`.
        function: the function that runs.
        output_specs: of the task's outputs.
    """

    def __init__(self, spec: TaskSpec, output_specs: list[ObjectSpec], scratch: Path) -> None:
        self.spec = spec
        self.info = TaskInfo()
        self.function: Callable[..., Any] | None = None
        self.output_specs = output_specs
        self._scratch = scratch
        self._path_count = 0
        self._is_live = False  # a task waits to read the output while it is made
        self._chunk_sizes: list[int] | None = None
        self._chunks_of: Callable[[int], Iterator[bytes]] = lambda _position: iter(())
        self._debug_lines: list[str] = []

    def blob(self, value: Any, content_type: str | None = None, encode: str | None = None) -> DataInstance:
        """Return an instance to be used as an output; the arguments are those of `rain.client.blob`."""
        data, content_type = encode_blob(value, content_type, encode)
        return DataInstance(DataType.BLOB, data=data, content_type=content_type)

    def pickled(self, obj: Any, content_type: str = "pickle") -> DataInstance:
        """Return an instance with a pickled value, to be used as an output."""
        return self.blob(obj, encode=content_type)

    def stage_file(self, path: str | os.PathLike[str], content_type: str | None = None) -> DataInstance:
        """Move a file out of the working directory and return it as an instance.

        Raises:
            RainException: the path is absolute.
        """
        return DataInstance(DataType.BLOB, path=self._stage(path), content_type=content_type)

    def stage_directory(self, path: str | os.PathLike[str]) -> DataInstance:
        """Move a directory out of the working directory and return it as an instance; as `stage_file`."""
        return DataInstance(DataType.DIRECTORY, path=self._stage(path), content_type="dir")

    def debug(self, message: str, *args: Any, **kw: Any) -> None:
        """Add ``message.format(*args, **kw)`` to `info.debug`, which a failure of the task shows too.

        Raises:
            RainException: the message is no string.
        """
        if not isinstance(message, str):
            raise RainException("First argument has to be a string")
        self._debug_lines.append(message.format(*args, **kw))

    def _debug_text(self) -> str:
        return "\n".join(self._debug_lines) or self.info.debug

    def _new_path(self) -> Path:
        """Return an unused path that is removed when the task ends."""
        self._path_count += 1
        return self._scratch / str(self._path_count)

    def _new_folder(self) -> Path:
        folder = self._new_path()
        folder.mkdir()
        return folder

    def _stage(self, path: str | os.PathLike[str]) -> Path:
        source, target = Path(path), self._new_path()
        if source.is_absolute():
            raise RainException(f"Path '{path}' has to be relative")
        if source.is_symlink():  # its destination may be relative, or outside of the task
            target.symlink_to(source.resolve(strict=True))
            source.unlink()
        else:
            mode = source.stat().st_mode
            if source.is_dir():
                source.chmod(mode | 0o200)  # a linked directory is read-only, and could not be moved
            shutil.move(source, target)
        return target
