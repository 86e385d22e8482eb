"""Why a program does not start here: most often it is made for another architecture."""

from __future__ import annotations

import errno
import platform
import shutil
import sys
from pathlib import Path
from typing import Final

from swarm.core.machines import architecture, program_architecture

_HEAD_SIZE: Final = 256
"""As much as Linux reads of a line that begins with #!."""


def own_architecture() -> str:
    """Return the architecture of the system that this process belongs to, which the kernel's may not be."""
    return architecture(platform.machine(), 64 if sys.maxsize > 2**32 else 32)


def is_shortage(error: OSError | ValueError) -> bool:
    """Return whether a program did not start because its node is out of processes, memory or descriptors."""
    number = error.errno if isinstance(error, OSError) else None
    return number in (errno.EAGAIN, errno.ENOMEM, errno.EMFILE, errno.ENFILE)


def why_not_started(error: OSError | ValueError, command: str, folder: Path) -> str:
    """Return why the system refused to start a program, in better words than its own where there are some.

    Args:
        error: what `subprocess.Popen` raised.
        command: first word of the program; a path begins in the folder, a name is looked for on PATH.
        folder: where it was to run.
    """
    number = error.errno if isinstance(error, OSError) else None
    if number not in (errno.ENOEXEC, errno.ENOENT):
        return str(error)
    head = _head_of(command, folder)
    made_for, here = program_architecture(head), own_architecture()
    if number == errno.ENOENT and made_for:
        return (
            f"it is made for {made_for}, this node is {here}, and the loader that it names is not there; "
            "link it statically, or build it for the system of this node"
        )
    if number == errno.ENOENT:
        if head.partition(b"\n")[0].endswith(b"\r"):
            return "its lines end in CRLF, as on Windows; save it with LF"
        is_script = "/" in command and (folder / command).exists()
        return f"the interpreter in its first line is not on this node: {error}" if is_script else str(error)
    if not made_for:
        return f"{error}; it is neither a program for {here} nor a script that begins with #!"
    return f"{error}; it is made for {made_for}, and this node is {here}: ask for the tag arch={made_for}"


def _head_of(command: str, folder: Path) -> bytes:
    """Return the first bytes of a program, b"" when there is none."""
    place = folder / command if "/" in command else Path(shutil.which(command) or folder)
    try:
        with place.open("rb") as file:
            return file.read(_HEAD_SIZE)
    except OSError:
        return b""
