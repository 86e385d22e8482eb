"""Which programs some work has missed, and whether others ran in their place.

System calls do not tell ``a || b`` from ``a; b``. So a program is a *fallback* only if it is the next to
start, succeeds, and has one of these shapes:

* The source of the shell names it as the alternative: ``a || b``, ``if ! a; then b`` or ``if a; … else b``.
  It does not also have ``a; b`` or ``a | b``, which may be what has run.
* A program has asked for the missing one by itself, and now gives this one the same operands. If those are
  files, one of them is opened.
"""

from __future__ import annotations

import contextlib
import os
import re
import shlex
from typing import Final, NamedTuple, final

from swarm.workspace.tracing.trace import Missing

_ARGUMENTS: Final = r"""(?:"[^"]*"|'[^']*'|\\.|>&|&>|[^\n;&|"'\\])*+"""
_START: Final = r"""[\s\\{(]*(?:\w+="?\$\(|exec\s+)?(?:[^\s;|&]*/)?"""
_MESSAGE: Final = rf"(?:[\s{{(]*(?:echo|printf) {_ARGUMENTS}[;\n])?"
_SHAPES: Final = (
    rf"(?<![\w.+-])MISSING(?:{_ARGUMENTS}\|\|)+",
    rf"\bif\s+!{_START}MISSING{_ARGUMENTS}[;\s]+then\s",
    rf"\bif\s{_START}MISSING{_ARGUMENTS}[;\s]+then\s(?:(?!\b(?:if|fi)\b).)*?\belse\s",
)
_SEQUENCE: Final = rf"(?:^|[\n;&|]|\b(?:then|else|do)\s){_START}MISSING{_ARGUMENTS}[;\n|]"
_SCRIPT_DESCRIPTORS: Final = (10, 11, 255)
"""Where dash and ash, zsh and bash keep their script open."""
_SOURCE_BYTES_MAX: Final = 256 * 1024


class _Try(NamedTuple):
    """The source of the shell that has tried a program, and the arguments if it was asked for by itself."""

    source: str
    arguments: list[str]


@final
class MissingPrograms:
    """The misses of one piece of work."""

    def __init__(self) -> None:
        self._sought: dict[str, None] = {}
        self._unmet: dict[str, int] = {}  # for each program that was tried, the tries without a fallback
        self._waiting: dict[str, _Try] = {}
        self._candidates: dict[int, dict[str, set[str]]] = {}  # with the files of which one is to be opened

    def note_search(self, name: str) -> None:
        """Take that the work's search path lacks a program that it looks for."""
        self._sought[name] = None

    def note_found(self, name: str) -> None:
        """Take that such a search has succeeded in another folder."""
        if name not in self._unmet:
            self._sought.pop(name, None)

    def note_try(self, name: str, shell: int, arguments: list[str]) -> None:
        """Take that a program could not be started: for a shell's process, or else 0 and with arguments."""
        source = _source_of(shell) if shell else ""
        if shell:
            arguments = []
            with contextlib.suppress(ValueError):  # as for `os.system`, the shell may have nothing else to do
                if re.fullmatch(rf"{re.escape(name)} {_ARGUMENTS}", source):
                    arguments = shlex.split(re.split(r"\d?[<>]", source)[0])[1:]
        self._sought[name], self._waiting[name] = None, _Try(source, arguments)
        self._unmet[name] = self._unmet.get(name, 0) + 1

    def note_start(self, pid: int, program: str, arguments: list[str], is_piped: bool) -> None:
        """Take that a process has become a program other than a shell; `is_piped` if it uses a pipe."""
        for name, tried in list(self._waiting.items()):
            if _is_alternative(tried.source, os.path.basename(name), program):
                self._candidates.setdefault(pid, {})[name] = set()
            elif arguments and _operands(arguments) == _operands(tried.arguments):
                files = [one for one in arguments if os.path.exists(os.path.join(f"/proc/{pid}/cwd", one))]
                self._candidates.setdefault(pid, {})[name] = set(map(os.path.basename, files))
            elif is_piped and not tried.arguments:  # the programs of a pipeline start in any order
                continue
            del self._waiting[name]

    def note_open(self, path: str) -> None:
        """Take that the work opens a file."""
        for candidate in self._candidates.values():
            for files in candidate.values():
                if os.path.basename(path) in files:
                    files.clear()

    def note_end(self, pid: int, status: int) -> None:
        """Take the end of a process."""
        for name, unopened in self._candidates.pop(pid, {}).items():
            self._unmet[name] -= status == 0 and not unopened

    @property
    def is_waiting(self) -> bool:
        """Whether :meth:`note_start` is worth calling."""
        return bool(self._waiting)

    def missing(self) -> tuple[Missing, ...]:
        """Return the misses so far."""
        return tuple(
            [Missing(name, name in self._unmet, self._unmet.get(name) == 0) for name in self._sought]
        )


def _is_alternative(source: str, missing: str, program: str) -> bool:
    first, second = [rf"{re.escape(one)}(?![\w.+/-])" for one in (missing, program)]

    def has(shape: str) -> bool:
        return bool(
            re.search(shape.replace("MISSING", first) + _MESSAGE + _START + second, source, re.DOTALL)
        )

    return any(map(has, _SHAPES)) and not has(_SEQUENCE)


def _operands(arguments: list[str]) -> set[str]:
    """Return the arguments that are no options, or for a filter all of them."""
    return {one for one in arguments if not one.startswith("-")} or {*arguments}


def _source_of(shell: int) -> str:
    """Return the command line or script that a shell runs, without lines of comment; "" if it is gone."""
    with contextlib.suppress(OSError), open(f"/proc/{shell}/cmdline", "rb") as line:
        if given := re.match(rb"[^\0]*\0(?:-[^\0]*\0|pipefail\0)*?-[a-z]*c\0(?:--\0)?([^\0]*)", line.read()):
            return os.fsdecode(given[1])
    texts = []
    for path in filter(os.path.isfile, [f"/proc/{shell}/fd/{one}" for one in _SCRIPT_DESCRIPTORS]):
        with contextlib.suppress(OSError), open(path, "rb") as script:
            texts.append(os.fsdecode(script.read(_SOURCE_BYTES_MAX)))
    return re.sub(r"(?m)^[ \t]*#.*", "", "\n".join(texts))
