"""Inputs and outputs of tasks as files and directories in a scratch folder.

An input is there to be read: a link to the node's object where that protects it, else a copy, without the
right to write. Who wants to change it asks for a copy of its own. Mode bits do not bind root, so what root's
programs read are copies too, and one that was written into fails the task.
"""

from __future__ import annotations

import contextlib
import errno
import os
import shutil
import time
from collections.abc import Callable, Collection, Iterable, Iterator
from pathlib import Path, PurePosixPath
from typing import IO, Final, TypeAlias

from swarm.core.ids import DIGEST_ATTRIBUTE
from swarm.exec.runtime.data.task_data import OutputWriter, TaskInput
from swarm.exec.runtime.failures import AttemptFailed, wrong_result
from swarm.serialization.folders.directories import open_files, unpack_directory, write_mapping
from swarm.wire.facts import Failure, Output
from swarm.wire.messages import (
    ENCODING_DIRECTORY,
    ENCODING_RAW,
    ERROR_TASK,
)

AsSent: TypeAlias = Callable[[Collection[str]], Iterable[tuple[str, IO[bytes]]]]
"""Opens files as a task got them, given the paths that matter."""

_RUNNABLE: Final = (b"\x7fELF", b"\xcf\xfa\xed\xfe", b"\xca\xfe\xba\xbe")
"""First bytes of executable files besides ``#!``: ELF, and Mach-O of one or several machines."""

_OF_PATHS: Final = (errno.EEXIST, errno.ENOTDIR, errno.EISDIR, errno.ENAMETOOLONG)
"""Errors that a path in an empty folder has on every node."""

_WRITE_BITS: Final = 0o222
_BEFORE_NS: Final = 1_000_000_000


def wrong(message: str) -> AttemptFailed:
    """Return the failure of a task whose description is wrong."""
    return AttemptFailed(Failure(ERROR_TASK, "", message))


def inside(folder: Path, path: str) -> Path:
    """Return `path` in the scratch folder; one that leads out of it fails the attempt."""
    pure = PurePosixPath(path)
    if not path or pure.is_absolute() or ".." in pure.parts:
        raise wrong(f"the path {path!r} leads out of the task's folder")
    return folder / pure


@contextlib.contextmanager
def making(path: str) -> Iterator[None]:
    """Fail the attempt, and blame no node, when the block finds that nothing can be at this path."""
    try:
        yield
    except OSError as error:
        if error.errno not in _OF_PATHS:
            raise
        cure = "give it a short name, and none that is both a file and a directory"
        raise wrong(f"{path!r} cannot be made in the task's folder: {error.strerror}; {cure}") from None


class InputFiles:
    """The inputs of one task as files, each put into its place when it is first needed.

    Args:
        inputs: of the task.
        folder: its scratch folder.

    Attributes:
        digests: of the files that were put, by absolute path, as far as they are known.
    """

    def __init__(self, inputs: list[TaskInput], folder: Path) -> None:
        self.digests: dict[str, bytes] = {}
        self._inputs = inputs
        self._folder = folder
        self._places: dict[int, Path] = {}
        self._indexes: dict[str, int] = {}
        self._guarded: list[tuple[Path, os.stat_result]] = []
        self._linked: list[tuple[Path, Path, os.stat_result]] = []
        """links, with the object's file and what that was like"""

    def close(self) -> None:
        """Delete objects of the node that were written into through links: they are fetched or made anew.

        Their files are read-only, but a task may give itself the right to write.
        """
        for _, file, before in self._linked:
            if _is_written(file, before):
                with contextlib.suppress(OSError, AttributeError):  # not every system has attributes
                    os.removexattr(file, DIGEST_ATTRIBUTE)  # it may have other names
                file.unlink(missing_ok=True)

    def put(self, index: int, path: str, is_writable: bool) -> Path:
        """Put an input at a path of the folder, and return where that is."""
        place = inside(self._folder, path)
        self._put(index, place, is_writable)
        self._places[index] = place
        self._indexes[PurePosixPath(path).as_posix()] = index
        if self._inputs[index].encoding == ENCODING_RAW:
            self.digests[str(place)] = self._inputs[index].digest
        else:  # it may have replaced some
            self.digests.clear()
        return place

    def as_sent(self, names: Collection[str]) -> Iterator[tuple[str, IO[bytes]]]:
        """Yield the paths and first contents of the input files among `names`, and perhaps of others."""
        for path, index in self._indexes.items():
            given = self._inputs[index]
            if given.encoding == ENCODING_RAW and path in names:
                with given.open() as file:
                    yield path, file
            elif given.encoding == ENCODING_DIRECTORY and any([one.startswith(f"{path}/") for one in names]):
                with given.open() as archive:
                    yield from ((f"{path}/{name}", file) for name, file in open_files(archive))

    def place(self, index: int) -> Path:
        """Return where an input is, after putting it somewhere if nobody did."""
        if index not in self._places:
            place = self._folder / f"input-{index}"
            while os.path.lexists(place):  # the task has called another input so
                place = place.with_name(f"_{place.name}")
            self._put(index, place, False)
            self._places[index] = place
        return self._places[index]

    def written(self) -> str:
        """Return the path of an input that was written into without leave, "" for none."""
        for place, before in self._guarded:
            try:
                now = place.lstat()
            except OSError:
                continue
            is_same = (now.st_ino, now.st_mode) == (before.st_ino, before.st_mode)  # and not put in its place
            if is_same and now.st_mtime_ns != before.st_mtime_ns:
                return str(place.relative_to(self._folder))
        for place, file, before in self._linked:
            if _is_written(file, before):
                return str(place.relative_to(self._folder))
        return ""

    def _put(self, index: int, place: Path, is_writable: bool) -> None:
        if index not in range(len(self._inputs)):
            raise wrong(f"the program refers to input {index}, it has {len(self._inputs)}")
        given = self._inputs[index]
        try:
            with making(str(place.relative_to(self._folder))):
                place.parent.mkdir(parents=True, exist_ok=True)
                _write_input(index, given, place, is_writable)
        except (ValueError, TypeError) as error:
            raise wrong(f"input {index}: {error}") from None
        if place.is_symlink():
            assert given.path is not None, "only files are linked"
            self._linked.append((place, given.path, given.path.stat()))
            return
        for path in _paths_of(given, place):
            if path.is_symlink() or path.is_dir():
                continue
            if is_writable or os.geteuid() == 0:
                earlier_ns = time.time_ns() - _BEFORE_NS  # so that a change shows: file clocks tick slowly
                os.utime(path, ns=(earlier_ns, earlier_ns))
            if is_writable:
                continue
            path.chmod(path.stat().st_mode & ~_WRITE_BITS)
            if os.geteuid() == 0:
                self._guarded.append((path, path.lstat()))


