"""What a task sees of the layers before it, in a form that the leader can compare without reading them.

The *index* of a layer has an entry for each name that it changes: the kind of the change, and digests. It is
the `Output.record` of the layer. A *view* has the entries that count for the names which one task has used.

An offered success (`swarm.client.reuse.planner`) may have a *condition* in place of its digest of inputs. It
then counts if the submitted inputs and the view are as they were, whatever else the task's ancestors have
written.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple, TypeAlias, final

from swarm.core.errors import DecodeError
from swarm.core.ids import DIGEST_SIZE
from swarm.wire.codec import Body, pack, unpack_body_untrusted
from swarm.wire.facts import digest_of

Entries: TypeAlias = dict[bytes, bytes]

FILE: Final = b"f"
FOLDER: Final = b"d"
LINK: Final = b"l"
REMOVED: Final = b"r"
TAIL: Final = b"t"
"""The first byte of an entry. That of a file goes on with the digest of its content."""
INDEX_BYTES_MAX: Final = 256 * 1024


class Watched(NamedTuple):
    """The names that a task has used, and the folders that it has listed; the project's own is b""."""

    names: set[bytes]
    folders: set[bytes]

    def view_of(self, indexes: list[Entries]) -> Entries:
        """Return the view of some layers, given the lowest first."""
        view: Entries = {}
        for index in indexes:
            for name, entry in index.items():
                if name in self.names and entry[:1] == TAIL and name in view:
                    view[name] = view[name][:1] + digest_of(view[name] + entry)
                elif name in self.names or entry[:1] == LINK:
                    view[name] = entry
                elif (
                    name.endswith(b".py") or name.rpartition(b"/")[0] in self.folders
                ):  # only its name counts
                    view[name] = REMOVED if entry == REMOVED else FILE
                else:  # it may replace a link
                    view.pop(name, None)
        return view


@final
class LayerIndex:
    """The indexes of many layers by name, so that a question costs only as much as the names in it.

    Each layer has a position, and sets of layers are the bits of an integer. The one with the higher place
    lies on top; that is its position, except in a job with fan-outs (`swarm.wire.fan_outs`).
    """

    def __init__(self) -> None:
        self._indexes: dict[int, Entries] = {}
        # By name the first position and the bits from there on: most names have one writer.
        self._writers: dict[bytes, tuple[int, int]] = {}
        self._by_folder: dict[bytes, set[bytes]] = {}
        self._in_every_view: set[bytes] = set()
        self._places: dict[int, int] = {}

    def place_of(self, position: int) -> int:
        """Return that of a layer."""
        return self._places.get(position, position)

    def from_top(self, layers: int, first: int = 0) -> Iterator[int]:
        """Yield the positions of a set of layers whose bits begin at `first`, the highest place first."""
        positions = (first + offset for offset in positions_in(layers))
        return iter(sorted(positions, key=self.place_of, reverse=True)) if self._places else positions

    def put(self, position: int, index: Entries, place: int = -1) -> None:
        """Give a position an index, in place of any that it has."""
        self._places.pop(position, None)
        if place not in (-1, position):
            self._places[position] = place
        for name in self._indexes.get(position, {}):
            first, bits = self._writers[name]
            self._writers[name] = (first, bits ^ 1 << position - first)
        self._indexes[position] = index
        for name, entry in index.items():
            before, bits = self._writers.get(name, (position, 0))
            first = min(before, position)
            self._writers[name] = (first, bits << before - first | 1 << position - first)
            self._by_folder.setdefault(name.rpartition(b"/")[0], set()).add(name)
            if entry[:1] == LINK or name.endswith(b".py"):
                self._in_every_view.add(name)

    def history(self, name: bytes, layers: int) -> list[int]:
        """Return those of some layers that count for a name, from the last one that replaces it on."""
        first, bits = self._writers.get(name, (0, 0))
        found: list[int] = []
        for position in self.from_top(bits & layers >> first, first):
            found.append(position)
            entry = self._indexes[position][name]
            if entry[:1] not in (TAIL, FOLDER) or entry == FOLDER:  # else it adds bytes, or only a note
                break
        return found[::-1]

    def hides(self, position: int, names: list[bytes], layers: int) -> bool:
        """Return whether some layers replace or remove all of some names of the one at a position."""
        for name in names:
            lowest = self.history(name, layers | 1 << position)[:1]
            if not lowest or self.place_of(lowest[0]) <= self.place_of(position):
                return False
        return True

    def view_of(self, watched: Watched, start: Entries, layers: int) -> Entries:
        """Return the view of some layers on top of the view `start`."""
        listed = [self._by_folder.get(folder, set()) for folder in watched.folders]
        if layers.bit_count() < sum(map(len, listed)) + len(self._in_every_view):
            whole = [self._indexes.get(position, {}) for position in self.from_top(layers)]
            return watched.view_of([start, *reversed(whole)])
        parts = [
            {name: self._indexes[position][name]}
            for name in sorted(watched.names.union(self._in_every_view, *listed))
            for position in self.history(name, layers)
        ]
        return watched.view_of([start, *parts])


def positions_in(layers: int) -> Iterator[int]:
    """Yield the positions of a set of layers, the highest first."""
    while layers:
        position = layers.bit_length() - 1
        layers ^= 1 << position
        yield position


def encoded(name: str) -> bytes:
    """Return a name of the project as indexes have it."""
    return b"" if name == "." else name.encode(errors="surrogatepass")


def index_untrusted(record: bytes) -> Entries:
    """Return the entries of a packed index; raises DecodeError, also if the layer was too large for one."""
    rows = unpack_body_untrusted(record)
    entries: Entries = {}
    while rows.has_more():
        name = rows.take_bytes()
        entries[name] = rows.take_bytes()
    return entries


def packed_index(entries: Entries) -> bytes:
    """Return equal bytes for equal entries."""
    return pack([part for pair in sorted(entries.items()) for part in pair])


def condition_of(inputs_digest: bytes, watched: Watched, start: Entries, wanted: Entries) -> bytes:
    """Return the condition that the ancestors' layers turn the view `start` into the view `wanted`."""
    names = [sorted(watched.names), sorted(watched.folders)]
    return inputs_digest + pack([*names, packed_index(start), digest_of(packed_index(wanted))])


def is_met(condition: bytes, inputs_digest: bytes, index: LayerIndex, layers: int) -> bool:
    """Return whether a condition holds, given the digest of a task's submitted inputs, and its layers."""
    if len(condition) <= DIGEST_SIZE or not condition.startswith(inputs_digest):
        return False
    try:
        body = unpack_body_untrusted(condition[len(inputs_digest) :])
        names = {Body([name]).take_bytes() for name in body.take_list()}
        watched = Watched(names, {Body([name]).take_bytes() for name in body.take_list()})
        view = index.view_of(watched, index_untrusted(body.take_bytes()), layers)
        return body.take_bytes() == digest_of(packed_index(view))
    except DecodeError:
        return False
