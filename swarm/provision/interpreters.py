"""Archives of a relocatable CPython: describing one, and unpacking it into an installation.

Part of the install script, so it imports only the standard library.
"""

from __future__ import annotations

import contextlib
import hashlib
import io
import os
import re
import shutil
import tarfile
from pathlib import Path
from typing import Final, NamedTuple

from swarm.provision.wheel_choice import InstallError, release_numbers

_PROGRAM: Final = re.compile(r"([^/]+/){0,3}bin/python(3\.\d+)")
_ELF_MACHINES: Final = {3: "i686", 40: "armv7l", 62: "x86_64", 183: "aarch64", 243: "riscv64"}
_WANTED: Final = "give a .tar.gz of a relocatable CPython, such as python-build-standalone's install_only"


class PythonArchive(NamedTuple):
    """A tar file with a CPython for Linux that runs from any folder.

    Attributes:
        file: the name under which it is served and unpacked.
        sha256: its digest, in hexadecimal.
        size: in bytes.
        version: such as ``3.14``.
        machine: such as ``aarch64``.
        program: the path of the interpreter inside it.
    """

    file: str
    sha256: str
    size: int
    version: str
    machine: str
    program: str


def describe_python(path: Path) -> PythonArchive:
    """Return the description of an archive, whatever its name. Nothing in it is run.

    Raises:
        InstallError: it cannot be read, or has no Python for a node.
    """
    try:
        data = path.read_bytes()
    except OSError as error:
        raise InstallError(f"cannot read {path}: {error.strerror}") from None
    programs = []
    try:
        with tarfile.open(fileobj=io.BytesIO(data)) as archive:
            for member in archive:
                if member.isfile() and (found := _PROGRAM.fullmatch(member.name)):
                    header = (archive.extractfile(member) or io.BytesIO()).read(20)
                    if header.startswith(b"\x7fELF"):
                        machine = _ELF_MACHINES.get(int.from_bytes(header[18:], "little"), "unknown")
                        programs.append((found[2], machine, member.name))
            outside = [name for name in archive.getnames() if name.startswith("/") or ".." in name.split("/")]
    except Exception:  # noqa: BLE001 - each compression has its own errors, and its module may be missing
        raise InstallError(f"{path} is damaged or is no tar file that Python reads; {_WANTED}") from None
    if outside:
        raise InstallError(f"{path} would write {outside[0]!r}, outside its folder; {_WANTED}")
    if len(programs) != 1:
        raise InstallError(f"{path} has {len(programs) or 'no'} Linux programs bin/python3.X; {_WANTED}")
    version, machine, program = programs[0]
    if release_numbers(version) < (3, 11):
        raise InstallError(f"{path} has Python {version}; swarm needs 3.11 or later")
    digest = hashlib.sha256(data).hexdigest()
    return PythonArchive(f"{version}-{digest[:10]}", digest, len(data), version, machine, program)


def unpack_python(about: PythonArchive, data: bytes, prefix: Path) -> Path:
    """Unpack an archive into an installation unless it is there, and return its interpreter.

    Raises:
        OSError: it cannot be written; :func:`prune_pythons` removes what is left.
    """
    folder = prefix.resolve() / "pythons" / about.file
    if not folder.exists():
        draft = folder.with_name(f".{folder.name}.{os.getpid()}")
        with tarfile.open(fileobj=io.BytesIO(data)) as archive:
            archive.extraction_filter = getattr(tarfile, "tar_filter", None)  # Debian 12 has no filters
            for member in archive:
                member.uid, member.gid, member.uname, member.gname = os.geteuid(), os.getegid(), "", ""
                member.mode = member.mode & 0o755 | 0o600
                try:
                    archive.extract(member, draft)
                except tarfile.TarError as error:
                    raise InstallError(f"cannot unpack Python {about.version}: {error}") from None
        os.sync()
        draft.rename(folder)
    return folder / about.program


def prune_pythons(prefix: Path) -> None:
    """Delete the Pythons of an installation that none of its releases uses."""
    used = [(release / "bin/python").resolve() for release in prefix.glob("releases/*")]
    for folder in prefix.glob("pythons/*"):
        if not any(python.is_relative_to(folder.resolve()) for python in used):
            shutil.rmtree(folder, ignore_errors=True)
    with contextlib.suppress(OSError):
        (prefix / "pythons").rmdir()
