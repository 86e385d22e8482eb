"""Performs the actions of a transaction. Performing them again, after any part of that, completes it.

Staged content is durable before the first action. So an action is done once its content has left the staging
folder, and a power cut may undo actions, but destroys nothing.
"""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
import stat
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, final

from swarm.results.actions import CREATION, REPLACEMENT, Action, status_at
from swarm.results.appending import append, appended_bytes
from swarm.results.changes import Kind
from swarm.results.conflicts import Reason
from swarm.results.databases import SIDE_FILES, database_of
from swarm.results.durability import sync_all
from swarm.results.in_use import OpenFiles
from swarm.results.planned_folder import places_beside
from swarm.results.reports import Report
from swarm.results.save_log import Fact, SaveLog, version_text
from swarm.results.sources import Conflict
from swarm.results.staging import naming
from swarm.trees.attributes import inherit_attributes
from swarm.trees.changes import is_newer
from swarm.trees.hard_links import try_link
from swarm.trees.writer import is_equal

_STALE_S: Final = 1.0
"""Decisions that are older are checked again for files in use."""


@dataclass(slots=True)
class Plan:
    """All that completing a transaction needs.

    Attributes:
        top: the real path of its folder.
        actions: in their order.
        facts: for the `SaveLog`, once all are done.
        folders: the staging folders.
        decided_at: a `time.time` before the first decision.
    """

    top: str
    actions: list[Action]
    facts: list[Fact] = field(default_factory=list)
    folders: list[str] = field(default_factory=list)
    decided_at: float = 0.0


