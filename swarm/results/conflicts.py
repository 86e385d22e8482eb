"""The one rule for conflicts.

A change may take away what is at its name only if that is the version which its task has found, or the
scratch file of an earlier task, and if no program has it open for writing. A database is judged together with
its side files.
"""

from __future__ import annotations

import enum
from collections.abc import Container
from pathlib import Path
from typing import NamedTuple, final

from swarm.results.changes import Change, Kind
from swarm.results.databases import LOGS, SIDE_FILES, is_database
from swarm.results.in_use import OpenFiles
from swarm.results.planned_folder import PlannedFolder, Present
from swarm.results.save_log import Writer
from swarm.results.sources import Place, SaveRules, Source
from swarm.trees.changes import Version, is_newer, version_of
from swarm.trees.descriptors import reading
from swarm.trees.originals import DELETED, Original, link_digest
from swarm.trees.writer import is_equal


class Reason(enum.StrEnum):
    """Why something stays; each follows its name in a sentence."""

    EDITED = "has changed since the job was submitted"
    NOT_SENT = "was not sent to the task, so it is kept"
    IN_USE = "is open for writing"
    SAVED_BEFORE = "is kept, since the job was saved here before"
    FOLDER = "is a folder"
    NO_FOLDER = "is no folder"
    OF_ANOTHER_TASK = "is another task's"
    OF_A_LATER_TASK = "is a later task's"


class Verdict(NamedTuple):
    """Why a change cannot be made, None if it can; and why the files will differ from a local run's."""

    reason: Reason | None = None
    fault: str = ""


