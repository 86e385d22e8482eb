"""The wheels that a member can hand out: given ones, its own installation repacked, and downloads."""

from __future__ import annotations

import base64
import hashlib
import importlib.metadata
import importlib.util
import re
import zipfile
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Final

from swarm.core.errors import ConfigError
from swarm.packages.pip import PipFailed
from swarm.packages.resolver import download_wheels
from swarm.packages.sources import SILENT_INDEX
from swarm.provision.wheel_choice import (
    FOR_EXTRA,
    PROJECT,
    Platform,
    Wheel,
    choose,
    describe,
    name_in,
    requirements_of,
    this_platform,
)
from swarm.version import WHY_PURE_FILE

Wheelhouse = dict[Wheel, Path]
"""Wheels and where they are, the preferred ones first."""

CACHE: Final = "downloads/wheels"
"""In a member's home."""
PYTHONS: Final = ("3.11", "3.12", "3.13", "3.14", "3.15")
"""All that swarm supports."""
DEBIAN_PYTHONS: Final = {"bookworm": "3.11", "trixie": "3.13"}
DEBIAN_MACHINES: Final = {"amd64": "x86_64", "arm64": "aarch64", "armhf": "armv7l"}

_OWN_PACKAGES: Final = ("swarm", "sims", "rain")
_WITH_FALLBACK: Final = (PROJECT, "msgpack")
"""Distributions that also work without their machine code."""
_PURE: Final = "py3-none-any"
_NOT_REPACKED: Final = ("RECORD", "WHEEL", "INSTALLER", "REQUESTED", "direct_url.json")


def debian_platform(python: str, machine: str) -> Platform:
    """Return a platform with the C library of Debian 13 for its Python and later ones, else of Debian 12."""
    return Platform(python, "linux", machine, 36 if python < DEBIAN_PYTHONS["trixie"] else 41)


def debian_platforms(*machines: str) -> list[Platform]:
    """Return the platforms of the supported Debian releases on some architectures."""
    return [debian_platform(python, machine) for python in DEBIAN_PYTHONS.values() for machine in machines]


def laptop_platforms() -> list[Platform]:
    """Return every supported Python on 64-bit Linux, from the C library of RHEL 9 on, and on macOS."""
    return [
        Platform(python, system, machine, glibc)
        for system, glibc in (("linux", 34), ("darwin", 0))
        for machine in ("x86_64", "aarch64")
        for python in PYTHONS
    ]


def build_target(platform: Platform) -> str:
    """Return the target of `make wheels` that compiles swarm for a platform, "" if there is none."""
    suite = {python: suite for suite, python in DEBIAN_PYTHONS.items()}.get(platform.python)
    arch = {machine: arch for arch, machine in DEBIAN_MACHINES.items()}.get(platform.machine)
    return f"{suite}-{arch}" if suite and arch and platform.glibc else ""


def given_wheels(given: Sequence[Path]) -> Wheelhouse:
    """Return the wheels among some wheels and folders of them.

    Raises:
        ConfigError: a folder has no wheels.
        InstallError: a wheel is damaged.
    """
    paths: dict[str, Path] = {}
    for place in given:
        found = sorted(place.glob("*.whl")) if place.is_dir() else [place]
        if not found:
            raise ConfigError(f"{place} has no wheels; `make wheels` puts them into dist")
        paths.update({path.name: path for path in found})
    return {describe(path): path for path in paths.values()}


def gather(given: Sequence[Path], scratch: Path) -> Wheelhouse:
    """Return :func:`given_wheels`, and then those of this installation, repacked into `scratch`."""
    wheels = given_wheels(given)
    _add_new(wheels, repack_installed(scratch))
    return wheels


def is_indexed(platform: Platform) -> bool:
    """Return whether the package index has wheels with machine code for a platform."""
    return platform.machine in ("x86_64", "aarch64") and bool(platform.glibc or platform.system == "darwin")


def download_target(wheels: Wheelhouse, platform: Platform) -> Platform | None:
    """Return for which platform to download what one lacks, None if the index has nothing for it."""
    wanted = set(_wanted(wheels, platform))
    if is_indexed(platform):
        return platform if wanted else None
    # Pure wheels serve any platform, and its system must have the others.
    return debian_platform(platform.python, "aarch64") if wanted - {"cryptography", "msgpack"} else None


def complete(wheels: Wheelhouse, platforms: Iterable[Platform], cache: Path, download: bool) -> bool:
    """Add the dependencies that some platforms lack, from a cache and, if possible, the package index.

    Returns False if a download has failed.

    Args:
        wheels: is extended.
        platforms: of the boards.
        cache: the folder of earlier downloads.
        download: whether to ask the index.
    """
    _add_cached(wheels, cache)
    is_whole = True
    for platform in platforms if download else []:
        for lines in _wanted(wheels, platform).values():  # one by one: pip keeps nothing if one fails
            cache.mkdir(parents=True, exist_ok=True)
            try:
                is_whole &= download_wheels(lines, [str(platform)], cache, [], cache)
            except PipFailed as error:
                if SILENT_INDEX in str(error):  # the index is out of reach, and each try takes long
                    return False
                is_whole = False
            _add_cached(wheels, cache)
    return is_whole


def _add_cached(wheels: Wheelhouse, cache: Path) -> None:
    _add_new(wheels, sorted(cache.glob("*.whl")))


def _add_new(wheels: Wheelhouse, paths: Iterable[Path]) -> None:
    known = {wheel.file for wheel in wheels}
    wheels.update({describe(path): path for path in paths if path.name not in known})


