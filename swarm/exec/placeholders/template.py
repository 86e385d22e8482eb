"""The command of `swarm map`: GNU parallel's placeholders, and refusals for the rest of its syntax."""

from __future__ import annotations

import difflib
import itertools
import posixpath
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias, final

import click

from swarm.exec.ipc.variables import SLOT_MARK
from swarm.exec.placeholders.scripts import BARE, HOLE, filled, parsed, scripts_in

VERBATIM: Final = "--verbatim passes it to the command as it is"

_PARTS: Final[dict[str, Callable[[str], str]]] = {
    "": lambda text: text,
    ".": lambda text: posixpath.splitext(text)[0],
    "/": posixpath.basename,
    "//": lambda text: posixpath.dirname(text) or ".",
    "/.": lambda text: posixpath.splitext(posixpath.basename(text))[0],
}
_BRACES: Final = re.compile(r"\{([^{}]*?)(|\.|/|//|/\.)\}")
_AWK_WORDS: Final = frozenset(["print", "printf", "next", "nextfile", "exit", "getline", "break", "continue"])
_LIKENESS: Final = 0.7
"""From which a word is taken for a misspelling of a column's name; 1 is the same word."""
_BASIC: Final = re.compile(r"\{(|\.|/|//|/\.|#)\}")
_NUMBER: Final = re.compile(r"-?[1-9]\d{0,5}", re.ASCII)
_COUNT_BEFORE: Final = re.compile(r"(?:[\])]|\\\w)$")
"""What comes before a repetition count in a regular expression, as in ``[0-9]{3}``."""
_UNSUPPORTED: Final = re.compile(
    r"(?<!\$)\{(?:-?\d*=.*?=|-?\d*(?:/?\.\.\.?|\+/|\+\.{1,3})|##|0[#%]|:-[^{}]+|choose_k|uniq)\}", re.DOTALL
)
_OPERATORS: Final = frozenset([">", ">>", "2>", "2>&1", "&>", "<", "|", "||", "&&", ";"])
_TAKE_OPERATORS: Final = frozenset(["expr", "test", "[", "find", "tr"])
_SOURCES: Final = (":::+", "::::", "::::+")


class Item(NamedTuple):
    """One value of a task.

    Attributes:
        text: replaces a placeholder; of a file, its path in the task's folder.
        origin: the folder of this computer that this path starts from, None for a number or line.
        is_withheld: it spells a file that stays on this computer.
        spelled: replaces a placeholder instead of `text`, since tasks find the file by the user's own path.
    """

    text: str
    origin: Path | None = None
    is_withheld: bool = False
    spelled: str = ""

    @property
    def place(self) -> str:
        """The path of its file in the task's folder, without ``./`` and the like."""
        return posixpath.normpath(self.text)

    @property
    def file(self) -> Path:
        """Where its file is on this computer."""
        assert self.origin is not None, "only a file has a path"
        return self.origin / self.place


Row: TypeAlias = tuple[Item, ...]


def split_sources(words: Sequence[str]) -> tuple[list[str], list[list[str]]]:
    """Return the command, and the values after each ``:::``.

    Raises:
        UsageError: a list is empty, or another of parallel's separators is used.
    """
    groups: list[list[str]] = [[]]
    for word in words:
        if word in _SOURCES:
            raise click.UsageError(
                f"{word!r} is not supported; give a file with --lines, and linked values as its columns with "
                f"--colsep ({VERBATIM})"
            )
        if word == ":::":
            groups.append([])
        else:
            groups[-1].append(word)
    if not all(groups[1:]):
        raise click.UsageError(f"':::' has no values after it ({VERBATIM})")
    return groups[0], groups[1:]


def check_syntax(command: Sequence[str]) -> None:
    """Raise UsageError for what GNU parallel would interpret and swarm does not."""
    for word in command:
        if found := _UNSUPPORTED.search(word):
            raise click.UsageError(
                f"the placeholder {found[0]!r} is not supported; compute the value in a shell, as in: "
                f"""-- sh -c 'echo "${{1%.tar.gz}}"' sh {{}} ({VERBATIM})"""
            )
    if command[0].startswith("-"):
        raise click.UsageError(f"the command begins with the option {command[0]!r}; put options before `--`")
    for before, word in itertools.pairwise(command[:-1]):
        if word in _OPERATORS and _BRACES.search(before) and command[0] not in _TAKE_OPERATORS:
            raise click.UsageError(
                f"no shell interprets {word!r}; for pipes and redirection write: "
                f"""-- sh -c 'sort "$1" > sorted.txt' sh {{}} ({VERBATIM})"""
            )