@final
class Judge:
    """Applies the rule in one transaction.

    Args:
        unedited: the versions of hard links that were found unedited. Changing one name dates the others.
    """

    def __init__(self, folder: PlannedFolder, rules: SaveRules, unedited: set[Version]) -> None:
        self._folder = folder
        self._rules = rules
        self._unedited = unedited
        self._is_copy = rules.place == Place.COPY
        self._open_files = OpenFiles(is_private=self._is_copy)

    def verdict(self, change: Change, place: str, source: Source, is_moved: bool) -> Verdict:
        """Judge a change at its place.

        If it `is_moved`, the file there is known to be the task's version, and lives on under another name.
        """
        present, writer = self._folder.present(place), self._folder.writer(place)
        if present is not None and present.is_folder:
            return Verdict(self._why_folder_stays(change, place))
        verdict = self._among_tasks(change, present, writer, source) if writer else None
        if present is None:
            is_superseded = verdict and verdict.reason == Reason.OF_A_LATER_TASK and self._is_copy
            return Verdict(
                Reason.OF_A_LATER_TASK if is_superseded else None, verdict.fault if verdict else ""
            )
        if verdict is None:
            verdict = Verdict(None if is_moved else self._why_file_stays(change, present, source, writer))
        if verdict.reason is None and source.is_repeat and self._rules.place == Place.OWN:
            return Verdict(Reason.SAVED_BEFORE)
        if verdict.reason is None and self.is_in_use(place):
            return Verdict(Reason.IN_USE)
        return verdict

    def why_database_stays(self, main: str, changed: Container[str], source: Source) -> Reason | None:
        """Judge those files of a database that a task has not `changed`, given the places."""
        for place in () if self._is_copy else (main, *[main + ending for ending in SIDE_FILES]):
            if place in changed or not (status := self._folder.on_disk(place)) or self._folder.writer(place):
                continue
            is_log = place.endswith(LOGS) and status.st_size > 0
            if self.is_in_use(place):
                return Reason.IN_USE
            if (is_log or place == main) and is_newer(status, source.given_at):
                return Reason.EDITED
            if is_log and _has_changes(place) and is_database(main):
                return Reason.EDITED
        return None

    def is_in_use(self, place: str) -> bool:
        """Return whether a program has a file open for writing."""
        status = self._folder.on_disk(place)
        return status is not None and self._open_files.is_written(place, status)

    def is_new_link(self, present: Present, source: Source) -> bool:
        """Return whether the user has made a link since a task was given the folder."""
        return not self._is_copy and is_newer(present.status, source.given_at)

    def _why_folder_stays(self, change: Change, place: str) -> Reason | None:
        found = change.found
        is_found = found is not None and found.change == DELETED and not found.is_file
        return None if self._is_copy or (is_found and not self._folder.inside(place)) else Reason.FOLDER

    def _among_tasks(
        self, change: Change, present: Present | None, writer: Writer, source: Source
    ) -> Verdict | None:
        """Judge a change to what a task has left. Return None if this one has started from that."""
        if writer.key == source.key:
            return None if writer.appends or change.kind == Kind.REMOVAL else Verdict()
        turn, other = source.turn, self._folder.turns[writer.key]
        is_ordered, is_later = False, True
        if turn is not None and other is not None and turn.job == other.job:
            is_ordered, is_later = True, turn.task > other.task
        if self._is_copy:
            has_seen = writer.appends > 0 or other is None or source.has_seen(other)
        else:
            has_seen = _is_found(change.found, present)
        if has_seen and (is_later or self._is_copy):
            return None
        is_lost_update = change.is_update if is_later else writer.is_update
        is_lost_update |= not is_ordered and writer.is_update and change.found is not None
        if is_lost_update and not has_seen:
            fault = (
                f"{source.label!r} and another task have each changed {change.name!r} without the changes of "
                "the other; wait for one of them first, or pass its future as an argument"
            )
            return Verdict(Reason.OF_ANOTHER_TASK, fault if self._rules.reports_updates else "")
        if (
            (writer.is_successor if is_later else change.is_successor)
            and present is not None
            and not has_seen
        ):
            return Verdict(Reason.OF_ANOTHER_TASK, self._collision(change, present, source))
        is_blind = self._is_copy or change.kind == Kind.FILE
        if not (is_ordered and is_blind) or writer.appends or change.is_claim:
            return None if has_seen else Verdict(Reason.OF_ANOTHER_TASK)
        if (change.may_be_append or writer.may_be_append) and not has_seen:
            fault = (
                f"several tasks have written {change.name!r} on a node that cannot tell an append from a "
                "new version; give each task its own file"
            )
            return Verdict(Reason.OF_ANOTHER_TASK, fault)
        return Verdict(None if is_later else Reason.OF_A_LATER_TASK)

    def _collision(self, change: Change, present: Present, source: Source) -> str:
        """Return the fault of two tasks that have moved files to one name, "" if that is none."""
        is_same = change.content and not self._is_copy and is_equal(Path(change.content), Path(present.path))
        if is_same:
            return ""
        return (
            f"{source.label!r} and another task have each put a file at {change.name!r} without seeing the "
            "other's; give each its own name, or wait for one of them first"
        )

    def _why_file_stays(
        self, change: Change, present: Present, source: Source, writer: Writer | None
    ) -> Reason | None:
        found, status = change.found, present.status
        if self._is_copy:
            return None
        if not (present.is_file or present.is_link):
            return Reason.NOT_SENT
        if writer is None and self._is_edited(present):
            return Reason.EDITED
        if self._rules.place == Place.RESULTS:
            return None
        if change.kind == Kind.APPEND:
            return None if found and found.size and _is_found(found, present) else Reason.EDITED
        if status.st_mtime in self._rules.run_times or source.is_forced(change.name):
            return None
        if found is None:
            return Reason.EDITED if is_newer(status, source.given_at) else Reason.NOT_SENT
        if present.is_link and writer is None and self.is_new_link(present, source):
            return None if found.digest == link_digest(present.path) else Reason.EDITED
        return None if _is_found(found, present) else Reason.EDITED

    def _is_edited(self, present: Present) -> bool:
        status = present.status
        version = version_of(status)
        is_edited = version not in self._unedited and is_newer(status, self._rules.keep_after)
        if status.st_nlink > 1 and not is_edited:
            self._unedited.add(version)
        return is_edited


def _is_found(found: Original | None, present: Present | None) -> bool:
    """Return whether a task was given what is at a name. Of most links, it does not tell the target."""
    if found is None or present is None:
        return found is None and present is None
    if present.is_link and (not found.is_file or found.digest == link_digest(present.path)):
        return True
    return found.is_file and found.is_at(Path(present.path))


def _has_changes(log: str) -> bool:
    """SQLite may keep a finished journal, whose header it has wiped."""
    with reading(log) as file:
        return bool(file.read(8).strip(b"\0"))
