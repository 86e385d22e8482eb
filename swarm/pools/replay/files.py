"""The files that a batch has observed, in a form that another attempt can compare."""

from __future__ import annotations

import functools
import stat
import sys
from pathlib import Path
from typing import Final, NamedTuple, TypeAlias

from swarm.adapter.confinement import Footprint
from swarm.adapter.replay import UNREADABLE, Seen, digest_at, is_written_by_script, lists_as, version_at
from swarm.adapter.workers import Observations
from swarm.pools.calls import Conflict
from swarm.pools.worker.history import Provenance

Content: TypeAlias = tuple[int, int, bytes, int]
"""A `Seen` as journals store it: the owner's permissions, the size, the digest if it was read, and the time.

The time is 0 if only the content counts, as in all records up to 0.7.0. A folder has its type and the size
-1, and what is absent has no type either."""

_SCRIPT: Final = Path(getattr(sys.modules["__main__"], "__file__", ""))
_confirmed: Final[set[int]] = set()
"""Hashes of the contents and listings that this attempt has had at some time."""


class Inputs(NamedTuple):
    """What must be true of the folder for a record to count, besides what any commit checks.

    Attributes:
        contents: of the files that the batch has read or tested.
        remembered, listed: what its worker had seen before. The script may have replaced that since.
        continued: the files that it has appended to, and that were not empty: it has written no header.
        current: those of `remembered` and `listed` that it had not replaced, so no earlier content will do.
    """

    contents: dict[str, Content]
    remembered: dict[str, Content]
    listed: dict[str, frozenset[str]]
    continued: frozenset[str]
    current: frozenset[str]

    def present(self, root: Path, seen: Observations) -> Observations:
        """Return the batch's observations with the versions that the files have now; raises Conflict."""
        versions = seen.versions | {name: _confirm(root, name, one) for name, one in self.contents.items()}
        for name in [name for name, one in versions.items() if not one[1:]]:  # the commit judges these
            if version_at(root / name) == versions[name]:
                _confirmed.add(hash((root, name, _content(root / name, versions[name], False))))
        for name, content in self.remembered.items():
            if name in self.current or hash((root, name, content)) not in _confirmed:
                _confirm(root, name, content)
        for name, names in [*seen.listed.items(), *self.listed.items()]:
            is_due = name in self.current or hash((root, name, names)) not in _confirmed
            if is_due and not _lists_as(root / name, names):
                raise Conflict(f"{name!r} has changed")
            _confirmed.add(hash((root, name, names)))
        for name in self.continued:
            if not any(version_at(root / name)[1:2]):
                raise Conflict(f"{name!r} is empty")
        return seen._replace(versions=versions)


def inputs_of(root: Path, footprint: Footprint, provenance: Provenance, appended: set[str]) -> Inputs:
    """Return those of a batch that has just ended; Conflict if a file has changed meanwhile."""
    seen = footprint.seen
    current = [name for name, one in provenance.versions.items() if version_at(root / name)[:3] == one[:3]]
    current = [name for name in current if name not in provenance.listed]
    current += [name for name, names in provenance.listed.items() if _lists_as(root / name, names)]
    return Inputs(
        {
            name: _content(root / name, one, name in seen.read)
            for name, one in seen.versions.items()
            if one[1:]
        },
        {
            name: _content(root / name, one, name not in provenance.tested)
            for name, one in provenance.versions.items()
            if name not in provenance.listed
        },
        provenance.listed,
        frozenset(appended - footprint.begun),
        frozenset(current),
    )


def _lists_as(folder: Path, names: frozenset[str]) -> bool:
    return folder.is_dir() and lists_as(folder, names)


def _confirm(root: Path, name: str, content: Content) -> tuple[int, ...]:
    (mode, size, digest, time_ns), path = content, root / name
    version = version_at(path)
    if version and mode and not digest and path == _SCRIPT:
        return version  # an import tests it, and so does `Path(__file__).resolve()`
    if size < 0 or not version[1:]:
        is_same = _content(path, version, False) == content
    else:
        seen = Seen((mode, size, time_ns), digest, is_read=bool(digest))
        is_own = not time_ns or is_written_by_script(version[2])
        is_same = seen.matches(path, (version[0] & stat.S_IRWXU, *version[1:]), is_own)
    if not is_same:
        raise Conflict(f"{name!r} has changed")
    _confirmed.add(hash((root, name, content)))
    return version


@functools.lru_cache(maxsize=8192)
def _content(path: Path, version: tuple[int, ...], is_read: bool) -> Content:
    if not version[1:]:
        return sum(version), -1, b"", 0
    digest = digest_at(path) if is_read else b""
    # Fetching the content of a placeholder changes the last field.
    if is_read and (digest == UNREADABLE or version_at(path)[:3] != version[:3]):
        raise Conflict(f"{path.name!r} changes while it runs")
    time_ns = 0 if is_read and is_written_by_script(version[2]) else version[2]
    return version[0] & stat.S_IRWXU, version[1], digest, time_ns
