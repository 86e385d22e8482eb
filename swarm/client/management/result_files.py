"""Results as files: ``--save`` writes ``DIR/<task>/<file>``, ``-o`` one flat file for each output."""

from __future__ import annotations

import contextlib
import hashlib
import io
import pickle
import re
import stat
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Final, final

from swarm.client.management.queries import Say, warn
from swarm.client.management.results import CREATED, FILE, STDOUT, Result
from swarm.core.errors import SerializationError, StorageError
from swarm.core.ids import KEYED_HEAD_SIZE, KEYED_HEAD_START
from swarm.formats.file_names import allowed_name
from swarm.trees.staging import Staged, naming
from swarm.trees.writer import TreeWriter
from swarm.wire.messages import ENCODING_BUFFERS, ENCODING_DIRECTORY, ENCODING_PICKLE, ENCODING_RAW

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
        raise StorageError(
            f"cannot write into {folder}: {reason}; choose another directory with {option}"
        ) from None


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

    def save(self, results: list[Result]) -> None:
        """Write the fetched results of one task.

        Raises:
            StorageError: the directory cannot be written.
            SerializationError: a value with arrays cannot be loaded here.
        """
        writer = TreeWriter(self.folder_of(results[0].order, results[0].name), say=self._say)
        with writing_into(self.root, self._option):
            paths = {result.path for result in results}
            for result in sorted(results, key=lambda one: one.role == STDOUT):
                if result.role in (STDOUT, CREATED) and not result.size:
                    continue
                if result.role == STDOUT:
                    name = "_stdout" if "stdout" in paths else "stdout"
                elif result.role in (FILE, CREATED):
                    name = output_path(result)
                else:
                    ending = "" if result.encoding in (ENCODING_RAW, ENCODING_DIRECTORY) else ".pickle"
                    name = f"result{f'-{result.output}' if len(results) > 1 else ''}{ending}"
                if result.encoding != ENCODING_DIRECTORY:
                    writer.overwrite(name, _plain_content(result))
                    continue
                with Staged(writer.folder("")) as staged:
                    stage_result(result, name, staged)
                    self.unrelocated.update(staged.unrelocated)
                    for entry in staged.entries():
                        paths.add(entry.name)
                        try:
                            writer.folder(entry.name) if entry.is_folder else writer.put(
                                entry.path, entry.name
                            )
                        except OSError as error:
                            raise naming(error, writer.place(entry.name)) from None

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


def save_flat(result: Result, name: str, folder: Path) -> None:
    """Write a fetched result into the file ``<index>-<name>[.<output>][.pickle|.tar]``.

    Raises:
        StorageError: the directory cannot be written.
        SerializationError: a value with arrays cannot be loaded here.
    """
    plain = file_name("".join([sign if sign.isalnum() or sign in "._-" else "_" for sign in name]))
    number = f".{result.output}" if result.output else ""
    ending = {ENCODING_RAW: "", ENCODING_DIRECTORY: ".tar"}.get(result.encoding, ".pickle")
    pieces = _plain_content(result)
    with writing_into(folder, "-o"):
        TreeWriter(folder).overwrite(f"{result.order}-{plain}{number}{ending}", pieces)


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
