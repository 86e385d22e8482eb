"""What a task has observed on its node, and whether that is still true of the client's disk."""

from __future__ import annotations

import contextlib
import functools
import os
import stat
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from swarm.trees.descriptors import reading
from swarm.trees.originals import digest_and_size
from swarm.wire.facts import digest_of
from swarm.workspace.manifest import Entry
from swarm.workspace.tracing.trace import Trace

if TYPE_CHECKING:
    from swarm.workspace.findings import Finding

ABSENT: Final = b""
FOLDER: Final = b"folder"
UNREADABLE: Final = b"unknown"
"""What :func:`digest_at` gives for a path that has no content."""


class Seen(NamedTuple):
    """What finished work has found at one path. Maps, steps, graphs and pools all compare it in this way.

    Attributes:
        version: as :func:`version_of`. For a file that a step has inherited: the mode, the size, a time that
            a step has set, and the number of its hard links.
        digest: of the content, b"" if that is unknown. For a folder, a time that a step has set.
        is_inherited: whether an earlier step has changed it.
        is_read, is_missed: whether the work has opened it for its content, and has looked for it in vain.
    """

    version: tuple[int, ...]
    digest: bytes
    is_inherited: bool = False
    is_read: bool = False
    is_missed: bool = False

    def matches(self, path: Path, version: tuple[int, ...], is_own: bool = False) -> bool:
        """Return whether the work would find the same at a path, which has a `version` now.

        A program may use the time of any file, so that counts too. But if the job itself has written the file
        (`is_own`), every run gives it another time, and equal content is enough.
        """
        if version == self.version:
            return True
        if not version[1:] or version[:2] != self.version[:2]:
            return False
        has_same_time = version[2] == self.version[2]
        if not self.digest:
            return has_same_time and not self.is_read
        return (has_same_time or is_own) and digest_at(path) == self.digest


class Observations(NamedTuple):
    """The paths that a task and its children have used. It can be pickled, as part of a result.

    A path in the workspace is relative to its root, which is ".". Any other is absolute, as on the node.

    Attributes:
        read: files that were opened for their content, run, renamed or given a hard link.
        listed: folders, with the names that the workspace gave them; none for a folder outside.
        tested: what was found by ``stat``, ``access`` and the like.
        missed: what was looked for and not found.
        written: what the task tried to create, change or remove.
        created: those of them that it tried to create where nothing was.
        versions: what the workspace gave at each path of the first four kinds; see :func:`version_of`.
        uses_network: whether it tried to connect by IP, had such a connection, or made a datagram socket.
        is_complete: False if the node could not see everything, so that no absence here proves anything.
    """

    read: frozenset[str]
    listed: dict[str, frozenset[str]]
    tested: frozenset[str]
    missed: frozenset[str]
    written: frozenset[str]
    created: frozenset[str]
    versions: dict[str, tuple[int, ...]]
    uses_network: bool
    is_complete: bool

    def conflicts(self, root: Path) -> list[str]:
        """On the client: return the paths at which the task would now observe something else.

        Call it before the task's writes are saved. It costs one ``stat`` for each path and one listing for
        each listed folder, however large the workspace at `root` is. Outside it, only misses are checked.
        """
        found = {name for name, version in self.versions.items() if version_at(root / name) != version}
        for name, given in self.listed.items():
            if name in self.versions and not lists_as(root / name, given):
                found.add(name)
        return sorted(found.union(filter(os.path.exists, self.missed - self.versions.keys())))


class Footprint(NamedTuple):
    """What a confined task has done. It can be pickled.

    Attributes:
        seen: its observations in the workspace, without those of its own files and the importer's listings.
        outside: those elsewhere, without the node's installation.
        overwritten: the files that it has written regardless of their content.
        begun: the names that were absent or empty when it first changed them.
        transient: what it has made on the condition that nothing was there, and has removed again.
        parents: the given folders in which it has changed something.
        folders: those that it has made, and how often it had looked for each before.
        temporary: the temporary files that it leaves on the node.
        size_bytes: of what it has read and written in the workspace.
        has_writes, holds_files: whether it may have changed anything there, and keeps a file open for that.
        trace: what `swarm.workspace.tracing.judge` takes.
    """

    seen: Observations
    outside: tuple[Finding, ...]
    overwritten: frozenset[str]
    begun: frozenset[str]
    transient: frozenset[str]
    parents: frozenset[str]
    folders: dict[str, int]
    temporary: frozenset[str]
    size_bytes: int
    has_writes: bool
    holds_files: bool
    trace: Trace = Trace()


def unobserved() -> Observations:
    """Return the report about a task that was not watched."""
    nothing = frozenset[str]()
    return Observations(nothing, {}, nothing, nothing, nothing, nothing, {}, False, False)


def version_of(entry: Entry | None) -> tuple[int, ...]:
    """Return what tells versions apart. A folder has one version, since its names are compared if listed."""
    if entry is None:
        return ()
    return (stat.S_IFDIR,) if entry.is_folder else entry[:4]


def seen_of(entry: Entry) -> Seen:
    """Return what a run finds at a folder or a link."""
    if entry.is_folder:
        return Seen(version_of(entry), b"")
    return Seen((entry.mode, *entry.data), digest_of(entry.data))


def version_at(path: Path) -> tuple[int, ...]:
    """On the client: return the version of what is at a path now."""
    from swarm.workspace.capture import entry_of  # nodes do not need it

    try:
        return version_of(entry_of(str(path), path.stat()))
    except (OSError, ValueError):
        return ()


def digest_at(path: Path) -> bytes:
    """Return the digest of a file, else `ABSENT`, `FOLDER` or `UNREADABLE`."""
    version = version_at(path)
    return digest_of_version(path, version) if version[1:] else FOLDER if version else ABSENT


@functools.lru_cache(4096)
def digest_of_version(path: Path, version: tuple[int, ...]) -> bytes:
    """Return the digest of a file that has a version now, or `UNREADABLE`. Each version is read once."""
    if stat.S_ISREG(version[0]):
        with contextlib.suppress(OSError), reading(path) as file:
            return digest_and_size(file)[0]
    return UNREADABLE


def lists_as(folder: Path, given: frozenset[str]) -> bool:
    """On the client: return whether a workspace would give a folder the same names now."""
    from swarm.workspace.capture import is_unlisted  # nodes do not need it

    try:
        names = set(os.listdir(folder))
    except OSError:  # then its version tells
        return not given
    return given <= names and all([is_unlisted(folder, name) for name in names - given])


def names_in(folder: Path | str) -> list[str]:
    """Return the names in a folder, none if it cannot be listed."""
    with contextlib.suppress(OSError):
        return os.listdir(folder)
    return []
