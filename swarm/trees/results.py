"""Saving the files of tasks among the user's own: a result replaces only the version that its task had."""

from __future__ import annotations

import contextlib
import os
import stat
from collections.abc import Callable, Container, Mapping
from functools import partial
from pathlib import Path
from typing import NamedTuple, final

from swarm.trees.attributes import inherit_attributes
from swarm.trees.changes import Version, has_changed_since, version_at, version_of
from swarm.trees.hard_links import try_link
from swarm.trees.headers import HEAD_BYTES, repeated_header
from swarm.trees.originals import (
    APPENDED,
    CLAIMED,
    DELETED,
    NEW_MODE,
    REPLACED,
    UNOBSERVED,
    Original,
    as_overwritten,
)
from swarm.trees.save_log import SaveLog
from swarm.trees.staging import Staged, naming
from swarm.trees.walk import Entry
from swarm.trees.writer import EDITED, NOT_SENT, TreeWriter, append_once, is_equal


class Turn(NamedTuple):
    """The place of a task in a local run of its job, which takes the tasks in their order."""

    job: str
    task: int


class _Written(NamedTuple):
    """A file that a task has written without regard to its earlier content, unless it `may_append`."""

    turn: Turn
    version: Version | None
    may_append: bool


@final
class ResultWriter:
    """Applies the changes of tasks to a folder. What would destroy a file is saved beside it.

    Args:
        root: stands for the folder of each task.
        say: takes a line about a conflict.
        log: the file of a `SaveLog`, if the same results may be saved again by another process.
        keep_after: files that have changed after this `time.time` are neither replaced nor deleted.
        before_change: is called with an existing file that may be about to change.
        sources: what the files come from, in the plural.
        appends_to_any: whether what a task has appended also goes to another version than the task's.
        run_times: the times that runs of a schedule give their files. Such a file is no edit of the user.

    Attributes:
        faults: by name, why a saved file is not what a local run would have left, with the cure.
        begun: the files to which tasks have appended from their first byte on.
        scratch: the files that a task with a later `Turn` may overwrite, and one with an earlier turn leaves.
    """

    def __init__(
        self,
        root: Path,
        say: Callable[[str], object],
        log: Path | None = None,
        keep_after: float = float("inf"),
        before_change: Callable[[Path], object] = lambda _path: None,
        sources: str = "tasks",
        appends_to_any: bool = False,
        run_times: Container[float] = (),
    ) -> None:
        self._run_times = run_times
        self._appends_to_any = appends_to_any
        self._before_change = before_change
        self._keep: Callable[[Path], object] | None = None  # of the commit in progress
        self._linked: set[tuple[int, int, int]] = set()
        self._root, self._say, self._log, self._keep_after = root, say, SaveLog(log), keep_after
        self._writer = TreeWriter(root, lambda _path: NOT_SENT, say, sources)
        self._extended: dict[str, object] = {}
        self.faults: dict[str, str] = {}
        self.begun: set[Path] = set()
        self.scratch: dict[Path, _Written] = {}
        self._unsent: set[str] = set()
        self._caches: set[str] = set()

    def commit(
        self,
        staged: Staged,
        label: str,
        key: str,
        *,
        deletes: bool = True,
        is_forced: Callable[[str], bool] = lambda _name: False,
        keep: Callable[[Path], object] | None = None,
        turn: Turn | None = None,
    ) -> list[Path]:
        """Apply the changes of a task, and return where its files are.

        Appends come first, since only they still need space, and deletions last.

        Args:
            staged: the changes.
            label: names the task after a conflict.
            key: identifies the task among those of all jobs.
            deletes: whether to delete what the task has deleted.
            is_forced: whether a name replaces any file but that of another task.
            keep: is called with each file before it is deleted, or replaced by other content.
            turn: of the task. Without it, the versions of several tasks are saved side by side.

        Raises:
            OSError: a file cannot be saved, which it names. It stays as it was, the others are saved,
                and deletions are left out.
            ValueError: a link leads out of the folder; nothing has changed.
        """
        entries, originals, saved = staged.entries(), as_overwritten(staged.originals), list[Path]()
        entries = self._without_spare_caches(entries, originals, is_forced)
        deleted = {name: one for name, one in originals.items() if deletes and one.change == DELETED}
        unobserved = {name for name, one in staged.originals.items() if one.change == UNOBSERVED}
        errors: list[OSError] = []
        self._keep = keep

        def save(entry: Entry) -> None:
            name = entry.name
            try:
                if entry.is_folder:
                    self._writer.folder(
                        name, entry.status.st_mode & 0o777 or 0o777, originals.get(name) == NEW_MODE
                    )
                else:
                    put = partial(self._put, entry, label, key, originals.get(name), is_forced(name))
                    saved.append(self._in_turn(entry, originals.get(name), turn, put, name in unobserved))
            except OSError as error:
                errors.append(naming(error, self._root / name))

        # Where a file, link or folder has become another of these, the old one must go first. Its content
        # may have moved, so that waits for all else.
        retyped = tuple([f"{one.name}/" for one in entries if one.name in deleted])
        waiting = [one for one in entries if f"{one.name}/".startswith(retyped)]
        in_the_way = {name: deleted.pop(name) for name in list(deleted) if f"{name}/".startswith(retyped)}
        appended = {name for name, one in originals.items() if one.change == APPENDED}
        for entry in sorted(entries, key=lambda one: one.name not in appended):
            if not f"{entry.name}/".startswith(retyped):
                save(entry)
        self._delete({} if errors else in_the_way)
        for entry in waiting:
            save(entry)
        if errors:
            raise errors[0]
        self._delete(deleted)
        for entry in entries:  # last, since each name that comes or goes gives its folder the present time
            if entry.is_folder and (mtime := entry.status.st_mtime):
                with contextlib.suppress(OSError, OverflowError):  # a time that this disk cannot store
                    os.utime(self._writer.place(entry.name), (mtime, mtime))
        return saved

    def take_faults(self, of_tasks: Container[str]) -> list[str]:
        """Return and forget the `faults`, except about scratch files at names that other tasks have saved."""
        faults = [
            fault for name, fault in self.faults.items() if name not in self._unsent or name not in of_tasks
        ]
        self.faults.clear()
        return faults

    def _without_spare_caches(
        self, entries: list[Entry], originals: Mapping[str, Original], is_forced: Callable[[str], bool]
    ) -> list[Entry]:
        """Leave out a hidden cache that a task has begun anew, where the folder has one already.

        Tasks are not sent such caches, so each makes its own. A mixture of two might be inconsistent.
        """
        spare = []
        for name in [one.name for one in entries if one.name.endswith("/CACHEDIR.TAG")]:
            if Path(name).parent.name.startswith(".") and not (name in originals and originals[name].size):
                if self._writer.place(name).exists() and (name in self._caches or not is_forced(name)):
                    spare.append(name.removesuffix("CACHEDIR.TAG"))
                self._caches.add(name)
        return [one for one in entries if not one.name.startswith(tuple(spare))]

    def _in_turn(
        self,
        entry: Entry,
        original: Original | None,
        turn: Turn | None,
        put: Callable[[], Path],
        may_append: bool,
    ) -> Path:
        """Save a file. Of the versions that tasks have each written from scratch, the last task's stays."""
        if turn is None or (original is not None and original.change != REPLACED):
            return put()
        target = self._writer.place(entry.name)
        rival = self.scratch.get(target)
        if rival is None or rival.turn.job != turn.job or rival.version != version_at(target):
            saved = put()
        elif (may_append or rival.may_append) and not (original and original.is_at(target)):
            self.faults[entry.name] = (
                f"several tasks have written {entry.name!r} on a node that cannot tell an append from a "
                "new version; give each task its own file"
            )
            saved = put()
        elif rival.turn.task > turn.task:
            return target
        else:
            self._before_change(target)
            saved = self._writer.replace(entry.path, entry.name)
        if saved == target:
            self.scratch[target] = _Written(turn, version_at(target), may_append)
        return saved

    def _put(self, entry: Entry, label: str, key: str, original: Original | None, is_forced: bool) -> Path:
        """Move a task's file or link into the folder, or add what the task appended; return where it is."""
        name, path, target = entry.name, entry.path, self._writer.place(entry.name)
        subject = os.path.realpath(target) if original else ""
        if target.is_file():
            self._before_change(target)
        appends = ""
        if original and original.change == CLAIMED:
            self._note_claim(name, f"{subject}\0claim", key, is_forced)
            original = None
        if original and original.change == APPENDED:
            appends = f"{subject}\0{original.digest.hex()}"
            may_append = appends in self._extended or not is_forced
            if may_append and self._append(entry, target, appends, key, original):
                _merge_mode(target, entry.status.st_mode, original)
                return target

        def guard(place: Path) -> str:
            if place != target:
                return NOT_SENT * (not is_forced or self._is_edited(place))
            if self._is_edited(place):
                return EDITED
            if is_forced or (not appends and self._is_of_a_run(place)):
                return ""
            return NOT_SENT if original is None else EDITED * (not original.is_at(place))

        before, mode = version_at(target), path.lstat().st_mode
        saved = self._writer.put(path, name, label, key, partial(self._guard_and_keep, guard, path))
        if saved != target and not self._writer.has_written(target) and guard(target) == NOT_SENT:
            self._unsent.add(name)
            self.faults[name] = (
                f"a task has written {name!r}, but was not sent your file of that name, so its version is "
                f"in {saved.name!r}; delete yours first, or send it with --with (in Python, workspace=[...])"
            )
        if original and original.mtime_ns and stat.S_ISREG(mode) and version_at(target) != before:
            # A task in a workspace had the file's mode. It may restrict that, or make the file executable.
            with contextlib.suppress(OSError):  # FAT has no modes
                target.chmod(mode & (target.stat().st_mode | 0o111) & 0o777)
        if appends and version_at(target) != before:
            self._log.add(appends, key, is_only=True)
            self._extended[appends] = version_at(target)
            self.begun.add(target)
        return saved

    def _guard_and_keep(self, guard: Callable[[Path], str], new: Path, place: Path) -> str:
        reason = guard(place)
        if self._keep and not reason and not is_equal(new, place):
            self._keep(place)
        return reason

    def _delete(self, deleted: Mapping[str, Original]) -> None:
        """Delete what a task has deleted, if it is still as the task found it."""
        for name in sorted(deleted, reverse=True):
            target, original = self._writer.place(name), deleted[name]
            if not os.path.lexists(target) or not target.parent.resolve().is_relative_to(
                self._root.resolve()
            ):
                continue
            if target.is_dir() and not target.is_symlink():
                with contextlib.suppress(OSError):  # it has files that the task did not see
                    target.rmdir()
            elif self._may_delete(target, original):
                self._before_change(target)
                if self._keep:
                    self._keep(target)
                target.unlink()
            else:
                self._say(f"{target} {EDITED}, so it is kept although a task deleted it")

    def _may_delete(self, target: Path, original: Original) -> bool:
        is_known = target.is_symlink() or original.is_at(target) or self._is_of_a_run(target)
        return is_known and not self._is_edited(target)

    def _note_claim(self, name: str, subject: str, key: str, is_forced: bool) -> None:
        target = self._writer.place(name)
        if not os.path.lexists(target) or (is_forced and not self._writer.has_written(target)):
            self._log.add(subject, key, is_only=True)
        elif not self._log.has(subject, key):
            self.faults[name] = (
                f"{name!r} was created as a new file more than once, as tasks do not see each other's "
                "writes; if it is a lock or a database, give each task its own"
            )

    def _is_of_a_run(self, path: Path) -> bool:
        return path.lstat().st_mtime in self._run_times

    def _is_edited(self, path: Path) -> bool:
        status = path.stat() if path.exists() else path.lstat()
        version = version_of(status)
        is_edited = version not in self._linked and has_changed_since(path, self._keep_after)
        if status.st_nlink > 1 and not is_edited:  # replacing this name changes the ctime of its others
            self._linked.add(version)
        return is_edited

    def _append(self, entry: Entry, target: Path, subject: str, key: str, original: Original) -> bool:
        """Add a task's part to a file that is the original, with or without the parts of other tasks."""
        path = entry.path
        if not original.size and _create(path, target):
            self.begun.add(target)
            self._log.add(subject, key, is_only=True)
            return True
        if not target.is_file() or path.is_symlink() or not os.access(target, os.W_OK):
            return False
        size = target.stat().st_size
        is_first = size == original.size
        is_checked = not original.size or self._extended.get(subject) == version_at(target)
        is_checked |= self._appends_to_any
        if not is_checked and not ((is_first or self._log.has(subject)) and original.begins(target)):
            return False
        if is_first or not self._log.has(subject, key):
            if not size:
                self.begun.add(target)
            elif target in self.begun:
                with path.open("rb") as part:
                    if fault := repeated_header(target, part.read(HEAD_BYTES)):
                        self.faults[entry.name] = fault
            append_once(path, original.size, target, lambda: self._log.add(subject, key, is_only=is_first))
        self._extended[subject] = version_at(target)
        return True


def has_appended(log: SaveLog, target: Path, key: str) -> bool:
    """Return whether a commit under some key has added the bytes that a task appended to a file."""
    return log.has(f"{os.path.realpath(target)}\0", key)


def _merge_mode(target: Path, mode: int, original: Original) -> None:
    """Let a task that appends to a file restrict it or make it executable, and no other undo that."""
    if original.size and not original.mtime_ns:  # without a workspace, its copy had another mode
        return
    with contextlib.suppress(OSError):  # FAT has no modes
        old = stat.S_IMODE(target.stat().st_mode)
        if (new := old & (mode | 0o7111) | mode & 0o111) != old:
            target.chmod(new)


def _create(path: Path, target: Path) -> bool:
    """Give a file a name that is free; unlike a rename, this spares a log that another program has begun."""
    try:
        target.parent.mkdir(parents=True, exist_ok=True)
        inherit_attributes(path, target)
        is_linked = try_link(path, target)
    except OSError:  # the name is taken
        return False
    if is_linked:
        path.unlink()
    return is_linked
