"""A household whose laptop runs Python for Windows under Wine. As a script, this fills the cache for it."""

from __future__ import annotations

import hashlib
import os
import shlex
import shutil
import subprocess
from pathlib import Path

from packaging.requirements import Requirement

from tests.mesh_processes import finished
from tests.netns.household import Household
from tests.netns.household_cache import (
    CACHE,
    LIBRARIES,
    REPOSITORY,
    VERSIONS,
    cached,
    install_python,
    python_of,
    runtime_requirements,
    wheels_of,
)

VERSION = "3.13"
_OF_WINDOWS = ("cffi", "colorama", "tzdata")
"""pip evaluates markers for the system that it runs on, so it misses these."""
_CRYPTOGRAPHY = "cryptography==42.0.5"
"""Newer ones need a DLL that Wine 8 lacks."""
_GAPS_OF_WINE = """
import _winapi, os, sys
del _winapi.CopyFile2
sys.modules["_wmi"] = None
import trio._core._io_windows as backend
real = backend._get_underlying_socket
backend._get_underlying_socket = lambda sock, which=None: real(sock)
os.getppid = lambda: 1
"""
_LAUNCHER = r"""#!/bin/bash
set -o pipefail
if [ -f /dev/stdin ]; then exec < <(cat); fi
{} "$@" | sed -u 's/\r$//'
"""
"""Under Wine, Python cannot start with a file as standard input, and the shell expects lines without CR."""
_SETTINGS = ("WINEDEBUG=-all", "WINEDLLOVERRIDES=mscoree,mshtml,winedbg.exe=;ucrtbase=n,b", "LC_ALL=C.UTF-8")


def windows_python() -> Path:
    """Return the folder of conda-forge's Python for Windows, with the laptop's packages and wheels."""
    windows = {"sys_platform": "win32", "platform_system": "Windows", "platform_machine": "AMD64"}
    needed = [Requirement(line) for line in runtime_requirements()]
    wanted = [one.name for one in needed if not one.marker or one.marker.evaluate(windows)]
    wanted += [*LIBRARIES, *_OF_WINDOWS]
    built = wheels_of(LIBRARIES, VERSION)  # some are published only as sources

    def install(folder: Path) -> None:
        create = ["micromamba", "create", "-qy", "--override-channels", "-c", "conda-forge"]
        create += ["--platform", "win-64", "-p", folder, f"python={VERSION}"]
        subprocess.run(create, check=True, env={**os.environ, "CONDA_OVERRIDE_WIN": "10"})
        packages = folder / "Lib/site-packages"
        pip = [python_of(VERSION), "-I", "-m", "pip", "-qq"]
        target = ["--platform", "win_amd64", "--only-binary=:all:"]
        pins = ["-f", CACHE / "wheels", "-c", REPOSITORY / "tools/constraints.txt"]
        subprocess.run([*pip, "download", "--dest", folder / "wheels", *target, *pins, *wanted], check=True)
        pip += ["install", "--upgrade", "--no-compile", "--target", packages, *target]
        subprocess.run([*pip, "--no-index", "-f", folder / "wheels", *wanted], check=True)
        for found in packages.glob("cryptography*"):
            shutil.rmtree(found)
        subprocess.run([*pip, "--no-deps", _CRYPTOGRAPHY], check=True)

    key = hashlib.sha256(repr((sorted(wanted), built, _CRYPTOGRAPHY)).encode()).hexdigest()
    return cached(f"windows-python-{key[:16]}", install)


def wine_prefix() -> Path:
    """Return Wine's imitation of a Windows 10 installation."""

    def boot(folder: Path) -> None:
        offline = ["unshare", "-n", "env", f"WINEPREFIX={folder}", f"HOME={folder.parent}", *_SETTINGS]
        subprocess.run([*offline, "sh", "-ec", "wine winecfg -v win10; wineserver -w"], check=True)

    return cached("wine-prefix", boot)


def _on_windows(path: Path) -> str:
    return "Z:" + str(path).replace("/", "\\")


class WindowsHousehold(Household):
    """Once it has started, `python` and `swarm` on the laptop are those of Windows; the shell stays `sh`."""

    def __init__(self) -> None:
        self._python, self._prefix = windows_python(), wine_prefix()
        self._wine: list[str] = []
        super().__init__(laptop=VERSION, pythons=("3.11", "3.14"))

    def start(self) -> None:
        """Form the mesh, install swarm for the user of Windows, and log in from there."""
        super().start()
        self.publish(*self._python.glob("wheels/*-win_amd64.whl"))  # swarm checks where packages came from
        folder = self.client.folder
        packages = folder / f"user/Python{VERSION.replace('.', '')}/site-packages"
        installed = folder / f"venv/lib/python{VERSION}/site-packages"
        for part in (*installed.glob("swarm*/"), installed / "rain", installed / "sims"):
            shutil.copytree(part, packages / part.name)
        (packages / "sitecustomize.py").write_text(_GAPS_OF_WINE)
        how = "-al" if CACHE.stat().st_dev == folder.stat().st_dev else "-a"
        subprocess.run(["cp", how, self._prefix, folder / "wine"], check=True)
        self._wine = [
            *("env", "--unset=PYTHONPATH", "--unset=SWARM_HOME", f"WINEPREFIX={folder}/wine", *_SETTINGS),
            f"WINEPATH={_on_windows(self._python)};{_on_windows(self._python / 'Library/bin')}",
            f"PYTHONUSERBASE={_on_windows(folder / 'user')}",
            "PYTHONIOENCODING=utf-8",  # as on a console
            f"PIP_INDEX_URL=file:///Z:{self.index}",
        ]
        wine, programs = shlex.join(self._wine), folder / ".local/bin"
        programs.mkdir(parents=True, exist_ok=True)
        for name, words in (("python", ""), ("swarm", "-P -m swarm")):
            line = f"{wine} wine {self._python}/python.exe {words}"
            (programs / name).write_text(_LAUNCHER.format(line))
            (programs / name).chmod(0o755)
        self.client.python = str(programs / "python")
        # Wine's services would keep the pipes of the first program open.
        self.sh(f"{wine} sh -c 'wineserver -p && wine cmd /c exit' > /dev/null 2>&1")
        self.command("login", self[0].node.ask("invite")["invitation"])

    def close(self) -> None:
        """End this laptop's Wine, then the rest."""
        try:
            if self._wine:
                finished(self.client.spawn(*self._wine, "wineserver", "-k"))
        finally:
            super().close()


if __name__ == "__main__":
    if not shutil.which("wine"):
        subprocess.run(["apt-get", "update", "-qq"], check=True)
        subprocess.run(["apt-get", "install", "-qy", "--no-install-recommends", "wine", "wine64"], check=True)
    for version in VERSIONS:
        install_python(version)
    windows_python()
    wine_prefix()
