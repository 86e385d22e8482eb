"""Values in the script of ``sh -c``, which stay text wherever their placeholders stand.

A value is assigned to a variable in front of the script, and the script refers to that. A shell never parses
what a variable holds, so even a script whose quotes are misread here cannot run a value. Plain words and
numbers are written in place, where they also serve in arithmetic and ``{1..5}``.
"""

from __future__ import annotations

import functools
import posixpath
import re
import shlex
from collections.abc import Sequence
from typing import Final, NamedTuple, final

import click

from swarm.exec.ipc.variables import SLOT_MARK

HOLE: Final = "\0"
"""Stands for a value in a script; no argument can contain it."""

_SHELLS: Final = r"(?:r?ba|da|a|z|m?k|ya|po)?sh(?:\.exe)?"
_OTHER_SHELLS: Final = ("fish", "csh", "tcsh")
_CALL_A_SHELL: Final = ("flock", "runuser", "script", "su")
_TAKES_VALUE: Final = re.compile(r"[-+][a-zA-Z]*[oO][a-zA-Z]*|--rcfile|--init-file")
_RUNS_TEXT: Final = re.compile(r"-[a-zA-Z]*c[a-zA-Z]*|--command")
_PLAIN: Final = re.compile(r"[\w./:@%+-]+")
_SUM: Final = re.compile(r"[\w .+*/%-]+")
_BREAKS: Final = " \t\n;&|()<>"
_HERE: Final = re.compile(r"""<<(-?)[ \t]*((?:'[^']*'|"[^"]*"|\\.|[^\s;&|()<>'"\\])+)""")
_TAKES_WORD: Final = re.compile(r"\$\{(?:\w+|[@*])(?::?[-=+?]|[#%/])")
_AFTER_NAME: Final = re.compile(r"\$[A-Za-z_]\w*$")
_KEYWORDS: Final = r"\s*(?:(?:if|then|else|elif|do|while|until|time|command|[!{]|\w+=\S*)\s+)*"
_PARSES_AGAIN: Final = re.compile(
    rf"{_KEYWORDS}(?:(?:eval|ssh|watch)\s.*|trap\s+)|(?:.*[\s/])?{_SHELLS}\s+(?:[-\w]+\s+)*-\w*c\w*\s+",
    re.DOTALL,
)
"""The start of a command, up to a word that a second shell will read."""
_COMPARISON: Final = r"\s+-(?:eq|ne|[lg][te])\s+"
_COMPUTES: Final = re.compile(rf"{_KEYWORDS}(?:let|(?:declare|local|typeset)\s+-\w*i\w*)\s.*", re.DOTALL)
"""The start of a command whose words bash evaluates, as it does those around a comparison in ``[[ ]]``."""
_READS_SCRIPT: Final = re.compile(rf"{_KEYWORDS}(?:\S*/)?{_SHELLS}(?:\s+-\w+)*\s*")


class Place(NamedTuple):
    """Where a value stands.

    Attributes:
        reference: how a variable is named there, with ``%s`` for its name; "" if none can be.
        pasted: the values that may be written in place.
        what: describes a place without a reference.
    """

    reference: str
    pasted: re.Pattern[str] | None = _PLAIN
    what: str = ""


BARE: Final = Place('"${%s}"')
_DOUBLE: Final = Place("${%s}")
_SINGLE: Final = Place("'\"${%s}\"'")
_ESCAPES: Final = Place("'\"${%s}\"$'")
_DOCUMENT: Final = Place("${%s}", None)  # a plain word may be the one that ends it
_ARITHMETIC: Final = Place("", _SUM, "arithmetic")
_OPERAND: Final = Place("", _PLAIN, "arithmetic")
_NESTED: Final = Place("", _PLAIN, "text that a second shell reads")
_UNCLEAR: Final = Place("", _PLAIN, "a place where it cannot be quoted")


def scripts_in(command: Sequence[str]) -> dict[int, bool]:
    """Return the positions of the words that a shell runs, and whether that is a POSIX shell."""
    found: dict[int, bool] = {}
    for start, word in enumerate(command):
        name, at, runs_text = posixpath.basename(word), start + 1, False
        if name in _CALL_A_SHELL and "-c" in command[at:-1]:
            found.setdefault(command.index("-c", at) + 1, True)
        elif start not in found and (name in _OTHER_SHELLS or re.fullmatch(_SHELLS, name)):
            while at < len(command) and re.fullmatch(r"[-+][\w-]*", command[at]):
                runs_text = runs_text or bool(_RUNS_TEXT.fullmatch(command[at]))
                at += 2 if _TAKES_VALUE.fullmatch(command[at]) else 1
            if runs_text and at < len(command):
                found[at] = name not in _OTHER_SHELLS
    return found


