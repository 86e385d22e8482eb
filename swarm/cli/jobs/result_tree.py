"""The files of many tasks, merged into one directory tree."""

from __future__ import annotations

import contextlib
import filecmp
import io
import os
import shutil
import tempfile
import time
from collections.abc import Collection
from pathlib import Path
from typing import Final, final

from swarm.cli.jobs.job_results import Result
from swarm.cli.jobs.result_files import file_name, output_path, writing_into
from swarm.cli.shared import complain
from swarm.formats.file_names import LocalNames

CLASHES_SHOWN_MAX: Final = 10
_SKEW_S: Final = 5.0


@final
class ResultTree:
    """Saves each file under its path in its task's folder, and replaces what was there before in one step.

    When two tasks return different files of one name, the later one gets its task's name added. So does a
    file whose place has been changed by somebody else since the job was submitted.

    Args:
        root: the directory that stands for the folders of all tasks.
        only: the folders below it whose files are saved; empty for all files.
        submitted_at: when the job was, as `time.time`.

    Attributes:
        filled: those of `only` that have received a file.
    """

    def __init__(self, root: Path, only: Collection[str], submitted_at: float) -> None:
        self.filled: Final[set[str]] = set()
        self._root, self._only, self._submitted_at = root, only, submitted_at
        self._writers: dict[str, list[tuple[Path, int]]] = {}
        self._clash_count = 0
        self._names = LocalNames(complain)

    def save(self, result: Result) -> bool:
        """Write a fetched file or directory; return whether it has files that are not in `only`.

        Raises:
            StorageError: the directory cannot be written.
        """
        from swarm.serialization.directories import unpack_directory
        from swarm.wire.messages import ENCODING_DIRECTORY

        near = self._root / min(self._only, default="")  # on the same disk, and surely writable
        with writing_into(near, "--save"), tempfile.TemporaryDirectory(prefix=".swarm-", dir=near) as scratch:
            names = LocalNames(complain)
            place = names.place(Path(scratch), output_path(result))
            if result.encoding == ENCODING_DIRECTORY:
                unpack_directory(io.BytesIO(result.data or b""), place, names)
            elif result.path:
                place.parent.mkdir(parents=True, exist_ok=True)
                place.write_bytes(result.data or b"")
            has_others = False
            for path in sorted(Path(scratch).rglob("*")):
                name = path.relative_to(scratch)
                folders = [up.as_posix() for up in name.parents if up.as_posix() in self._only]
                is_folder = path.is_dir() and not path.is_symlink()
                if self._only and not folders:
                    has_others = has_others or not is_folder
                elif is_folder:
                    (self._root / name).mkdir(parents=True, exist_ok=True)
                else:
                    self.filled.update(folders[-1:])
                    self._move(path, self._names.place(self._root / name.parent, name.name), result)
            return has_others

    def _move(self, path: Path, target: Path, result: Result) -> None:
        wanted, is_edited = target, self._is_edited(target)
        while self._is_taken(target, result.order) or self._is_edited(target):
            if path.is_file() and target.is_file() and filecmp.cmp(path, target, shallow=False):
                return
            label = file_name(result.name if target == wanted else str(result.order))[:100]
            target = target.with_name(f"{target.stem}.{label}{target.suffix}")
        if is_edited:
            complain(f"{wanted} has changed since the job was submitted, so the result is saved as {target}")
        elif target != wanted:
            self._clash_count += 1
            if self._clash_count <= CLASHES_SHOWN_MAX:
                more = "; so are later ones" if self._clash_count == CLASHES_SHOWN_MAX else ""
                complain(f"several tasks wrote {wanted}; that of {result.name!r} is saved as {target}{more}")
        self._writers.setdefault(str(target).casefold(), []).append((target, result.order))
        target.parent.mkdir(parents=True, exist_ok=True)
        if target.is_file() and not path.is_symlink():
            with contextlib.suppress(OSError):  # FAT has no modes
                shutil.copymode(target, path)  # a private input stays private
        try:
            path.replace(target)
        except IsADirectoryError:
            raise
        except OSError:  # a folder of another disk
            shutil.move(path, target)

    def _is_edited(self, target: Path) -> bool:
        """Return whether a file that this tree has not written is newer than the job."""
        if str(target).casefold() in self._writers or not target.is_file():
            return False
        status = target.stat()
        # An editor may rename an older file into its place. A camera's clock may be years ahead.
        moments = (status.st_mtime, status.st_ctime)
        return any([self._submitted_at < moment < time.time() + _SKEW_S for moment in moments])

    def _is_taken(self, target: Path, task: int) -> bool:
        """Return whether another task has written a path, perhaps in other case on a disk that ignores it."""
        writers = self._writers.get(str(target).casefold(), [])
        for path, writer in writers if os.path.lexists(target) else ():
            with contextlib.suppress(OSError):
                if (writer != task or str(path) != str(target)) and os.path.samestat(
                    path.lstat(), target.lstat()
                ):
                    return True
        return False
