"""Finding and running the programs of this host. Tasks import this without the client."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

VERSION_S: Final = 60.0
_IS_MAC: Final = sys.platform == "darwin"
_FORMULAS: Final = {
    "openjdk-17-jre-headless": "openjdk@17",
    "openmpi-bin": "open-mpi",
    "distcc-pump": "distcc",
}


def search_path() -> str:
    """Return this node's PATH, followed by the folder of its Python, where pip installs programs."""
    return os.pathsep.join([*os.get_exec_path(), str(Path(sys.executable).parent)])


def find_program(name: str) -> str | None:
    """Return the path of a program on this node."""
    return shutil.which(name, path=search_path())


def install_line(package: str) -> str:
    """Return the command that installs a program on this host, given the name of Debian's package."""
    return f"brew install {_FORMULAS.get(package, package)}" if _IS_MAC else f"apt install {package}"


def system_shell() -> str:
    """Return the path of this node's `sh`. Termux has its own; Android's is missing or another shell."""
    own = Path(sys.base_prefix, "bin/sh")
    return str(own) if own.exists() else "/bin/sh"


def output_of(*words: str) -> str | None:
    """Return what a short command prints on both streams, None if it fails."""
    try:
        done = subprocess.run(
            words,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=VERSION_S,
            check=True,
        )
    except (OSError, subprocess.SubprocessError):
        return None
    return done.stdout.decode(errors="replace")


def write_script(path: Path, text: str) -> Path:
    """Write an executable shell script, and return its path."""
    path.write_text(f"#!{system_shell()}\n{text}")
    path.chmod(0o755)
    return path


def shell_status(code: int) -> int:
    """Return the status that a shell gives for the return code of a process."""
    return code if code >= 0 else 128 - code
