"""Turns the changes of a task into actions, without changing any of the user's files."""

from __future__ import annotations

import contextlib
import os
import posixpath
import shutil
import stat
from collections import defaultdict
from pathlib import Path
from typing import Final, NamedTuple, final

from swarm.results.actions import Action
from swarm.results.changes import Change, Kind
from swarm.results.conflicts import Judge, Reason, Verdict
from swarm.results.databases import SIDE_FILES, database_of
from swarm.results.headers import HEAD_BYTES, repeated_header
from swarm.results.moves import is_same_time, moved_files, moved_folders
from swarm.results.planned_folder import PlannedFolder, Present, places_beside
from swarm.results.reports import Report
from swarm.results.save_log import BEGUN, EXTENDED, Fact, Writer, append_subject
from swarm.results.sources import Conflict, Doubt, Place, SaveRules, Source
from swarm.results.staging import naming
from swarm.trees.descriptors import reading
from swarm.trees.hard_links import link_or_copy
from swarm.trees.layout import PARENT
from swarm.trees.originals import DELETED, NEW_MODE, Original
from swarm.trees.writer import is_equal
from swarm.workspace.capture import is_unlisted

RECENT_S: Final = 5.0
"""A file that is at most so much older than the submission may look new to a node."""


class _Folder(NamedTuple):
    """Where the names in a folder are. Behind a link that the user has just made, no file is changed."""

    place: str
    is_behind_new_link: bool = False


