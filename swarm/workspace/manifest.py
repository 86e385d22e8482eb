"""The description of a project folder: names, sizes, modes and times, but no content."""

from __future__ import annotations

import contextlib
import itertools
import operator
import os
import stat
import zlib
from typing import Any, Final, NamedTuple

import msgpack

from swarm.core.errors import DecodeError
from swarm.core.ids import DIGEST_SIZE
from swarm.trees.layout import Layout, layout_untrusted, steps_to

ENTRIES_MAX: Final = 200_000
UNASKED_BYTES_MAX: Final = 100_000_000
"""Of the files that are taken in advance where they cannot arrive at `open`."""
_PLAIN_BYTES_MAX: Final = 128 * 1024 * 1024
_HEADER_BYTES_MAX: Final = 1024 * 1024

ON_DEMAND: Final = 0
AHEAD: Final = 1
IGNORED: Final = 2
OUTSIDE: Final = 3
PRIVATE: Final = 4
UNREADABLE: Final = 5
HIDDEN: Final = 6
UNASKED: Final = 7
ON_OPEN: Final = 8
"""A file that may be a secret: unlike `ON_DEMAND`, it is never fetched on a guess."""
WITHHELD: Final = {
    IGNORED: "ignored",
    OUTSIDE: "a link out of the folder",
    PRIVATE: "private",
    UNREADABLE: "not readable",
    HIDDEN: "hidden",
    UNASKED: "outside the workspace",
}
"""Why content stays on the client, by state."""


class Entry(NamedTuple):
    """A file, folder or link.

    Attributes:
        mode: its ``st_mode``.
        stamp: tells apart versions of a file that have the same size and time.
        state: how its content travels. Nothing is known of the inside of a folder that is withheld.
        data: the target of a link; the recipe of a file that has been read (`swarm.workspace.packs`).
        inode: equal for the hard links to one file; 0 if it has a single name.
        rank: orders the names of a folder as the client lists them; 0 if it does not.
    """

    mode: int
    size: int = 0
    mtime_ns: int = 0
    stamp: int = 0
    state: int = ON_DEMAND
    data: bytes = b""
    inode: int = 0
    rank: float = 0

    @property
    def is_file(self) -> bool:
        """Whether it is a regular file."""
        return stat.S_ISREG(self.mode)

    @property
    def is_folder(self) -> bool:
        """Whether it is a folder."""
        return stat.S_ISDIR(self.mode)


class Header(NamedTuple):
    """What holds for a whole workspace.

    Attributes:
        roots: the absolute paths of the folder on the client, a line each, and first the one without links;
            none if only a part is described.
        inode: of that folder, by which a node can tell that it sees the very same.
        cure: how the user sends a file, with ``{}`` for its name.
        is_watched: whether nodes have to watch what tasks open.
        is_in_place: whether the changes of all tasks are merged into the client's folder.
        is_whole: whether it is a `working_dir`, in which functions find what earlier ones wrote.
        is_importable: whether child Pythons import from it.
        folds_names: whether the client's disk finds a name in either Unicode form.
        is_live: whether a call also sees what the calls that it depends on have written.
        folds_case: whether the client's disk finds a name in any letter case.
        layout: where its folders lie, if it has several.
        spelled_out: the names in the folder that the work's text gives by their absolute paths.
        home: the client's home folder; "" for work that is aimed at nodes, and keeps their files.
        why_partial: the folder, and why tasks see only its named files; "" if they see all.
        library_places: those that the user has added to `swarm.workspace.folders.library_files.PLACES`.
    """

    roots: str = ""
    inode: str = ""
    cure: str = ""
    is_watched: bool = False
    is_in_place: bool = False
    is_whole: bool = False
    is_importable: bool = False
    folds_names: bool = False
    is_live: bool = False
    folds_case: bool = False
    layout: Layout = Layout()
    spelled_out: tuple[str, ...] = ()
    home: str = ""
    why_partial: str = ""
    library_places: tuple[str, ...] = ()

    @property
    def is_of_windows(self) -> bool:
        """Whether the client separates the parts of paths by backslashes."""
        return any([not root.startswith("/") for root in self.roots.splitlines()])


