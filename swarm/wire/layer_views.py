"""What a task sees of the layers before it, in a form that the leader can compare without reading them.

The *index* of a layer has an entry for each name that it changes: the kind of the change, and digests. It is
the `Output.record` of the layer. A *view* has the entries that count for the names which one task has used.

An offered success (`swarm.client.reuse.planner`) may have a *condition* in place of its digest of inputs. It
then counts if the submitted inputs and the view are as they were, whatever else the task's ancestors have
written.
"""

from __future__ import annotations

from typing import Final, NamedTuple, TypeAlias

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
        return view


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


def is_met(condition: bytes, inputs_digest: bytes, indexes: list[bytes]) -> bool:
    """Return whether a condition holds, given the digest of the submitted inputs and each layer's index."""
    if len(condition) <= DIGEST_SIZE or not condition.startswith(inputs_digest):
        return False
    try:
        body = unpack_body_untrusted(condition[len(inputs_digest) :])
        names = {Body([name]).take_bytes() for name in body.take_list()}
        watched = Watched(names, {Body([name]).take_bytes() for name in body.take_list()})
        view = watched.view_of([index_untrusted(index) for index in [body.take_bytes(), *indexes]])
        return body.take_bytes() == digest_of(packed_index(view))
    except DecodeError:
        return False
