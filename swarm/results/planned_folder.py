"""A folder as it will be after the actions that are decided so far. Nothing here changes the disk."""

from __future__ import annotations

import os
import posixpath
import stat
from collections.abc import Iterator, Mapping
from itertools import count
from pathlib import Path
from typing import Final, NamedTuple, final

from swarm.formats.file_names import LocalNames, allowed_name
from swarm.results.actions import Action, FileState, status_at
from swarm.results.changes import Kind
from swarm.results.databases import database_of
from swarm.results.save_log import SaveLog, Writer, version_text
from swarm.results.sources import Turn

_FOLDER: Final = os.stat_result((stat.S_IFDIR | 0o777, *[0] * 9))


class Present(NamedTuple):
    """What is at a place: the path at which its content can be read now, and its `os.lstat`."""

    path: str
    status: os.stat_result

    @property
    def is_folder(self) -> bool:
        """Whether it is a folder, and no link to one."""
        return stat.S_ISDIR(self.status.st_mode)

    @property
    def is_file(self) -> bool:
        """Whether it is a regular file."""
        return stat.S_ISREG(self.status.st_mode)

    @property
    def is_link(self) -> bool:
        """Whether it is a symbolic link."""
        return stat.S_ISLNK(self.status.st_mode)


@final
class PlannedFolder:
    """That of one transaction. A place is an absolute path without links among its folders.

    Its methods raise OSError.

    Args:
        top: the place of the folder.
        names: chooses the names that its disk allows.
        turns: by key, of the tasks whose files are no edits of the user.

    Attributes:
        actions: by place.
    """

    def __init__(self, top: str, names: LocalNames, log: SaveLog, turns: Mapping[str, Turn | None]) -> None:
        self.top: Final = top
        self.log: Final = log
        self.turns: Final = turns
        self.actions: Final[dict[str, Action]] = {}
        self._names = names
        self._children: dict[str, list[str]] = {}  # the places of the actions in each folder
        self._statuses: dict[str, os.stat_result | None] = {}

    def place_in(self, folder: str, name: str) -> str:
        """Return the place of one name in that of a folder."""
        if name == "..":
            return os.path.dirname(folder)
        return os.path.join(folder, self._names.name_in(Path(folder), name))

    def on_disk(self, place: str) -> os.stat_result | None:
        """Return the `os.lstat` of a place at the first call, so that no later edit goes unnoticed."""
        if place not in self._statuses:
            parent = self.actions.get(os.path.dirname(place))
            self._statuses[place] = None if parent and parent.makes_folder else status_at(place)
        return self._statuses[place]

    def present(self, place: str) -> Present | None:
        """Return what will be at a place, None for nothing."""
        action = self.actions.get(place)
        if action is None or action.kind is None or (action.kind == Kind.APPEND and action.old):
            status = self.on_disk(place)
            return status and Present(place, status)
        if action.kind == Kind.REMOVAL:
            return None
        if action.kind == Kind.FOLDER or not action.content:
            return Present(place, _FOLDER)
        return Present(action.content, os.lstat(action.content))

    def inside(self, place: str) -> list[str]:
        """Return the places that will be in a folder."""
        status = self.on_disk(place)
        names = os.listdir(place) if status and stat.S_ISDIR(status.st_mode) else []
        places = {os.path.join(place, name) for name in names}
        places.update(self._children.get(place, ()))
        return sorted([other for other in places if self.present(other)])

    def decide(self, place: str, kind: Kind | None, label: str = "", content: str = "") -> Action:
        """Return the action at a place, which takes over from any earlier one."""
        status, earlier = self.on_disk(place), self.actions.get(place)
        action = self.actions[place] = Action(
            place, kind, status and FileState.of(status), content, label=label
        )
        if earlier is None:
            self._children.setdefault(os.path.dirname(place), []).append(place)
        else:
            action.facts = earlier.facts
        return action

    def writer(self, place: str) -> Writer | None:
        """Return the task that has left what will be at a place, if it is one of the `turns`."""
        action = self.actions.get(place)
        if action is not None and action.writer is not None:
            return action.writer
        writer = self.last_writer(place)
        return writer if writer and writer.version == version_text(self.on_disk(place)) else None

    def last_writer(self, place: str) -> Writer | None:
        """Do as :meth:`writer`, whatever other programs have done since."""
        action = self.actions.get(place)
        writer = action.writer if action and action.writer else self.log.writer_of(place)
        return writer if writer and writer.key in self.turns else None

    def saved_goal(self, name: str, goal: str) -> str:
        """Return the target of a link, with the names that this disk gives to its parts."""
        parent = posixpath.dirname(name)
        wanted = posixpath.normpath(posixpath.join(parent, goal))
        if wanted.partition("/")[0] in ("", ".."):
            return goal
        top = Path(self.top)
        saved = self._names.place(top, wanted)
        return goal if saved == top / wanted else os.path.relpath(saved, self._names.place(top, parent))


def places_beside(place: str, label: str) -> Iterator[str]:
    """Yield ``NAME.LABEL.EXT``, ``NAME.LABEL-2.EXT`` and so on. A side file stays with its database."""
    folder, name = os.path.split(place)
    main = database_of(name)
    stem, extension = os.path.splitext(main)
    for number in count(1):
        mark = label.replace("/", "_")[:100] + (f"-{number}" if number > 1 else "")
        yield os.path.join(folder, allowed_name(f"{stem}.{mark}{extension}{name.removeprefix(main)}"))