class Manifest(NamedTuple):
    """One version of a workspace.

    Attributes:
        entries: by relative path, each folder before its content. Packing gives them a node's names.
        cached: sizes, by digest, of the packs of earlier jobs that have content which is sent ahead.
        base: the entries of the job's first version. If given, only what differs from them is packed.
    """

    header: Header
    entries: dict[str, Entry]
    cached: dict[bytes, int]
    base: dict[str, Entry] | None = None

    def packed(self) -> bytes:
        """Return its bytes. Columns compress better than rows, and differences better than times."""
        entries, base, layout = self.entries, self.base, self.header.layout
        # Nodes of 0.5.0 read the manifests of services, and take no longer header or further column.
        more: dict[str, object] = {"folds_case": self.header.folds_case}
        if base is not None:
            # Until a name is removed, both have the same order, which spares a lookup for each entry.
            differs = map(
                operator.is_not, entries.values(), itertools.chain(base.values(), itertools.repeat(None))
            )
            moved = itertools.compress(entries.items(), differs)
            entries = {name: entry for name, entry in moved if entry is not base.get(name)}
            has_all = len(self.entries) == len(base) + sum([name not in base for name in entries])
            removed = [] if has_all else sorted(base.keys() - self.entries.keys())
            more["removed"] = list(map(layout.tree_name, removed))
        if layout.top:
            more["layout"] = layout
        if self.header.spelled_out:
            more["spelled_out"] = self.header.spelled_out
        if self.header.home:
            more["home"] = self.header.home
        if self.header.why_partial:
            more["why_partial"] = self.header.why_partial
        if self.header.library_places:
            more["library_places"] = self.header.library_places
        names = steps_to(layout.project)
        rows = [*[Entry(stat.S_IFDIR | 0o755)] * len(names), *entries.values()]
        names += map(layout.tree_name, entries) if layout.top else entries
        columns: list[Any] = [list(map(operator.itemgetter(at), rows)) for at in range(len(Entry._fields))]
        columns[2] = [after - before for before, after in itertools.pairwise((0, *columns[2]))]
        more["ranks"] = columns.pop()
        fields = [self.header[:-6], self.cached, names, columns, more]
        return zlib.compress(msgpack.packb(fields, unicode_errors="surrogatepass"), 3)


def manifest_untrusted(data: bytes, base: dict[str, Entry] | None = None) -> Manifest:
    """Return the manifest at the start of some bytes. None of its names leads out of the folder.

    `base` has the entries of the job's first version, which a later one may refer to.

    Raises:
        DecodeError: it is malformed.
    """
    try:
        plain = zlib.decompressobj().decompress(data, _PLAIN_BYTES_MAX)
        fields: Any = msgpack.unpackb(plain, unicode_errors="surrogatepass")
        header, cached, names, columns = fields[:4]
        more = fields[4] if len(fields) > 4 else {}
        header += [more.get("folds_case", False), layout_untrusted(more.get("layout", ()))]
        header += [
            tuple(map(str, more.get("spelled_out", ()))),
            more.get("home", ""),
            more.get("why_partial", ""),
            tuple(map(str, more.get("library_places", ()))),
        ]
        columns[2] = list(itertools.accumulate(columns[2]))
        for column, example in zip(columns, Entry(0)[:-1], strict=True):
            _require({*map(type, column)} <= {type(example)})
        columns.append(more.get("ranks", [0] * len(names)))
        _require({*map(type, columns[-1])} <= {int, float})
        _require(list(map(type, header)) == list(map(type, Header())))
        _require(
            all(
                [type(key) is bytes and len(key) == DIGEST_SIZE and size >= 0 for key, size in cached.items()]
            )
        )
        entries = dict(zip(names, map(Entry._make, zip(*columns, strict=True)), strict=True))
        _require(b"\0" not in os.fsencode("".join(names)))
        if "removed" in more:
            if base is None:
                raise ValueError("it refers to an earlier version")
            entries = base | entries
            for name in more["removed"]:
                del entries[name]
        folders = {""}
        for name, entry in entries.items():
            parent, _, last = name.rpartition("/")
            _require(parent in folders and last not in ("", ".", "..") and name[0] != "/" and entry.size >= 0)
            if stat.S_ISDIR(entry.mode):
                folders.add(name)
        _require(Header(*header).layout.project in folders)
        return Manifest(Header(*header), entries, cached)
    except (zlib.error, ValueError, TypeError, LookupError, AttributeError, OverflowError) as error:
        raise DecodeError(f"the manifest of the workspace is malformed: {error}") from None


def folder_name_untrusted(data: bytes) -> str:
    """Return the name of the client's folder from the start of a manifest, or a stand-in if it has none."""
    unpacker, name = msgpack.Unpacker(unicode_errors="surrogatepass"), ""
    with contextlib.suppress(
        zlib.error, msgpack.exceptions.UnpackException, ValueError, TypeError, LookupError
    ):
        unpacker.feed(zlib.decompressobj().decompress(data, _HEADER_BYTES_MAX))
        unpacker.read_array_header()
        header: Any = unpacker.unpack()
        name = str(header[0]).partition("\n")[0].rpartition("/")[2]
    return "folder" if name in ("", ".", "..") or "\0" in name else name


def smallest_first(sizes: dict[str, int], room: int) -> list[str]:
    """Return as many of some files as fit into so many bytes."""
    names = sorted(sizes, key=sizes.__getitem__)
    totals = itertools.accumulate([sizes[name] for name in names])
    return [name for name, total in zip(names, totals, strict=True) if total <= room]


def _require(condition: bool) -> None:
    if not condition:
        raise ValueError("a field has the wrong type or value")
