"""Where the folders of a workspace lie in a node's tree.

The tree begins at a folder above all of them, so that relative paths lead from one to another. The client
names an entry from the project, as ``../Pictures/a.jpg``; a node names it from the top of the tree.
"""

from __future__ import annotations

import os
import posixpath
import re
from typing import Any, Final, NamedTuple

PARENT: Final = "_parent"
"""Stands for ``..`` among the files that a program returns."""
OPTIONAL: Final = "/././././"
"""Stands before the name of a file that swarm opens in a traced process, and can do without."""
FOLDERS_VARIABLE: Final = "SWARM_WORKSPACE_FOLDERS"
"""In a task that sees the client's paths: its folders, as a JSON list."""


class Layout(NamedTuple):
    """The default is that of a workspace with one folder.

    Attributes:
        top: the client's absolute path of the tree, with slashes, and one at the end.
        project: the name of the folder in which tasks start.
        home: the client's home folder without links, unless it is on another drive.
        needs_tracing: whether a node that cannot translate paths has to refuse the tasks.
        places: the names of the folders and files that are described in full.
        inodes: of those, if a node that sees the very same may use them directly.
        by_name: those that ``--with`` has named.
        home_link: the path by which the client knows its home folder, if that leads through a link.
        home_identity: tells that folder from another at the same path.
    """

    top: str = ""
    project: str = ""
    home: str = ""
    needs_tracing: bool = False
    places: tuple[str, ...] = ()
    inodes: tuple[str, ...] = ()
    by_name: tuple[str, ...] = ()
    home_link: str = ""
    home_identity: str = ""

    @property
    def has_added(self) -> bool:
        """Whether it has more than one folder, or than one project in whose subfolder tasks start."""
        return bool(self.home) or not all([is_within(name, self.places[0]) for name in self.places])

    def tree_name(self, name: str) -> str:
        """Return a node's name for one of the client."""
        return posixpath.normpath(f"{self.project}/{name}") if self.top else name

    def own_name(self, name: str) -> str:
        """Return the client's name for one of a node."""
        return posixpath.relpath(f"/{name}", f"/{self.project}") if self.top else name

    def result_name(self, name: str) -> str:
        """Return a node's name as it is among the files that a program returns."""
        return "/".join([PARENT if part == ".." else part for part in self.own_name(name).split("/")])

    def shown(self, name: str) -> str:
        """Return a node's name as the user would type it."""
        return self.top + name if is_within(own := self.own_name(name), "..") else own

    def covers(self, name: str) -> bool:
        """Return whether the tree has all that the client has at a name."""
        return not self.top or any([is_within(name, place) for place in self.places])


def layout_untrusted(fields: Any) -> Layout:
    """Return a layout that was packed as a list; ValueError or TypeError if it is malformed."""
    layout = Layout(*[tuple(one) if isinstance(one, list) else one for one in fields])  # type: ignore[arg-type]
    if list(map(type, layout)) != list(map(type, Layout())) or bool(layout.top) != bool(layout.project):
        raise TypeError("a field of its layout has the wrong type")
    if layout.top and {"", ".", ".."} & {
        *"/".join([layout.project, *layout.places, *layout.by_name]).split("/")
    }:
        raise ValueError("a folder leads out of the tree")
    return layout


def optional(path: os.PathLike[str] | str) -> str:
    """Return a path whose opening raises OSError, and stops no task, if the file was not sent."""
    folder, name = os.path.split(path)
    return f"{folder or '.'}{OPTIONAL}{name}"


def from_result_name(name: str) -> str:
    """Return the client's name for a `Layout.result_name`."""
    return re.sub(rf"^(?:{PARENT}(?:/|\Z))+", lambda found: found[0].replace(PARENT, ".."), name)


def is_within(path: str, folder: str) -> bool:
    """Return whether a normalized path is a folder or lies below it."""
    return f"{path}/".startswith(f"{folder.rstrip('/')}/")


def steps_to(name: str) -> list[str]:
    """Return the folders that lead to a relative path, and that path."""
    parts = name.split("/")
    return ["/".join(parts[: at + 1]) for at in range(len(parts))] if name else []
