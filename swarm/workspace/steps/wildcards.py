"""Patterns for paths: those of a fan-out, and those for which a step has listed a folder."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection, Iterable, Sequence
from fnmatch import fnmatchcase
from typing import Final

_SHELLS: Final = frozenset(["sh", "ash", "bash", "dash"])
"""They list a folder only to expand a pattern."""
_SUBSTITUTION: Final = re.compile(r"\$\{[^{}]*\}|\$\w+|\{[^{}\s]*\}|%[sd]|\[[^\s/]*\]|\\.")
_WORD: Final = re.compile(r"[^\s;|&<>()`]+")
_STRING: Final = re.compile(r"""(?<=["'\0-\x08])[^"'\0-\x1f\ufffd]+""")


def matches(pattern: str, name: str) -> bool:
    """Return whether a shell's pattern matches a normalized path; ``**`` stands for any folders."""
    return _matches(pattern.split("/"), name.split("/"))


def _matches(pattern: list[str], parts: list[str]) -> bool:
    if not (pattern and parts):
        return not (pattern or parts)
    is_allowed = pattern[0].startswith(".") or not parts[0].startswith(".")
    if pattern[0] == "**":
        return _matches(pattern[1:] or ["*"], parts) or (is_allowed and _matches(pattern, parts[1:]))
    return is_allowed and fnmatchcase(parts[0], pattern[0]) and _matches(pattern[1:], parts[1:])


def matching(patterns: Sequence[str], names: Collection[str]) -> list[str]:
    """Return the matches of each pattern in turn, sorted, and each only once."""
    found = [sorted([name for name in names if matches(one, name)]) for one in patterns]
    return list(dict.fromkeys([name for some in found for name in some]))


def wildcards_for(folder: str, listers: set[str], text: str, used: Iterable[str]) -> tuple[str, ...]:
    """Return the patterns that account for the listings of a folder; () if any name in it may matter.

    No system call shows a pattern, so the trace and the text have to agree: only a shell has listed the
    folder, or a Python that has then used a match. Variables in a pattern stand for anything.

    Args:
        folder, listers: its name, and those of the programs that have listed it.
        text: the step's command and scripts.
        used: the names in it that the step has read or tested.
    """
    found: set[str] = set()
    for lister in listers:
        if lister in _SHELLS:
            marked = _SUBSTITUTION.sub(lambda one: "*" if one[0][0] == "[" else "\0", text)
            patterns = _last_parts(folder, _WORD.findall(re.sub(r"""["']""", "", marked).replace("=", "\0")))
        elif lister.startswith("python"):
            patterns = _last_parts(folder, [_SUBSTITUTION.sub("\0", one) for one in _STRING.findall(text)])
            patterns *= any(fnmatchcase(name, one) for name in used for one in patterns)
        else:
            return ()
        if not patterns:
            return ()
        found.update(patterns)
    return tuple(sorted(found))


def _last_parts(folder: str, words: list[str]) -> list[str]:
    """Return the parts with wildcards that may apply to a folder. A zero byte stands for unknown text."""
    found = []
    for word in words:
        parts = word.split("/")
        for parent, part in zip([".", *parts], parts, strict=False):
            is_open = not parent.strip(".") or "\0" in parent or word.startswith(("/", "~", "\0", ".."))
            if ("*" in part or "?" in part) and (is_open or fnmatchcase(posixpath.basename(folder), parent)):
                found.append("*" + part.rpartition("\0")[2] if "\0" in part else part)
    return found
