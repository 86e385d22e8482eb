"""What the saver has decided to do on the disk, and an order of that in which no byte is ever missing."""

from __future__ import annotations

import heapq
import os
import stat
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from swarm.results.changes import Kind
from swarm.results.databases import database_of
from swarm.results.save_log import Fact, Writer

CREATION, APPEND, REPLACEMENT, CLEARING, REMOVAL = range(5)
"""The phases of a transaction. A clearing is a removal that makes way for a file of another type."""
_FOLDER: Final = (stat.S_IFDIR, 0, 0, 0, 0)


class FileState(NamedTuple):
    """Tells whether something on the disk has changed since the saver has decided about it.

    Attributes:
        ctime_ns: 0 if the saver itself may change that time, by way of another name of the file.
    """

    type: int
    inode: int
    size: int
    mtime_ns: int
    ctime_ns: int

    @classmethod
    def of(cls, status: os.stat_result) -> FileState:
        """Return that of an `os.lstat`. All folders are alike."""
        if stat.S_ISDIR(status.st_mode):
            return cls(*_FOLDER)
        ctime_ns = status.st_ctime_ns if status.st_nlink == 1 else 0
        return cls(stat.S_IFMT(status.st_mode), status.st_ino, status.st_size, status.st_mtime_ns, ctime_ns)

    @property
    def is_folder(self) -> bool:
        """Whether it is that of a folder."""
        return self.type == stat.S_IFDIR

    def matches(self, status: os.stat_result) -> bool:
        """Return whether an `os.lstat` shows this state."""
        ctime_ns = status.st_ctime_ns if self.ctime_ns else 0
        return self == FileState.of(status)._replace(ctime_ns=ctime_ns)


@dataclass(slots=True)
class Action:
    """All that a transaction does at one path.

    Attributes:
        place: that path, which is absolute and has no link among its folders.
        kind: None if the right file is there already.
        old: what is there now, None for nothing.
        content: the staged file or link.
        skipped_bytes: at the start of the content of an append, which the file has already.
        label: as in `Source`.
        mode, mtime_ns: to be set at the end, unless they are 0.
        moved_from: the user's file that has this content and loses its name, or a folder's unlisted entry.
        original: the state of that file, if the content has become a hard link to it.
        is_exclusive: whether it is a conflict if another program makes that name first.
        writer, facts: for the `SaveLog`, once it is done.
    """

    place: str
    kind: Kind | None
    old: FileState | None = None
    content: str = ""
    skipped_bytes: int = 0
    label: str = ""
    mode: int = 0
    mtime_ns: int = 0
    moved_from: str = ""
    original: FileState | None = None
    is_exclusive: bool = False
    writer: Writer | None = None
    facts: list[Fact] = field(default_factory=list)
    phase: int = CREATION

    @property
    def displaces(self) -> bool:
        """Whether it takes something away that is on the disk."""
        if self.old is None or self.kind in (None, Kind.APPEND):
            return False
        return not (self.kind == Kind.FOLDER and self.old.is_folder)

    @property
    def makes_folder(self) -> bool:
        """Whether it makes a folder, so that nothing is below its place yet."""
        return self.kind == Kind.FOLDER and not (self.old and self.old.is_folder)


def status_at(path: str) -> os.stat_result | None:
    """Return the `os.lstat` of a path, None if nothing is there; raises OSError."""
    try:
        return os.lstat(path)
    except (FileNotFoundError, NotADirectoryError):
        return None


def in_safe_order(actions: Mapping[str, Action]) -> list[Action]:
    """Give some actions their phases, and return them so that a moved file gets its new name first.

    Names that are swapped need a temporary one, as they did in the task. That is in the staging folder.
    """
    required = defaultdict[str, list[str]](list)  # by place, those whose actions must come later
    wished = defaultdict[str, list[str]](list)
    for place, action in actions.items():
        action.phase = _phase_of(action, actions)
        parent = os.path.dirname(place)
        if (above := actions.get(parent)) and above.makes_folder:
            required[parent].append(place)
        elif above and above.displaces:
            required[place].append(parent)
        if action.content and action.moved_from in actions:
            wished[place].append(action.moved_from)
        elif not action.content and os.path.dirname(action.moved_from) in actions:
            required[place].append(os.path.dirname(action.moved_from))
        if (main := database_of(place)) != place and main in actions and actions[main].displaces:
            # No log may ever stand beside another version of its database.
            first, second = (place, main) if action.kind == Kind.REMOVAL else (main, place)
            wished[first].append(second)
    return _sorted(actions, required, wished)


def _phase_of(action: Action, actions: Mapping[str, Action]) -> int:
    if not action.displaces:
        return APPEND if action.kind == Kind.APPEND and action.old else CREATION
    if action.kind != Kind.REMOVAL:
        return REPLACEMENT
    above: Action | None = action
    while above and above.kind == Kind.REMOVAL:
        above = actions.get(os.path.dirname(above.place))
    return CLEARING if above and above.displaces else REMOVAL


def _sorted(
    actions: Mapping[str, Action], required: dict[str, list[str]], wished: dict[str, list[str]]
) -> list[Action]:
    """Kahn's algorithm, by phases. In a cycle, a wish is dropped."""
    needs = dict.fromkeys(actions, 0)
    wishes = dict.fromkeys(actions, 0)
    for edges, counts in ((required, needs), (wished, wishes)):
        for later in edges.values():
            for place in later:
                counts[place] += 1
    numbers = {place: number for number, place in enumerate(actions)}
    possible: list[tuple[bool, int, bool, int, str]] = []

    def offer(place: str) -> None:
        if not needs[place]:
            action = actions[place]
            is_final = not (
                action.is_exclusive or action.kind == Kind.FOLDER
            )  # a lost claim undoes the others
            heapq.heappush(possible, (wishes[place] > 0, action.phase, is_final, numbers[place], place))

    for place in actions:
        offer(place)
    ordered: dict[str, Action] = {}
    while possible:
        *_, place = heapq.heappop(possible)
        if place not in ordered:
            ordered[place] = actions[place]
            for edges, counts in ((required, needs), (wished, wishes)):
                for other in edges.get(place, ()):
                    counts[other] -= 1
                    offer(other)
    assert len(ordered) == len(actions), "folders and their content form no cycle"
    return list(ordered.values())
