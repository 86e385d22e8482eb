"""Why the processes of a step list folders. Any name there may matter, unless a listing is accounted for.

No system call shows a pattern. A Python tells its own (`swarm.exec.runtime.listing_order`). A shell lists a
folder only to expand one, so its source, arguments and variables have them all, unless it reads more text.
"""

from __future__ import annotations

import contextlib
import os
import posixpath
import re
from collections.abc import Sequence
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final, final

from swarm.workspace.paths import UNOBSERVED
from swarm.workspace.steps.shell_parameters import known_parameters, substituted

_MARK: Final = "/dev/null/listing/"
_SHELLS: Final = frozenset(["sh", "ash", "bash", "dash"])
_SOURCE_BYTES_MAX: Final = 256 * 1024
_TOKEN: Final = re.compile(
    r"""#[^\n]*|[\n;|&()]|(?:'[^']*'|"(?:\\.|[^"\\])*"|\\.|[^\s;|&<>()'"\\])+""", re.DOTALL
)
_OTHER_SYNTAX: Final = re.compile(r"`|<<|\$(?!\w|[@#?$!]|\{\w+(?:[%#][^{}$]*)?\}|\(\()[({]|[?*+@!]\(")
"""Substituted commands, here-documents, computed variables and extended patterns."""
_READERS: Final = frozenset(
    ["eval", "source", "read", "mapfile", "readarray", "alias", "trap", "shopt", "select"]
)
_BEFORE_COMMAND: Final = frozenset(
    [*"\n;|&(){!", "if", "then", "else", "elif", "do", "while", "until", "command"]
)
_EXPANSION: Final = re.compile(r"\$\{[^{}]*\}|\$\w+|\$.|\{[^{}]*\}|\\.", re.DOTALL)
_ANY: Final = "\0"
"""Stands for unknown text in a pattern."""


@final
class Listings:
    """Those of one run, given the root of its tree; see :func:`shell_words` for `is_literal`."""

    def __init__(self, root: str, is_literal: bool = False) -> None:
        self._is_literal = is_literal
        self._root = root
        self._found: dict[tuple[str, int, str], list[str]] = {}  # patterns by folder, thread and cause
        self._causes: dict[int, str] = {}
        self._globs: list[str] = []

    def note_path(self, thread: int, path: str, is_open: bool) -> None:
        """Take the path of any other system call."""
        if path.endswith(UNOBSERVED):
            self._causes[thread] = "import"
        elif path == f"{_MARK}begin":
            self._causes[thread] = "glob"
        elif path == f"{_MARK}end" or (is_open and self._causes.get(thread) == "import"):
            self._causes.pop(thread, None)
        elif path == f"{_MARK}started":  # until then, a Python has only imported
            self._found = {
                key: one
                for key, one in self._found.items()
                if key[1] != thread or not key[2].startswith("python")
            }
        elif path.startswith(_MARK):
            with contextlib.suppress(ValueError):
                self._globs.append(os.fsdecode(bytes.fromhex(path.removeprefix(_MARK))))

    def note_listing(self, thread: int, path: str) -> None:
        """Take that a thread lists a folder; 0 stands for the untraced executor."""
        with contextlib.suppress(OSError):  # it has died
            name = os.path.relpath(os.path.realpath(path), self._root)
            program = os.path.basename(os.readlink(f"/proc/{thread}/exe")) if thread else "python"
            cause = self._causes.get(thread, program)
            if cause != "import" and not name.startswith("../"):
                self._found[name, thread, cause] = self._globs if cause == "glob" else []
                if cause in _SHELLS:
                    key = (
                        name,
                        thread,
                        ascii(words := _words_of_shell(Path(f"/proc/{thread}"), self._is_literal)),
                    )
                    self._found[key] = words  # it may go on to `exec` another script
                    del self._found[name, thread, cause]

    def patterns(self, has_links: bool) -> dict[str, tuple[str, ...]]:
        """Return for each folder what matches the names that matter, given whether one has another path."""
        found: dict[str, set[str]] = {}
        for (folder, _, _), words in self._found.items():
            found.setdefault(folder, set()).update(parts_for("" if has_links else folder, words) or ["*"])
        return {folder: tuple(sorted(patterns)) for folder, patterns in found.items()}


