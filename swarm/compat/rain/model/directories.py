"""Directory objects are tar archives, with equal bytes for equal content."""

from __future__ import annotations

import errno
import os
import stat
from pathlib import Path
from typing import IO, TYPE_CHECKING

from swarm.adapter.serialization import unpack_directory
from swarm.compat.rain.model.errors import RainException

if TYPE_CHECKING:
    import tarfile


def pack(folder: Path, target: IO[bytes]) -> None:
    """Write the archive of a directory. A link that leads out of it is replaced by what it points to.

    Raises:
        OSError: something cannot be read.
        RainException: something is no file, directory or link.
    """
    import tarfile  # most tasks never meet a directory

    with tarfile.open(fileobj=target, mode="w", format=tarfile.PAX_FORMAT) as archive:
        try:
            _add_entries(archive, folder.resolve())
        except OSError as error:
            if error.errno != errno.ELOOP:
                raise
            raise RainException(
                f"{error.filename} cannot be in a directory object: it is a link loop"
            ) from None


def unpack(source: IO[bytes], folder: Path) -> None:
    """Write the content of an archive into a directory, which is made if necessary.

    Raises:
        RainException: a member is absolute or leads out of the directory.
    """
    try:
        unpack_directory(source, folder)
    except ValueError as error:
        raise RainException(f"the directory object cannot be written to {folder}: {error}") from None


def make_read_only(path: Path) -> None:
    """Take the right to write from a file, or from a directory and everything in it."""
    for entry in [path, *(path.rglob("*") if path.is_dir() else ())]:
        if not entry.is_symlink():
            entry.chmod(entry.stat().st_mode & ~0o222)


def _add_entries(archive: tarfile.TarFile, root: Path) -> None:
    import tarfile

    from swarm.adapter.files import walk

    for entry in walk(root, lambda link: not Path(os.path.realpath(link)).is_relative_to(root)):
        member = tarfile.TarInfo(entry.name)
        member.mode = 0o755 if entry.status.st_mode & stat.S_IXUSR and not entry.is_link else 0o644
        if entry.is_link:
            member.type = tarfile.SYMTYPE
            member.linkname = os.path.relpath(os.path.realpath(entry.path), entry.path.parent)
            archive.addfile(member)
        elif entry.is_folder:
            member.type = tarfile.DIRTYPE
            archive.addfile(member)
        elif entry.is_file:
            member.size = entry.status.st_size
            with entry.path.open("rb") as file:
                archive.addfile(member, file)
        else:
            raise RainException(f"{entry.path} cannot be in a directory object: it is a special file")
