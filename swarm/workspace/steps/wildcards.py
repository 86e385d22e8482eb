"""The patterns of a fan-out."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from fnmatch import fnmatchcase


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