@final
class Transaction:
    """One attempt to perform a plan.

    Args:
        is_durable: whether each phase reaches the disk before the next.
        is_copy: whether the folder is a `Place.COPY`, whose tracer must see plain renames and appends.
        is_resumed: whether an earlier attempt may have done a part.
    """

    def __init__(
        self,
        plan: Plan,
        log: SaveLog,
        report: Report,
        *,
        is_durable: bool,
        is_copy: bool = False,
        is_resumed: bool = False,
    ) -> None:
        self._plan = plan
        self._log = log
        self._report = report
        self._is_durable = is_durable
        self._is_copy = is_copy
        self._is_resumed = is_resumed
        self._held: dict[str, Reason] = {}
        self._done: list[Action] = []
        self._unsynced: set[str] = set()
        self._spent: list[str] = []  # staged names of content that is in place, though not yet durably

    def run(self) -> BaseException | None:
        """Perform the actions and record them.

        Returns:
            None, a `Conflict` after which nothing has changed, or an OSError that names the first file which
            could not be saved. Nothing is replaced or deleted after that.

        Raises:
            OSError: the plan is still needed.
        """
        if self._is_resumed or (self._is_durable and time.time() - self._plan.decided_at > _STALE_S):
            self._held = _held_among(self._plan)
        error: OSError | None = None
        phase, has_displaced, unmade = CREATION, False, set[str]()
        for action in self._plan.actions:
            if error is not None and (action.displaces or os.path.dirname(action.place) in unmade):
                unmade.add(action.place)  # a link may still have its name
                continue
            if action.phase > phase and action.phase >= REPLACEMENT:
                self._sync()
            phase = action.phase
            has_displaced |= action.displaces
            try:
                self._perform(action)
            except Conflict as conflict:
                self._undo()
                return conflict
            except OSError as cause:
                error = error or naming(cause, self._report.shown(action.place))
                unmade.add(action.place)
            else:
                self._done.append(action)
        if error is not None and has_displaced:
            self._rescue()
        self._sync()  # first, since a moved file with a new time no longer matches its removal
        self._set_attributes()
        self._sync()
        self._record(is_whole=error is None)
        return error

    def _perform(self, action: Action) -> None:
        if self._is_resumed and _is_behind_link(action.place) and not action.content:
            return  # its folder is gone, and the link may lead to the moved files
        if action.kind == Kind.REMOVAL:
            self._remove(action)
        elif action.kind == Kind.FOLDER:
            self._make_folder(action)
        elif action.content and (not self._is_resumed or self._is_pending(action)):
            self._append(action) if action.kind == Kind.APPEND else self._put(action)
        elif action.moved_from and not action.content:
            is_there = not _is_behind_link(action.moved_from) and os.path.lexists(action.moved_from)
            if is_there and not os.path.lexists(action.place):
                os.rename(action.moved_from, action.place)
        self._unsynced.add(os.path.dirname(action.place))

    def _is_pending(self, action: Action) -> bool:
        if _is_pending(action):
            return True
        self._spent.append(action.content)
        return False

    def _why_kept(self, action: Action, status: os.stat_result) -> Reason | None:
        is_unchanged = action.old is not None and action.old.matches(status)
        if not is_unchanged or (self._is_resumed and _is_behind_link(action.place)):
            return Reason.EDITED
        return self._held.get(action.place)

    def _remove(self, action: Action) -> None:
        status = status_at(action.place)
        if status is None or action.old is None:
            return
        if reason := self._why_kept(action, status):
            action.writer = None
            self._report.kept(action.place, reason)
        elif action.old.is_folder:
            with contextlib.suppress(OSError):  # it has got files meanwhile
                os.rmdir(action.place)
        else:
            os.unlink(action.place)

    def _make_folder(self, action: Action) -> None:
        if not action.makes_folder:
            return
        if action.old is not None and (status := status_at(action.place)):
            if self._why_kept(action, status) is None:
                os.unlink(action.place)
        try:
            os.mkdir(action.place, action.mode | stat.S_IRWXU)
        except FileExistsError:
            self._refuse(action)
            if not stat.S_ISDIR(os.lstat(action.place).st_mode):
                raise

    def _put(self, action: Action) -> None:
        place = action.place
        status = status_at(place) if action.old else None
        reason = self._held.get(place) if status is None else self._why_kept(action, status)
        if status is not None and reason is None:
            if not stat.S_ISDIR(status.st_mode):
                self._move(action, place)
                return
            with contextlib.suppress(OSError):  # it has got files meanwhile
                os.rmdir(place)
        if reason is None and self._create(action, place):
            return
        self._refuse(action)
        action.writer = None
        if place in self._held or not is_equal(Path(action.content), Path(place)):
            beside = next(one for one in places_beside(place, action.label) if self._create(action, one))
            name = os.path.relpath(place, self._plan.top)
            self._report.conflict(place, reason or Reason.EDITED, action.label, beside, name)

    def _create(self, action: Action, place: str) -> bool:
        """Give some content a name if that is free, also of a file that another program makes just now."""
        if os.path.lexists(place):
            return False
        if not (self._is_copy or action.original):
            inherit_attributes(Path(action.content), Path(place))
        try:
            if not self._is_copy and try_link(action.content, place):
                self._spent.append(action.content)
                return True
        except FileExistsError:
            return False
        self._move(action, place)
        return True

    def _move(self, action: Action, place: str) -> None:
        if not (self._is_copy or action.original):
            inherit_attributes(Path(action.content), Path(place))
        try:
            os.replace(action.content, place)
        except OSError as error:
            if error.errno != errno.EXDEV:  # between two mounts of one disk
                raise
            _replace_by_copy(action.content, place)
            self._spent.append(action.content)

    def _append(self, action: Action) -> None:
        place, start = action.place, action.skipped_bytes
        status = status_at(place)
        if status is None and not (self._is_copy or start) and self._create(action, place):
            return
        self._refuse(action)
        if status is not None and not stat.S_ISREG(status.st_mode):
            self._put(action)
            return
        if status is not None and self._is_resumed:
            start += appended_bytes(action.content, start, place, action.old.size if action.old else 0)
        append(action.content, start if status else 0, place)
        self._unsynced.add(place)
        self._spent.append(action.content)

    def _refuse(self, action: Action) -> None:
        if action.is_exclusive and not self._is_resumed:
            raise Conflict(Path(os.path.relpath(action.place, self._plan.top)).as_posix())

    def _undo(self) -> None:
        """Remove the names that were claimed; they come before all else."""
        for action in reversed(self._done):
            if action.is_exclusive:
                with contextlib.suppress(OSError):  # another program has begun to use the folder
                    os.rmdir(action.place) if action.kind == Kind.FOLDER else os.unlink(action.place)

    def _sync(self) -> None:
        if self._is_durable:
            sync_all(self._unsynced)
        self._unsynced.clear()
        for content in self._spent:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(content)
        self._spent.clear()

    def _rescue(self) -> None:
        """Give names to the content that is still staged: it may be all that is left of a moved file."""
        folder = Path(self._plan.top, f"swarm-unsaved-{os.urandom(3).hex()}")
        done = set(map(id, self._done))
        for action in self._plan.actions:
            if action.content and id(action) not in done and os.path.lexists(action.content):
                steps = Path(os.path.relpath(action.place, self._plan.top)).parts
                path = folder.joinpath(*[step for step in steps if step != os.pardir])
                path.parent.mkdir(parents=True, exist_ok=True)
                shutil.move(action.content, path)
                self._unsynced.update(map(str, [path, *path.parents[: len(steps) + 1]]))
        if folder.exists():
            self._report.lines.append(
                f"the files that are not in place are in {self._report.shown(str(folder))}"
            )

    def _set_attributes(self) -> None:
        """Set them last, since each name that comes or goes gives its folder the present time."""
        for action in self._done:
            mode = 0 if action.makes_folder else action.mode
            if not (mode or action.mtime_ns) or not (status := status_at(action.place)):
                continue
            if stat.S_ISLNK(status.st_mode) or (action.original and not action.original.matches(status)):
                continue
            with contextlib.suppress(OSError):  # FAT has no modes
                if mode:
                    os.chmod(action.place, mode)
                    self._unsynced.add(action.place)
            with contextlib.suppress(OSError, OverflowError):  # a time that this disk cannot store
                if action.mtime_ns:
                    os.utime(action.place, ns=(action.mtime_ns, action.mtime_ns))

    def _record(self, is_whole: bool) -> None:
        facts = [fact for action in self._done for fact in action.facts]
        writers = {}
        for action in self._done:
            if (writer := action.writer) is not None and writer.appends:
                writers[action.place] = writer._replace(version=version_text(status_at(action.place)))
            elif writer is not None:
                writers[action.place] = writer
        self._log.commit([*facts, *self._plan.facts] if is_whole else facts, writers)


