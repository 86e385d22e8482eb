"""Saves what a running script or command has written so far, in ``swarm-JOB-partial``.

That folder follows the task's, but a file that the user has edited there is neither replaced nor deleted.
"""

from __future__ import annotations

import contextlib
import json
import os
import stat
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, final

from swarm.cli.shared import complain
from swarm.cli.text import counted
from swarm.client.management.result_files import file_name, writing_into
from swarm.client.management.results import open_snapshot
from swarm.core.ids import JOB_ID_SIZE, parse_short
from swarm.home.directory import write_private
from swarm.results.sources import Source
from swarm.results.staging import Staged
from swarm.trees.changes import version_of
from swarm.trees.walk import listed
from swarm.trees.writer import is_equal

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh
    from swarm.serialization.folders.snapshots import SnapshotReader

_STATE: Final = ".swarm-partial"


def save_partial_files(opened: Mesh, job: str, task: dict[str, Any], folder: Path | None) -> Path | None:
    """Fetch what has changed since the last call, and return where the files are.

    Args:
        opened, job, task: the mesh, the job's short id, and the row of its task.
        folder: the parent of ``swarm-JOB-partial``, None for the current one.

    Returns:
        None if the task has no files, or no node runs it as a script or command.

    Raises:
        SwarmError: its node cannot pack the files, or they cannot be fetched or saved.
    """
    copy, head = _Copy(job, folder), opened.caches.fetch_snapshot(job, task["task"], complain)
    if not head:
        return None
    snapshot = open_snapshot(opened, parse_short(job, JOB_ID_SIZE), head)
    if not (any([one.mode for one in snapshot.files]) or snapshot.note["skipped"] or copy.root.exists()):
        return None
    with writing_into(copy.root, "--save"):
        count = copy.update(snapshot, file_name(task["name"]))
    complain(
        f"job {job} is still running, so its files in {copy.root} are partial "
        f"({counted(count, 'file')} new or changed); `swarm attach {job}` waits for it to end"
    )
    if snapshot.note["open"]:
        complain(f"it is still writing {listed(snapshot.note['open'])}")
    return copy.root


def drop_partial_files(job: str, folder: Path | None) -> None:
    """Remove the unedited partial files below a folder, once the job's results are saved."""
    copy = _Copy(job, folder)
    with contextlib.suppress(OSError):
        (copy.root / _STATE).unlink()
        copy.remove(list(copy.saved))
        copy.root.rmdir()


@final
class _Copy:
    """The folder, and its record of what was saved.

    Attributes:
        saved: by the task's name for it, where a file is in the folder, its version, and the run it is from.
    """

    def __init__(self, job: str, folder: Path | None) -> None:
        self.root: Final = Path(folder or "", f"swarm-{job}-partial")
        self.saved: dict[str, tuple[str, str, str]] = {}
        self._contents: dict[str, str] = {}  # what the node's version was, by the same names
        with contextlib.suppress(OSError, ValueError, TypeError):
            contents, rows = json.loads((self.root / _STATE).read_bytes())
            self.saved = {name: (str(place), version, run) for name, place, version, run in rows}
            self._contents = dict(contents)

    def _stage(self, snapshot: SnapshotReader, top: str, staged: Staged) -> dict[str, tuple[str, str]]:
        """Fetch the files that have changed or are missing here.

        Returns:
            By the name under which each is staged, the task's name for it and what stands for its content.
        """
        from swarm.client.errors import Refused

        self.saved = {name: one for name, one in self.saved.items() if os.path.lexists(self.root / one[0])}
        fetched: dict[str, tuple[str, str]] = {}
        for file in [one for one in snapshot.files if one.mode]:
            name, content = f"{top}/{file.name}", f"{file.mode:o} {file.goal or file.digest}"
            if name in self.saved and self._contents.get(name) == content:
                self.saved[name] = (*self.saved[name][:2], snapshot.note["run"])
                continue
            place = self.saved[name][0] if self._is_own(name) else name
            try:
                staged.add(place, file.mode, snapshot.content(file))
            except Refused:  # a long download may outlast the snapshot
                complain(f"{file.name!r} and newer files have changed or are out of reach; run this again")
                break
            fetched[place] = (name, content)
            if file.is_tail:
                complain(f"{file.name!r} has only what the task has appended to your file")
        return fetched

    def _is_own(self, name: str) -> bool:
        """Return whether a file is as it was saved."""
        return name in self.saved and _version(self.root / self.saved[name][0]) == self.saved[name][1]

    def update(self, snapshot: SnapshotReader, top: str) -> int:
        """Apply a snapshot below a subfolder, and return how many files have changed."""
        from swarm.results.saver import Saver  # it loads SQLite

        note, run = snapshot.note, snapshot.note["run"]
        names = {
            f"{top}/{name}" for name in [one.name for one in snapshot.files if one.mode] + note["skipped"]
        }
        saver = Saver(self.root, complain)
        with saver.new_area() as area:
            fetched = self._stage(snapshot, top, staged := Staged(area))
            try:
                # What an earlier attempt wrote stays: this one may not have come that far.
                self.remove([name for name, one in self.saved.items() if one[2] == run and name not in names])
                places = {entry.name: self.root / entry.name for entry in staged.entries()}
                for place, path, status in staged.entries():
                    name, present = fetched[place][0], places[place]
                    if not self._is_own(name):
                        continue
                    if stat.S_ISDIR(status.st_mode) != stat.S_ISDIR(present.lstat().st_mode):
                        self.remove([name])
                    elif name[len(top) + 1 :] in note["open"] and _is_shorter(path, present):
                        staged.leave_out(place)  # it is being written anew
                        del fetched[place]
                    elif is_equal(path, present):
                        staged.leave_out(place)
                own = {place for place, (name, _) in fetched.items() if self._is_own(name)}
                saved = saver.save([Source(staged, "node", "", given_at=0, is_forced=own.__contains__)])
                places.update({file.name: file.path for file in saved})
                for place, (name, content) in fetched.items():
                    path = places[place]
                    self.saved[name] = (path.relative_to(self.root).as_posix(), _version(path), run)
                    self._contents[name] = content
            finally:
                rows = [[name, *one] for name, one in self.saved.items()]
                write_private(self.root / _STATE, json.dumps([self._contents, rows]))
        return len([file for file in saved if not file.path.is_dir()])

    def remove(self, names: Iterable[str]) -> None:
        """Remove those of some files that are as they were saved, and folders that are then empty."""
        for name in sorted(names, reverse=True):
            place, version, _ = self.saved.pop(name)
            with contextlib.suppress(OSError):
                if _version(path := self.root / place) == version:
                    path.rmdir() if version == "folder" else path.unlink()
                    (self.root / Path(place).parts[0]).rmdir()


def _is_shorter(one: Path, other: Path) -> bool:
    return one.lstat().st_size < other.lstat().st_size


def _version(path: Path) -> str:
    try:
        status = path.lstat()
    except OSError:
        return ""
    return "folder" if stat.S_ISDIR(status.st_mode) else str(version_of(status)[1:])