@final
class Template:
    """A command with placeholders; without any, the items are its last arguments.

    Args:
        command: its words.
        width: the fewest items that a row has.
        names: of the columns.
        has_columns: the rows come from a table or from ``:::``, so numbers in braces are surely columns.
        is_verbatim: only ``{}``, its parts and ``{#}`` are placeholders.
        first: the cells of the first line, if that could be a header but was not declared one.

    Attributes:
        words: with ``{}`` appended if necessary.
        columns: the numbers of those that it names, from 1.
        doubts: words in braces that are left alone, though they may be meant as columns.

    Raises:
        UsageError: it names a column that some row lacks, or that the header does not have.
    """

    def __init__(
        self,
        command: Sequence[str],
        width: int = 1,
        names: Sequence[str] = (),
        has_columns: bool = False,
        is_verbatim: bool = False,
        first: Sequence[str] = (),
    ) -> None:
        self._width, self._has_columns, self._is_verbatim = width, has_columns, is_verbatim
        self._names = names
        exact = {name: str(number) for number, name in enumerate(names, 1) if name}
        self._numbers = {name.casefold(): number for name, number in exact.items()} | exact
        self._has_basic = any([_BASIC.search(word) for word in command])
        self._pieces: dict[str, list[tuple[re.Match[str], str, str]]] = {}
        used = [key for word in command for _, key, _ in self._placeholders(word)]
        self.columns: Final = {int(key) for key in used if key.isdecimal()}
        self.words: Final = [*command] if used else [*command, "{}"]
        self.scripts: Final = scripts_in(self.words)
        self.doubts: Final[list[str]] = []
        for at in range(0 if is_verbatim else len(command)):
            self._check_names(at, {cell.casefold() for cell in first})

    def word_at(self, at: int, row: Row, number: int) -> list[str]:
        """Return what a word of the command becomes; raises UsageError if a shell would run a value."""
        pattern = self.words[at]
        if at not in self.scripts:
            return self.expand(pattern, row, number)
        script, end, texts = "", 0, list[str]()
        for found, key, part in self._placeholders(pattern):
            values = _values(key, part, row, number)
            script, end = script + pattern[end : found.start()], found.end()
            is_command = pattern.strip() == found[0]
            if is_command and key != "%" and not any([item.origin for item in _items(key, row)]):
                script += " ".join(values)  # the line is the command, as in GNU parallel
            else:
                script += " ".join(HOLE * len(values))
                texts += values
        return [filled(script + pattern[end:], texts, self.scripts[at]) if texts else script + pattern[end:]]

    def doubts_of(self, rows: Sequence[Row]) -> list[str]:
        """Return a warning if a script begins with a value that GNU parallel would run as a line."""
        for pattern in [self.words[at].strip() for at in self.scripts]:
            for found, key, _ in self._placeholders(pattern)[:1]:
                if found.start() == 0 and re.match(r"[\s;&|<>]", pattern[found.end() :]):
                    items = (item for row in rows for item in _items(key, row))
                    if line := next((one.text for one in items if " " in one.text and not one.origin), ""):
                        cure = f"to run it as a line of shell, begin the script with: eval {found[0]}"
                        return [f"{line!r:.80} is taken as the name of a program; {cure}"]
        return []

    def expand(self, pattern: str, row: Row, number: int) -> list[str]:
        """Return a text with its values, unquoted. ``{}`` is a word for each item, unless it has spaces."""
        is_phrase = " " in _BRACES.sub("", pattern)
        words, end = [""], 0
        for found, key, part in self._placeholders(pattern):
            values = _values(key, part, row, number)
            words[-1] += pattern[end : found.start()] + (" ".join(values) if is_phrase else values[0])
            words += [] if is_phrase else values[1:]
            end = found.end()
        words[-1] += pattern[end:]
        return words

    def _placeholders(self, pattern: str) -> list[tuple[re.Match[str], str, str]]:
        """Return each placeholder of a text with its key, and the part of the value that it stands for."""
        if pattern not in self._pieces:
            named = [(found, *self._named(found)) for found in _BRACES.finditer(pattern)]
            keys = [(found, self._key(found, name), part) for found, name, part in named]
            self._pieces[pattern] = [(found, key, part) for found, key, part in keys if key is not None]
        return self._pieces[pattern]

    def _named(self, found: re.Match[str]) -> tuple[str, str]:
        """Return what is in braces as a column and a part. The longest name counts, so ``No.`` can be one."""
        inside = found[0][1:-1]
        for part in sorted(_PARTS, key=len) if not _BASIC.fullmatch(found[0]) and found[0] != "{%}" else ():
            name = inside.removesuffix(part)
            number = self._numbers.get(name) or self._numbers.get(name.casefold())
            if number and inside.endswith(part):
                return number, part
        return found[1], found[2]

    def _check_names(self, at: int, first: set[str]) -> None:
        """Refuse braces that are surely meant as a column, and note those that may be."""
        word = self.words[at]
        known = {found.start() for found, _, _ in self._placeholders(word)}
        for found in _BRACES.finditer(word):
            name, before = found[1], word[: found.start()]
            is_foreign = before.endswith("$") or "$" in name or name in _AWK_WORDS
            if found.start() in known or is_foreign or not re.search(r"[^\W\d]", name):
                continue
            is_first = bool(first & {name.casefold(), found[0][1:-1].casefold()})
            is_close = is_first or bool(
                difflib.get_close_matches(name.casefold(), self._numbers, 1, _LIKENESS)
            )
            # curl and git have words in braces too
            is_name = bool(re.fullmatch(r"[\w-]+", name)) and not before.endswith(("%", "@", "^"))
            is_sure = " " not in word and (is_close or (is_name and bool(self._names)))
            if is_close and self.scripts.get(at):  # in quotes it may belong to another language
                is_sure = is_sure or parsed(before + HOLE + word[found.end() :])[1] == [BARE]
            cure = "add --header" if self._has_columns else "add --csv --header"
            if self._names:
                cure = f"the header has {', '.join(self._names):.300}"
            if is_sure or (is_first and self._has_columns):
                raise click.UsageError(f"no column is called {name!r}; {cure} ({VERBATIM})")
            if is_close or (is_name and self._has_columns and (self._names or first)):
                self.doubts.append(f"{found[0]} names no column and is passed as it is; {cure}")

    def _key(self, found: re.Match[str], key: str) -> str | None:
        """Return "" for the whole row, "#", "%" or the number of a column; None for other braces."""
        is_variable = found.string.endswith("$", 0, found.start())  # of the shell
        if _BASIC.fullmatch(found[0]):
            return None if is_variable and key == "#" else key
        if self._is_verbatim or is_variable:
            return None
        if found[0] == "{%}":
            return key
        if not _NUMBER.fullmatch(key):
            return None
        is_there = abs(int(key)) <= self._width
        if not found[2] and not (self._has_columns and is_there) and self._is_count(found, is_there):
            return None
        if not is_there:
            cure = "check the separator" if self._has_columns else "split lines with --colsep or --csv"
            raise click.UsageError(
                f"{found[0]} names a column, and some rows have only {self._width}; {cure} ({VERBATIM})"
            )
        return key

    def _is_count(self, found: re.Match[str], is_there: bool) -> bool:
        """Return whether a number in braces belongs to a regular expression or a format string."""
        before = found.string[: found.start()]
        if _COUNT_BEFORE.search(before) or "{0}" in found.string:
            return True
        follows_letter = before[-1:].isalnum() or before.endswith(".")
        return follows_letter and self._has_basic and not (is_there or self._has_columns)


def _items(key: str, row: Row) -> Sequence[Item]:
    return () if key in ("#", "%") else [row[int(key) - (int(key) > 0)]] if key else row


def _values(key: str, part: str, row: Row, number: int) -> list[str]:
    if key in ("#", "%"):
        return [str(number) if key == "#" else SLOT_MARK]
    return [_PARTS[part](_text_of(item)) for item in _items(key, row)]


def _text_of(item: Item) -> str:
    if item.spelled:
        return item.spelled
    return f"./{item.text}" if item.origin and item.text.startswith("-") else item.text  # not an option
