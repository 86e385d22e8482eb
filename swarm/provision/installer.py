"""Installing wheels without pip, ensurepip or a package index.

An installation is a folder, the *prefix*::

    releases/ID/    a virtual environment that also sees the system's packages
    current         a link to one release; nodes run current/bin/python
    pythons/ID/     an interpreter from ``--python``, for as long as a release uses it
    launch          runs current/bin/python, after a repair if the system has removed that Python

This module also runs where swarm is not installed yet (`swarm.provision.offer`), so it imports only the
standard library.
"""

from __future__ import annotations

import configparser
import contextlib
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import zipfile
import zlib
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from swarm.provision.interpreters import PythonArchive, prune_pythons, unpack_python
from swarm.provision.system_packages import outdone
from swarm.provision.wheel_choice import PROJECT, InstallError, Platform, describe, this_platform

LAUNCHER: Final = "launch"
CHECK_TIMEOUT_S: Final = 600.0

_CHECK: Final = """
import importlib.metadata, re
import swarm.cli.main, swarm.daemon.daemon
for line in importlib.metadata.requires("swarm-mesh") or []:
    if ";" not in line:
        importlib.metadata.version(re.match(r"[\\w.-]+", line)[0])
"""
# Both sh and Python can read this. It uses the Python beside it, so a release works through any link to it.
_SCRIPT: Final = """#!{shell}
'''exec' "${{0%/*}}/python" "$0" "$@"
' '''
import sys
from {module} import {name}
if __name__ == "__main__":
    sys.exit({function}())
"""
_LAUNCH: Final = """
prefix=${0%/*}
if [ ! -x "$prefix/current/bin/python" ]; then
    if ! python3 -P -c '' 2>/dev/null; then
        echo "swarm: the Python of $prefix is gone; install python3, version 3.11 or later" >&2
        exit 2
    fi
    for packages in "$prefix"/current/lib/python*/site-packages; do
        PYTHONPATH=$packages python3 -BP -m swarm.provision.successor "$prefix" </dev/null || exit 2
    done
fi
exec "$prefix/current/bin/python" "$@"
"""
_SEARCH_PATH: Final = "import json, sys; print(json.dumps(sys.path))"


def default_prefix() -> Path:
    """Return the prefix of this user's installation."""
    return Path(os.environ.get("XDG_DATA_HOME") or Path.home() / ".local/share") / "swarm"


def own_prefix() -> Path | None:
    """Return the prefix that this Python runs from, None if it was installed in another way."""
    release = Path(sys.prefix).resolve()
    prefix = release.parent.parent
    return prefix if release.parent.name == "releases" and (prefix / "current").is_symlink() else None


def install(paths: Sequence[Path], prefix: Path, python: tuple[PythonArchive, bytes] | None = None) -> Path:
    """Make a release of some wheels, check that it loads, and return its folder.

    `current` does not change; see :func:`activate`. The same wheels give the same release. A wheel is left
    out where the system has a better version that works.

    Args:
        paths: the wheels.
        prefix: of the installation.
        python: an archive and its content, to use in place of this Python.

    Raises:
        InstallError: it failed, and nothing of it is left.
    """
    made = [folder for folder in (prefix.absolute() / "releases/new").parents if not folder.exists()]
    try:
        if python is None:
            base = Path(getattr(sys, "_base_executable", sys.executable)).resolve()
            return _make_release(paths, prefix, base, this_platform())
        platform = this_platform()._replace(python=python[0].version)
        return _make_release(paths, prefix, unpack_python(*python, prefix), platform)
    except OSError as error:
        raise InstallError(f"cannot install into {prefix}: {error.strerror}") from None
    finally:
        prune_pythons(prefix)
        for folder in made:
            with contextlib.suppress(OSError):
                folder.rmdir()


def _make_release(paths: Sequence[Path], prefix: Path, python: Path, platform: Platform) -> Path:
    wheels = [describe(path) for path in paths]
    own = next((wheel for wheel in wheels if wheel.name == PROJECT), None)
    if own is None:
        raise InstallError(f"there is no wheel of swarm for {platform}; add the pure one")
    said, error = _run(python, _SEARCH_PATH)
    if error:
        raise InstallError(f"the Python for {platform} does not run on this machine: {error}")
    worse = outdone(paths, json.loads(said.splitlines()[-1]))
    identity = (str(python), platform.python, sorted(wheels), sorted(path.name for path in worse))
    digest = hashlib.sha256(repr(identity).encode()).hexdigest()
    release = prefix.absolute() / "releases" / f"{own.version}-{digest[:10]}"
    _remove_abandoned(release.parent)
    if release.exists():
        return release
    draft = release.with_name(f".{release.name}.{os.getpid()}")
    for left_out in (worse, []) if worse else ([],):  # a package of the system may be broken
        try:
            make_environment([path for path in paths if path not in left_out], draft, python, platform.python)
            if not (error := _run(draft / "bin/python", _CHECK)[1]):
                os.sync()  # boards lose power, and a release must be whole before it has its name
                return release if release.exists() else draft.rename(release)
        finally:
            shutil.rmtree(draft, ignore_errors=True)
    if missing := re.search(r"(?:No module named '|No package metadata was found for )([\w-]+)'?$", error):
        module = missing[1]
        error = f"there is no wheel of {module}; "
        if module in sys.stdlib_module_names:
            error = f"this Python was built without the standard module {module}; "
            error += "give --python a complete one, such as python-build-standalone's install_only"
        elif module in ("cffi", "_cffi_backend", "pycparser") and platform.system == "android":
            error = "the package python-cryptography has failed to build cffi; "
            error += "run `pkg install clang libffi && pip install cffi` first"
        elif module in ("cryptography", "msgpack") and not python.is_relative_to(prefix.resolve()):
            command = "pkg install python-" if platform.system == "android" else "sudo apt install python3-"
            error += f"run `{command}{module}` first"
        else:
            error += "add one to the wheels on the member (docs/operations/networks.md)"
    raise InstallError(f"{own.file} does not load on {platform}: {error}")


