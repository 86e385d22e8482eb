"""Why a program does not start here: most often it is made for another architecture."""

from __future__ import annotations

import errno
import platform
import re
import shlex
import shutil
import sys
from pathlib import Path
from typing import Final

from swarm.core.machines import architecture, program_architecture
from swarm.wire.facts import PROGRAM_NOT_FOUND, Failure
from swarm.wire.messages import ERROR_TASK
from swarm.workspace.tracing.builds import head_of

_CURE: Final = "check the name, or install it there"
_QUOTED: Final = re.compile(r"""\\.|'[^']*'|"(?:\\.|[^"\\])*"|>&""")
_COMPLAINT: Final = re.compile(r" [^\w\s/.]?([\w/.+-]+)[^\w\s]?(?=: )|not found: ([\w/.+-]+)")


def own_architecture() -> str:
    """Return the architecture of the system that this process belongs to, which the kernel's may not be."""
    return architecture(platform.machine(), 64 if sys.maxsize > 2**32 else 32)


def is_shortage(error: OSError | ValueError) -> bool:
    """Return whether a program did not start because its node is out of processes, memory or descriptors."""
    number = error.errno if isinstance(error, OSError) else None
    return number in (errno.EAGAIN, errno.ENOMEM, errno.EMFILE, errno.ENFILE)


def not_found(program: str, output: str = "", status: str = "", may_move: bool = True) -> Failure:
    """Return the failure of a task that lacks its program, with which it `may_move` to a node that has it."""
    cure = "no shell splits a command, so write: sh -c 'COMMAND'" if " " in program else _CURE
    message = f"program {program!r} was not found on this node; {cure}"
    return Failure(ERROR_TASK, PROGRAM_NOT_FOUND if may_move else "", message, output, b"", status)


def reported_missing(errors: str, status: int, folder: Path, search_path: str | None) -> list[str]:
    """Return the programs that a shell, `env` or the like has said it cannot find, the last first."""
    lines = [one for one in errors.splitlines() if status == 127 or re.match(r"\S*sh:.*not found", one)]
    names = [name or last for line in lines for name, last in _COMPLAINT.findall(line)]
    places = {name: folder / name if "/" in name else name for name in reversed(names) if not name.isdigit()}
    return [name for name, place in places.items() if not shutil.which(place, path=search_path)]


def is_first_step(program: str, argv: list[str], folder: Path, status: int) -> bool:
    """Return whether a command does nothing before or after a missing program, and so has never begun.

    Only its text tells: not every command is traced, and a trace does not show a shell's builtins.
    """
    if Path(argv[0]).name.endswith("sh") and argv[2:] and re.fullmatch(r"-[a-z]*c", argv[1]):
        line = _QUOTED.sub("?", argv[2].strip())
        is_one_step = not re.search(r"[;&\n`(]|\|\|", line.replace("&&", ""))
        is_lost = status == 127 or "|" in line  # a pipeline ends with the status of its last program
        return is_one_step and is_lost and program in re.split(r"[\s|<>]", line.partition("&&")[0])
    if status != 127:
        return False
    first_line = _head_of(argv[0], folder).partition(b"\n")[0]
    if first_line.startswith(b"#!"):
        return program.encode() in first_line.split()
    return program in argv and not Path(argv[0]).name.endswith("sh")


def why_not_started(error: OSError | ValueError, command: str, folder: Path) -> str:
    """Return why the system refused to start a program, in better words than its own where there are some.

    Args:
        error: what `subprocess.Popen` raised.
        command: first word of the program; a path begins in the folder, a name is looked for on PATH.
        folder: where it was to run.
    """
    number = error.errno if isinstance(error, OSError) else None
    if number == errno.EACCES and "/" in command and _lacks_execute_bit(folder / command):
        return f"{error}; it is not executable, so run `chmod +x {shlex.quote(command)}`"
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


def _lacks_execute_bit(path: Path) -> bool:
    try:
        return path.is_file() and not path.stat().st_mode & 0o111
    except OSError:
        return False


def _head_of(command: str, folder: Path) -> bytes:
    """Return the first bytes of a program, b"" when there is none."""
    return head_of(str(folder / command) if "/" in command else shutil.which(command) or "")
