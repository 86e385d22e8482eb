"""Files and folders of this computer as the inputs of tasks."""

from __future__ import annotations

import atexit
import functools
import itertools
import operator
import os
import shutil
import stat
import tempfile
from collections.abc import Container
from pathlib import Path
from typing import Any, Final, final

from swarm.client.specs.parts import Data
from swarm.client.specs.source_files import SourceFile
from swarm.core.errors import ConfigError
from swarm.formats.text import read_stream
from swarm.serialization.folders.directories import pack_directory
from swarm.serialization.serialize import FileOf
from swarm.trees.descriptors import reading
from swarm.wire.messages import ENCODING_DIRECTORY, ENCODING_RAW

INPUT_FILE_SIZE_MAX: Final = 4 * 1024 * 1024 * 1024

_archive_numbers: Final = itertools.count()


def read_input(path: Path, without: Container[str] = ()) -> Data:
    """Return a file, or a packed directory, as the input of a task. It is read again when it is sent.

    A directory goes `without` some names.

    Raises:
        ConfigError: it cannot be read or is too large.
    """
    try:
        file, encoding = path, ENCODING_RAW
        if path.is_dir():
            file = Path(_archive_folder(os.getpid()), str(next(_archive_numbers)))
            encoding = ENCODING_DIRECTORY
            pack_directory(path, file, without=without)
        status = file.stat()
        if status.st_size > INPUT_FILE_SIZE_MAX:
            raise ConfigError(f"the input {str(path)!r} is larger than {INPUT_FILE_SIZE_MAX >> 30} GiB")
        if stat.S_ISREG(status.st_mode) and status.st_size:
            source = SourceFile.at(file)
            if source.size == status.st_size:
                return Data(source, encoding)
        with reading(file) as stream:  # a pipe, or a file of /proc: it cannot be read twice
            return Data(read_stream(stream, str(path), INPUT_FILE_SIZE_MAX), encoding)
    except ConfigError:
        raise
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or error
        raise ConfigError(f"cannot read the input {str(path)!r}: {reason}") from None


@functools.cache
def _archive_folder(_process: int) -> str:
    """Return where packed directories wait until they are sent. A fork would repeat its parent's numbers."""
    return folder_until_exit("swarm-inputs-")


def folder_until_exit(prefix: str) -> str:
    """Return a new temporary folder that is removed when this process ends, and not when a fork does."""
    folder, pid = tempfile.mkdtemp(prefix=prefix), os.getpid()

    @atexit.register
    def remove() -> None:
        if os.getpid() == pid:
            shutil.rmtree(folder, ignore_errors=True)

    return folder


def local_file(path: Path, is_writable: bool | None) -> FileOf:
    """Return a file or folder as an argument; raises as :func:`read_input`."""
    data = read_input(path)
    if is_writable is None or not path.suffix:
        return FileOf(data, is_writable)
    return _WithSuffix(data, is_writable, "".join(path.suffixes))


@final
class _WithSuffix(FileOf):
    """A file that keeps its suffix, by which libraries choose a format. It needs nothing new of the node."""

    __slots__ = ("_suffix",)

    def __init__(self, source: Data, is_writable: bool, suffix: str) -> None:
        super().__init__(source, is_writable)
        self._suffix = suffix

    def __reduce_ex__(self, protocol: object) -> Any:
        from swarm.serialization.stand_ins import StandIn

        # Each mention of a `FileOf` would make the file again, but the result of a call is made once.
        path = StandIn(operator.truediv, FileOf(self.source, self.is_writable), "")
        return shutil.move, (path, StandIn(operator.methodcaller("with_suffix", self._suffix), path))
