"""Directory objects are tar archives, with equal bytes for equal content."""

from __future__ import annotations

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
        _add_entries(archive, folder, "", [folder.resolve()])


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


def _add_entries(archive: tarfile.TarFile, folder: Path, prefix: str, above: list[Path]) -> None:
    import tarfile

    for path in sorted(folder.iterdir()):
        member, real = tarfile.TarInfo(prefix + path.name), Path(os.path.realpath(path))
        if path.is_symlink() and real.is_relative_to(above[0]):
            member.type, member.linkname = tarfile.SYMTYPE, os.path.relpath(real, above[0] / prefix)
            archive.addfile(member)
            continue
        status = path.stat()
        member.mode = 0o755 if status.st_mode & stat.S_IXUSR else 0o644
        if stat.S_ISDIR(status.st_mode) and real not in above:
            member.type = tarfile.DIRTYPE
            archive.addfile(member)
            _add_entries(archive, path, f"{member.name}/", [*above, real])
        elif stat.S_ISREG(status.st_mode):
            member.size = status.st_size
            with path.open("rb") as file:
                archive.addfile(member, file)
        else:
            raise RainException(
                f"{path} cannot be in a directory object: it is a special file or a link loop"
            )
