"""The shell script that a driver starts in place of a command, and the other end of its pipes.

A shim describes its command and waits for a line of shell. That usually makes it ``exec`` the command, which
so keeps its process id, terminal, descriptors and signals::

    shim --- its process id ---> requests
         --- the command ------> PID.up      which stays open until the command has ended
         <-- a line ------------ PID.down

Meanwhile the descriptors 8 and 9 show the command's input and output, which the shim itself redirects.
"""

from __future__ import annotations

import contextlib
import os
import re
import select
import shlex
import shutil
import stat
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final, final

MAKE_OPTION: Final = "--eval=GNUMAKEFLAGS=$(SWARM_HOOK)"
"""make expands that variable after the last Makefile, when `SHELL` and `.SHELLFLAGS` are settled."""
SHELLS: Final = ("sh", "bash", "dash", "ash")
_SCRIPT: Final = r"""{ set +vx; } 2>/dev/null
swarm_at=%(folder)s/$$ swarm_line= swarm_exec=exec swarm_newline='
'
if [ ! -e /dev/fd/7 ] && %(mkfifo)s -m 600 "$swarm_at.up" "$swarm_at.down" 2>/dev/null; then
    echo $$ >>%(folder)s/requests
    exec 7>"$swarm_at.up"
    {
        umask
        printf '%%s\0' "$PWD" $PPID $# "$@"
        [ -r /proc/$$/environ ] || /usr/bin/env -0
        printf '\0'
    } >&7
    IFS= read -r swarm_line <"$swarm_at.down" || exit
fi 8<&0 9>&1
eval "$swarm_line"
%(leave)s
eval "$swarm_exec" '"$@"'
"""
_SIMPLE_LINE: Final = re.compile(r"""(?:[^#;"*?\[\]&|<>(){}$`^~!'\\\n]|'[^']*'|\\.)++""", re.DOTALL)
_BUILT_IN: Final = re.compile(
    r"[.:]|alias|[bf]g|break|case|cd|command|continue|eval|exec|exit|export|fc|for|getopts|hash|if|jobs|login"
    r"|logout|read|readonly|return|set|shift|test|times|trap|type|ulimit|umask|unalias|unset|wait|while|.*=.*"
)
"""make's own rule: with the default shell, it starts other simple lines itself. Then `echo` is a program."""
_CLEANER: Final = """read -r line && exit
cd "$1" && for one in *.up; do kill "${one%.up}"; done
kill "$2"; rm -rf "$1"
"""
_CLOSING_MS: Final = 50
"""GNU parallel closes a command's input just after starting it."""


def install(folder: Path, programs: list[str], variables: dict[str, str]) -> dict[str, str]:
    """Write the shims of some programs, or else of make's recipes; return the driver's further variables."""
    os.mkfifo(folder / "requests", 0o600)
    mkfifo = shlex.quote(shutil.which("mkfifo") or "/usr/bin/mkfifo")
    fields = {"folder": folder, "mkfifo": mkfifo, "leave": ""}
    if not programs:
        # Recipes may write `$(SHELL)` into files, so the flags change instead: `sh shim sh -c LINE`.
        (folder / "shim").write_text(_SCRIPT % fields)
        name = "$$(firstword $$(filter -%c,$$(SHELL)) $$(filter-out env,$$(notdir $$(SHELL))))"
        can_read = f"$$(and $$(filter {' '.join(SHELLS)},{name}),$$(realpath {folder}/shim))"
        prefix = f"$$(if {can_read},{folder}/shim $$(SHELL) )"
        hook = f"$(eval override .SHELLFLAGS = {prefix}$(value .SHELLFLAGS))"
        return {"SWARM_HOOK": f"$(if $(findstring {folder},$(value .SHELLFLAGS)),,{hook})"}
    (shims := folder / "bin").mkdir()
    for name in programs:
        # Only bash passes exported functions on. With -p it loads neither those nor $BASH_ENV.
        start = f"#!{bash} -p" if (bash := shutil.which("bash")) else "#!/bin/sh"
        fields["leave"] = f'shift; set -- {shlex.quote(os.path.abspath(shutil.which(name) or name))} "$@"'
        (shims / name).write_text(f'{start}\nset -- {shlex.quote(name)} "$@"\n{_SCRIPT % fields}')
        (shims / name).chmod(0o700)
    shells = next(({"PARALLEL_SHELL": str(shims / one)} for one in programs if one in SHELLS), {})
    return shells | {"PATH": f"{shims}:{variables.get('PATH', os.defpath)}"}


def uninstall(folder: Path) -> None:
    """Let what a driver has left running start its further commands directly."""
    shutil.rmtree(folder / "bin", ignore_errors=True)
    (folder / "shim").unlink(missing_ok=True)


@contextlib.contextmanager
def guarding(folder: Path, driver: int) -> Iterator[None]:
    """End a driver and its shims if this process is killed during the block; they would wait for ever."""
    command, null = ["/bin/sh", "-c", _CLEANER, "sh", str(folder), str(driver)], subprocess.DEVNULL
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=null, stderr=null, start_new_session=True
    ) as cleaner:
        yield
        cleaner.communicate(b"\n")


def variables_of(pid: int) -> dict[str, str]:
    """Return the variables with which a process has started; none without Linux's ``/proc``."""
    with contextlib.suppress(OSError), open(f"/proc/{pid}/environ", "rb", 0) as file:
        return _parsed(os.fsdecode(file.readall()).split("\0"))
    return {}


