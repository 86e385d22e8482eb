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
    NEWEST,
    REPOSITORY,
    VERSIONS,
    cached,
    install_python,
    pins_of,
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
import _winapi, importlib.util, os, sys
del _winapi.CopyFile2
sys.modules["_wmi"] = None
os.getppid = lambda: 1
if importlib.util.find_spec("trio"):
    import trio._core._io_windows as backend
    real = backend._get_underlying_socket
    backend._get_underlying_socket = lambda sock, which=None: real(sock)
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
        pins = ["-f", CACHE / "wheels", "-c", pins_of(VERSION)]
        subprocess.run([*pip, "download", "--dest", folder / "wheels", *target, *pins, *wanted], check=True)
        older = ["--no-deps", "--dest", folder / "older", *target, _CRYPTOGRAPHY]
        subprocess.run([*pip, "download", *older], check=True)
        pip += ["install", "--upgrade", "--no-compile", "--target", packages, *target]
        subprocess.run([*pip, "--no-index", "-f", folder / "wheels", *wanted], check=True)
        for found in packages.glob("cryptography*"):
            shutil.rmtree(found)
        subprocess.run([*pip, "--no-deps", *folder.glob("older/*.whl")], check=True)

    key = hashlib.sha256(repr((sorted(wanted), built, _CRYPTOGRAPHY, "older")).encode()).hexdigest()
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

    def __init__(self, packages=LIBRARIES) -> None:
        self._python, self._prefix = windows_python(), wine_prefix()
        self._wine: list[str] = []
        super().__init__(laptop=VERSION, pythons=("3.11", NEWEST), packages=packages)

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
        self._start_wine()
        self._add_command("swarm", self._python / "python.exe", "-P -m swarm")
        self.command("login", self[0].node.ask("invite")["invitation"])

    def install_from_clone(self) -> None:
        """Install swarm as the manual says, in a new virtual environment. No mesh exists yet."""
        self._start_wine()
        clone, environment = self.work / "clone", self.work / "swarm-env"
        listed = subprocess.check_output(["git", "ls-files", "-z"], cwd=REPOSITORY, text=True)
        for name in listed.rstrip("\0").split("\0"):
            if not name.startswith(("tests/", "docs/")):
                (clone / name).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(REPOSITORY / name, clone / name)
        wheels = [path for path in self._python.glob("wheels/*.whl") if "cryptography" not in path.name]
        self.publish(*wheels, *self._python.glob("older/*.whl"))
        self.sh("""python -c 'import _winapi, venv; del _winapi.CopyFile2; venv.create("swarm-env")'""")
        (environment / "Lib/site-packages/gaps_of_wine.py").write_text(_GAPS_OF_WINE)
        (environment / "Lib/site-packages/gaps_of_wine.pth").write_text("import gaps_of_wine\n")
        self._add_command("python", environment / "Scripts/python.exe")
        self.sh("python -m ensurepip --default-pip")
        self._add_command("pip", environment / "Scripts/pip.exe")
        self.sh("cd clone; pip install --no-compile .")
        self._add_command("swarm", environment / "Scripts/swarm.exe")
        shutil.rmtree(clone)

    def _add_command(self, name: str, program: Path, words: str = "") -> None:
        launcher = self.client.folder / ".local/bin" / name
        launcher.parent.mkdir(parents=True, exist_ok=True)
        launcher.write_text(_LAUNCHER.format(f"{shlex.join(self._wine)} wine {program} {words}"))
        launcher.chmod(0o755)

    def _start_wine(self) -> None:
        folder = self.client.folder
        how = "-al" if CACHE.stat().st_dev == folder.stat().st_dev else "-a"
        subprocess.run(["cp", how, self._prefix, folder / "wine"], check=True)
        self._wine = [
            *("env", "--unset=PYTHONPATH", "--unset=SWARM_HOME", f"WINEPREFIX={folder}/wine", *_SETTINGS),
            f"WINEPATH={_on_windows(self._python)};{_on_windows(self._python / 'Library/bin')}",
            f"PYTHONUSERBASE={_on_windows(folder / 'user')}",
            "PYTHONIOENCODING=utf-8",  # as on a console
            f"PIP_INDEX_URL=file:///Z:{self.index}",
        ]
        self._add_command("python", self._python / "python.exe")
        self.client.python = str(folder / ".local/bin/python")
        # Wine's services would keep the pipes of the first program open.
        self.sh(f"{shlex.join(self._wine)} sh -c 'wineserver -p && wine cmd /c exit' > /dev/null 2>&1")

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