def _remove_abandoned(releases: Path) -> None:
    """Delete the unfinished releases of installers that no longer run, as after a power cut."""
    if os.name == "posix":
        for draft in releases.glob(".*-*.*"):
            try:
                os.kill(int(draft.suffix[1:]), 0)
            except ProcessLookupError:
                shutil.rmtree(draft, ignore_errors=True)
            except (OSError, ValueError, OverflowError):
                continue


def make_environment(paths: Sequence[Path], folder: Path, python: Path, version: str) -> Path:
    """Unpack wheels into a new virtual environment, and return its site-packages. Nothing is run.

    Args:
        paths: the wheels.
        folder: of the environment.
        python: the base interpreter, on the machine that will use the environment.
        version: of that interpreter, such as ``3.11``.

    Raises:
        InstallError: a wheel is damaged.
        OSError: the folder cannot be written.
    """
    packages = folder / f"lib/python{version}/site-packages"
    packages.mkdir(parents=True)
    (folder / "bin").mkdir()
    for name in ("python", "python3"):
        (folder / "bin" / name).symlink_to(python)
    settings = f"home = {python.parent}\ninclude-system-site-packages = true\n"
    (folder / "pyvenv.cfg").write_text(settings, encoding="utf-8")
    for path in paths:
        try:
            _unpack(path, packages)
        except (zipfile.BadZipFile, zlib.error):
            raise InstallError(f"{path} is damaged; build or copy it again") from None
    for file in packages.glob("*.dist-info/entry_points.txt"):
        points = configparser.ConfigParser(delimiters="=", interpolation=None, strict=False)
        points.read(file, encoding="utf-8")
        if "console_scripts" in points:
            for name, value in points.items("console_scripts"):
                module, _, function = value.split("[")[0].strip().partition(":")
                script = folder / "bin" / Path(name).name
                text = _SCRIPT.format(
                    shell=script_shell(), module=module, name=function.split(".")[0], function=function
                )
                script.write_text(text, encoding="utf-8")
                script.chmod(0o755)
    return packages


def script_shell() -> str:
    """Return the shell of the scripts that start swarm: bash if possible, as dash drops its functions."""
    shell = Path("/bin/sh" if Path("/bin/sh").exists() else str(shutil.which("sh")))
    return str(shell.with_name("bash") if shell.with_name("bash").exists() else shell)


def _unpack(path: Path, packages: Path) -> None:
    with zipfile.ZipFile(path) as archive:
        for member in archive.infolist():
            member.filename = re.sub(r"^[^/]+\.data/(purelib|platlib)/(?=.)", "", member.filename)
            if not re.match(r"[^/]+\.data/", member.filename):
                written = Path(archive.extract(member, packages))  # zipfile keeps it inside the folder
                if member.external_attr >> 16 & 0o100:
                    written.chmod(0o755)


def _run(python: Path, source: str) -> tuple[str, str]:
    """Return what some source prints, and why it failed or ""."""
    command = [str(python), "-I", "-c", source]
    try:
        done = subprocess.run(
            command, capture_output=True, text=True, errors="replace", timeout=CHECK_TIMEOUT_S, check=False
        )
    except subprocess.TimeoutExpired:
        return "", f"no answer within {CHECK_TIMEOUT_S:.0f} s"
    except OSError as error:
        return "", str(error.strerror)
    said = done.stderr.strip().splitlines() or [f"exit code {done.returncode}"]
    return done.stdout, said[-1] if done.returncode else ""


def activate(prefix: Path, release: Path) -> Path | None:
    """Point `current` at a release in one step, and return the release that it pointed at before.

    Raises:
        InstallError: the link cannot be written.
    """
    current, draft = prefix / "current", prefix / f".current.{os.getpid()}"
    try:
        before = prefix.absolute() / current.readlink() if current.is_symlink() else None
        draft.unlink(missing_ok=True)
        launcher = f"#!{script_shell()}{_LAUNCH}".encode()
        if not (prefix / LAUNCHER).exists() or (prefix / LAUNCHER).read_bytes() != launcher:
            draft.write_bytes(launcher)
            draft.chmod(0o755)
            os.sync()
            draft.replace(prefix / LAUNCHER)
        draft.symlink_to(Path("releases", release.name))
        draft.replace(current)
    except OSError as error:
        raise InstallError(f"cannot write {current}: {error.strerror}") from None
    return before
