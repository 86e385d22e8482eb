"""What a command has used. It is one more output of its task, so it lasts as long as the results do."""

from __future__ import annotations

import functools
import itertools
import os
import re
import zlib
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgpack

from swarm.core.errors import DecodeError
from swarm.exec.ipc.variables import NODE_VARIABLE
from swarm.exec.runtime.reuse.node_files import (
    NodeFile,
    portable_name,
    programs_of,
    uses_packages,
    version_at,
)
from swarm.trees.layout import Layout, is_within
from swarm.wire.facts import digest_of
from swarm.wire.layer_views import Entries, Watched, encoded
from swarm.workspace.observations import (
    UNREADABLE,
    Observations,
    Seen,
    digest_of_version,
    names_in,
    unobserved,
)
from swarm.workspace.tracing.trace import Trace

_HASHED_BYTES_MAX: Final = 256 * 1024
"""Such a file may be restored with its content and time. For a larger one, the ctime counts too."""
_PLAIN_BYTES_MAX: Final = 64 * 1024 * 1024
INHERITED: Final = (-1,)
"""The version of a name that an earlier call has found in a layer."""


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

    def seen_at(self, name: str) -> Seen:
        """Return what it has found at one of the names in `versions`."""
        return Seen(self.versions[name], self.digests.get(name, b""), is_read=name in self.read)

    def outside_data(self) -> set[str]:
        """Return the paths that it has used on its node, apart from installed programs and imports."""
        return {file.name for file in self.node_files if os.pathsep not in file.search} - {*self.of_imports}

    def packed(self) -> bytes:
        """Return the bytes of the output."""
        record = self._replace(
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
            *record.wildcards.values(),
            *record.node_files,
        ]
        if {*map(type, tables)} != {dict} or {*map(type, [*lists, *record.versions.values()])} != {tuple}:
            raise TypeError("a field has the wrong type")
        if {*map(type, itertools.chain(record[:2], *tables, *lists))} != {str}:
            raise TypeError("a name is no text")
        return record._replace(node_files=tuple(map(NodeFile._make, record.node_files)))
    except (zlib.error, ValueError, TypeError, LookupError) as error:
        raise DecodeError(f"the record of a task is malformed: {error}") from None


def record_of(
    trace: Trace,
    observed: Observations | None,
    folder: Path,
    given: Layout | None,
    node_home: Path,
    search: list[str],
) -> TaskRecord:
    """Return that of a command that has just ended in a folder, given its workspace's layout and its PATH."""
    seen, layout = observed or unobserved(), given or Layout()

    def inside(names: Iterable[str]) -> tuple[str, ...]:
        return tuple(sorted([layout.own_name(name) for name in names if name[0] != "/"]))

    obstacle = "they use the network" * seen.uses_network
    if not (trace.is_complete and seen.is_complete) or trace.unknown_calls:
        obstacle = "their node could not observe all that they did"
    versions = {layout.own_name(name): one for name, one in seen.versions.items()}
    small = [
        one
        for one in inside(seen.read - seen.written)
        if 0 < sum(versions.get(one, ())[1:2]) <= _HASHED_BYTES_MAX
    ]
    digests = {name: digest_of_version(folder / name, versions[name]) for name in small}
    # Programs count by their builds, and not by each place in which they were looked for.
    missed = [one for one in seen.missed if one.rpartition("/")[0] not in search]
    tested = [one for one in seen.tested if one[0] == "/" and not os.path.isdir(one)]  # noqa: PTH112 - never raises
    outside = (
        {*seen.read, *seen.listed, *tested, *missed} - seen.written - {one.path for one in trace.programs}
    )
    files = [
        NodeFile(path, "", "" if path in seen.missed else version_at(path))
        for path in outside
        if path[0] == "/" and not any([is_within(path, one) for one in _own_folders(node_home)])
    ]
    sources = {".", *[name.rpartition("/")[0] or "." for name in versions if name.endswith(".py")]}
    return TaskRecord(
        os.environ.get(NODE_VARIABLE, ""),
        obstacle,
        inside(trace.read),
        inside(trace.written),
        inside(trace.replaced),
        inside(seen.created),
        dict(sorted(versions.items())),
        {name: digest for name, digest in digests.items() if digest != UNREADABLE},
        {layout.own_name(name): digest_of_names(one) for name, one in seen.listed.items() if name[0] != "/"},
        tuple(sorted({*[one.rpartition("/")[2] for one in missed], *["*"] * bool(seen.listed)})),
        tuple(sorted([*programs_of(trace, search), *files])),
        uses_packages(trace),
        {name: digest_of_modules(folder / name) for name in sorted(sources) if uses_packages(trace)},
    )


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


@functools.cache
def _own_folders(node_home: Path) -> set[str]:
    return {str(node_home), str(node_home.resolve()), str(Path(__file__).parents[3])}
