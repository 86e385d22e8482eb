"""Patterns for paths, in the mesh and on local disks.

``*``, ``?`` and ``[a-c]`` match within one name, and both ``[!1]`` and ``[^1]`` negate, as in bash.
`expand_choices` reduces the further syntax of Hadoop to this.
"""

from __future__ import annotations

import fnmatch
import glob
import re
from typing import Final

_CLASS: Final = r"\[[!^]?+[^/][^\]/]*\]"
_TOKEN: Final = re.compile(rf"\\.|{_CLASS}|.", re.DOTALL)


def has_magic(name: str) -> bool:
    """Return whether a name is a pattern."""
    return any(sign in name for sign in "*?[")


def _for_fnmatch(pattern: str) -> str:
    return re.sub(_CLASS, lambda found: re.sub(r"^\[\^", "[!", found[0]), pattern)


def matches(pattern: list[str], names: list[str]) -> bool:
    """Return whether the names of a path match those of a pattern, where ``**`` stands for any number."""
    reached = {0}
    for one in map(_for_fnmatch, pattern):
        if one == "**":
            reached = set(range(min(reached, default=len(names) + 1), len(names) + 1))
        else:
            reached = {at + 1 for at in reached if at < len(names) and fnmatch.fnmatchcase(names[at], one)}
    return len(names) in reached


def local_glob(pattern: str, *, recursive: bool = False) -> list[str]:
    """Return the local paths that match, sorted. As in a shell, only a dot matches a leading dot."""
    return sorted(glob.glob(_for_fnmatch(pattern), recursive=recursive))  # noqa: PTH207


def expand_choices(pattern: str) -> list[str]:
    """Return the patterns that one of Hadoop's stands for, with ``{a,b}`` and escaping backslashes."""
    tokens = _TOKEN.findall(pattern)
    cuts: list[int] = []
    for at, sign in enumerate(tokens):
        if sign == "{":
            cuts = [at]
        elif sign == "," and cuts:
            cuts.append(at)
        elif sign == "}" and cuts:
            choices = [tokens[start + 1 : end] for start, end in zip(cuts, [*cuts[1:], at], strict=True)]
            whole = ["".join(tokens[: cuts[0]] + choice + tokens[at + 1 :]) for choice in choices]
            return list(dict.fromkeys(one for text in whole for one in expand_choices(text)))
    return ["".join([glob.escape(sign[-1]) if sign[0] == "\\" else sign for sign in tokens])]