def _is_pending(action: Action) -> bool:
    content, present = status_at(action.content), status_at(action.place)
    return content is not None and not (present and os.path.samestat(content, present))


def _is_behind_link(place: str) -> bool:
    parent = os.path.dirname(place)
    return os.path.realpath(parent) != parent


def _held_among(plan: Plan) -> dict[str, Reason]:
    """Return by place why files stay that have come into use since the decisions, with their databases."""
    pending = {
        action.place: action
        for action in plan.actions
        if action.kind in (Kind.FILE, Kind.REMOVAL) and (not action.content or _is_pending(action))
    }
    planned = {action.place for action in plan.actions}
    open_files, held = OpenFiles(), dict[str, Reason]()
    for main in {database_of(place) for place, action in pending.items() if action.displaces}:
        members = [main + ending for ending in ("", *SIDE_FILES)]
        statuses = {place: status for place in members if (status := status_at(place))}
        for place, status in statuses.items():
            action = pending.get(place)
            if action is not None:
                has_changed = action.old is None or not action.old.matches(status)
            else:
                has_changed = (
                    place not in planned and is_newer(status, plan.decided_at) and status.st_size > 0
                )
            if open_files.is_written(place, status):
                held.update(dict.fromkeys(members, Reason.IN_USE))
            elif has_changed and len(statuses) > 1:
                held.update(dict.fromkeys(members, Reason.EDITED))
    return held


def _replace_by_copy(content: str, place: str) -> None:
    copy = os.path.join(os.path.dirname(place), f".swarm-{os.urandom(8).hex()}")
    try:
        shutil.copy2(content, copy, follow_symlinks=False)
        sync_all([copy])
        os.replace(copy, place)
    finally:
        with contextlib.suppress(FileNotFoundError):
            os.unlink(copy)
