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
from swarm.trees.changes import version_of
from swarm.trees.staging import Staged
from swarm.trees.walk import listed
from swarm.trees.writer import TreeWriter, is_equal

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

    def _stage(self, snapshot: SnapshotReader, top: str, staged: Staged) -> dict[str, str]:
        """Fetch the files that have changed or are missing here; return what stands for each content."""
        from swarm.client.errors import Refused

        self.saved = {name: one for name, one in self.saved.items() if os.path.lexists(self.root / one[0])}
        contents: dict[str, str] = {}
        for file in [one for one in snapshot.files if one.mode]:
            name = f"{top}/{file.name}"
            contents[name] = f"{file.mode:o} {file.goal or file.digest}"
            if name in self.saved and self._contents.get(name) == contents[name]:
                self.saved[name] = (*self.saved[name][:2], snapshot.note["run"])
                continue
            try:
                staged.add(name, file.mode, snapshot.content(file))
            except Refused:  # a long download may outlast the snapshot
                complain(f"{file.name!r} and newer files have changed or are out of reach; run this again")
                break
            if file.is_tail:
                complain(f"{file.name!r} has only what the task has appended to your file")
        return contents

    def update(self, snapshot: SnapshotReader, top: str) -> int:
        """Apply a snapshot below a subfolder, and return how many files have changed."""
        note, run, count = snapshot.note, snapshot.note["run"], 0
        names = {
            f"{top}/{name}" for name in [one.name for one in snapshot.files if one.mode] + note["skipped"]
        }
        own = {self.root / place: version for place, version, _ in self.saved.values()}
        writer = TreeWriter(
            self.root, lambda path: "was edited" * (own.get(path) != _version(path)), complain
        )
        with Staged(self.root) as staged:
            contents = self._stage(snapshot, top, staged)
            try:
                # What an earlier attempt wrote stays: this one may not have come that far.
                self.remove([name for name, one in self.saved.items() if one[2] == run and name not in names])
                for name, path, status in staged.entries():
                    place = self.root / self.saved.get(name, [name])[0]
                    is_own = place in own and own[place] == _version(place)
                    if is_own and stat.S_ISDIR(status.st_mode) != stat.S_ISDIR(place.lstat().st_mode):
                        self.remove([name])
                        is_own = False
                    if stat.S_ISDIR(status.st_mode):
                        place = writer.folder(name)
                    elif is_own and name[len(top) + 1 :] in note["open"] and _is_shorter(path, place):
                        continue  # it is being written anew
                    elif not (is_own and is_equal(path, place)):
                        place, count = writer.put(path, name, "node"), count + 1
                    self.saved[name] = (place.relative_to(self.root).as_posix(), _version(place), run)
                    self._contents[name] = contents[name]
            finally:
                rows = [[name, *one] for name, one in self.saved.items()]
                writer.overwrite(_STATE, [json.dumps([self._contents, rows]).encode()])
        return count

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
