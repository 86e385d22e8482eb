"""Finds the command that a package has installed, for `swarm python black .`."""

from __future__ import annotations

import os
import sys

_FOLDERS = (
    "import sysconfig as s; print(s.get_path('scripts'));"
    "print(s.get_path('scripts', s.get_preferred_scheme('user')))"
)


def find_script(name: str, python: str) -> str:
    """Return the path of a console script of a Python, or the name itself if there is no such command.

    Raises:
        ConfigError: the command is no Python program, or belongs to another environment.
    """
    if _is_python(beside := _script_in(os.path.dirname(python), name)):
        return beside
    import shutil  # the usual case does without these
    import subprocess

    from swarm.core.errors import ConfigError

    answer = subprocess.run(
        [python, "-c", _FOLDERS], stdin=subprocess.DEVNULL, capture_output=True, check=False
    )
    for folder in os.fsdecode(answer.stdout).splitlines()[-2:]:
        # pipx and `uv tool` link the commands of other environments into the user's folder.
        if _is_python(path := _script_in(folder, name)) and not os.path.islink(path):
            return path
    if not (found := beside if os.path.isfile(beside) else shutil.which(name)):
        return name
    if _is_python(found):
        raise ConfigError(f"{found} belongs to another Python; install its package with `{python} -m pip`")
    raise ConfigError(f"{found} is not a Python program; `swarm map` runs a command for each of many files")


def _script_in(folder: str, name: str) -> str:
    path = os.path.join(folder, name)
    return f"{path}.exe" if sys.platform == "win32" and not os.path.isfile(path) else path


def _is_python(path: str) -> bool:
    if path.endswith(".exe"):  # a launcher ends with an archive, which Python can run
        import zipfile

        return zipfile.is_zipfile(path)
    try:
        with open(path, "rb") as file:
            first, second = file.readline(4096), file.readline(4096)
    except OSError:
        return False
    # Installers go through the shell if the path of Python is long, relative or has spaces.
    return first.startswith(b"#!") and (b"python" in first or second.startswith(b"'''exec'"))
