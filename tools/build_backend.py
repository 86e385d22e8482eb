"""The build backend: that of setuptools, which also compiles where that is quick.

SWARM_MYPYC=1 and 0 go to setup.py as they are. Without the variable, a wheel is compiled if this machine
suits, and is pure if it does not or if compiling fails. Editable installations stay pure.

Every Python 3 must be able to parse this file, so that an old one says what is wrong.
"""

import os
import re
import runpy
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

if sys.hexversion < 0x030B0000:
    sys.exit(
        f"swarm needs Python 3.11 or later, and this is {sys.version.split()[0]}; get one from python.org, "
        "`brew install python` or `uv python install`, and create the environment again with it"
    )

import importlib.util

from build_host import why_unsuited
from setuptools import build_meta

_SETUP = runpy.run_path(str(Path(__file__).parents[1] / "setup.py"))
_BUILD = "import sys; from setuptools import build_meta; build_meta.build_wheel(sys.argv[1])"

build_sdist = build_meta.build_sdist
build_editable = build_meta.build_editable
prepare_metadata_for_build_wheel = build_meta.prepare_metadata_for_build_wheel


def get_requires_for_build_editable(config_settings: Any = None) -> list[str]:
    """Return mypy if compiling is demanded."""
    return _mypy() if os.environ.get("SWARM_MYPYC") == "1" else []


def get_requires_for_build_wheel(config_settings: Any = None) -> list[str]:
    """Return mypy if compiling is demanded, or if it is quick and mypy can be installed."""
    if os.environ.get("SWARM_MYPYC"):
        return get_requires_for_build_editable(config_settings)
    return _mypy() if not _obstacle() and _is_available(_mypy()) else []


def build_wheel(wheel_directory: str, config_settings: Any = None, metadata_directory: Any = None) -> str:
    """Build the wheel, and return its file name."""
    _remove_staged_files()
    if not os.environ.get("SWARM_MYPYC"):
        with tempfile.TemporaryDirectory() as scratch:
            reason = _obstacle() or _compile(scratch)
            if not reason:
                (wheel,) = Path(scratch).glob("*.whl")
                Path(wheel_directory).mkdir(parents=True, exist_ok=True)
                shutil.copy(wheel, wheel_directory)
                return wheel.name
        print(f"swarm is not compiled: {reason}", flush=True)
        os.environ[_SETUP["REASON_VARIABLE"]] = reason
        _remove_staged_files()
    return str(build_meta.build_wheel(wheel_directory, config_settings, metadata_directory))


def _mypy() -> list[str]:
    needed = _SETUP["read_pyproject"]()["project"]["optional-dependencies"]["build"]
    return [line for line in needed if line.startswith("mypy")]


def _obstacle() -> str:
    missing = _SETUP["compiler_missing"]()
    return str(why_unsuited() or (missing and f"{missing} is missing"))


def _is_available(requirements: list[str]) -> bool:
    """Return whether the installer can get wheels of these. If it cannot, asking would fail the install."""
    if {"--no-index", "--offline"} & set(_installer_arguments()):
        return False
    pip = [sys.executable, "-I", "-m", "pip"]  # -I leaves the isolated build environment
    if subprocess.run([*pip, "--version"], capture_output=True, check=False).returncode:
        return True  # another installer, which cannot be asked
    with tempfile.TemporaryDirectory() as scratch:
        options = ["--only-binary=:all:", "--retries=1", "--no-input", "--disable-pip-version-check"]
        command = [*pip, "download", *options, "--dest", scratch, *requirements]
        return not subprocess.run(command, capture_output=True, check=False).returncode


def _installer_arguments() -> list[str]:
    """Return the command line of the installer, which passes none of its options on to a backend."""
    try:
        return Path(f"/proc/{os.getppid()}/cmdline").read_text(errors="replace").split("\0")
    except OSError:
        return subprocess.getoutput(f"ps -ww -o args= -p {os.getppid()}", errors="replace").split()


def _compile(folder: str) -> str:
    """Build the compiled wheel in a process that may crash; return why that failed, "" if it did not."""
    if importlib.util.find_spec("mypyc") is None:
        return "mypy was not available"
    print("swarm: compiling takes a few minutes; SWARM_MYPYC=0 skips it", flush=True)
    error = None
    with subprocess.Popen(
        [sys.executable, "-P", "-c", _BUILD, folder],
        env={**os.environ, "SWARM_MYPYC": "1"},
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
    ) as done:
        for line in done.stdout or ():
            sys.stdout.buffer.write(line)
            sys.stdout.flush()
            error = error or re.match(r".*(error: |Error\b).*", line.decode("ascii", "ignore"))
    if not done.returncode:
        return ""
    return f"compiling failed ({error[0].strip()[:200] if error else f'exit code {done.returncode}'})"


def _remove_staged_files() -> None:
    """Keep the modules of an earlier build out of the wheel. Object files stay, and are used again."""
    for folder in [*Path().glob("build/lib*"), *Path().glob("build/bdist*")]:
        shutil.rmtree(folder)