def _words_of_shell(process: Path, is_literal: bool) -> list[str]:
    arguments, variables = [
        os.fsdecode((process / one).read_bytes()).split("\0")[:-1] for one in ("cmdline", "environ")
    ]
    at = next((at for at, one in enumerate(arguments) if at and not re.fullmatch(r"-[ceux]+", one)), 0)
    if not at or arguments[at].startswith(("-", "+")) or any([one.startswith("BASH_") for one in variables]):
        return []
    source = arguments[at]
    if "c" not in "".join(arguments[1:at]):  # it keeps its script open, in whatever folder it is now
        scripts = [one for one in (process / "fd").iterdir() if one.readlink().name == Path(source).name]
        if len(scripts) != 1 or not scripts[0].is_file() or scripts[0].stat().st_size > _SOURCE_BYTES_MAX:
            return []
        source = os.fsdecode(scripts[0].read_bytes())
    named = [one.partition("=")[2] for one in variables if one.partition("=")[0] in source]
    first = at + 2 if "c" in "".join(arguments[1:at]) else at + 1  # after -c, the first word is $0
    return shell_words(source, [*arguments[at + 1 :], *named], arguments[first:], is_literal)


def shell_words(
    source: str, values: list[str], positional: Sequence[str] = (), is_literal: bool = False
) -> list[str]:
    """Return all that a shell may expand as a pattern; [] if that is unknown.

    Args:
        source: its script.
        values: of its arguments and variables.
        positional: those of ``$1``, ``$2`` and so on.
        is_literal: take it that substituted commands give no patterns. A map has no edge to add if they do.
    """
    tokens, words = [one for one in _TOKEN.findall(source) if one[0] != "#"], list[str]()
    if (not is_literal and _OTHER_SYNTAX.search(source)) or not _READERS.isdisjoint(tokens):
        return []
    known = known_parameters(source, tokens, positional)
    for before, token in zip(["\n", *tokens], tokens, strict=False):
        if token == "." and before in _BEFORE_COMMAND:  # noqa: S105 - no password
            return []
        word = _EXPANSION.sub(
            lambda one: _ANY + "*" * (one[0][0] == "{"), re.sub(r"""["']""", "", substituted(token, known))
        )
        words += [word] * (token not in ("[", "[["))
        if "$" in source and re.search(r"""["'=]""", token):  # it may become the value of a variable
            values = [*values, word.rpartition("=")[2]]
    return words + [f"{_ANY}{part}{_ANY}" for value in values for part in value.split()]


def parts_for(folder: str, words: list[str]) -> list[str]:
    """Return the parts with wildcards of some paths that may apply to a folder, or to any for ""."""
    found = []
    for word in words:
        plain = re.sub(r"\[[!^]?[\w.-]+\]", "?", word)  # such a set matches one letter
        parts = re.sub(r"\[[^/]*\]", "*", word if "[" in plain else plain).split("/")
        for parent, part in zip([".", *parts], parts, strict=False):
            is_open = (
                not (folder and parent.strip("."))
                or _ANY in parent
                or "*" in parent
                or word[0] in f"/~.{_ANY}"
            )
            if {"*", "?"} & {*part} and (is_open or fnmatchcase(posixpath.basename(folder), parent)):
                # Unknown text may have slashes.
                pieces = part.split(_ANY)
                found += [
                    "*" * (at > 0) + one + "*" * (at + 1 < len(pieces))
                    for at, one in enumerate(pieces)
                    if {"*", "?"} & {*one}
                ]
    return found
