"""Which cores a run of MPI reserves, and where its ranks go."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from swarm.core.errors import SwarmError
from swarm.tools.mpi_hosts import Row, Slots, deal, merged
from swarm.tools.mpi_programs import Examined
from swarm.tools.mpi_request import MPICH, Request
from swarm.tools.survey import Site, cores_of, describe


class Layout(NamedTuple):
    """How many processes there are, and where.

    Attributes:
        ranks: that start.
        universe: slots for these and for those that they spawn.
        slots: of the hosts; empty if the reservation decides.
        is_cyclic, wraps: as for `deal`.
    """

    ranks: int
    universe: int
    slots: Slots
    is_cyclic: bool
    wraps: bool

    def addresses(self, reserved: Slots) -> list[str]:
        """Return the host of each slot of the universe, given the reserved cores."""
        return deal(self.slots or reserved, self.universe, self.is_cyclic, self.wraps)

    def bundles(self, sites: Sequence[Site], cores: int) -> int | list[dict[str, Any]]:
        """Return what to reserve for ranks of so many cores; no node gives more than it has."""
        if not self.slots:
            return min(self.universe, cores_of(sites))
        bundles = []
        for address, count in Counter(self.addresses([])).items():
            left = count * cores
            for site in [site for site in sites if site.address == address]:
                if taken := min(left, cores_of([site])):
                    bundles.append({"cpus": taken, "node": site.node["id"]})
                    left -= taken
        return bundles


def lay_out(
    request: Request,
    programs: Sequence[Examined],
    named: Mapping[str, list[Row]],
    sites: list[Site],
    unfit: Mapping[str, str],
    free: Mapping[str, float],
    say: Callable[[str], object],
) -> Layout:
    """Return the layout of a run.

    Args:
        request: the command line.
        programs: its programs.
        named: the nodes that its hosts mean.
        sites, unfit: the nodes that can run it, at least one, and by name why the others cannot.
        free: by node ID, the cores that nobody has reserved.
        say: takes a line for the user.

    Raises:
        SwarmError: there are too few slots.
    """
    wraps = (request.dialect or sites[0].facts["vendor"]) == MPICH
    sites = sorted(sites, key=lambda site: -free.get(site.node["id"], 0))
    slots = _slots(request, named, sites, wraps)
    room = sum([count for _, count in slots]) if slots else cores_of(sites)
    asked = sum([program.ranks for program in request.programs])
    ranks = asked or room
    if ranks > room and not (wraps or request.may_oversubscribe):
        raise SwarmError(_why_no_room(request, ranks, room, sites, unfit))
    spare = 0
    if any([program.spawns for program in programs]):
        # Waiting for cores that others hold could take for ever, and nobody has asked for them.
        spare = room if slots else int(sum([free.get(site.node["id"], 0) for site in sites]))
    universe = max(ranks, request.universe or spare)
    hosts = merged(slots or [(site.address, cores_of([site])) for site in sites])
    if len(hosts) > 1 and any([program.writes for program in programs]) and not request.has_shared_disk:
        address, count = hosts[0] if request.hosts else max(hosts, key=lambda host: host[1])
        slots = [(address, count)]
        ranks = asked or (ranks if request.hosts else count)
        universe = max(ranks, request.universe or min(spare, count))
        name = next(site.node["name"] for site in sites if site.address == address)
        if ranks > count or request.strategy == "SPREAD" or not asked:
            say(
                f"all {ranks} ranks run on {name}, because the program writes with MPI-IO and nodes share no "
                "folder; use --shared-disk if it writes to a shared disk, or to no common file"
            )
    is_cyclic = request.is_cyclic or (request.strategy == "SPREAD" and universe > ranks)
    return Layout(ranks, universe, slots, is_cyclic, wraps)


def _slots(request: Request, named: Mapping[str, list[Row]], sites: list[Site], wraps: bool) -> Slots:
    """Return the slots of the hosts; none if any cores will do."""
    by_id = {site.node["id"]: site for site in sites}
    repeats = Counter([host.name for host in request.hosts])
    slots = []
    for host in request.hosts:
        if there := [by_id[row["id"]] for row in named[host.name] if row["id"] in by_id]:
            # Only Open MPI counts the cores, and only of a host that a file names once.
            is_counted = not (wraps or host.source.startswith("-") or repeats[host.name] > 1)
            cores = max(1, cores_of(there) // request.cores) if is_counted else 1
            slots.append((there[0].address, host.slots or cores))
    if not request.hosts and (request.per_node or request.cores > 1):
        slots = [(site.address, max(1, cores_of([site]) // request.cores)) for site in sites]
    return [(address, request.per_node) for address, _ in merged(slots)] if request.per_node else slots


def _why_no_room(request: Request, ranks: int, room: int, sites: list[Site], unfit: Mapping[str, str]) -> str:
    others = f" (left out {describe(unfit)})" if unfit else ""
    if request.hosts or request.per_node or request.cores > 1:
        cure = f"use -n {room} or --oversubscribe"
        return f"{ranks} ranks need {ranks} slots, but the hosts have {room}; {cure}{others}"
    return (
        f"{ranks} ranks need {ranks} cores, but the nodes with {sites[0].kind} have {room}; "
        f"use -n {room} or --oversubscribe, or add nodes{others}"
    )
