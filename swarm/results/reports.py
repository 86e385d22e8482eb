"""What the saver tells the user and its callers."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple, final

from swarm.results.conflicts import Reason
from swarm.results.sources import Source

CONFLICTS_SHOWN_MAX: Final = 10


class SavedFile(NamedTuple):
    """A file, link or folder that is wholly a task's.

    Attributes:
        name: as the task has called it.
        path: where it is, as the user knows that.
        is_new: whether that path was free.
        is_beside: whether something else stays at its name.
    """

    name: str
    path: Path
    is_new: bool
    is_beside: bool = False


@final
class Report:
    """Collects what the transactions of one saver have to tell.

    Args:
        root: the folder as the user knows it.
        top: its real path.
        sources: as in `SaveRules`.

    Attributes:
        faults: by name, why a saved file is not what a local run would have left, with the cure.
        lines, saved: of the transaction in progress.
    """

    def __init__(self, root: Path, top: str, sources: str) -> None:
        self.faults: Final[dict[str, str]] = {}
        self.lines: Final[list[str]] = []
        self.saved: Final[list[SavedFile]] = []
        self._root = root
        self._top = top
        self._prefix = os.path.join(top, "")
        self._sources = sources
        self._conflict_count = 0
        self._doubt_folders: set[Path] = set()

    def shown(self, place: str) -> Path:
        """Return a real path as the user knows it."""
        return self._root if place == self._top else self._root / place.removeprefix(self._prefix)

    def note(self, name: str, place: str, is_new: bool) -> None:
        """Take that something is saved under its own name."""
        self.saved.append(SavedFile(name, self.shown(place), is_new))

    def fault(self, name: str, text: str) -> None:
        """Take one of the `faults`, unless it is empty."""
        if text:
            self.faults[name] = text

    def conflict(self, place: str, reason: Reason, label: str, beside: str, name: str) -> None:
        """Take that a task's version of a name is saved beside what stays at its place."""
        kept, other = self.shown(place), self.shown(beside)
        self.saved.append(SavedFile(name, other, is_new=True, is_beside=True))
        why = (
            f"several {self._sources} wrote {kept}"
            if reason == Reason.OF_ANOTHER_TASK
            else f"{kept} {reason}"
        )
        self._say_conflict(f"{why}; the version of {label} is in {other}")
        if reason == Reason.NOT_SENT:
            self.faults.setdefault(
                name,
                f"a task has written {name!r}, but was not sent your file of that name, so its version is "
                f"in {other.name!r}; delete yours first, or send it with --with (in Python, workspace=[...])",
            )
        elif reason == Reason.IN_USE:
            self.faults.setdefault(
                name,
                f"a task has changed {name!r}, which a program has open for writing, so its version is in "
                f"{other.name!r}; close the file before such tasks run",
            )

    def kept(self, place: str, reason: Reason) -> None:
        """Take that a file stays which a task has deleted."""
        self._say_conflict(f"{self.shown(place)} {reason}, so it is kept although a task moved or deleted it")

    def left_behind(self, place: str, goal: str) -> None:
        """Take that the files beside an unlisted folder have all moved to another."""
        if os.path.isdir(place):
            self._say_conflict(
                f"warning: {self.shown(place)} stays where it is, although the files beside it have moved to "
                f"{goal}; tasks do not see it, so move it yourself if it belongs there"
            )

    def doubt(self, source: Source) -> None:
        """Take that a file is kept which a doubtful task has displaced."""
        if source.doubt is not None and source.doubt.folder not in self._doubt_folders:
            self._doubt_folders.add(source.doubt.folder)
            self.lines.append(
                f"warning: task {source.label!r} {source.doubt.reason}; "
                f"your files that such tasks deleted or replaced are kept in {source.doubt.folder}"
            )

    def tell(self, say: Callable[[str], object]) -> None:
        """Say and forget the `lines`."""
        for line in self.lines:
            say(line)
        self.lines.clear()

    def _say_conflict(self, line: str) -> None:
        self._conflict_count += 1
        if self._conflict_count < CONFLICTS_SHOWN_MAX:
            self.lines.append(line)
        elif self._conflict_count == CONFLICTS_SHOWN_MAX:
            self.lines.append(f"{line}; later conflicts are not listed")
