"""Which compilers are interchangeable, and the wrappers that send a build's compilers through distcc."""

from __future__ import annotations

import hashlib
import os
import re
import shlex
from pathlib import Path
from typing import Final, NamedTuple

from swarm.tools.programs import find_program, install_line, output_of, write_script

SOCKET_VARIABLE: Final = "SWARM_CC_SOCKET"
_NAMES: Final = re.compile(r"(\w+(-\w+){1,3}-)?(cc|c\+\+|gcc|g\+\+|clang|clang\+\+)(-[\d.]+)?")
_WRAPPER: Final = """\
# {stamp}
[ -z "${socket}" ] || [ -n "$_DISTCC_SAFEGUARD" ] || exec distcc {compiler} "$@"
exec {compiler} "$@"
"""
"""The stamp changes with the compiler, which ccache has to notice. The safeguard is set below distcc."""


class Compiler(NamedTuple):
    """What has to be equal for two compilers to make the same object.

    Attributes:
        driver: gcc, g++, clang or clang++.
        target: its triple.
        version: its `__VERSION__`.
        arm: its default `__ARM_ARCH`: Raspberry Pi OS and Debian differ in that under one triple.
    """

    driver: str
    target: str
    version: str
    arm: str

    def __str__(self) -> str:
        return f"{self.driver} {self.version} for {self.target}" + (f" (ARMv{self.arm})" if self.arm else "")


def identify(program: str) -> Compiler | None:
    """Return what a compiler of this host is; None if it is missing, or neither GCC nor Clang."""
    target = output_of(program, "-dumpmachine")
    macros = dict(
        re.findall(r'#define (\w+) "?(.*?)"?\n', output_of(program, "-E", "-dM", "-xc", os.devnull) or "")
    )
    if not target or "__VERSION__" not in macros:
        return None
    drivers = ("clang", "clang++") if "__clang__" in macros else ("gcc", "g++")
    driver = drivers["++" in Path(program).name]
    return Compiler(driver, target.strip(), macros["__VERSION__"], macros.get("__ARM_ARCH", ""))


def find_equal(wanted: Compiler, name: str) -> tuple[str | None, str]:
    """On a node: return the path of a compiler like the client's `name`, or None and why there is none."""
    if not find_program("distccd"):
        return None, f"distcc is not installed; run `{install_line('distcc')}` there"
    major = "".join(re.findall(r"\d+", wanted.version)[:1])
    stems = (f"{wanted.target}-{wanted.driver}", wanted.driver)
    other = None
    for candidate in (*stems, *[f"{stem}-{major}" for stem in stems], name):
        path = find_program(candidate)
        found = identify(path) if path else None
        if found == wanted:
            return path, ""
        other = other or found
    return None, (f"it has {other}" if other else "it has no such compiler") + f"; install {wanted}"


def wrapped_path(cache: Path) -> str:
    """Return a PATH in which each compiler is a wrapper; those of ccache stay in front of them.

    The wrappers stay in a folder below `cache` and work without swarm, since CMake remembers their paths.
    """
    folders = [one for one in os.get_exec_path() if one and not Path(one).is_relative_to(cache)]
    compilers: dict[str, Path] = {}
    caches: dict[str, None] = {}
    for folder in folders:
        names = os.listdir(folder) if os.access(folder, os.R_OK) and Path(folder).is_dir() else []  # noqa: PTH208
        for path in [Path(folder, name).absolute() for name in names if _NAMES.fullmatch(name)]:
            if path.resolve().name == "ccache":
                caches |= {} if path.name in compilers else {folder: None}
            elif "distcc" not in path.resolve().name and os.access(path, os.X_OK):
                compilers.setdefault(path.name, path)
    wrappers = cache / hashlib.sha256(repr(sorted(compilers.items())).encode()).hexdigest()[:12]
    wrappers.mkdir(parents=True, exist_ok=True)
    for name, path in compilers.items():
        stamp = f"{path.stat().st_size} {path.stat().st_mtime_ns}"
        text = _WRAPPER.format(stamp=stamp, socket=SOCKET_VARIABLE, compiler=shlex.quote(str(path)))
        # ccache takes a wrapper that was written again for another compiler.
        if not (wrappers / name).is_file() or not (wrappers / name).read_text().endswith(text):
            write_script(wrappers / f".{os.getpid()}", text).replace(wrappers / name)
    return os.pathsep.join(dict.fromkeys([*caches, str(wrappers), *folders]))
