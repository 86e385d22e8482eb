"""The walk over a folder that all packers share; each says which links it follows and what it skips."""

from __future__ import annotations

import errno
import os
import stat
from collections.abc import Callable, Container, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple


class Entry(NamedTuple):
    """Something below a folder.

    Attributes:
        name: its relative path, with slashes.
        status: that of its target if it is a link that was followed.
    """

    name: str
    path: Path
    status: os.stat_result

    @property
    def is_file(self) -> bool:
        """Whether it is a regular file."""
        return stat.S_ISREG(self.status.st_mode)

    @property
    def is_folder(self) -> bool:
        """Whether it is a folder."""
        return stat.S_ISDIR(self.status.st_mode)

    @property
    def is_link(self) -> bool:
        """Whether it is a symbolic link that was not followed."""
        return stat.S_ISLNK(self.status.st_mode)

    @property
    def is_readable(self) -> bool:
        """Whether it is a file or a folder that this user may read."""
        rights = os.R_OK | os.X_OK if self.is_folder else os.R_OK
        return (self.is_file or self.is_folder) and os.access(self.path, rights)


def walk(
    root: Path,
    follow: Callable[[Path], bool] = lambda _link: False,
    skip: Callable[[Entry], object] = lambda _entry: False,
    *,
    is_strict: bool = True,
) -> Iterator[Entry]:
    """Yield everything below a folder in sorted order, each folder before its content.

    Args:
        root: the folder.
        follow: whether a link stands for its target.
        skip: whether to leave out an entry, with all that is below it.
        is_strict: False passes over what vanishes or cannot be listed.

    Raises:
        OSError: something cannot be listed, or a followed link is broken or leads to a folder around it.
    """

    def below(folder: Path, prefix: str, above: tuple[os.stat_result, ...]) -> Iterator[Entry]:
        status = folder.stat()
        if status.st_ino and any([os.path.samestat(status, other) for other in above]):
            raise OSError(errno.ELOOP, "this link leads to a folder that contains it; remove it", str(folder))
        for path in sorted(folder.iterdir(), key=lambda path: path.name):
            try:
                entry = Entry(prefix + path.name, path, path.lstat())
                if entry.is_link and follow(path):
                    entry = entry._replace(status=path.stat())
                if not skip(entry):
                    yield entry
                    if entry.is_folder:
                        yield from below(path, f"{entry.name}/", (*above, status))
            except OSError:
                if is_strict:
                    raise

    try:
        yield from below(root, "", ())
    except OSError:
        if is_strict:
            raise


def listed(names: Sequence[str], count_max: int = 8) -> str:
    """Return the first of some paths for a message of one line."""
    shown = ", ".join([name if name.isprintable() else ascii(name) for name in names[:count_max]])
    return f"{shown} and {len(names) - count_max} more" if len(names) > count_max else shown


def is_in_any(name: str, folders: Container[str]) -> bool:
    """Return whether a relative path lies below one of some folders, which are written with slashes."""
    return any([folder.as_posix() in folders for folder in Path(name).parents])


def absolute(path: Path | str) -> Path:
    """Return a path from the root, without ``..``; a symbolic link keeps its own name."""
    return Path(os.path.abspath(path))  # noqa: PTH100 - resolve() follows links
