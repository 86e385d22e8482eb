"""JSON and TOML documents: no duplicate keys, bounded nesting, and errors that name the line and the cure."""

from __future__ import annotations

import json
import re
import reprlib
from collections.abc import Mapping
from typing import Any, Final

from swarm.core.errors import ConfigError

NESTING_MAX: Final = 100
"""Levels that are always allowed; the parsers give up somewhere beyond."""

_JSON_STRING_OR_BRACE: Final = r'("(?:[^"\\]++|\\.)*+")(\s*:)?|[{}]'
_TOML_STRING_OR_COMMENT: Final = (
    r'"""(?:[^"\\]++|\\[\s\S]|"(?!""))*+"{0,5}'
    r"|'''(?:[^']++|'(?!''))*+'{0,5}"
    r'|"(?:[^"\\\n]++|\\.)*+"?'
    r"|'[^'\n]*+'?"
    r"|#.*"
)
_TOML_DEEP_KEY: Final = rf"\.(?:[ \t]*+[\w-]++[ \t]*+\.){{{NESTING_MAX}}}"


def parse_json(text: str, name: str) -> object:
    """Return the value of a JSON text; `name` is that of its file.

    Raises:
        ConfigError: it is not JSON, has a key twice in one object, or is nested too deeply.
    """

    def unique(pairs: list[tuple[str, object]]) -> dict[str, object]:
        found = dict(pairs)
        if len(found) < len(pairs):
            raise KeyError
        return found

    try:
        value: object = json.loads(text, object_pairs_hook=unique)
    except KeyError:
        key, position = _first_duplicate(text)
        raise ConfigError(
            f"{_place(name, text, position)}: the key {excerpt(key)} is given twice; remove one"
        ) from None
    except json.JSONDecodeError as error:
        raise _syntax_error("JSON", error.msg.removesuffix(" at"), name, text, error.pos) from None
    except (RecursionError, MemoryError, ValueError) as error:
        raise _limit_error(error, name) from None
    return value


def parse_toml(text: str, name: str) -> dict[str, Any]:
    """Return the table of a TOML text; `name` is that of its file.

    Raises:
        ConfigError: it is not TOML, or is nested too deeply.
    """
    import tomllib  # most nodes have no such file

    try:
        # tomllib needs time and memory that grow with the square of a dotted key's length.
        if re.search(_TOML_DEEP_KEY, re.sub(_TOML_STRING_OR_COMMENT, "s", text)):
            raise RecursionError
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        problem, _, place = str(error).rpartition(" (at ")
        position = len(text)
        if found := re.match(r"line (\d+), column (\d+)", place):
            position -= len(text.split("\n", int(found[1]) - 1)[-1]) - int(found[2]) + 1
        raise _syntax_error("TOML", problem, name, text, position) from None
    except (RecursionError, MemoryError, ValueError) as error:
        raise _limit_error(error, name) from None


def check_spellings(table: Mapping[str, object], where: str) -> None:
    """Raise a ConfigError if a table has one key both with ``-`` and with ``_``."""
    seen: dict[str, str] = {}
    for key in table:
        other = seen.setdefault(key.replace("-", "_"), key)
        if other != key:
            raise ConfigError(f"{where} sets both {excerpt(other)} and {excerpt(key)}; remove one")


def excerpt(value: object) -> str:
    """Return the repr of a value of a document, short enough for a message however large the value is."""
    shortener = reprlib.Repr()
    shortener.maxstring, shortener.maxlevel = 100, 2
    return shortener.repr(value)[:200]


def _first_duplicate(text: str) -> tuple[str, int]:
    """Return the first key that repeats in its object, and its position: the parser does not tell it."""
    objects: list[set[str]] = []
    for token in re.finditer(_JSON_STRING_OR_BRACE, text):
        if token[0] == "{":
            objects.append(set())
        elif token[0] == "}":
            objects.pop()
        elif token[2]:
            key = json.loads(token[1])
            if key in objects[-1]:
                return key, token.start()
            objects[-1].add(key)
    raise AssertionError("the parser saw a duplicate")


def _place(name: str, text: str, position: int) -> str:
    line = text.count("\n", 0, position) + 1
    return f"{name}: line {line}"


def _syntax_error(kind: str, problem: str, name: str, text: str, position: int) -> ConfigError:
    cure = _cure(kind, problem, text[max(0, position - 200) : position], text[position : position + 2])
    return ConfigError(
        f"{_place(name, text, position)}: is not {kind}: {problem[:200]}{f'; {cure}' if cure else ''}"
    )


def _cure(kind: str, problem: str, before: str, rest: str) -> str:
    """Return advice for the usual causes of a syntax error between two pieces of text, else ""."""
    letter = rest[:1]
    if not rest and not before.strip():
        return "the file is empty"
    if rest == "``":
        return "remove the Markdown code fence"
    if letter and letter in "“”„‘’":
        return 'replace typographic quotes with "'
    if not letter.isascii() and not letter.isprintable():
        return f"remove the invisible character U+{ord(letter):04X}"
    if "escape" in problem or "hex value" in problem:
        return r"write a backslash as \\, or use / in paths"
    if kind == "TOML":
        is_repeated = "overwrite" in problem or "twice" in problem or "Duplicate" in problem
        return "a key is given twice" if is_repeated else ""
    if letter == "#" or rest in ("//", "/*"):
        return "JSON has no comments"
    if letter == "'":
        return 'JSON strings need double quotes (")'
    return "remove the trailing comma" if letter in ("]", "}") and before.rstrip().endswith(",") else ""


def _limit_error(error: Exception, name: str) -> ConfigError:
    if isinstance(error, RecursionError):
        return ConfigError(f"{name}: is nested too deeply; the limit is {NESTING_MAX} levels")
    if isinstance(error, MemoryError):
        return ConfigError(f"{name}: does not fit into this computer's memory; split it")
    return ConfigError(f"{name}: has a number with thousands of digits")