@final
class Decisions:
    """Those about one task, which add to the actions of a planned folder.

    Args:
        restarted: the subjects of the appends that begin anew in this transaction.
    """

    def __init__(
        self,
        source: Source,
        folder: PlannedFolder,
        rules: SaveRules,
        judge: Judge,
        report: Report,
        restarted: set[str],
    ) -> None:
        self._source = source
        self._folder = folder
        self._rules = rules
        self._judge = judge
        self._report = report
        self._restarted = restarted
        self._is_copy = rules.place == Place.COPY
        self._changes: dict[str, Change] = {}
        self._folders: dict[str, _Folder] = {}
        self._moved_from: dict[str, str] = {}  # by new name, the place of the user's file
        self._moved: set[str] = set()
        self._held: dict[str, tuple[Reason, str]] = {}  # of the files of databases that stay: why, and where

    def decide(self, changes: list[Change]) -> None:
        """Add the actions for some changes, which are in the order of `Staged.changes`.

        Raises:
            Conflict: see there.
            OSError: a name cannot be examined, which it names.
        """
        if self._rules.place == Place.RESULTS or (self._source.is_repeat and not self._is_copy):
            changes = [change for change in changes if change.kind != Kind.REMOVAL]
        self._changes = {change.name: change for change in changes}
        moves = {} if self._is_copy else self._find_moves(changes)
        self._hold_databases(changes)
        leftovers = self._leftovers(moves)
        for place in leftovers.values():
            self._folder.decide(place, Kind.REMOVAL)
        for change in changes:
            try:
                self._decide(change)
            except OSError as error:
                raise naming(error, self._report.shown(self._folder.top) / change.name) from None
        for name, place in leftovers.items():
            self._move_along(name, place)

    def _decide(self, change: Change) -> None:
        if change.kind == Kind.REMOVAL:
            self._remove(change)
        elif change.kind == Kind.FOLDER:
            self._make_folder(change)
        elif change.kind == Kind.FILE or not self._append(change):
            self._put(change)

    # Places

    def _locate(self, name: str) -> str | None:
        """Return the place of a name, None if there is no folder for it that the task may have seen."""
        parent = self._existing_folder(posixpath.dirname(name))
        if parent is None or parent.is_behind_new_link:
            return None
        return self._folder.place_in(parent.place, posixpath.basename(name))

    def _existing_folder(self, name: str) -> _Folder | None:
        if name in ("", "."):
            return _Folder(self._folder.top)
        if name not in self._folders and (parent := self._existing_folder(posixpath.dirname(name))):
            place = self._folder.place_in(parent.place, posixpath.basename(name))
            present = self._folder.present(place)
            if present is not None and present.is_folder:
                self._folders[name] = parent._replace(place=place)
            elif present is not None and self._may_follow(name, place, present) and os.path.isdir(place):
                is_new = parent.is_behind_new_link or self._judge.is_new_link(present, self._source)
                self._folders[name] = _Folder(os.path.realpath(place), is_new)
        return self._folders.get(name)

    def _may_follow(self, name: str, place: str, present: Present) -> bool:
        """Return whether there is a link that no save has made, and that the task has not displaced."""
        change = self._changes.get(name)
        is_displaced = change is not None and change.kind != Kind.APPEND
        if change is not None and change.kind == Kind.FOLDER:
            is_displaced = self._is_copy or (change.found is not None and change.found.change == DELETED)
        return present.is_link and not is_displaced and self._folder.writer(place) is None

    def _made_folder(self, name: str, mode: int = 0o777) -> _Folder:
        """Return a folder, which is made if need be: beside whatever else has its name."""
        if folder := self._existing_folder(name):
            return folder
        parent = self._made_folder(posixpath.dirname(name))
        wanted = place = self._folder.place_in(parent.place, posixpath.basename(name))
        if (present := self._folder.present(place)) and not present.is_folder:
            self._refuse(name)
            place = next(filter(self._has_no_file, places_beside(wanted, self._source.label)))
            self._report.conflict(wanted, Reason.NO_FOLDER, self._source.label, place, name)
        if self._folder.present(place) is None:
            self._new_folder(name, place, mode)
        self._folders[name] = parent._replace(place=place)
        return self._folders[name]

    def _has_no_file(self, place: str) -> bool:
        present = self._folder.present(place)
        return present is None or present.is_folder

    def _new_folder(self, name: str, place: str, mode: int) -> None:
        action = self._folder.decide(place, Kind.FOLDER, self._source.label)
        action.mode = mode & 0o777 or 0o777
        action.is_exclusive = self._is_exclusive(name, action)
        self._report.note(name, place, is_new=action.old is None)

    def _is_exclusive(self, name: str, action: Action) -> bool:
        return self._rules.is_strict and action.old is None and not self._source.is_forced(name)

    def _refuse(self, name: str, reason: Reason | None = None) -> None:
        if self._rules.is_strict:
            raise Conflict(name, reason == Reason.IN_USE)

    # Changes that concern several names

    def _find_moves(self, changes: list[Change]) -> dict[str, str]:
        displaced = {}
        for change in changes:
            if change.kind != Kind.APPEND and change.found and (place := self._locate(change.name)):
                present = self._folder.present(place)
                if present is not None and present.is_file and place not in self._folder.actions:
                    displaced[change.name] = present
        moves = moved_files(changes, displaced) if displaced else {}
        self._moved_from = {new: displaced[old].path for new, old in moves.items()}
        self._moved = set(moves.values())
        return moves

    def _leftovers(self, moves: dict[str, str]) -> dict[str, str]:
        """Return by new name the places of what no task sees in a moved folder, such as ``.git``."""
        removed = {name for name, one in self._changes.items() if one.found and one.found.change == DELETED}
        leftovers = {}
        for old, new in moved_folders(moves).items():
            folder = self._existing_folder(old)
            if folder is None or folder.place != self._locate(old):
                continue
            names = [os.path.basename(place) for place in self._folder.inside(folder.place)]
            unchanged = [last for last in names if f"{old}/{last}" not in self._changes]
            unlisted = [last for last in unchanged if is_unlisted(Path(folder.place), last)]
            if (old in removed or self._has_time_of(new, folder.place)) and not self._existing_folder(new):
                for last in unlisted:
                    place = os.path.join(folder.place, last)
                    if f"{new}/{last}" not in self._changes and place not in self._folder.actions:
                        leftovers[f"{new}/{last}"] = place
            elif unlisted == unchanged:  # whether the folder has moved, or only its files, is not known
                for last in [last for last in unlisted if last != "__pycache__"]:
                    self._report.left_behind(os.path.join(folder.place, last), new)
        return leftovers

    def _has_time_of(self, name: str, place: str) -> bool:
        """Return whether a task has left a folder with the time of another, as only a rename does."""
        change, status = self._changes.get(name), self._folder.on_disk(place)
        return change is not None and status is not None and is_same_time(change.mtime_ns, status.st_mtime_ns)

    def _move_along(self, name: str, old: str) -> None:
        del self._folder.actions[old]  # it has only made its folder count as empty
        place = self._folder.place_in(
            self._made_folder(posixpath.dirname(name)).place, posixpath.basename(name)
        )
        if self._folder.present(place) is None:
            self._folder.decide(place, Kind.FILE, self._source.label).moved_from = old

    def _hold_databases(self, changes: list[Change]) -> None:
        """Find the databases of which one file must stay, so that all of them do."""
        groups = defaultdict[str, dict[str, Change]](dict)
        for change in changes:
            if change.kind != Kind.FOLDER and (place := self._locate(change.name)):
                groups[database_of(place)][place] = change
        for main, members in groups.items():
            present = self._folder.present(main)
            if present is None or not present.is_file:
                continue
            reason = self._judge.why_database_stays(main, members, self._source)
            for place, change in members.items() if len(members) > 1 else ():
                if change.kind != Kind.APPEND and not self._has_content(place, change):
                    reason = reason or self._verdict(change, place).reason
            is_saved = all([self._has_content(place, change) for place, change in members.items()])
            if reason is not None and not is_saved:
                beside = self._main_beside(main, members)
                for place, change in members.items():
                    self._held[change.name] = (reason, beside + place.removeprefix(main))

    def _main_beside(self, main: str, members: dict[str, Change]) -> str:
        def fits(beside: str) -> bool:
            endings = [ending for ending in ("", *SIDE_FILES) if self._folder.present(beside + ending)]
            return all([self._has_content(beside + one, members.get(main + one)) for one in endings])

        return next(filter(fits, places_beside(main, self._source.label)))

    # Single changes

    def _verdict(self, change: Change, place: str) -> Verdict:
        if change.name in self._held:
            return Verdict(self._held[change.name][0])
        return self._judge.verdict(change, place, self._source, change.name in self._moved)

    def _has_content(self, place: str, change: Change | None) -> bool:
        present = self._folder.present(place)
        if present is None or change is None or not change.content or self._is_copy:
            return False
        return is_equal(Path(change.content), Path(present.path))

    def _remove(self, change: Change) -> None:
        place = self._locate(change.name)
        present = self._folder.present(place) if place else None
        if place is None or present is None:
            self._refuse(change.name)
            return
        if not (self._is_copy or Path(place).is_relative_to(self._folder.top)):
            return
        verdict = self._verdict(change, place)
        self._report.fault(change.name, verdict.fault)
        if verdict.reason is None:
            self._displace(change, place, present)
            action = self._folder.decide(place, Kind.REMOVAL)
            action.writer = None if present.is_folder else self._writer(change)
            return
        self._refuse(change.name, verdict.reason)
        if not present.is_folder and verdict.reason != Reason.OF_A_LATER_TASK:
            self._report.kept(place, verdict.reason)

    def _displace(self, change: Change, place: str, present: Present) -> None:
        """Prepare that something goes."""
        self._folders.pop(change.name, None)
        if present.is_folder:
            for inner in self._folder.inside(place):  # only a copy loses what its task has not seen
                if below := self._folder.present(inner):
                    self._displace(change, inner, below)
                    self._folder.decide(inner, Kind.REMOVAL)
        elif self._source.doubt and present.path == place and not self._has_content(place, change):
            self._keep(place, self._source.doubt)  # also a moved one, which may only look like another

    def _keep(self, place: str, doubt: Doubt) -> None:
        """Give a file that a doubtful task displaces another name."""
        steps = Path(os.path.relpath(place, doubt.root.resolve())).parts
        path = doubt.folder.resolve().joinpath(*[PARENT if step == os.pardir else step for step in steps])
        name = Path(os.path.relpath(path, self._folder.top)).as_posix()
        kept = os.path.join(self._made_folder(posixpath.dirname(name)).place, path.name)
        while self._folder.present(kept):  # the results are saved once more
            kept += "~"
        link_or_copy(Path(place), content := self._source.staged.area.new_path(name))
        self._folder.decide(kept, Kind.FILE, self._source.label, str(content)).moved_from = place
        self._report.doubt(self._source)

    def _make_folder(self, change: Change) -> None:
        name, found = change.name, change.found
        parent = self._made_folder(posixpath.dirname(name))
        place = self._folder.place_in(parent.place, posixpath.basename(name))
        present = self._folder.present(place)
        is_retyped = self._is_copy or (found is not None and found.change == DELETED)
        if present is not None and not present.is_folder and is_retyped and not parent.is_behind_new_link:
            if self._verdict(change, place).reason is None:
                self._displace(change, place, present)
                self._new_folder(name, place, change.mode)
        elif (present is None) != (found is None) and not (found is None and self._source.is_forced(name)):
            self._refuse(name)
        place = self._made_folder(name, change.mode).place
        if not (change.mtime_ns or found == NEW_MODE):
            return
        action = self._folder.actions.get(place) or self._folder.decide(place, Kind.FOLDER)
        action.mtime_ns = change.mtime_ns or action.mtime_ns
        if found == NEW_MODE and (status := self._folder.on_disk(place)) and not action.makes_folder:
            action.mode = status.st_mode & 0o7700 | change.mode & 0o077

    def _put(self, change: Change) -> None:
        """Decide about a whole file or a link."""
        name, label = change.name, self._source.label
        parent = self._made_folder(posixpath.dirname(name))
        place = self._folder.place_in(parent.place, posixpath.basename(name))
        present = self._folder.present(place)
        self._adjust_link(change)
        facts = self._claim(change, place, present) if change.is_claim else []
        verdict = (
            Verdict(Reason.EDITED) if present and parent.is_behind_new_link else self._verdict(change, place)
        )
        self._report.fault(name, verdict.fault)
        is_gone = present is None and change.found is not None and change.kind == Kind.FILE
        if verdict.reason is not None or (is_gone and not self._source.is_forced(name)):
            self._refuse(name, verdict.reason)
        if verdict.reason is None:
            if present is not None and name not in self._moved_from:
                self._inherit_mode(change, present)
            if present is not None:
                self._displace(change, place, present)
            action = self._place(change, place)
            action.facts += facts
            action.is_exclusive = self._is_exclusive(name, action)
            self._report.note(name, place, is_new=action.old is None)
            if change.kind == Kind.APPEND and change.found is not None:
                self._note_append(action, append_subject(place, change.found.digest), BEGUN, is_first=True)
        elif name not in self._held and self._has_content(place, change):
            self._rely_on(place, change)
        elif verdict.reason != Reason.OF_A_LATER_TASK:
            beside = self._beside(change, place)
            if self._has_content(beside, change):
                self._rely_on(beside, change)
            else:
                self._place(change, beside)
            self._report.conflict(place, verdict.reason, label, beside, name)

    def _beside(self, change: Change, place: str) -> str:
        if change.name in self._held:
            return self._held[change.name][1]
        places = places_beside(place, self._source.label)
        return next(one for one in places if not self._folder.present(one) or self._has_content(one, change))

    def _place(self, change: Change, place: str) -> Action:
        action = self._folder.decide(place, Kind.FILE, self._source.label, change.content)
        action.writer = self._writer(change)
        action.moved_from = self._moved_from.get(change.name, "")
        if action.moved_from and not change.mtime_ns:
            self._keep_recent_time(action)
        return action

    def _keep_recent_time(self, action: Action) -> None:
        """A node takes a time that is close to its present for its own, and does not tell it."""
        status = self._folder.on_disk(action.moved_from)
        if status is not None and status.st_mtime > self._source.given_at - RECENT_S:
            os.utime(action.content, ns=(status.st_mtime_ns, status.st_mtime_ns))

    def _rely_on(self, place: str, change: Change) -> None:
        """Take a file that is there already for the task's."""
        action = self._folder.actions.get(place) or self._folder.decide(place, None)
        writer = self._folder.writer(place) or self._writer(change)
        action.writer = writer._replace(is_successor=writer.is_successor or change.is_successor)

    def _writer(self, change: Change) -> Writer:
        return Writer(
            self._source.key,
            is_update=change.is_update,
            may_be_append=change.may_be_append,
            is_successor=change.is_successor,
        )

    def _adjust_link(self, change: Change) -> None:
        if stat.S_ISLNK(change.mode) and not self._is_copy:
            link = Path(change.content)
            goal = link.readlink().as_posix()
            if (saved := self._folder.saved_goal(change.name, goal)) != goal:
                link.unlink()
                link.symlink_to(saved)

    def _inherit_mode(self, change: Change, present: Present) -> None:
        """A private file stays private. A task that had its mode may restrict that, or make it executable."""
        if present.is_file and change.is_regular and not (self._is_copy or self._rules.is_strict):
            mode = present.status.st_mode & 0o777
            if change.found is not None and change.found.mtime_ns:
                mode = change.mode & (mode | 0o111)
            with contextlib.suppress(OSError):  # FAT has no modes
                os.chmod(change.content, mode)

    def _claim(self, change: Change, place: str, present: Present | None) -> list[Fact]:
        subject, key = f"{place}\0claim", self._source.key
        is_free = present is None or (self._rules.place == Place.RESULTS and not self._folder.writer(place))
        if not is_free and not self._folder.log.has(subject, key):
            fault = (
                f"{change.name!r} was created as a new file more than once, as tasks do not see each other's "
                "writes; if it is a lock or a database, give each task its own"
            )
            self._report.fault(change.name, fault)
        return [Fact(subject, key, is_only=True)] if is_free else []

    # Appends

    def _append(self, change: Change) -> bool:
        """Decide to add a task's part, if the original is there with or without the parts of others."""
        found, key = change.found, self._source.key
        assert found is not None, "an append has its original"
        parent = self._made_folder(posixpath.dirname(change.name))
        place = self._folder.place_in(parent.place, posixpath.basename(change.name))
        present = self._folder.present(place)
        if present is not None and self._may_follow(change.name, place, present):
            if not self._judge.is_new_link(present, self._source):
                present = self._folder.present(place := os.path.realpath(place))
        subject = append_subject(place, found.digest)
        if present is None and not found.size and change.name not in self._held:
            action = self._folder.decide(place, Kind.APPEND, self._source.label, change.content)
            action.is_exclusive = self._is_exclusive(change.name, action)
            action.mode = stat.S_IMODE(change.mode) if self._is_copy else 0
            self._note_append(action, subject, BEGUN, is_first=True)
            self._report.note(change.name, place, is_new=True)
            return True
        if (
            present is None
            or parent.is_behind_new_link
            or not self._may_append(change, place, present, subject)
        ):
            return False
        if not self._source.is_forced(change.name):
            self._refuse(change.name)
        earlier = self._folder.actions.get(place)
        has_parts = earlier is not None and earlier.kind == Kind.APPEND
        is_first = present.status.st_size == found.size and not has_parts
        is_done = subject not in self._restarted and self._folder.log.has(subject, key)
        if not is_done or (is_first and not self._source.is_repeat):
            self._add_part(change, found, place, present, is_first)
        return True

    def _may_append(self, change: Change, place: str, present: Present, subject: str) -> bool:
        found, writer = change.found, self._folder.writer(place)
        if not present.is_file or change.name in self._held or not os.access(present.path, os.W_OK):
            return False
        if writer is not None and writer.appends:
            return True
        if self._rules.place == Place.RESULTS:  # the first part replaces what an earlier job has left
            return False
        if found is None or not found.size or self._rules.run_times:
            return True
        is_known = present.status.st_size == found.size or self._folder.log.has(subject)
        return is_known and found.begins(Path(present.path))

    def _add_part(
        self, change: Change, found: Original, place: str, present: Present, is_first: bool
    ) -> None:
        action, last = self._folder.actions.get(place), self._folder.last_writer(place)
        has_content = action is not None and bool(action.content)
        is_empty = not present.status.st_size and not has_content
        has_begun = is_empty or (last is not None and last.appends == BEGUN)
        with open(change.content, "rb") as part:
            if has_begun and not is_empty:
                table = action.content if action and not present.status.st_size else present.path
                with reading(table) as file:
                    head = file.read(HEAD_BYTES)
                self._report.fault(change.name, repeated_header(change.name, head, part.read(HEAD_BYTES)))
            if action is not None and has_content:
                part.seek(found.size)
                with open(action.content, "ab") as earlier:
                    shutil.copyfileobj(part, earlier)
                action.moved_from = ""
            else:
                action = self._folder.decide(place, Kind.APPEND, self._source.label, change.content)
                action.skipped_bytes = found.size
        if found.mtime_ns or not found.size:  # else the task's copy had another mode
            # A task may restrict the file or make it executable, and no other undoes that.
            old = action.mode or stat.S_IMODE(present.status.st_mode)
            new = old & (change.mode | 0o7111) | change.mode & 0o111
            action.mode = new if new != old else action.mode
        subject = append_subject(place, found.digest)
        self._note_append(action, subject, BEGUN if has_begun else EXTENDED, is_first)

    def _note_append(self, action: Action, subject: str, appends: int, is_first: bool) -> None:
        action.writer = Writer(self._source.key, appends=appends)
        action.facts.append(Fact(subject, self._source.key, is_only=is_first))
        if is_first:
            self._restarted.add(subject)
