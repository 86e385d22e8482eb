"""The table of members: one entry per node ever heard of, and a digest of those that live."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Callable
from hashlib import blake2b
from typing import Final, final

from swarm.core.hosts import LINK_LOCAL, host_rank
from swarm.core.ids import EVERYWHERE, Address, NodeId, short
from swarm.core.node_names import long_name
from swarm.core.records import Record
from swarm.core.rng import Rng
from swarm.gossip.table.limits import choose_indexes
from swarm.gossip.table.rumours import ALIVE, DEAD, LEFT, STATE_NAMES, SUSPECT, Rumour, make_verdict

DIGEST_SIZE: Final = 8
_SOURCES_KEPT: Final = 4
"""IPv4 and IPv6 on two interfaces."""


@final
class Member(Record):
    """A view of one member, a copy.

    Attributes:
        node_id, name: who.
        addresses: where it can be reached, best first.
        incarnation: the highest one known.
        state: "alive", "suspect", "dead" or "left".
        facts: what it said about itself.
        since: when it came into this state, monotonic seconds; 0 for the alive.
        place: where datagrams reach it best, EVERYWHERE when that is unknown.
    """

    __slots__ = ("addresses", "facts", "incarnation", "name", "node_id", "place", "since", "state")

    def __init__(
        self,
        node_id: NodeId,
        name: str,
        addresses: list[Address],
        incarnation: int,
        state: str,
        facts: dict[str, object],
        since: float,
        place: Address = EVERYWHERE,
    ) -> None:
        self.node_id: Final = node_id
        self.name: Final = name
        self.addresses: Final = addresses
        self.incarnation: Final = incarnation
        self.state: Final = state
        self.facts: Final = facts
        self.since: Final = since
        self.place: Final = place

    def is_called(self, name: str) -> bool:
        """Return whether that is its name, with the beginning of its id or without."""
        return self.name in (name, long_name(name, short(self.node_id)))

    def fields(self) -> tuple[object, ...]:
        return (
            self.node_id,
            self.name,
            self.addresses,
            self.incarnation,
            self.state,
            self.facts,
            self.since,
            self.place,
        )


@final
class MemberEntry:
    """What this node holds about one member. Only `Membership` changes it, through `MemberTable`.

    Of a member that is alive and reached where it says, nothing is known but its own words: such entries
    are alike at all nodes, and where several nodes live in one process they are one object, never changed
    (`is_shared`, see `swarm.gossip.table.interning`).

    Attributes:
        description: its own words, the latest that arrived.
        state, incarnation, accuser: as of the latest rumour, which may be newer than the description.
        since: when it came into this state, monotonic seconds; 0 for the alive.
        sources: from where it has answered us, the last one first, at most four hosts. None while that is
            only the address it advertises first.
        addresses: where to open streams to it, best first; never changed in place. Datagrams go to
            :meth:`place`, which differs where a translator gave the member another port.
    """

    __slots__ = (
        "_fingerprint",
        "accuser",
        "addresses",
        "description",
        "incarnation",
        "is_shared",
        "node_id",
        "since",
        "sources",
        "state",
    )

    def __init__(self, description: Rumour, is_shared: bool = False) -> None:
        assert description.state == ALIVE, "a member is first heard of as alive"
        self.node_id: Final = description.node_id
        self.description = description
        self.incarnation = description.incarnation
        self.state = ALIVE
        self.accuser = description.node_id
        self.since = 0.0
        self.sources: tuple[Address, ...] = ()
        self.addresses: list[Address] = description.addresses
        self.is_shared: Final = is_shared
        self._fingerprint = -1

    def raise_to(self, incarnation: int) -> None:
        """Take a higher incarnation."""
        self.incarnation = incarnation
        self._fingerprint = -1

    def describe(self, description: Rumour) -> None:
        """Take other words of the member about itself."""
        self.description = description
        self._fingerprint = -1

    def fingerprint(self) -> int:
        """Return this entry's part of the digest of a table: a hash of incarnation and description.

        The member says an incarnation once. When its identity was copied, two say the same one, and where the
        words of the copy are held, only their hash tells that they are not the member's.
        """
        if self._fingerprint < 0:
            data = self.incarnation.to_bytes(8, "big") + self.description.packed
            self._fingerprint = int.from_bytes(blake2b(data, digest_size=DIGEST_SIZE).digest(), "big")
        return self._fingerprint

    def is_listed(self) -> bool:
        """Return whether the member counts as there: alive or suspect."""
        return self.state == ALIVE or self.state == SUSPECT

    def is_plain(self) -> bool:
        """Return whether nothing is held about the member but its own words."""
        return self.state == ALIVE and not self.sources and self.description.incarnation == self.incarnation

    def view(self, name: str = "") -> Member:
        """Return a copy for others to read, with another name if one is given."""
        return Member(
            self.node_id,
            name or self.description.name,
            self.addresses[:],
            self.incarnation,
            STATE_NAMES[self.state],
            dict(self.description.facts),
            self.since,
            self.place(),
        )

    def copy(self) -> MemberEntry:
        """Return an entry like this one that may be changed."""
        copied = MemberEntry(self.description)
        copied.raise_to(self.incarnation)
        copied.state = self.state
        copied.accuser = self.accuser
        copied.since = self.since
        copied.sources = self.sources
        copied.addresses = self.addresses
        return copied

    def is_from(self, source: Address) -> bool:
        """Return whether packets from `source` are what this entry expects; most are.

        A member with several addresses is heard now from one, now from another of them, for ever.
        """
        return source in self.sources if self.sources else source == self.place()

    def place(self) -> Address:
        """Return where datagrams reach this member best, EVERYWHERE when it has no address."""
        if self.sources:
            return self.sources[0]
        return self.addresses[0] if self.addresses else EVERYWHERE

    def places(self) -> list[Address]:
        """Return all addresses at which datagrams may reach this member, best first; do not change it."""
        if not self.sources:
            return self.addresses
        return [*self.sources, *[place for place in self.addresses if place not in self.sources]]

    def is_translated(self) -> bool:
        """Return whether packets of this member come from an address that is not its own.

        Then it is a translator that refuses what is sent there, and that says nothing about the member: it
        may have got another port.
        """
        place = self.place()
        return place not in self.description.addresses and host_rank(place[0]) < LINK_LOCAL

    def verdict(self) -> Rumour:
        """Return the rumour of the present state; the member must not be alive."""
        return make_verdict(self.state, self.node_id, self.incarnation, self.accuser)


def sources_after(entry: MemberEntry, source: Address) -> tuple[Address, ...]:
    """Return the sources of an entry after a packet came from `source`."""
    kept = [source, *[place for place in entry.sources if place[0] != source[0]]]
    return _trimmed(kept[:_SOURCES_KEPT], entry.description.addresses)


def sources_told(entry: MemberEntry, advertised: list[Address]) -> tuple[Address, ...]:
    """Return the sources of an entry once its member says that it is at `advertised`.

    Hosts that it named before and names no more are where it was. Likewise ports: it listens at another.
    """
    hosts_before = [host for host, _ in entry.description.addresses]
    ports_before = [port for _, port in entry.description.addresses]
    hosts = [host for host, _ in advertised]
    ports = [port for _, port in advertised]
    kept: list[Address] = []
    for host, port in entry.sources:
        if host in hosts or host not in hosts_before:
            has_moved = len(ports) > 0 and port in ports_before and port not in ports
            kept.append((host, ports[0] if has_moved else port))
    return _trimmed(kept, advertised)


def _trimmed(sources: list[Address], advertised: list[Address]) -> tuple[Address, ...]:
    if len(sources) == 1 and sources == advertised[:1]:
        return ()
    return tuple(sources)


def reachable_addresses(
    sources: tuple[Address, ...], advertised: list[Address], count_max: int
) -> list[Address]:
    """Return where to open streams to a member, best first.

    A packet's source host is known to work from here, but the source's port is for datagrams only where a
    translator chose it: so first every (source host, advertised port), then the advertised list. Only of a
    member that advertises nothing is the source's port taken.
    """
    result: list[Address] = []
    for host, port in sources:
        chosen = advertised[0][1] if advertised else port
        for other, other_port in advertised:
            if other == host:
                chosen = other_port
                break
        if (host, chosen) not in result:
            result.append((host, chosen))
    for place in advertised:
        if place not in result:
            result.append(place)
    return result[:count_max]


def supersedes(state: int, incarnation: int, held_state: int, held_incarnation: int) -> bool:
    """Return whether a rumour overrides what is held about the same member.

    A higher incarnation wins; within one, LEFT beats DEAD beats SUSPECT beats ALIVE. Only ALIVE brings
    back the dead or those that left, and only with a higher incarnation.

    Source: Das, Gupta, Motivala, "SWIM" (2002), section 4.2, with LEFT added.
    """
    if state == ALIVE:
        return incarnation > held_incarnation
    if state == SUSPECT and held_state in (DEAD, LEFT):
        return False
    if incarnation == held_incarnation:
        return state > held_state
    return incarnation > held_incarnation


@final
class SharedTable:
    """Entries of living members that several nodes of one process hold together; never changed.

    Attributes:
        entries, listed: by id, and the sorted ids.
        digest: the fingerprints of all, combined.
    """

    def __init__(self, entries: dict[NodeId, MemberEntry]) -> None:
        self.entries: Final = entries
        self.listed: Final = sorted(entries)
        self.digest = 0
        for entry in entries.values():
            self.digest ^= entry.fingerprint()
        self._ranked: list[MemberEntry] = []

    def ranked(self, rank: Callable[[MemberEntry], int]) -> list[MemberEntry]:
        """Return the entries by rising rank, then by id. They are sorted once: all callers rank alike."""
        if not self._ranked:
            self._ranked = sorted([self.entries[node_id] for node_id in self.listed], key=rank)
        return self._ranked


@final
class MemberTable:
    """All entries, kept so that the views that others ask for often are cheap.

    Entries of those that are there and of those that are gone lie apart. Below both may lie a `SharedTable`;
    then they hold only what differs from it, and `is_shared` says that the living do not. Nothing depends on
    the order in which entries came.
    """

    def __init__(self) -> None:
        self.own: MemberEntry | None = None
        self.is_shared = False
        self._shared = SharedTable({})
        self._entries: dict[NodeId, MemberEntry] = {}
        self._listed: list[NodeId] = []
        self._unsorted: list[NodeId] = []  # join `_listed` when it is next read
        self._gone: dict[NodeId, MemberEntry] = {}
        self._digest = 0
        self._packed_digest = b""

    def __len__(self) -> int:
        return self.listed_count() + len(self._gone)

    def get(self, node_id: NodeId) -> MemberEntry | None:
        """Return the entry of a member."""
        own = self.own
        if own is not None and node_id == own.node_id:
            return own
        entry = self._entries.get(node_id)
        if entry is None:
            entry = self._gone.get(node_id)
        return self._shared.entries.get(node_id) if entry is None else entry

    def entry(self, node_id: NodeId) -> MemberEntry:
        """Return the entry of a member that is known."""
        found = self.get(node_id)
        assert found is not None, "a member of the table"
        return found

    def members(self) -> list[MemberEntry]:
        """Return all entries: those that are there by id, then the gone by the time they went."""
        result = [self.entry(node_id) for node_id in self.listed()]
        result.extend(self._gone.values())
        return result

    def foremost(self, rank: Callable[[MemberEntry], int], count: int) -> list[NodeId]:
        """Return members among whom are all the gone, and the `count` living ones of the lowest rank."""
        differing = [*self._entries, *self._gone]
        return differing + [entry.node_id for entry in self._shared.ranked(rank)[: count + len(differing)]]

    def add(self, entry: MemberEntry) -> None:
        """Add an entry that lives."""
        assert self.get(entry.node_id) is None, "a member is added once"
        assert entry.is_listed(), "only the living are added"
        self._unshare()
        self._entries[entry.node_id] = entry
        self._unsorted.append(entry.node_id)
        self._toggle(entry)

    def add_own(self, entry: MemberEntry) -> None:
        """Add the entry of the node itself, which is found in its own place, whatever others share."""
        self.add(entry)
        self.own = entry

    def replace(self, entry: MemberEntry) -> None:
        """Put another entry of the same state and incarnation in the place of a member's."""
        held = self.entry(entry.node_id)
        assert held.state == entry.state, "another entry says the same"
        assert held.incarnation == entry.incarnation, "another entry says the same"
        if held.description is not entry.description and held.is_listed():
            self._toggle(held)
            self._toggle(entry)
        if entry.node_id in self._gone:
            self._gone[entry.node_id] = entry
        else:
            self._unshare()
            self._entries[entry.node_id] = entry

    def private(self, entry: MemberEntry) -> MemberEntry:
        """Return the entry itself, or a copy put in its place when it is shared and must not be changed."""
        if not entry.is_shared:
            return entry
        copied = entry.copy()
        self.replace(copied)
        return copied

    def describe(self, entry: MemberEntry, description: Rumour) -> MemberEntry:
        """Take a member's words about itself, keeping the digest right; return its entry."""
        entry = self.private(entry)
        if entry.is_listed():
            self._toggle(entry)
        entry.describe(description)
        if entry.is_listed():
            self._toggle(entry)
        return entry

    def change(
        self, entry: MemberEntry, state: int, incarnation: int, accuser: NodeId, now: float
    ) -> MemberEntry:
        """Move an entry to another state or incarnation, keeping digest and views right; return it."""
        assert incarnation >= entry.incarnation, "an incarnation never falls"
        entry = self.private(entry)
        was_listed = entry.is_listed()
        if was_listed:
            self._toggle(entry)
        if entry.state != state:
            entry.since = 0.0 if state == ALIVE else now
        if not was_listed and state == ALIVE:
            assert incarnation > entry.incarnation, "I2: nobody rises without a higher incarnation"
        entry.state = state
        if incarnation != entry.incarnation:
            entry.raise_to(incarnation)
        entry.accuser = accuser
        if entry.is_listed():
            self._toggle(entry)
            if not was_listed:
                self._unshare()
                del self._gone[entry.node_id]
                self._entries[entry.node_id] = entry
                self._unsorted.append(entry.node_id)
        elif was_listed:
            self._unshare()
            self._entries.pop(entry.node_id, None)
            self._gone[entry.node_id] = entry
            del self.listed()[self.place_of(entry.node_id)]
        return entry

    def remove(self, node_id: NodeId) -> None:
        """Forget a member that is dead or left."""
        if node_id in self._shared.entries:  # it would show through
            self._entries, self._shared = self.living(), SharedTable({})
        entry = self._gone.pop(node_id)
        assert not entry.is_listed(), "the living are not forgotten"

    def digest(self) -> bytes:
        """Return a digest of what all alive and suspect members say of themselves, 8 bytes.

        Suspects count as alive and the gone not at all, so that a rumour still under way about a
        suspicion, or a death that some have forgotten already, makes no tables differ.
        """
        if not self._packed_digest:
            self._packed_digest = self._digest.to_bytes(DIGEST_SIZE, "big")
        return self._packed_digest

    def listed(self) -> list[NodeId]:
        """Return the ids of all alive and suspect members, sorted. Not a copy: do not change it."""
        while self._unsorted:  # together, while the list is in the CPU's cache
            insort(self._listed, self._unsorted.pop())
        return self._listed

    def listed_count(self) -> int:
        """Return the length of :meth:`listed`."""
        return len(self._listed) + len(self._unsorted)

    def place_of(self, node_id: NodeId) -> int:
        """Return where a member stands in :meth:`listed`, -1 when it is not there."""
        place = bisect_left(self.listed(), node_id)
        return place if place < len(self._listed) and self._listed[place] == node_id else -1

    def choose(self, rng: Rng, count: int, one: NodeId, other: NodeId) -> list[NodeId]:
        """Return `count` random alive or suspect members but `one` and `other`, fewer when there are.

        The time it takes does not grow with the mesh.
        """
        first, second = self.place_of(one), -1 if other == one else self.place_of(other)
        if first < 0 or 0 <= second < first:
            first, second = second, first
        skipped = (1 if first >= 0 else 0) + (1 if second >= 0 else 0)
        chosen: list[NodeId] = []
        for index in choose_indexes(rng, len(self._listed) - skipped, count):
            place = index
            if 0 <= first <= place:
                place += 1
            if 0 <= second <= place:
                place += 1
            chosen.append(self._listed[place])
        return chosen

    def with_state(self, state: int) -> list[MemberEntry]:
        """Return the entries in a state: the living by id, the gone by the time they went."""
        entries = list(self._gone.values()) if state in (DEAD, LEFT) else self.members()
        return [entry for entry in entries if entry.state == state]

    # Sharing

    def living(self) -> dict[NodeId, MemberEntry]:
        """Return the entries of those that are there, in a new dictionary."""
        entries = self._shared.entries.copy()
        for node_id in self._gone:
            entries.pop(node_id, None)
        entries.update(self._entries)
        return entries

    def unshared_count(self) -> int:
        """Return how many entries this table holds by itself."""
        return len(self._entries) + len(self._gone)

    def adopt(self, shared: SharedTable) -> None:
        """Take a shared table, which lists this node as it is, for all that are there."""
        own = self.own
        assert own is not None, "a table that is shared belongs to a node"
        assert shared.entries[own.node_id].fingerprint() == own.fingerprint(), "others know us as we are"
        self._shared, self._listed, self._entries = shared, shared.listed, {own.node_id: own}
        self._unsorted.clear()
        self._digest, self._packed_digest = shared.digest, b""
        self.is_shared = True

    def _unshare(self) -> None:
        if self.is_shared:
            self.is_shared = False
            self._listed = self._listed[:]

    def _toggle(self, entry: MemberEntry) -> None:
        self._digest ^= entry.fingerprint()
        self._packed_digest = b""
