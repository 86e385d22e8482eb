"""Results as files: ``--save`` writes ``DIR/<task>/<file>``, ``-o`` one flat file for each output."""

from __future__ import annotations

import contextlib
import errno
import functools
import hashlib
import io
import os
import pickle
import re
import stat
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Final, final

from swarm.client.management.queries import Say, warn
from swarm.client.management.results import CREATED, FILE, STDOUT, Result
from swarm.core.errors import SerializationError, StorageError
from swarm.core.ids import KEYED_HEAD_SIZE, KEYED_HEAD_START
from swarm.formats.file_names import allowed_name
from swarm.results.sources import Place, SaveRules, Source
from swarm.results.staging import Staged
from swarm.wire.messages import ENCODING_BUFFERS, ENCODING_DIRECTORY, ENCODING_PICKLE, ENCODING_RAW

if TYPE_CHECKING:
    from swarm.results.saver import Saver

NAME_BYTES_MAX: Final = 200
_NOT_IN_NAMES: Final = re.compile(r"[\x00-\x1f\x7f/]")


@contextlib.contextmanager
def writing_into(folder: Path, option: str) -> Iterator[None]:
    """Make a directory, and raise StorageError if that fails or the block cannot write into it."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
        yield
    except (OSError, ValueError) as error:
        reason = getattr(error, "strerror", None) or error
        culprit = getattr(error, "filename", None)
        if culprit is not None and Path(culprit) != folder:
            reason = f"{culprit}: {reason}"
        cure = f"choose another directory with {option}"
        if getattr(error, "errno", None) == errno.ENOSPC:
            cure = f"make room, or {cure}"
        raise StorageError(f"cannot write into {folder}: {reason}; {cure}") from None


@final
class ResultFolder:
    """A directory with one folder for each task that has results.

    Args:
        root: the directory; files that are there already are overwritten.
        say: hears of files that got other names.
        option: how the user chose the directory, for errors.

    Attributes:
        unrelocated: the files that work only on a node.
    """

    def __init__(self, root: Path, say: Say = warn, option: str = "--save") -> None:
        self.root: Final = root
        self.unrelocated: Final[set[str]] = set()
        self._say, self._option = say, option
        self._taken: dict[str, int] = {}
        self._folders: dict[tuple[int, str], str] = {}

    def folder_of(self, index: int, name: str) -> Path:
        """Return the folder of a task; it is not made."""
        if (index, name) not in self._folders:
            self._folders[index, name] = self._unique(file_name(name))
        return self.root / self._folders[index, name]

    def reserve(self, names: Mapping[int, str]) -> None:
        """Choose the folders of tasks by index, so that they do not depend on which task ends first."""
        for index in sorted(names) if len(names) > len(self._folders) else []:
            self.folder_of(index, names[index])

    def save(self, *tasks: list[Result]) -> None:
        """Write the fetched results of some tasks.

        Raises:
            StorageError: the directory cannot be written.
            SerializationError: a value with arrays cannot be loaded here.
        """
        with writing_into(self.root, self._option), self._saver.new_area() as area:
            self._saver.save([self._staged(results, Staged(area)) for results in tasks])

    def save_files(self, files: Iterable[tuple[str, Iterable[bytes]]]) -> None:
        """Write some files into the directory, given their names and content; raises StorageError."""
        with writing_into(self.root, self._option), self._saver.new_area() as area:
            staged = Staged(area)
            for name, pieces in files:
                staged.add(name, stat.S_IFREG, pieces)
            self._saver.save([Source(staged, "job", "")])

    @functools.cached_property
    def _saver(self) -> Saver:
        from swarm.results.saver import Saver  # it loads SQLite

        return Saver(self.root, self._say, SaveRules(Place.RESULTS))

    def _staged(self, results: list[Result], staged: Staged) -> Source:
        path = self.folder_of(results[0].order, results[0].name)
        if path.is_file():  # such as the input of a map, after which its task is named
            raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), str(path))
        folder = path.name
        for result in sorted(results, key=lambda one: one.role == STDOUT):
            if result.role in (STDOUT, CREATED) and not result.size:
                continue
            if result.role == STDOUT:
                is_taken = any([entry.name == f"{folder}/stdout" for entry in staged.entries()])
                name = "_stdout" if is_taken else "stdout"
            elif result.role in (FILE, CREATED):
                name = output_path(result)
            else:
                ending = "" if result.encoding in (ENCODING_RAW, ENCODING_DIRECTORY) else ".pickle"
                name = f"result{f'-{result.output}' if len(results) > 1 else ''}{ending}"
            if result.encoding == ENCODING_DIRECTORY:
                stage_result(result, f"{folder}/{name}", staged)
                self.unrelocated.update(staged.unrelocated)
            else:
                staged.add(f"{folder}/{name}", stat.S_IFREG, _plain_content(result))
        staged.originals.clear()  # they concern the user's folder
        return Source(staged, folder, folder)

    def _unique(self, name: str) -> str:
        """Return a name that no earlier task has, also where the file system ignores case."""
        while (key := name.casefold()) in self._taken:
            self._taken[key] += 1
            name = f"{name}-{self._taken[key]}"
        self._taken[key] = 1
        return name


def stage_result(
    result: Result,
    name: str,
    staged: Staged,
    rename: Callable[[str], str] = str,
) -> None:
    """Stage a fetched file or directory under a name; see `stage_directory`."""
    from swarm.serialization.folders.directories import stage_directory
    from swarm.serialization.folders.snapshots import PiecesFile

    if result.encoding == ENCODING_DIRECTORY:
        stage_directory(io.BufferedReader(PiecesFile(result.content())), staged, name, rename)
        if result.role != CREATED:  # the comment is a user's
            staged.originals.clear()
    elif name:
        staged.add(name, stat.S_IFREG, result.content())


def output_path(result: Result) -> str:
    """Return the relative path of an output file or directory, which cannot lead out of its folder."""
    return "/".join([_plain_name(part) for part in result.path.split("/") if part not in ("", ".")])


def file_name(text: str) -> str:
    """Return text as the name of one file: without separators and control characters, and not too long."""
    return allowed_name(_plain_name(text))


def _plain_name(text: str) -> str:
    name = _NOT_IN_NAMES.sub("_", text)
    data = name.encode(errors="replace")
    if len(data) > NAME_BYTES_MAX:
        digest = hashlib.blake2b(data, digest_size=4).hexdigest()
        return f"{data[: NAME_BYTES_MAX - 9].decode(errors='ignore')}-{digest}"
    return f"_{name}" if name in ("", ".", "..") else name


def flat_file(result: Result, name: str) -> tuple[str, Iterator[bytes]]:
    """Return the name ``<index>-<name>[.<output>][.pickle|.tar]`` for a fetched result, and its content.

    Raises:
        SerializationError: a value with arrays cannot be loaded here.
    """
    plain = file_name("".join([sign if sign.isalnum() or sign in "._-" else "_" for sign in name]))
    number = f".{result.output}" if result.output else ""
    ending = {ENCODING_RAW: "", ENCODING_DIRECTORY: ".tar"}.get(result.encoding, ".pickle")
    return f"{result.order}-{plain}{number}{ending}", _plain_content(result)


def _plain_content(result: Result) -> Iterator[bytes]:
    return result.content() if result.data is None else iter([as_plain_pickle(result.data, result.encoding)])


def as_plain_pickle(data: bytes, encoding: int) -> bytes:
    """Return the bytes of a result with its large buffers inside the pickle; others as they are.

    Raises:
        SerializationError: it cannot be loaded here.
    """
    from swarm.serialization.serialize import PROTOCOL, load_value

    if encoding == ENCODING_PICKLE and data.startswith(KEYED_HEAD_START):
        return data[KEYED_HEAD_SIZE:]  # a saved file may be passed on, and the key must not be
    if encoding != ENCODING_BUFFERS:
        return data
    try:
        return pickle.dumps(load_value(data, encoding), PROTOCOL)
    except Exception as error:  # loading runs code of the result's own
        raise SerializationError(
            f"a result with arrays cannot be loaded here ({error}): install what it needs, then save it again"
        ) from error
