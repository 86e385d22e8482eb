"""A Python's platform and installed packages. The daemon reports them, so this module imports little."""

from __future__ import annotations

import contextlib
import functools
import itertools
import os
import platform
import re
import struct
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NamedTuple

from swarm.core.machines import architecture

_ASSUMED: Final = {"linux": "manylinux_2_34", "darwin": "macosx_14_0", "android": "android_24"}
"""For a node that cannot be asked. Distributions that ship Python 3.11 have at least glibc 2.34."""
_OLD_MANYLINUX: Final = {17: "manylinux2014", 12: "manylinux2010", 5: "manylinux1"}
_ANDROID_ABIS: Final = {"aarch64": "arm64_v8a", "armv7l": "armeabi_v7a", "i686": "x86"}


class Platform(NamedTuple):
    """What decides which wheels a Python can use.

    Attributes:
        python: its full version, such as ``3.11.2``.
        abi: such as ``cp311``.
        system: its `sys.platform`.
        arch: of the userland, which on a Raspberry Pi may be narrower than the kernel.
        libc: the newest platform tag without the architecture, such as ``manylinux_2_36``.
    """

    python: str
    abi: str
    system: str
    arch: str
    libc: str

    def __str__(self) -> str:
        return f"Python 3.{self.minor} on {self.system} {self.arch}"

    @property
    def minor(self) -> int:
        """The minor version of Python."""
        return int(self.python.split(".")[1])

    def tags(self) -> list[str]:
        """Return its platform tags, the best first."""
        from packaging import tags

        kind, *numbers = self.libc.split("_")
        arch, newest = self.arch, int(numbers[0 if kind == "macosx" else -1]) if numbers else 0
        if kind == "android":
            return list(tags.android_platforms(newest, _ANDROID_ABIS.get(arch, arch)))
        if kind == "macosx":
            return list(tags.mac_platforms((newest, 16), self.markers()["platform_machine"]))
        names: list[str] = []  # packaging lists these only for the C library that it runs on
        for minor in range(newest, 0, -1):
            names.append(f"{kind}_{numbers[0]}_{minor}")
            names += [_OLD_MANYLINUX[minor]] if kind == "manylinux" and minor in _OLD_MANYLINUX else []
        return [f"{name}_{arch}" for name in (*names, self.system)]  # piwheels has the last

    def takes(self, wheel: str) -> bool:
        """Return whether it can use a wheel, given its file name or its tag."""
        pythons, abis, systems = [part.split(".") for part in wheel.removesuffix(".whl").split("-")[-3:]]
        system = next((one for one in self.tags() if one in systems), "-")  # all would make a thousand tags
        return not _supported(self, system).isdisjoint(itertools.product(pythons, abis, systems))

    def markers(self) -> dict[str, str]:
        """Return the values of environment markers (PEP 508)."""
        return {
            "python_version": f"3.{self.minor}",
            "python_full_version": self.python,
            "implementation_version": self.python,
            "os_name": "posix",
            "sys_platform": self.system,
            "platform_system": self.system.capitalize(),
            "platform_release": "0",
            "platform_machine": "arm64" if (self.system, self.arch) == ("darwin", "aarch64") else self.arch,
        }


@functools.cache
def _supported(target: Platform, system: str) -> set[tuple[str, str, str]]:
    from packaging import tags

    version, systems = (3, target.minor), [system]
    compiled = tags.cpython_tags(version, [target.abi], systems)
    others = tags.compatible_tags(version, f"cp3{target.minor}", systems)
    return {(tag.interpreter, tag.abi, tag.platform) for tag in (*compiled, *others)}


def assumed_platform(facts: str) -> Platform:
    """Return the likely platform for a node's facts, written like ``3.11-linux-aarch64``."""
    python, system, arch = facts.split("-", 2)
    return Platform(f"{python}.99", f"cp{python.replace('.', '')}", system, arch, _ASSUMED.get(system, ""))


@functools.cache
def own_platform() -> Platform:
    """Return the platform of this Python."""
    python = ".".join(map(str, sys.version_info[:3]))
    abi = f"cp3{sys.version_info.minor}{getattr(sys, 'abiflags', '')}"
    arch = architecture(platform.machine(), 8 * struct.calcsize("P"))
    return Platform(python, abi, sys.platform, arch, _own_libc())


def _own_libc() -> str:
    if level := getattr(sys, "getandroidapilevel", None):
        return f"android_{level()}"
    if release := platform.mac_ver()[0]:
        return f"macosx_{release.partition('.')[0]}_0"
    with contextlib.suppress(AttributeError, IndexError, OSError, ValueError):
        return f"manylinux_2_{int((os.confstr('CS_GNU_LIBC_VERSION') or '').split('.')[1])}"
    return "musllinux_1_2" if any(Path("/lib").glob("ld-musl-*")) else ""


def normalized(name: str) -> str:
    """Return the name of a distribution as indexes compare it (PEP 503)."""
    return re.sub(r"[-_.]+", "-", name).lower()


def required_name(line: str) -> str:
    """Return the normalized name with which a requirement begins."""
    return normalized(re.split(r"[^\w.-]", line)[0])


def metadata_names(entry: str) -> list[str]:
    """Return the sorted names of the metadata folders in an entry of a search path; raises OSError."""
    # The dots are `swarm.workspace.paths.UNOBSERVED`: on a node, this is no search for the user's data.
    return sorted([one for one in os.listdir(f"{entry or '.'}/././.") if one.endswith("-info")])  # noqa: PTH208


def installed_folders(search_path: Sequence[str]) -> dict[str, tuple[str, Path]]:
    """Return the version and the metadata folder of each distribution on a search path, by name."""
    found: dict[str, tuple[str, Path]] = {}
    for entry in search_path:
        with contextlib.suppress(OSError, ValueError):
            for path in [Path(entry, one) for one in metadata_names(entry) if Path(one).match("*-*.*-info")]:
                name, version, *_ = path.stem.split("-")
                found.setdefault(normalized(name), (version, path))
    return found


def installed_versions() -> dict[str, str]:
    """Return the version of each distribution on `sys.path`, by name."""
    return {name: version for name, (version, _) in installed_folders(sys.path).items()}
