"""Saving the files of tasks among the user's own: a result replaces only the version that its task had."""

from __future__ import annotations

import contextlib
import os
import shutil
import stat
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Final, final

from swarm.trees.changes import has_changed_since, version_at
from swarm.trees.originals import APPENDED, CLAIMED, DELETED, Original
from swarm.trees.save_log import SaveLog
from swarm.trees.walk import Entry, walk
from swarm.trees.writer import EDITED, NOT_SENT, TreeWriter

_LINE_BYTES_MAX: Final = 4096


@final
class ResultWriter:
    """Applies the changes of tasks to a folder. What would destroy a file is saved beside it.

    Its methods take relative paths with slashes, and raise OSError.

    Args:
        root: stands for the folder of each task.
        say: takes a line about a conflict.
        log: the file of a `SaveLog`, if the same results may be saved again by another process.
        keep_after: files that have changed after this `time.time` are neither replaced nor deleted.
        before_change: is called with an existing file that may be about to change.
    """

    def __init__(
        self,
        root: Path,
        say: Callable[[str], object],
        log: Path | None = None,
        keep_after: float = float("inf"),
        before_change: Callable[[Path], object] = lambda _path: None,
    ) -> None:
        self._before_change = before_change
        self._linked: set[tuple[int, int, int]] = set()
        self._root, self._say, self._log, self._keep_after = root, say, SaveLog(log), keep_after
        self._writer = TreeWriter(root, lambda _path: NOT_SENT, say)
        self._extended: dict[str, object] = {}
        self._repeating: set[Path] = set()

    def merge(self, folder: Path, label: str, key: str, originals: Mapping[str, Original]) -> None:
        """Apply all changes of a task, given a folder with the files that it wrote; see :meth:`put`."""
        entries = list(walk(folder))
        self.clear_way(entries, originals)
        for entry in entries:
            if entry.is_folder:
                self.folder(entry.name)
            else:
                self.put(entry.path, entry.name, label, key, originals.get(entry.name))
        self.delete(originals, entries)

    def clear_way(self, entries: Sequence[Entry], originals: Mapping[str, Original]) -> None:
        """Delete the files that a task has turned into folders, and the reverse."""
        turned = {
            one.name for one in entries if one.name in originals and originals[one.name].change == DELETED
        }
        if turned:
            prefixes = tuple([f"{name}/" for name in turned])
            self.delete({name: one for name, one in originals.items() if f"{name}/".startswith(prefixes)}, ())

    def folder(self, name: str) -> None:
        """Make a folder."""
        self._writer.folder(name)

    def put(
        self,
        path: Path,
        name: str,
        label: str,
        key: str,
        original: Original | None,
        *,
        is_output: bool = False,
        is_forced: bool = False,
    ) -> Path:
        """Move a task's file or link into the folder, or add what the task appended; return where it is.

        Args:
            path: where it is now.
            name: its path in the task's folder.
            label: names the task after a conflict.
            key: identifies the task among those of all jobs.
            original: the version that the task had, None if it had none.
            is_output: it also replaces an unchanged file that was saved with this flag.
            is_forced: it replaces any file but that of another task.
        """
        target = self._writer.place(name)
        subject = os.path.realpath(target) if is_output or original else ""
        if target.is_file():
            self._before_change(target)
        appends = ""
        if original and original.change == CLAIMED:
            self._note_claim(target, f"{subject}\0claim", key)
            original = None
        if original and original.change == APPENDED:
            appends = f"{subject}\0{original.digest.hex()}"
            if (appends in self._extended or not is_forced) and self._append(
                path, target, appends, key, original
            ):
                return target

        def guard(place: Path) -> str:
            if place != target:
                return NOT_SENT * (not is_forced or self._is_edited(place))
            if self._is_edited(place):
                return EDITED
            if is_forced or (is_output and self._log.has(subject, str(version_at(place)))):
                return ""
            return NOT_SENT if original is None else EDITED * (not original.is_at(place))

        before, mode = version_at(target), path.lstat().st_mode
        saved = self._writer.put(path, name, label, key, guard)
        if original and original.mtime_ns and stat.S_ISREG(mode) and version_at(target) != before:
            # A task in a workspace had the file's mode. It may restrict that, or make the file executable.
            with contextlib.suppress(OSError):  # FAT has no modes
                target.chmod(mode & (target.stat().st_mode | 0o111) & 0o777)
        if saved == target and is_output:
            self._log.add(subject, str(version_at(target)), is_only=True)
        if appends and version_at(target) != before:
            self._log.add(appends, key, is_only=True)
            self._extended[appends] = version_at(target)
        return saved

    def delete(self, originals: Mapping[str, Original], written: Sequence[Entry]) -> None:
        """Delete what a task has deleted and not written anew, if it is still as the task found it."""
        names = {name for name, one in originals.items() if one.change == DELETED}
        for name in sorted(names - {entry.name for entry in written}, reverse=True):
            target, original = self._writer.place(name), originals[name]
            if not os.path.lexists(target) or not target.parent.resolve().is_relative_to(
                self._root.resolve()
            ):
                continue
            if target.is_dir() and not target.is_symlink():
                with contextlib.suppress(OSError):  # it has files that the task did not see
                    target.rmdir()
            elif (target.is_symlink() or original.is_at(target)) and not self._is_edited(target):
                self._before_change(target)
                target.unlink()
            else:
                self._say(f"{target} {EDITED}, so it is kept although a task deleted it")

    def _note_claim(self, target: Path, subject: str, key: str) -> None:
        if not os.path.lexists(target):
            self._log.add(subject, key, is_only=True)
        elif target not in self._repeating and not self._log.has(subject, key):
            self._repeating.add(target)
            self._say(
                f"warning: {target} was created as a new file more than once, as tasks do not see each "
                "other's writes; if it is a lock, divide the work by arguments instead"
            )

    def _is_edited(self, path: Path) -> bool:
        status = path.stat() if path.exists() else path.lstat()
        version = (status.st_ino, status.st_size, status.st_mtime_ns)
        is_edited = version not in self._linked and has_changed_since(path, self._keep_after)
        if status.st_nlink > 1 and not is_edited:  # replacing this name changes the ctime of its others
            self._linked.add(version)
        return is_edited

    def _append(self, path: Path, target: Path, subject: str, key: str, original: Original) -> bool:
        """Add a task's part to a file that is the original, with or without the parts of other tasks."""
        if not target.is_file() or path.is_symlink() or not os.access(target, os.W_OK):
            return False
        size = target.stat().st_size
        is_first = size == original.size
        is_checked = not original.size or self._extended.get(subject) == version_at(target)
        if not is_checked and not ((is_first or self._log.has(subject)) and original.begins(target)):
            return False
        if is_first or not self._log.has(subject, key):
            if (
                not original.size
                and target not in self._repeating
                and (line := _same_first_line(path, target))
            ):
                self._repeating.add(target)
                self._say(
                    f"warning: {target} repeats its first line {line[:60]!r}, and tasks do not see each "
                    "other's writes; if that is a header, create the file with it before you submit"
                )
            try:
                with path.open("rb") as source, target.open("ab") as file:
                    source.seek(original.size)
                    shutil.copyfileobj(source, file)
                self._log.add(subject, key, is_only=is_first)
            except BaseException:  # also Ctrl-C: the part is added again later
                os.truncate(target, size)
                raise
        self._extended[subject] = version_at(target)
        return True


def _same_first_line(part: Path, target: Path) -> str:
    """Return the line with which two files begin, "" if they differ in it."""
    with contextlib.suppress(OSError), part.open("rb") as one, target.open("rb") as other:
        if (line := one.readline(_LINE_BYTES_MAX)) == other.readline(_LINE_BYTES_MAX):
            return line.decode(errors="replace").strip()
    return ""