def filled(script: str, values: Sequence[str], is_posix: bool) -> str:
    """Return a script with a value for each `HOLE`; raises UsageError for one that would not stay text."""
    pieces, places = parsed(script) if is_posix else (script.split(HOLE), [_UNCLEAR] * len(values))
    text, names = pieces[0], dict[str, str]()
    for value, place, piece in zip(values, places, pieces[1:], strict=True):
        if place.pasted and place.pasted.fullmatch(value.replace(SLOT_MARK, "1")):
            text += value + piece
        elif place.reference:
            text += place.reference % names.setdefault(value, f"swarm_value{len(names) + 1}") + piece
        else:
            raise click.UsageError(
                f"the value {value!r:.80} would be read as code, because its placeholder stands in "
                f"""{place.what}; pass it as an argument, as in: -- sh -c 'echo "$1"' sh {{}}"""
            )
    return "".join([f"{name}={shlex.quote(value)}; " for value, name in names.items()]) + text


@functools.lru_cache(64)
def parsed(script: str) -> tuple[list[str], list[Place]]:
    """Return the text between the holes of a script, and the place of each hole."""
    scanner = _Scanner(script)
    try:
        scanner.commands()
    except RecursionError:
        scanner = _Scanner(script)
    holes = [found.start() for found in re.finditer(HOLE, script)]
    return "".join(scanner.written).split(HOLE), [scanner.places.get(at, _UNCLEAR) for at in holes]


