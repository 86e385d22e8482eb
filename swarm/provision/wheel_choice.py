"""Describing wheels and platforms, and choosing the wheels for a platform.

Part of the install script, so it imports only the standard library.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import platform
import re
import struct
import sys
import zipfile
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import Final, NamedTuple

PROJECT: Final = "swarm_mesh"
FOR_EXTRA: Final = re.compile(r"\bextra\s*==")
"""Finds the marker of a requirement that only an extra has."""

_FILE: Final = re.compile(r"[\w.]+-[\w.!+]+(-\d\w*)?(-[\w.]+){3}\.whl", re.ASCII)
_OLD_MANYLINUX: Final = {"manylinux1": 5, "manylinux2010": 12, "manylinux2014": 17}


class InstallError(Exception):
    """Wheels cannot be read or installed; the message is one line."""


class Platform(NamedTuple):
    """What decides which wheels a Python can use.

    Attributes:
        python: such as ``3.11``.
        system: ``linux``, ``darwin`` or ``android``.
        machine: the architecture of the userland, such as ``aarch64`` or ``armv7l``.
        glibc: the minor version of glibc 2, 0 for another C library.
    """

    python: str
    system: str
    machine: str
    glibc: int

    def __str__(self) -> str:
        return f"{self.python}-{self.system}-{self.machine}"


class Wheel(NamedTuple):
    """A wheel, described well enough to choose it before it is fetched.

    Attributes:
        file: its name, without a folder.
        sha256: its digest, in hexadecimal.
        size: in bytes.
        requires_python: as in its metadata; may be "".
    """

    file: str
    sha256: str
    size: int
    requires_python: str

    @property
    def name(self) -> str:
        """The normalized name of its distribution, such as ``swarm_mesh``."""
        return normalized(self.file.split("-")[0])

    @property
    def version(self) -> str:
        """The version of its distribution."""
        return self.file.split("-")[1]

    @property
    def is_pure(self) -> bool:
        """Whether it has no machine code."""
        return self.file.endswith("-any.whl")


def normalized(name: str) -> str:
    """Return the name of a distribution as the file names of wheels have it."""
    return re.sub(r"[-_.]+", "_", name).lower()


def name_in(requirement: str) -> str:
    """Return the normalized name of the distribution that a requirement is about."""
    return normalized(re.split(r"[^\w.-]", requirement)[0])


def this_platform() -> Platform:
    """Return the platform of this Python. A 32-bit system on a 64-bit kernel counts as 32-bit."""
    machine = platform.machine()
    if struct.calcsize("P") == 4:
        machine = {"aarch64": "armv7l", "armv8l": "armv7l", "x86_64": "i686"}.get(machine, machine)
    glibc = 0
    with contextlib.suppress(AttributeError, IndexError, OSError, ValueError):
        glibc = int((os.confstr("CS_GNU_LIBC_VERSION") or "").split(".")[1])
    system = "android" if hasattr(sys, "getandroidapilevel") else sys.platform
    python = f"{sys.version_info.major}.{sys.version_info.minor}"
    return Platform(python, system, "aarch64" if machine == "arm64" else machine, glibc)


def describe(path: Path) -> Wheel:
    """Return the description of a wheel.

    Raises:
        InstallError: it cannot be read, or is no wheel.
    """
    if not _FILE.fullmatch(path.name):
        raise InstallError(f"{path} is not named like a wheel, such as {PROJECT}-1.0-py3-none-any.whl")
    try:
        metadata = _metadata_of(path)
        data = path.read_bytes()
    except OSError as error:
        raise InstallError(f"cannot read {path}: {error.strerror}") from None
    except (zipfile.BadZipFile, zlib.error, IndexError):
        raise InstallError(f"{path} is damaged or is not a wheel; build or copy it again") from None
    needs = re.search(r"^Requires-Python:(.*)$", metadata, re.MULTILINE)
    return Wheel(path.name, hashlib.sha256(data).hexdigest(), len(data), needs[1].strip() if needs else "")


def requirements_of(path: Path) -> list[str]:
    """Return what a wheel that :func:`describe` accepts requires, without its extras."""
    lines = re.findall(r"^Requires-Dist:(.*)$", _metadata_of(path), re.MULTILINE)
    return [line.strip() for line in lines if not FOR_EXTRA.search(line)]


def _metadata_of(path: Path) -> str:
    with zipfile.ZipFile(path) as archive:
        about = [name for name in archive.namelist() if re.fullmatch(r"[^/]+\.dist-info/METADATA", name)]
        return archive.read(about[0]).decode(errors="replace")


def choose(wheels: Iterable[Wheel], target: Platform) -> list[Wheel]:
    """Return the best wheel of each distribution for a platform: the newest, then a compiled one.

    Of equally good wheels the first wins. A distribution with no suitable wheel is left out.
    """
    best: dict[str, Wheel] = {}
    for wheel in wheels:
        if _fits(wheel, target) and (wheel.name not in best or _rank(wheel) > _rank(best[wheel.name])):
            best[wheel.name] = wheel
    if "cffi" not in best:  # useless without it, and would hide the system's cryptography
        best.pop("cryptography", None)
    return [best[name] for name in sorted(best)]


def release_numbers(version: str) -> tuple[int, ...]:
    """Return the leading numbers of a version."""
    release = re.match(r"\d+(\.\d+)*", version)
    return tuple([int(part) for part in release[0].split(".")]) if release else ()


def rank(version: str, is_compiled: bool) -> tuple[tuple[int, ...], bool, bool]:
    """Return what is greater for the better of two builds: the newer, then the compiled one."""
    is_final = re.search(r"\d\.?(a|b|rc|dev)\d", version) is None
    return release_numbers(version), is_final, is_compiled


def _rank(wheel: Wheel) -> tuple[tuple[int, ...], bool, bool]:
    return rank(wheel.version, not wheel.is_pure)


def _fits(wheel: Wheel, target: Platform) -> bool:
    pythons, abis, systems = [part.split(".") for part in wheel.file[: -len(".whl")].split("-")[-3:]]
    lowest = re.search(r">=?\s*([\d.]+)", wheel.requires_python)
    if lowest and release_numbers(lowest[1])[:2] > release_numbers(target.python):
        return False
    minor = release_numbers(target.python)[1]
    if wheel.name == "pip" and minor >= 12 and release_numbers(wheel.version) < (23, 2):
        return False  # Debian 12's crashes there, whatever its metadata says
    if "abi3" in abis:
        is_runnable = any(f"cp3{older}" in pythons for older in range(minor + 1))
    else:
        is_runnable = f"cp3{minor}" in abis or ("none" in abis and bool({"py3", f"cp3{minor}"} & {*pythons}))
    return is_runnable and any(_fits_system(tag, target) for tag in systems)


def _fits_system(tag: str, target: Platform) -> bool:
    if tag == "any":
        return True
    if target.system == "darwin":
        machine = "arm64" if target.machine == "aarch64" else target.machine
        return tag.startswith("macosx_") and tag.endswith((machine, "universal2"))
    found = re.fullmatch(rf"(linux|manylinux\d+|manylinux_2_(\d+))_{re.escape(target.machine)}", tag)
    return found is not None and target.glibc >= int(found[2] or _OLD_MANYLINUX.get(found[1], 1))
