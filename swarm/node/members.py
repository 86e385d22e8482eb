"""The members as the parts of a node want to see them.

Election always needs the council, and is told of every change. The other parts need lists of everybody
only at times (a vote, a client, a fetch): those are made when they are wanted.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Effect
from swarm.core.hosts import address_for_others
from swarm.core.ids import Address, NodeId
from swarm.core.machines import PACKAGES, UNTRACED
from swarm.election.base import ElectionBase
from swarm.election.council import Candidate
from swarm.election.roster import Roster
from swarm.gossip.core import Gossip
from swarm.gossip.table.members import Member, MemberEntry
from swarm.gossip.table.rumours import DEAD, STATE_NAMES
from swarm.node.capacity import COPIES_NOTHING, DISK_FULL, HELD, MEMORY_FREE, METERED
from swarm.scheduler.leader.core import Scheduler
from swarm.scheduler.leader.files import absences
from swarm.scheduler.records.budget import RECORDS_FACT
from swarm.scheduler.records.replica_selection import Keeper
from swarm.wire.levels import level_of

PRESENT: Final = ("alive", "suspect")


@final
class MembersView:
    """Lists of all members for records and gateway.

    Attributes:
        mine, keepers: this node, and the other present ones that stay, as keepers of records.
        suspects: those that have not answered a probe.
        names: of all.
        peers: [node, name, host, port, cores, packages?] of the present ones, for clients.
        free: bytes of memory that the present ones have free, as far as they tell.
        levels: the feature levels of the present ones.
        has_zones: whether the local time of any is not UTC.
        memories: bytes and name of the other present ones; what is free, if their owners allow tasks less.
        records_mib: the most that the records of any of those take.
    """

    def __init__(self, me: NodeId) -> None:
        self.mine = Keeper(me, b"", 0)
        self.keepers: list[Keeper] = []
        self.suspects: list[NodeId] = []
        self.names: dict[NodeId, str] = {}
        self.peers: list[list[object]] = []
        self.free: dict[NodeId, int] = {}
        self.levels: dict[NodeId, int] = {}
        self.has_zones = False
        self.memories: list[tuple[int, str]] = []
        self.records_mib = 0

    def add_other(self, member: Member, keeper: Keeper) -> None:
        """Take another member that is present and stays."""
        self.keepers.append(keeper)
        if memory := max(_count_in(member.facts, "memory"), _count_in(member.facts, MEMORY_FREE)):
            self.memories.append((memory, member.name))
        self.records_mib = max(self.records_mib, _count_in(member.facts, RECORDS_FACT))


def view_of(members: list[Member], me: NodeId, foreign: dict[NodeId, bool] | None = None) -> MembersView:
    """Return the lists made from the members that gossip knows, by node `me`, without those in `foreign`."""
    view = MembersView(me)
    for member in members:
        if foreign and member.node_id in foreign:
            continue
        host = member.facts.get("host")
        rack = host if isinstance(host, bytes) else member.node_id
        keeper = Keeper(member.node_id, rack, _fitness_in(member.facts))
        view.names[member.node_id] = member.name
        is_present = member.state in PRESENT
        if member.node_id == me:
            view.mine = keeper
        elif is_present:
            if member.facts.get("draining") is not True and METERED not in member.facts:
                view.add_other(member, keeper)
        if member.state == "suspect":
            view.suspects.append(member.node_id)
        if is_present and (level := level_of(member.facts)):
            view.levels[member.node_id] = level
        view.has_zones = view.has_zones or "tz" in member.facts
        free = member.facts.get(MEMORY_FREE)
        if is_present and isinstance(free, int):
            view.free[member.node_id] = free
        if is_present and member.addresses:
            place, port = address_for_others(member.addresses)
            view.peers.append([member.node_id, member.name, place, port, _open_cores(member.facts)])
            packages = member.facts.get(PACKAGES)
            fingerprint = packages if isinstance(packages, int) and 1 < packages < 1 << 32 else 0
            if UNTRACED in member.facts and member.facts.get("cores"):
                view.peers[-1].extend([fingerprint, True])
            elif fingerprint:
                view.peers[-1].append(fingerprint)
    return view


def _open_cores(facts: dict[str, object]) -> float:
    """Return on how many cores a member takes tasks and their inputs at present."""
    cores = facts.get("cores")
    is_closed = facts.get("draining") or facts.get(HELD) or facts.get(COPIES_NOTHING) or facts.get(DISK_FULL)
    return float(cores) if isinstance(cores, (int, float)) and not is_closed else 0.0


def addresses_of(members: list[Member]) -> dict[NodeId, list[Address]]:
    """Return where each member can be reached, best first."""
    return {member.node_id: member.addresses for member in members}


def reachable(gossip: Gossip, me: NodeId, foreign: dict[NodeId, bool]) -> list[tuple[NodeId, Address]]:
    """Return who is there besides node `me` and those in `foreign`, and where datagrams reach them, by id."""
    others = [node_id for node_id in gossip.alive_ids() if node_id != me and node_id not in foreign]
    return [(node_id, gossip.place_of(node_id)) for node_id in others]


def tell_election(
    roster: Roster,
    gossip: Gossip,
    touched: list[NodeId],
    foreign: dict[NodeId, bool],
    election: ElectionBase,
    now: float,
) -> float:
    """Tell election who forms the council; return the seconds until that changes by itself.

    Args:
        roster: follows the council.
        gossip: knows the members.
        touched: those that changed since the last call.
        foreign: those that belong to another kind of mesh.
        election: is told.
        now: seconds.
    """
    for node_id in touched:
        entry = gossip.entry(node_id)
        roster.take(
            node_id, _candidate(entry, now) if entry is not None and node_id not in foreign else None, now
        )
    leader = election.leader()
    roster.favour(election.voters())
    if roster.needs_everybody(leader, now):
        choose_council_anew(roster, gossip, foreign, election, now)
    election.on_council(roster.council(), now)
    return roster.grace_left_s(now)


def choose_council_anew(
    roster: Roster, gossip: Gossip, foreign: dict[NodeId, bool], election: ElectionBase, now: float
) -> None:
    """Give the roster all who could have a seat: the fittest, and those whose fitness counts as higher."""
    fittest = gossip.foremost(_unfitness, roster.size() + len(foreign))
    candidates: list[Candidate] = []
    for node_id in dict.fromkeys([*fittest, election.leader(), *election.voters()]):
        entry = gossip.entry(node_id)
        if entry is not None and node_id not in foreign:
            candidates.append(_candidate(entry, now))
    roster.take_everybody(candidates, election.leader())


def tell_scheduler(
    scheduler: Scheduler,
    gossip: Gossip,
    touched: list[NodeId] | None,
    foreign: dict[NodeId, bool],
    now: float,
) -> None:
    """Tell a leader's scheduler of members: of those that changed, or of all (None), by node id.

    Another node on mobile data counts as out of reach: it gets no records, and what it has is made anew.
    """
    names = gossip.names()
    renamed = [node_id for node_id, name in names.items() if scheduler.names.get(node_id, name) != name]
    for node_id in sorted(list(names) if touched is None else list({*touched, *renamed})):
        member = gossip.member(node_id)
        is_metered = member is not None and METERED in member.facts and node_id != scheduler.term.me
        if member is not None:
            if member.state == "left" or is_metered:
                scheduler.on_goodbye(node_id)
            is_present = member.state in PRESENT and node_id not in foreign and not is_metered
            scheduler.on_member(node_id, names[node_id], member.facts, is_present, now)
        if member is None or member.state == "left":
            scheduler.lost_clients.find(node_id)
        elif member.state == "dead" or is_metered:
            scheduler.lost_clients.lose(node_id)


def tell_absences(known: absences.Absences, gossip: Gossip, others: list[NodeId]) -> list[Effect]:
    """Have it remembered how other members were last seen."""
    effects: list[Effect] = []
    for node_id in others:
        entry = gossip.entry(node_id)
        if entry is None:
            continue
        state = (
            absences.UP if entry.is_listed() else absences.DEAD if entry.state == DEAD else absences.STOPPED
        )
        if state == absences.STOPPED and entry.description.facts.get("draining") is True:
            effects.extend(known.forget(node_id))
        else:
            effects.extend(known.note(node_id, entry.description.name, state))
    return effects


def _candidate(entry: MemberEntry, now: float) -> Candidate:
    dead_for_s = now - entry.since if entry.state == DEAD else 0.0
    fitness = _fitness_in(entry.description.facts)
    return Candidate(entry.node_id, entry.place(), fitness, STATE_NAMES[entry.state], dead_for_s)


def _unfitness(entry: MemberEntry) -> int:
    return -_fitness_in(entry.description.facts)


def _fitness_in(facts: dict[str, object]) -> int:
    return _count_in(facts, "fitness")


def _count_in(facts: dict[str, object], name: str) -> int:
    count = facts.get(name)
    return count if isinstance(count, int) else 0
