"""Running pip, and downloading wheels for other platforms; clients and executors both do it.

A platform is text such as ``3.11-linux-aarch64``: the facts ``python``, ``platform`` and ``arch`` of a node.
Requirements name the files that came with them as ``./NAME``, so pip runs in the folder that has these.
"""

from __future__ import annotations

import json
import os
import platform
import struct
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from swarm.core.errors import SwarmError
from swarm.core.machines import architecture

CONSTRAINTS: Final = "constraints.txt"
"""The file that has the lines of all ``-c`` files."""

PLATFORMS_VARIABLE: Final = "SWARM_WHEEL_PLATFORMS"
"""Tells the task that collects wheels the platforms of the mesh, separated by spaces."""

COLLECTOR_RETRIES: Final = 16
"""That task gives up after about so many nodes."""

WORDS_MAX: Final = 1500
"""Characters of pip's last words that an error shows."""

_GLIBC_MINOR_MAX: Final = 34
"""Nodes do not tell their C library. Distributions that ship Python 3.11 have at least glibc 2.34."""

_IMPATIENT: Final = {"PIP_RETRIES": "1", "PIP_DEFAULT_TIMEOUT": "15"}
"""By default pip takes 40 seconds to find that there is no index."""

_WITH_MARKERS: Final = """
import json, runpy, sys
from pip._vendor.packaging import markers
values = {**markers.default_environment(), **json.loads(sys.argv.pop(1))}
markers.default_environment = values.copy
runpy.run_module("pip", run_name="__main__", alter_sys=True)
"""
"""Starts pip with other values for markers: ``--platform`` selects wheels, but not their dependencies."""


class PipFailed(SwarmError):
    """pip has failed; the message has its last words."""


def run_pip(words: Sequence[str], requirements: Sequence[str], folder: Path, target: str = "") -> None:
    """Run pip in a folder, on lines of a requirements file.

    Args:
        words: the subcommand and its options.
        requirements: the lines.
        folder: has the files that the lines name.
        target: the platform for which markers are evaluated, "" for this one.

    Raises:
        PipFailed: it has failed, or is not installed.
    """
    markers = _markers_of(target) if target else _userland_markers()
    start = ["-c", _WITH_MARKERS, json.dumps(markers)] if markers else ["-m", "pip"]
    command = [sys.executable, "-P", *start, "--disable-pip-version-check", "--no-input", *words, "--quiet"]
    with tempfile.TemporaryDirectory(prefix="swarm-pip-") as scratch:
        listed = Path(scratch, "requirements.txt")
        lines = [line for line in requirements if line != f"-c {CONSTRAINTS}"]
        if len(lines) < len(requirements):  # pip would look for it beside the list
            command += ["--constraint", CONSTRAINTS]
        listed.write_text("".join([f"{line}\n" for line in lines]), encoding="utf-8-sig")
        done = subprocess.run(
            [*command, "--requirement", str(listed)],
            cwd=folder,
            env={**_IMPATIENT, "SOURCE_DATE_EPOCH": "315532800", **os.environ},  # equal builds, equal wheels
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            check=False,
        )
    if done.returncode:
        said = done.stdout.decode(errors="replace").strip()
        if "No module named pip" in said or "No module named 'pip'" in said:
            said = f"{sys.executable} has no pip; add it with `{sys.executable} -m ensurepip`"
        raise PipFailed(said[-WORDS_MAX:])


def download_wheels(
    requirements: Sequence[str], platforms: Sequence[str], given: Path, links: Sequence[Path], folder: Path
) -> bool:
    """Put the wheels of requirements into a folder, and return whether all platforms have theirs.

    Source distributions are built here. That serves this platform, and all others if they are pure Python.

    Args:
        requirements: lines of a requirements file.
        platforms: of the nodes; none stands for this one.
        given: has the files that the lines name.
        links: further folders with wheels.
        folder: exists.

    Raises:
        PipFailed: there are wheels for no platform.
    """
    found = [word for place in (given, *links, folder) for word in ("--find-links", str(place))]

    def is_downloaded(target: str) -> bool:
        tags = [word for tag in _tags_of(target) for word in ("--platform", tag)]
        words = ["--only-binary=:all:", "--python-version", target.partition("-")[0], *tags]
        try:
            run_pip(["download", "--dest", str(folder), *found, *words], requirements, given, target)
        except PipFailed:
            return False
        return True

    foreign = [target for target in platforms if target != own_platform()]
    is_native = len(foreign) < len(platforms) or not platforms
    lacking = foreign if is_native else [target for target in foreign if not is_downloaded(target)]
    if is_native or lacking:
        try:
            run_pip(["wheel", "--wheel-dir", str(folder), *found], requirements, given)
        except PipFailed:
            if not any(folder.iterdir()) or len(lacking) == len(foreign):
                raise
            return False
    return all([is_downloaded(target) for target in lacking])


def own_platform() -> str:
    """Return the platform of this Python."""
    arch = architecture(platform.machine(), 8 * struct.calcsize("P"))
    return f"{sys.version_info.major}.{sys.version_info.minor}-{sys.platform}-{arch}"


def _tags_of(target: str) -> list[str]:
    """Return the platform tags of the wheels that a platform can install, the best first."""
    _, system, arch = target.split("-", 2)
    if system == "darwin":
        return ["macosx_14_0_arm64" if arch == "aarch64" else f"macosx_14_0_{arch}"]
    if system != "linux":
        return ["any"]
    portable = [f"manylinux_2_{minor}" for minor in range(_GLIBC_MINOR_MAX, 4, -1)]
    return [f"{name}_{arch}" for name in (*portable, "manylinux2014", "linux")]  # piwheels has the last


def _markers_of(target: str) -> dict[str, str]:
    python, system, arch = target.split("-", 2)
    return {
        "python_version": python,
        "python_full_version": f"{python}.99",
        "implementation_version": f"{python}.99",
        "os_name": "posix",
        "sys_platform": system,
        "platform_system": system.capitalize(),
        "platform_machine": "arm64" if (system, arch) == ("darwin", "aarch64") else arch,
    }


def _userland_markers() -> dict[str, str]:
    """Correct pip, which asks the kernel: Raspberry Pi OS of 32 bits boots one of 64 on newer boards."""
    _, system, arch = own_platform().split("-", 2)
    return {"platform_machine": arch} if system == "linux" and arch != platform.machine() else {}
