"""The oldest Python that knows the syntax of a text."""

from __future__ import annotations

import ast
import io
import re
import sys
import tokenize
from typing import Final

OLDEST_MINOR: Final = 11

_FORMATTED: Final = re.compile(r"""\b(?:fr?|rf)["']""", re.IGNORECASE)


def python_for_syntax(text: str) -> str:
    """Return the option `python` for a module that is valid here: such as "3.12+", or "" for any."""
    minor = OLDEST_MINOR
    while minor < sys.version_info[1] and not _is_valid(text, minor):
        minor += 1
    return "" if minor == OLDEST_MINOR else f"3.{minor}+"


def _is_valid(text: str, minor: int) -> bool:
    try:
        ast.parse(text, feature_version=(3, minor))
        return minor >= 12 or not (_FORMATTED.search(text) and _has_new_formats(text))
    except (SyntaxError, tokenize.TokenError):
        return False


def _has_new_formats(text: str) -> bool:
    """Return whether an f-string has in its braces what Python 3.11 forbids, which `ast` does not say."""
    quotes: list[str] = []
    for token in tokenize.generate_tokens(io.StringIO(text).readline):
        sort = tokenize.tok_name[token.type]
        around = quotes[:-1] if sort in ("FSTRING_MIDDLE", "FSTRING_END") else quotes
        forbidden = ["\\", *around, *["\n" for quote in around if len(quote) == 1]]
        if around and (sort == "COMMENT" or any([part in token.string for part in forbidden])):
            return True
        if sort == "FSTRING_START":
            quotes.append(token.string.lstrip("fFrR"))
        elif sort == "FSTRING_END":
            quotes.pop()
    return False