def _parsed(entries: list[str]) -> dict[str, str]:
    return dict([one.split("=", 1) for one in entries if one.find("=") > 0])


@final
class Shim:
    """A waiting command. Making this blocks, and raises OSError if its process has gone.

    Attributes:
        words, folder, variables, umask: how it would have started without swarm.
        path: the start of the names of its pipes and files.
    """

    def __init__(self, shims: Path, pid: int, is_recipe: bool) -> None:
        self.pid, self.path, self._is_recipe = pid, f"{shims}/{pid}", is_recipe
        self.up: Final = open(f"{self.path}.up", "rb")  # noqa: SIM115 - see `close`
        # Opened for reading too, it waits for nobody, and keeps a line until the shim is there.
        self._down = os.open(f"{self.path}.down", os.O_RDWR)
        data, fields, umask = b"", list[str](), self.up.readline()
        while len(fields) < 5 or len(fields) < int(fields[2]) + 5 or fields[-2:] != ["", ""]:
            if not (more := self.up.read1()):
                self.close()
                raise BrokenPipeError
            fields = os.fsdecode(data := data + more).split("\0")
        self.umask, self.folder, self._parent, end = int(umask, 8), fields[0], fields[1], 3 + int(fields[2])
        self.words, self.variables = fields[3:end], variables_of(pid) or _parsed(fields[end:])
        # bash exports its present options, which are the shim's.
        given = [
            f"{name}={self.variables[name]}" for name in ("SHELLOPTS", "BASHOPTS") if name in self.variables
        ]
        self._exec = " ".join(["exec", *["/usr/bin/env"] * bool(given), *map(_quoted, given)])
        self._run = f'{self._exec} "$@"'
        # What a command starts in turn runs in its slot.
        if is_recipe:
            self.variables["SWARM_HOOK"], self._unhook = "", "SWARM_HOOK="
            self._skip_shell()
        else:
            path = ":".join([one for one in os.get_exec_path(self.variables) if one != f"{shims}/bin"])
            self.variables["PATH"], self._unhook = path, f"PATH={_quoted(path)}"
            if self.variables.get("PARALLEL_SHELL", "").startswith(str(shims)):
                del self.variables["PARALLEL_SHELL"]
                self._unhook += "; unset PARALLEL_SHELL"

    def _skip_shell(self) -> None:
        *shell, line = self.words
        is_default = shell in (["/bin/sh", "-c"], ["/bin/sh", "-ec"])
        first = [*line.replace("\\\n", " ").split(None, 1), ":"][0]
        if is_default and _SIMPLE_LINE.fullmatch(line) and not _BUILT_IN.fullmatch(first):
            dropped = [f"{name}={text}" for name, text in self.variables.items() if not name.isidentifier()]
            start = shlex.join(["exec", *["/usr/bin/env"] * bool(dropped), *dropped])
            self.words, self._run = [*shell, f"{start} {line}"], f'eval {_quoted(start)} "$3"'

    def may_have_input(self) -> bool:
        """Return False if its standard input is known to be empty."""
        path = f"/proc/{self.pid}/fd/8"
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            if not (goal := os.readlink(path)).startswith("pipe:"):
                return goal != os.devnull
            stack.callback(os.close, pipe := os.open(path, os.O_RDONLY | os.O_NONBLOCK))
            (poll := select.poll()).register(pipe, select.POLLIN)
            return poll.poll(_CLOSING_MS * self._has_own_pipe(0, "self")) != [(pipe, select.POLLHUP)]
        return True

    def is_awaited(self, has_input: bool) -> bool:
        """Return whether it is part of other work: of make's ``$(shell)``, or of a pipeline that feeds it."""
        if self._is_recipe:
            return self._has_own_pipe(1, self._parent)
        return has_input and self._has_own_pipe(0, "self")

    def _has_own_pipe(self, number: int, other: str) -> bool:
        with contextlib.suppress(OSError):
            own, others = map(os.stat, [f"/proc/{self.pid}/fd/{8 + number}", f"/proc/{other}/fd/{number}"])
            return stat.S_ISFIFO(own.st_mode) and not os.path.samestat(own, others)
        return False

    def run(self, words: list[str] | None = None) -> None:
        """Let it become its command, or another one."""
        self.answer(f"{self._unhook}; " + (f"exec {' '.join(map(_quoted, words))}" if words else self._run))

    def release(self) -> None:
        """Let it become its command, which has no slot and may offer commands itself."""
        self.answer(
            f"exec 7>&-; {self._run}" if self._is_recipe else f"exec 7>&-; swarm_exec={_quoted(self._exec)}"
        )

    def finish(self, output: bytes, errors: bytes) -> None:
        """Let it print something and exit, in place of its command."""
        line = ""
        for number, data in [one for one in enumerate((output, errors), 1) if one[1]]:
            Path(f"{self.path}.{number}").write_bytes(data)
            line += f"command -p cat {self.path}.{number} >&{number} || exit; "
        self.answer(f"{line}exit 0")

    def answer(self, line: str) -> None:
        """Send a line."""
        os.write(self._down, os.fsencode(f"{line}\n"))

    def close(self) -> None:
        """Remove its pipes and files."""
        for suffix in ("up", "down", "1", "2"):
            with contextlib.suppress(OSError):
                os.unlink(f"{self.path}.{suffix}")
        self.up.close()
        os.close(self._down)


def _quoted(text: str) -> str:
    return shlex.quote(text).replace("\n", "'\"$swarm_newline\"'")
