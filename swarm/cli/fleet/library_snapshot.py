"""The files of libraries that a scheduled script takes along, since its runs cannot ask this computer."""

from __future__ import annotations

import glob
import os
import posixpath
import re
import stat
from collections.abc import Iterable, Iterator
from pathlib import Path

from swarm.workspace.folders.library_caches import FONTS, path_in_home
from swarm.workspace.folders.library_files import (
    IN_SNAPSHOT,
    PLACES,
    USERS_LIST,
    LibraryFiles,
    unit_of,
    users_places,
)


def library_snapshot(sources: list[bytes], given: Iterable[Path]) -> dict[str, Path]:
    """Return them by their names in a snapshot: all settings and fonts, and the downloads that are named.

    Args:
        sources: of the script. They name a model as its library does.
        given: the paths of ``--with``, which name all downloads in or around them.
    """
    library = LibraryFiles()
    files = {USERS_LIST: Path(path_in_home(USERS_LIST))} if users_places() else {}
    for unit in _units(b"\n".join(sources), [path.expanduser().absolute() for path in given]):
        members = library.members(unit, "")
        files |= {member.name: library.path_of(member) for member in members if stat.S_ISREG(member.mode)}
        # A snapshot has no links, so a file takes the place of the link to it.
        targets = {
            member.name: posixpath.normpath(f"{posixpath.dirname(member.name)}/{member.target}")
            for member in members
            if member.target
        }
        files |= {link: files[target] for link, target in targets.items() if target in files}
        files = {name: path for name, path in files.items() if name not in targets.values()}
    return {f"{IN_SNAPSHOT}/{name}": path for name, path in files.items()}


def _units(source: bytes, given: list[Path]) -> Iterator[str]:
    places = (*PLACES, *users_places())
    yield FONTS
    for place in places:
        folder, star, rest = place.partition("*")
        if not star:
            yield place
            continue
        top = Path(path_in_home(folder))
        for name in glob.glob(star + rest, root_dir=top):  # noqa: PTH207 - it leaves out hidden names
            path = top / name
            is_given = any([path.is_relative_to(other) or other.is_relative_to(path) for other in given])
            if is_given or _is_named(path, source):
                yield unit_of(folder + name.replace(os.sep, "/"), places)


def _is_named(path: Path, source: bytes) -> bool:
    """Return whether a text ends with a download's name, as ``"a/b"`` does for ``models--a--b``."""
    name = (path.name if path.is_dir() else path.stem).rpartition("--")[2]
    return bool(re.search(rb"""["'/]%b["']""" % re.escape(os.fsencode(name)), source))
