"""Which nodes the names in a host list mean, and on which host each rank runs.

A host is an IP address. It has one node as a rule.
"""

from __future__ import annotations

import contextlib
import itertools
import socket
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Final, TypeAlias

from swarm.client.mesh import Mesh
from swarm.core.errors import ConfigError
from swarm.core.node_names import long_name
from swarm.net.interfaces import list_interfaces
from swarm.reservations import host_of, names_of
from swarm.tools.agents import in_thread
from swarm.tools.mpi_request import Host
from swarm.tools.survey import survey

Row: TypeAlias = Mapping[str, Any]
Slots: TypeAlias = list[tuple[str, int]]
"""Addresses with numbers of ranks, in order; an address may come again."""

RESOLVE_S: Final = 3.0


def find_nodes(mesh: Mesh, nodes: Sequence[Row], hosts: Sequence[Host]) -> dict[str, list[Row]]:
    """Return the nodes that each name means; these share one address.

    Names of nodes come first, then what the nodes' systems call themselves, then this computer's resolver.

    Raises:
        ConfigError: a name means no node, or nodes on several hosts.
    """
    names = {row["id"]: _known_names(row) for row in nodes}

    def meant(*words: str) -> list[Row]:
        found = [[row for row in nodes if word.lower() in names[row["id"]]] for word in words]
        return next(filter(None, found), [])

    sources = {host.name: host.source for host in hosts[::-1]}
    local = [name for name in sources if _is_local(name) and not meant(name)]
    found = {name: meant(name, _short(name)) for name in sources if name not in local}
    if not all(found.values()):
        for site in survey(mesh, nodes, _probe)[0]:
            names[site.node["id"]] |= set(site.facts["names"])
    for name, known in found.items():
        found[name] = rows = known or meant(name, _short(name)) or meant(*_resolve(name))
        if len({host_of(row) for row in rows}) != 1:
            choice = ", ".join(sorted([row["name"] for row in rows or nodes]))
            problem = f"{name!r} means {len(rows)} nodes" if rows else f"{name!r} is no live node"
            raise ConfigError(f"{sources[name]}: {problem}; write one of {choice}")
    if local:
        # Such a list was written for the machine on which `mpirun` runs. Here that may be any node.
        own, named = _system_names(), [row for rows in found.values() for row in rows]
        best = min(nodes, key=lambda row: (host_of(row) not in own, row in named, -row["slots"], row["name"]))
        found |= {name: [best] for name in local}
    return found


def _probe() -> tuple[str, dict[str, Any]]:
    return "", {"names": _system_names()}


def _system_names() -> list[str]:
    """Return the host name and the IPv4 addresses of this machine."""
    name = socket.gethostname().lower()
    return [name, _short(name), *[address for one in list_interfaces() for address, _ in one.ipv4]]


def _known_names(row: Row) -> set[str]:
    names = {name.lower() for name in names_of(row)}
    return names | {long_name(row["name"].lower(), row["id"]), row["id"][:8]}


def _is_local(name: str) -> bool:
    return _short(name).lower() == "localhost" or name.startswith("127.")


def _short(name: str) -> str:
    """Return a host name without its domain, and an address as it is."""
    return name if name.replace(".", "").isdecimal() else name.partition(".")[0]


def _resolve(name: str) -> list[str]:
    """Return the addresses of a name, as from /etc/hosts; a name server that is away is not waited for."""
    found: list[str] = []

    def ask() -> None:
        with contextlib.suppress(ValueError):
            found.extend([str(row[4][0]) for row in socket.getaddrinfo(name, None)])

    in_thread(ask).join(RESOLVE_S)
    return found


def merged(slots: Slots) -> Slots:
    """Return each address once, with all its slots."""
    total = Counter[str]()
    for address, count in slots:
        total[address] += count
    return list(total.items())


def deal(slots: Slots, ranks: int, is_cyclic: bool, wraps: bool) -> list[str]:
    """Return the address of each rank.

    Args:
        slots: of the hosts.
        ranks: how many.
        is_cyclic: the hosts take turns, as with `--map-by node`, instead of being filled one after another.
        wraps: surplus ranks go through the list again, as in MPICH. Open MPI shares them evenly.
    """
    if is_cyclic or not wraps:
        slots = merged(slots)
    hosts = [address for address, _ in slots]
    if is_cyclic:
        turns = range(max([count for _, count in slots]))
        first = [address for turn in turns for address, count in slots if turn < count]
    else:
        first = [address for address, count in slots for _ in range(count)]
    dealt = list(itertools.islice(itertools.chain(first, itertools.cycle(first if wraps else hosts)), ranks))
    return dealt if is_cyclic or wraps else sorted(dealt, key=hosts.index)


def pattern(dealt: list[str]) -> Slots:
    """Return the shortest list of hosts from which MPICH deals these addresses."""
    size = next(size for size in range(1, len(dealt) + 1) if dealt[size:] == dealt[:-size])
    return [(address, len(list(run))) for address, run in itertools.groupby(dealt[:size])]