def _paths_of(given: TaskInput, place: Path) -> list[Path]:
    """Return what an input has put at a place. A folder of a workspace may have other files besides."""
    if given.encoding == ENCODING_DIRECTORY:
        with given.open() as archive:
            return [place / name for name, _ in open_files(archive)]
    return list(place.rglob("*")) if place.is_dir() else [place]


def _is_written(file: Path, before: os.stat_result) -> bool:
    try:
        now = file.stat()
    except OSError:
        return False
    if now.st_ino != before.st_ino:
        return False  # another one is in its place
    return (now.st_mtime_ns, now.st_size) != (before.st_mtime_ns, before.st_size)


def is_plain_bytes(given: TaskInput) -> bool:
    """Return whether an input came in its frame, and a file would add nothing to its bytes."""
    return given.data is not None and given.encoding == ENCODING_RAW and not _is_runnable(given)


def _is_runnable(given: TaskInput) -> bool:
    head = given.read(4)
    return head.startswith(b"#!") or head in _RUNNABLE


def _write_input(index: int, given: TaskInput, place: Path, is_writable: bool) -> None:
    if given.encoding == ENCODING_DIRECTORY:
        with given.open() as file:
            unpack_directory(file, place)
        return
    if given.encoding != ENCODING_RAW:
        value = given.load()
        if isinstance(value, dict):
            write_mapping(value, place)
        elif isinstance(value, (str, bytes, bytearray, memoryview)):
            place.write_bytes(value.encode() if isinstance(value, str) else value)
        else:
            raise wrong(f"input {index} is a {type(value).__name__}; a file holds bytes or text")
        return
    is_runnable = _is_runnable(given)
    if given.path is not None and given.data is None:
        is_shared = given.path.stat().st_nlink > 1  # with nodes of this host, which would not notice
        if not (is_writable or is_runnable or is_shared) and os.geteuid() != 0:
            place.symlink_to(given.path)  # perhaps gigabytes
            return
        shutil.copyfile(given.path, place)
    else:
        with given.open() as source, place.open("wb") as target:
            shutil.copyfileobj(source, target)
    if is_runnable:
        place.chmod(0o755)  # objects carry no mode: a program that was linked or fetched shall run


def keep_place(
    place: Path,
    index: int,
    label: str,
    path: str,
    writer: OutputWriter,
    comment: str = "",
    since: float | None = None,
) -> Output:
    """Return the output that a task made at a place of its folder: a file, or a directory.

    Args:
        place: where.
        index: number of the output.
        label: of the task, for messages.
        path: as the task's description has it.
        writer: keeps it.
        comment, since: as for `pack_directory`.

    Raises:
        AttemptFailed: there is nothing.
    """
    if not os.path.isfile(place) and not os.path.isdir(place):  # noqa: PTH112, PTH113 - a Path may raise
        message = f"{label} ended well and did not make its output {path!r}"
        raise wrong_result(message)
    try:
        return writer.keep_path(index, place, comment, since)
    except ValueError as error:
        message = f"the output {path!r} of {label} cannot travel: {error}"
        raise wrong_result(message) from None
