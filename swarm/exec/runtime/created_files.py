"""The files that a program or script created or changed in its folder, as one directory output."""

from __future__ import annotations

import itertools
import os
import shutil
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, TypeAlias, final

from swarm.exec.ipc.environment import entered_folder
from swarm.exec.runtime.calls.outside_writes import OutsideWrites
from swarm.exec.runtime.data.files import keep_place
from swarm.exec.runtime.data.task_data import OutputWriter
from swarm.trees.changes import Snapshot, Written, written_at
from swarm.trees.originals import Original, digest_and_size, original_of, pack_originals
from swarm.trees.walk import Entry, walk
from swarm.wire.facts import Output
from swarm.wire.messages import ENCODING_RAW

AsSent: TypeAlias = Callable[[Collection[str]], Iterable[tuple[str, IO[bytes]]]]
"""Opens files as a task got them, given the paths that matter."""


@final
class CreatedFiles:
    """Made once the inputs are in the folder and before the task starts.

    Args:
        folder: the task's scratch folder.
        arguments: of the task; the paths among them that lead out of the folder are watched.
        as_sent: opens its inputs.
        working_dir: where its links to uploaded files lead; what is written through them counts too.

    Attributes:
        doubts: returns those for the result's archive, once the task has ended.
        has_stayed_inside: likewise, whether its trace shows no effect outside its folders.
    """

    def __init__(
        self, folder: Path, arguments: Sequence[str], as_sent: AsSent, working_dir: Path | None = None
    ) -> None:
        self._outside = OutsideWrites(folder, arguments)
        self._folder, self._as_sent = folder, as_sent
        self.doubts: Callable[[], dict[str, str]] = dict
        self.has_stayed_inside: Callable[[], bool] = bool
        self._before = Snapshot(folder)
        self._working_dir = None if working_dir is None else Snapshot(working_dir)

    def keep(
        self, index: int, label: str, writer: OutputWriter, stream: Callable[[int, bytes], None]
    ) -> Output:
        """Delete everything else in the folder and return it as output `index`; empty bytes for no files.

        A socket, or a link out of the folder, does not fail the task: it is named on `stream` and left out.

        Raises:
            AttemptFailed: the node cannot store the output.
        """
        for warning in self._outside.collect(self.has_stayed_inside()):
            stream(2, f"swarm: {warning}\n".encode(errors="replace"))
        for entry in reversed(list(walk(self._folder, is_strict=False))):
            with suppress(OSError):  # a directory that still has files stays
                if "__pycache__" in entry.name.split("/") or self._before.has(entry):
                    entry.path.rmdir() if entry.is_folder else entry.path.unlink()
                elif not entry.is_folder and not self._can_travel(entry):
                    entry.path.unlink()
                    stream(2, f"swarm: {entry.name!r} is not returned: it is not a readable file\n".encode())
        if self._working_dir is not None:
            self._copy_changes(self._working_dir, stream)
        if not self._folder.is_dir() or not any(self._folder.iterdir()):
            return writer.keep(index, ENCODING_RAW, b"")
        return keep_place(
            self._folder, index, label, ".", writer, pack_originals(self._originals(), self.doubts())
        )

    def written(self, _tails: Path) -> dict[str, Written | None]:
        """Return what the running task has created or changed so far."""
        return {
            entry.name: one
            for before in filter(None, (self._working_dir, self._before))
            for entry in before.changes()
            if (one := written_at(before.root, entry.name, entry.status))
        }

    def _originals(self) -> dict[str, Original]:
        """Return the versions that the task was sent of the files that are left in the folder."""
        own, linked = self._before.entries, self._working_dir.entries if self._working_dir else {}
        left = [entry.name for entry in walk(self._folder, is_strict=False) if not entry.is_folder]
        names = {name for name in left if name in own or (name in linked and self._is_linked(name))}
        found: dict[str, Original] = {}
        for name, file in itertools.chain(self._as_sent(names), _in_working_dir(names & linked.keys())):
            if name in names and name not in found:
                sent = digest_and_size(file)
                # Tasks share a linked file, so it may have the appends of others too.
                is_shared = name in linked and self._is_linked(name)
                found[name] = Original(*sent) if is_shared else original_of(self._folder / name, *sent)
        return found

    def _is_linked(self, name: str) -> bool:
        steps = [self._before.entries.get(step.as_posix()) for step in (Path(name), *Path(name).parents)]
        return any([step is not None and step.is_link for step in steps])

    def _copy_changes(self, before: Snapshot, stream: Callable[[int, bytes], None]) -> None:
        for entry in before.changes():
            target = self._folder / entry.name
            try:
                if not os.path.lexists(target):
                    (target if entry.is_folder else target.parent).mkdir(parents=True, exist_ok=True)
                    if entry.is_file:
                        shutil.copy(entry.path, target)
                    elif not entry.is_folder:
                        raise OSError("it is no regular file")
            except OSError as error:
                stream(2, f"swarm: {entry.name!r} is not returned: {error.strerror or error}\n".encode())

    def _can_travel(self, entry: Entry) -> bool:
        if entry.is_link:
            is_inside = Path(os.path.realpath(entry.path)).is_relative_to(os.path.realpath(self._folder))
            return is_inside and not entry.path.readlink().is_absolute()
        return entry.is_readable


def _in_working_dir(names: Collection[str]) -> Iterator[tuple[str, IO[bytes]]]:
    if names:
        import zipfile

        with zipfile.ZipFile(Path(entered_folder(), "0")) as archive:
            for name in [name for name in archive.namelist() if name in names]:
                with archive.open(name) as file:
                    yield name, file
