"""The patterns of a fan-out."""

from __future__ import annotations

import os
import posixpath
import stat
from collections.abc import Mapping, Sequence
from fnmatch import fnmatchcase

from swarm.workspace.manifest import Entry


def matches(pattern: str, name: str) -> bool:
    """Return whether a shell's pattern matches a normalized path; ``**`` stands for any folders."""
    return _matches(pattern.removesuffix("/").replace("[^", "[!").split("/"), name.split("/"))


def _matches(pattern: list[str], parts: list[str]) -> bool:
    if not (pattern and parts):
        return not (pattern or parts)
    is_allowed = pattern[0].startswith(".") or not parts[0].startswith(".")
    if pattern[0] == "**":
        return _matches(pattern[1:] or ["*"], parts) or (is_allowed and _matches(pattern, parts[1:]))
    return is_allowed and fnmatchcase(parts[0], pattern[0]) and _matches(pattern[1:], parts[1:])


def matching(patterns: Sequence[str], entries: Mapping[str, Entry]) -> list[str]:
    """Return the matches of each pattern in turn, sorted, and each once. ``*/`` matches only folders."""
    found = [
        sorted(
            [name for name in entries if matches(one, name) and (one[-1] != "/" or _is_folder(name, entries))]
        )
        for one in patterns
    ]
    return list(dict.fromkeys([name for some in found for name in some]))


def _is_folder(name: str, entries: Mapping[str, Entry]) -> bool:
    passed = set[str]()
    while stat.S_ISLNK((entry := entries.get(name, Entry(0))).mode) and name not in passed:
        passed.add(name)
        name = posixpath.normpath(posixpath.join(posixpath.dirname(name), os.fsdecode(entry.data)))
    return entry.is_folder
