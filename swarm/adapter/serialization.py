"""swarm's serialization, for an adapter that puts functions and values into a format of its own."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import IO, Any

from swarm.serialization import serialize
from swarm.serialization.modules.needed_modules import needs_in, with_needs
from swarm.serialization.serialize import Reference, reducing, take_as_installed
from swarm.serialization.source.python_needs import stricter_python

__all__ = [
    "Reference",
    "dump_argument",
    "dump_function",
    "dump_result",
    "load_argument",
    "load_result",
    "needs_in",
    "reducing",
    "stricter_python",
    "take_as_installed",
    "unpack_archive",
    "unpack_directory",
    "with_needs",
]


def dump_function(function: Callable[..., Any]) -> tuple[bytes, str]:
    """Return a function as `pickle.loads` reads it on any node, and the option `python` that it needs.

    That is "" unless something in it has newer syntax or no source text; `stricter_python` combines two.

    Raises:
        SerializationError: it cannot be pickled, or captures a `Reference`.
    """
    serialize.prepare()
    return serialize.dump_function(function)


def dump_argument(value: object, number_of: Callable[[Reference], int]) -> tuple[bytes, str]:
    """Do the same for a value and :func:`load_argument`, with a number in place of each `Reference`."""
    return serialize.dump_call((value,), {}, number_of)


def load_argument(data: bytes, value_of: Callable[[Any], object]) -> Any:
    """Return the value of :func:`dump_argument`, with ``value_of(number)`` in place of each `Reference`."""
    return serialize.load_call(data, value_of)[0][0]


def dump_result(value: object, what: str = "the value") -> tuple[bytes, int]:
    """Return the bytes and the encoding of a value without references, for :func:`load_result`.

    Raises:
        SerializationError: it cannot be pickled; the message calls it `what`.
    """
    return serialize.dump_value(value, what)[:2]


def load_result(data: bytes, encoding: int) -> Any:
    """Return a new copy of the value whose bytes and encoding :meth:`swarm.Future.fetched` returned."""
    return serialize.load_value(data, encoding)


def unpack_directory(source: IO[bytes], folder: Path) -> None:
    """Unpack a tar archive from a binary file into a folder; ValueError if a member would land outside it."""
    from swarm.serialization.folders import directories

    directories.unpack_directory(source, folder)


def unpack_archive(source: Path, folder: Path, *, any_links: bool = False) -> bool:
    """Unpack a zip or any tar file like :func:`unpack_directory`; False if it is neither.

    With `any_links`, links may lead out of the folder, as those of a virtual environment do.
    """
    import tarfile
    import zipfile

    from swarm.serialization.folders.archives import unpack_files
    from swarm.serialization.folders.directories import unpack_directory as unpack

    if source.is_file() and tarfile.is_tarfile(source):
        with tarfile.open(source) as archive:
            archive.fileobj.seek(0)  # it is uncompressed
            unpack(archive.fileobj, folder, any_links=any_links)  # type: ignore[arg-type]
    elif zipfile.is_zipfile(source):
        with source.open("rb") as file:
            unpack_files(file, folder)
    else:
        return False
    return True
