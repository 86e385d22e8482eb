"""What a task has used. Executors write it beside the results, and clients compare it before a reuse."""

from __future__ import annotations

import itertools
import os
import re
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgpack

from swarm.core.errors import DecodeError
from swarm.wire.facts import digest_of
from swarm.wire.layer_views import Entries, Watched, encoded
from swarm.workspace.observations import (
    Seen,
    names_in,
)

_PLAIN_BYTES_MAX: Final = 64 * 1024 * 1024
INHERITED: Final = (-1,)
"""The version of a name that an earlier call has found in a layer."""
NETWORK: Final = "they use the network"
"""The obstacle of a task that has no other."""
ANY_FILE: Final = ("",)
"""Stands for the reads of a task that are too many to record."""


HIDDEN: Final = "~/."
"""How the names of settings and caches in the home folder begin."""


class NodeFile(NamedTuple):
    """A program, or any other path outside the work's folders.

    Attributes:
        name: of a program; else an absolute path, or in a packed record its :func:`portable_name`.
        search: the folders in which a program was looked for, as in PATH; "" for any other path.
        version: a program's build, or as :func:`version_at` returns it; "" if there was none.
    """

    name: str
    search: str
    version: str

    def change(self) -> str:
        """Return the reason to give if it is no longer so."""
        what = f"the program {self.name!r}" if self.search else repr(self.name)
        return f"{what} has changed, or its node is away"


def portable_name(path: str) -> str:
    """Return a path with ``~`` if it is hidden in the home folder, so that any node can check it."""
    name = path.removeprefix(os.path.expanduser(HIDDEN))
    return path if name == path else HIDDEN + name


class TaskRecord(NamedTuple):
    """Its names are relative to the folder in which the command has started.

    Attributes:
        obstacle: why its result must not be reused, else "".
        read, written, replaced: as in `Trace`.
        created: those of `written` at which nothing was.
        versions: of all that it has read, listed, tested or missed, as in `Observations`.
        digests: of the small files of the workspace that it has read.
        listed: the :func:`digest_of_names` of each folder.
        sought: the last part of each path that it has missed, and ``*`` if it has listed any folder.
        node_files: what it has used outside its folders.
        uses_packages: whether it has started a Python.
        modules: then the :func:`digest_of_modules` of the folders that it may have imported from.
        inherited: of a function, its view of the layers (`swarm.wire.layer_views`).
        packages: the versions of those that it may have imported or missed; None if it may have used any.
        sources: the files of the project's modules that it may have imported, by module.
        loads_code: whether it has got one of those by its name, as pickle does; its key does not cover that.
        imported: those of `sources` that its own ``import`` statements have named; nor does it cover these.
        of_imports: the names of those `node_files` that only imports or earlier calls' libraries have used.
        read_back: those of `created` that the command of a map has read afterwards.
        wildcards: of such a command, as in `StepRecord`.
        report: of a function, the pickle of its `swarm.state.script_state.Report` if it has made one.
        asked: the names that it has looked for and then created; see `swarm.workspace.observer.Begun`.
        uses_network: it becomes the `obstacle` when the record is packed, unless there is another.
        of_worker: those of `versions` that only imports or earlier calls have used, and may have kept.
    """

    node: str
    obstacle: str
    read: tuple[str, ...]
    written: tuple[str, ...]
    replaced: tuple[str, ...]
    created: tuple[str, ...]
    versions: dict[str, tuple[int, ...]]
    digests: dict[str, bytes]
    listed: dict[str, bytes]
    sought: tuple[str, ...]
    node_files: tuple[NodeFile, ...]
    uses_packages: bool
    modules: dict[str, bytes]
    inherited: Entries = {}  # noqa: RUF012 - records are never changed
    packages: dict[str, str] | None = None
    sources: dict[str, str] = {}  # noqa: RUF012
    loads_code: bool = False
    imported: tuple[str, ...] = ()
    of_imports: tuple[str, ...] = ()
    read_back: tuple[str, ...] = ()
    wildcards: dict[str, tuple[str, ...]] = {}  # noqa: RUF012
    report: bytes = b""
    asked: tuple[str, ...] = ()
    uses_network: bool = False
    of_worker: tuple[str, ...] = ()

    def change_at(self, name: str) -> str:
        """Return the reason to give if one of the names in `versions` is no longer as it was."""
        if name in self.of_worker:
            return f"their worker had loaded {name!r}, which has changed"
        return f"{name!r} has changed"

    def seen_at(self, name: str) -> Seen:
        """Return what it has found at one of the names in `versions`."""
        return Seen(self.versions[name], self.digests.get(name, b""), is_read=name in self.read)

    def outside_data(self) -> set[str]:
        """Return the paths that it has used on its node, apart from installed programs and imports."""
        return {file.name for file in self.node_files if os.pathsep not in file.search} - {*self.of_imports}

    def packed(self) -> bytes:
        """Return the bytes of the output."""
        record = self._replace(
            obstacle=self.obstacle or (NETWORK if self.uses_network else ""),
            node_files=tuple([file._replace(name=portable_name(file.name)) for file in self.node_files]),
            of_imports=tuple(map(portable_name, self.of_imports)),
        )
        return zlib.compress(msgpack.packb(record, unicode_errors="surrogatepass"))