def _wanted(wheels: Wheelhouse, platform: Platform) -> dict[str, list[str]]:
    """Return the requirements that are worth a download for a platform, by distribution."""
    chosen = {wheel.name: wheel for wheel in choose(wheels, platform)}
    names = missing(wheels, platform) + ([] if "pip" in chosen else ["pip"])
    if "msgpack" in chosen and chosen["msgpack"].is_pure:  # its fallback is many times slower
        names.append("msgpack")
    needs = _needs(wheels, chosen.values()) if names else []
    return {name: [line for line in needs if name_in(line) == name] or [name] for name in names}


def missing(wheels: Wheelhouse, platform: Platform) -> list[str]:
    """Return the distributions that swarm needs and that have no wheel for a platform."""
    chosen = {wheel.name: wheel for wheel in choose(wheels, platform)}
    names = [PROJECT, "cryptography"]  # swarm runs without the other requirements that have markers
    for name in names:
        lines = _needs(wheels, [chosen[name]]) if name in chosen else []
        names += sorted({name_in(line) for line in lines if ";" not in line} - {*names})
    return sorted({*names} - {*chosen})


def download_command(names: Sequence[str], platform: Platform) -> str:
    """Return the command that puts wheels for a Linux platform into the folder ``wheels``."""
    tags = [f"--platform {tag}_{platform.machine}" for tag in ("manylinux2014", "manylinux_2_28")]
    return " ".join(
        ["pip download -d wheels --only-binary=:all: --python-version", platform.python, *tags, *names]
    )


def _needs(wheels: Wheelhouse, chosen: Iterable[Wheel]) -> list[str]:
    return [line for wheel in chosen for line in requirements_of(wheels[wheel])]


def repack_installed(folder: Path, skip: Collection[str] = ()) -> list[Path]:
    """Rebuild the wheels of the running swarm, its dependencies and pip from their installed files.

    Where the code works without its compiled part, a pure wheel is made as well; `choose` picks between them.
    Packages of the system's package manager have no list of files and are left out.

    Args:
        folder: gets the wheels; exists.
        skip: normalized names of distributions to leave out. Their dependencies are still repacked.

    Raises:
        OSError: a file cannot be read or written.
    """
    made: list[Path] = []
    names = [PROJECT, "pip"]  # nodes need pip for the requirements of tasks
    for name in names:
        try:
            found = importlib.metadata.distribution(name)
        except importlib.metadata.PackageNotFoundError:
            continue
        needed = [name_in(line) for line in found.requires or [] if not FOR_EXTRA.search(line)]
        names += [other for other in dict.fromkeys(needed) if other not in names]
        if name in skip or not found.read_text("RECORD"):
            continue
        files = _files_of(name, found)
        pure = {inside: path for inside, path in files.items() if path.suffix not in (".so", ".pyd")}
        if len(pure) == len(files) or name in _WITH_FALLBACK:
            made.append(_write_wheel(folder, name, found.version, _PURE, pure))
        if len(pure) < len(files) and (tag := _tag_of(found)):
            made.append(_write_wheel(folder, name, found.version, tag, files))
    return made


def _files_of(name: str, found: importlib.metadata.Distribution) -> dict[str, Path]:
    """Return the files of a distribution, by their names in a wheel."""
    files = {
        file.as_posix(): Path(str(file.locate()))
        for file in found.files or []
        if file.parts[0] != ".."
        and not file.name.startswith("__editable__")
        and not (file.parts[0].endswith(".dist-info") and file.name in _NOT_REPACKED)
    }
    for package in _OWN_PACKAGES if name == PROJECT else ():  # an editable installation lists none of them
        spec = importlib.util.find_spec(package)
        if spec is not None and spec.origin is not None:
            root = Path(spec.origin).parent
            files.update({path.relative_to(root.parent).as_posix(): path for path in root.rglob("*")})
    files.pop(f"swarm/{WHY_PURE_FILE}", None)  # it is about this machine
    return {inside: path for inside, path in files.items() if path.suffix != ".pyc" and path.is_file()}


def _tag_of(found: importlib.metadata.Distribution) -> str:
    """Return the tag of an installed wheel with machine code, "" if no other machine should use it."""
    tags = [
        tag.split("-") for tag in re.findall(r"^Tag: (\S+)", found.read_text("WHEEL") or "", re.MULTILINE)
    ]
    tag = "-".join([".".join(sorted(set(part))) for part in zip(*tags, strict=True)])
    if "-linux_" not in tag:
        return tag
    glibc = this_platform().glibc  # it may have been built here, against this C library
    return tag.replace("-linux_", f"-manylinux_2_{glibc}_") if glibc else ""


def _write_wheel(folder: Path, name: str, version: str, tag: str, files: Mapping[str, Path]) -> Path:
    """Write a wheel; equal files give an equal wheel."""
    about = next(inside for inside in files if re.fullmatch(r"[^/]+\.dist-info/METADATA", inside))
    about = about.removesuffix("/METADATA")
    path = folder / f"{name}-{version}-{tag}.whl"
    rows = [f"{about}/RECORD,,\n"]
    with zipfile.ZipFile(path, "w") as archive:

        def add(inside: str, data: bytes, mode: int = 0o644) -> None:
            member = zipfile.ZipInfo(inside)
            member.external_attr = (0o100000 | mode) << 16
            archive.writestr(member, data, zipfile.ZIP_DEFLATED, compresslevel=1)
            digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")
            rows.append(f'"{inside}",sha256={digest},{len(data)}\n')

        for inside, source in sorted(files.items()):
            add(inside, source.read_bytes(), 0o755 if source.stat().st_mode & 0o100 else 0o644)
        is_pure = str(tag == _PURE).lower()
        add(f"{about}/WHEEL", f"Wheel-Version: 1.0\nRoot-Is-Purelib: {is_pure}\nTag: {tag}\n".encode())
        add(f"{about}/RECORD", "".join(rows).encode())
    return path
