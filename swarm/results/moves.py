"""Finds the renames among a task's changes, which tell only of new files and of removals."""

from __future__ import annotations

import posixpath
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path

from swarm.results.changes import Change, Kind
from swarm.results.planned_folder import Present
from swarm.trees.descriptors import reading
from swarm.trees.originals import digest_and_size


def is_same_time(one_ns: int, other_ns: int) -> bool:
    """Return whether two times of files are equal, although an archive has kept one as a float."""
    return abs(one_ns - other_ns) < 1000


def moved_files(changes: Sequence[Change], displaced: Mapping[str, Present]) -> dict[str, str]:
    """Return by new name the old one of each file whose content is that of a displaced file; raises OSError.

    Args:
        changes: of one task.
        displaced: by name, the user's regular files that it replaces or removes.
    """
    by_name = {change.name: change for change in changes}
    new = {one.name: Path(one.content).lstat() for one in changes if one.kind == Kind.FILE and one.is_regular}
    old_names = defaultdict[int, list[str]](list)
    for name, present in displaced.items():
        old_names[present.status.st_size].append(name)
    digests = {
        name: _digest_of(by_name[name].content)
        for name, status in new.items()
        if old_names.get(status.st_size, [name]) != [name]
    }
    sizes = {new[name].st_size for name in digests}
    equals = defaultdict[bytes, list[str]](list)
    for name in [name for size in sizes for name in old_names[size]]:
        found, present = by_name[name].found, displaced[name]
        digest = _digest_of(present.path)
        if digests.get(name) == digest:
            del digests[name]
        elif found and (found.digest == digest if found.digest else found.is_at(Path(present.path))):
            equals[digest].append(name)
    return _paired(digests, equals)


def moved_folders(moves: Mapping[str, str]) -> dict[str, str]:
    """Return by old name the new one of each folder whose moved files have gone the same way."""
    goals = defaultdict[str, set[str]](set)
    for new_name, old_name in moves.items():
        old, new, is_alike = old_name, new_name, True
        while "/" in old:
            old, new = posixpath.dirname(old), posixpath.dirname(new)
            goals[old].add(new if is_alike else "")
            is_alike &= posixpath.basename(old) == posixpath.basename(new)
    return {old: goal for old, (goal, *others) in goals.items() if goal not in ("", old) and not others}


def _paired(digests: dict[str, bytes], equals: dict[bytes, list[str]]) -> dict[str, str]:
    """Among equal files, pair first those that keep their last name."""
    namesakes = defaultdict[tuple[bytes, str], list[str]](list)
    for digest, names in equals.items():
        for old in sorted(names, reverse=True):
            namesakes[digest, posixpath.basename(old)].append(old)
    moves = {}
    for name, digest in digests.items():
        if olds := namesakes.get((digest, posixpath.basename(name))):
            moves[name] = olds.pop()
    taken = set(moves.values())
    rest = {digest: sorted(set(names) - taken, reverse=True) for digest, names in equals.items()}
    for name, digest in digests.items():
        if name not in moves and rest.get(digest):
            moves[name] = rest[digest].pop()
    return moves


def _digest_of(path: str) -> bytes:
    with reading(path) as file:
        return digest_and_size(file)[0]