def task_record_untrusted(data: bytes) -> TaskRecord:
    """Return the record in an output; raises DecodeError."""
    try:
        plain = zlib.decompressobj().decompress(data, _PLAIN_BYTES_MAX)
        fields: Any = msgpack.unpackb(plain, use_list=False, unicode_errors="surrogatepass")
        record = TaskRecord(*fields[: len(TaskRecord._fields)])
        tables: list[Any] = [record.versions, record.digests, record.listed, record.modules, record.sources]
        tables += [record.packages or {}, record.wildcards]
        lists: list[Any] = [
            record.read,
            record.written,
            record.replaced,
            record.created,
            record.sought,
            record.imported,
            record.of_imports,
            record.read_back,
            record.asked,
            record.of_worker,
            *dict(record.wildcards).values(),
            *record.node_files,
        ]
        if {*map(type, tables)} != {dict} or {*map(type, [*lists, *record.versions.values()])} != {tuple}:
            raise TypeError("a field has the wrong type")
        if {*map(type, itertools.chain(record[:2], *tables, *lists))} != {str}:
            raise TypeError("a name is no text")
        return record._replace(node_files=tuple(map(NodeFile._make, record.node_files)))
    except (zlib.error, ValueError, TypeError, LookupError) as error:
        raise DecodeError(f"the record of a task is malformed: {error}") from None


def behind_links(folder: Path, names: Iterable[str]) -> list[str]:
    """Return the names to which some others lead, all relative to a folder."""
    top = os.path.realpath(folder)
    return [Path(os.path.relpath(os.path.realpath(folder / name), top)).as_posix() for name in names]


def watched_by(record: TaskRecord) -> Watched:
    """Return what the function with a record may have seen of the layers."""
    return Watched(set(map(encoded, record.versions)), set(map(encoded, record.listed)))


def is_results_folder(name: str) -> bool:
    """Return whether a name is that of a folder in which swarm saves a job's results by default."""
    return re.fullmatch(r"swarm-[a-z2-7]{16}(-failed|-partial)?", name) is not None


def digest_of_names(names: Iterable[str]) -> bytes:
    """Return a digest of the names in a folder, without swarm's folders of results."""
    return digest_of(ascii(sorted([name for name in names if not is_results_folder(name)])).encode())


def digest_of_modules(folder: Path) -> bytes:
    """Return a digest of the names of a folder's modules: an import that fails leaves no trace."""
    return digest_of_names([name for name in names_in(folder) if name.endswith(".py") and name[0] != "."])
