"""The command that would give nodes a program which this computer has."""

from __future__ import annotations

import contextlib
import functools
import re
import shlex
import shutil
import subprocess
from pathlib import Path
from typing import Final

_INSTALLERS: Final = {"android": "pkg install", "darwin": "brew install"}
_QUERY_S: Final = 3.0


def install_advice(program: str, system: str, nodes: list[str]) -> str:
    """Return a clause for some nodes with an operating system, "" if this computer lacks the program too."""
    path = shutil.which(program)
    if path is None:
        return ""
    if package := _package_of(path):
        return f"run `{_INSTALLERS.get(system, 'sudo apt install')} {package}` there"
    if "/" in program:
        return "install it there under that path"
    line = shlex.join(["swarm", "cp", "--on", ",".join(nodes), path, ".local/bin"])
    return f"if yours runs there and ~/.local/bin is on the PATH, `{line}` installs it"


@functools.cache
def _package_of(path: str) -> str:
    """Return the package of Homebrew, Debian, Fedora or Arch that has a file, "" if none is known."""
    real = str(Path(path).resolve())
    if found := re.search(r"/Cellar/([\w.+-]+)", real):
        return found[1]
    for query in (
        ["dpkg-query", "-S", real, real.removeprefix("/usr")],
        ["rpm", "-qf", "--qf", "%{NAME}", real],
        ["pacman", "-Qqo", real],
    ):
        with contextlib.suppress(OSError, subprocess.TimeoutExpired):
            answer = subprocess.run(query, capture_output=True, timeout=_QUERY_S, check=False).stdout
            if found := re.search(r"(?m)^([\w.+-]+)(?:[:,]|$)", answer.decode(errors="replace")):
                return found[1]
    return ""