@final
class _Scanner:
    """Follows the quoting of a script. Each method reads one construct, from after its opening to its end.

    Attributes:
        written: what becomes of each character.
        places: of the holes, by position.
    """

    def __init__(self, text: str) -> None:
        self._text, self._at, self._end = text, 0, len(text)
        self.written: Final = list(text)
        self.places: Final[dict[int, Place]] = {}

    def commands(self, is_inner: bool = False) -> None:
        """Read to the end, or if `is_inner` to the parenthesis that closes ``$(``."""
        text, depth, cases = self._text, 0, 0
        command = word = self._at
        documents: list[tuple[re.Match[str], bool]] = []
        while (at := self._at) < self._end:
            if at == word and re.fullmatch(_KEYWORDS, text[command:at]):
                cases += bool(re.match(r"case\s", text[at : at + 5]))
                cases -= bool(cases and re.match(r"esac\b", text[at : at + 5]))
            if at == word and text[at] == "#":
                self._at = self._find("\n", at)
                self._mark(at, BARE)
            elif text[at] not in _BREAKS:
                self._word_part(BARE)
                is_whole = text[word : self._at].strip("'\"") == HOLE and self._ends_word()
                is_meant = is_whole and not re.search(r"\beval\s+\S", text[command:word])  # as in eval {}
                if not is_meant and _PARSES_AGAIN.fullmatch(text, command, word):
                    self._mark(word, _NESTED)
                elif HOLE in text[word : self._at]:
                    self._operand(command, word)
            else:
                if text.startswith("((", at):
                    self._arithmetic("(", ")")
                elif text.startswith("<<<", at):
                    self._at += 3
                elif here := _HERE.match(text, at):
                    documents.append((here, bool(_READS_SCRIPT.fullmatch(text, command, at))))
                    self._at = here.end()
                else:
                    self._at += 1
                    if text[at] == ")" and is_inner and not depth and not cases:
                        return
                    depth = max(0, depth + (text[at] == "(") - (text[at] == ")"))
                    while text[at] == "\n" and documents:
                        self._document(*documents.pop(0))
                    command = command if text[at] in " \t<>" else self._at
                word = self._at

    def _ends_word(self) -> bool:
        return self._text[self._at : self._at + 1] in _BREAKS

    def _operand(self, command: int, word: int) -> None:
        """Mark the word that ends here if bash takes it as arithmetic, in which ``a[$(...)]`` runs."""
        before, after = self._text[:word], self._text[self._at :]
        is_test = before.rfind("[[ ") > before.rfind("]]")
        is_compared = re.match(_COMPARISON, after) or re.search(f"{_COMPARISON}$", before)
        if is_compared if is_test else _COMPUTES.fullmatch(before, command):
            self._mark(word, _OPERAND)
        elif is_test and self._text[word : self._at] == HOLE:  # where a plain -n would be an operator
            self._mark(word, BARE._replace(pasted=None))

    def _find(self, sign: str, start: int) -> int:
        found = self._text.find(sign, start, self._end)
        return self._end if found < 0 else found

    def _mark(self, start: int, place: Place) -> None:
        """Give a place to all holes from `start` to here."""
        self.places.update({at: place for at in range(start, self._at) if self._text[at : at + 1] == HOLE})

    def _word_part(self, place: Place) -> None:
        """Read a character, an expansion, or where quotes count, a quoted text."""
        text, at = self._text, self._at
        pair = text[at : at + 2]
        self._at += 1
        if text[at] == HOLE:
            would_join = _AFTER_NAME.search(text, 0, at) or (place is BARE and pair[1:] in ("<", ">"))
            self.places[at] = place._replace(pasted=None) if would_join else place
        elif pair in ("\\" + HOLE, "$" + HOLE):  # these would act on the reference
            self.written[at] = "" if pair[0] == "\\" and place is BARE else "\\" + pair[0]
        elif pair[0] == "\\" or pair == "$$":
            self._at += 1
        elif pair[0] == "`":
            self._backquotes(place)
        elif text.startswith("$((", at):
            self._arithmetic("(", ")")
        elif pair == "$[":
            self._arithmetic("[", "]")
        elif pair == "$(":
            self._at += 1
            self.commands(is_inner=True)
        elif pair == "${":
            self._parameter(place)
        elif place is BARE:
            self._quotes(at)

    def _quotes(self, at: int) -> None:
        text = self._text
        if text[at] == '"':
            self._until('"', _DOUBLE)
        elif text[at] == "'":
            self._at = self._find("'", at + 1) + 1
            self._mark(at, _SINGLE)
        elif found := re.compile(r"\$'(?:\\.|[^\\'])*'", re.DOTALL).match(text, at):
            self._at = found.end()
            self._mark(at, _UNCLEAR if "\\" + HOLE in found[0] else _ESCAPES)

    def _until(self, closer: str, place: Place) -> None:
        while self._at < self._end and self._text[self._at] != closer:
            self._word_part(place)
        self._at += 1

    def _arithmetic(self, opener: str, closer: str) -> None:
        start, depth = self._at, 0
        while self._at < self._end and (depth or self._at == start):
            depth += (self._text[self._at] == opener) - (self._text[self._at] == closer)
            self._word_part(_ARITHMETIC)
        if opener == "(" and not self._text.endswith("))", 0, self._at):  # subshells after all
            self._mark(start, _UNCLEAR)

    def _parameter(self, outer: Place) -> None:
        start = self._at - 1
        self._until("}", BARE)
        inside = self._text[start : self._at]
        if (
            outer is _ARITHMETIC
            or not _TAKES_WORD.match(inside)
            or (outer is not BARE and re.search(r"['\\]", inside))
        ):
            self._mark(start, _UNCLEAR)

    def _backquotes(self, outer: Place) -> None:
        start = self._at
        while self._at < self._end and self._text[self._at] != "`":
            self._at += 2 if self._text[self._at] == "\\" else 1
        escaped = r'\\([$`\\"])' if outer is _DOUBLE else r"\\([$`\\])"
        inner = re.sub(escaped, r"\1", self._text[start : self._at])
        pieces, places = parsed(inner)
        if pieces != inner.split(HOLE) or (outer is _DOCUMENT and '\\"' in inner):
            places = [_UNCLEAR] * len(places)
        holes = [at for at in range(start, min(self._at, self._end)) if self._text[at] == HOLE]
        self.places.update(zip(holes, places, strict=True))
        self._at += 1

    def _document(self, here: re.Match[str], is_script: bool) -> None:
        """Read a here-document. A quoted one with a hole becomes an unquoted one with the same text."""
        name, start, end = re.sub(r"""['"\\]""", "", here[2]), self._at, self._end
        tabs = "\t*" if here[1] else ""
        last = re.compile(f"^{tabs}{re.escape(name)}$", re.MULTILINE).search(self._text, start, end)
        self._end = last.start() if last else end
        if name == here[2]:
            while self._at < self._end:
                self._word_part(_DOCUMENT)
        elif HOLE in self._text[start : self._end] and re.fullmatch(r"\w+", name):
            self.written[here.start(2) : here.end(2)] = [name, *[""] * (len(here[2]) - 1)]
            for at in range(start, self._end):
                self.written[at] = "\\" * (self._text[at] in "$`\\") + self._text[at]
            self._at = self._end
            self._mark(start, _DOCUMENT)
        self._at, self._end = last.end() if last else end, end
        if is_script:
            self._mark(start, _NESTED)
