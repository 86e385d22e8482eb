"""Finding the nodes that have the same installation of a tool, and can reach each other by IPv4."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, NamedTuple

from swarm.client.mesh import Mesh
from swarm.client.node_calls import call_on_each
from swarm.core.errors import SwarmError
from swarm.net.interfaces import choose_usable, list_interfaces
from swarm.reservations import host_of
from swarm.trees.walk import listed

NAMES_MAX: Final = 5


class Unfit(SwarmError):
    """Why a node cannot take part, with the cure."""


class Site(NamedTuple):
    """A node that has the tool.

    Attributes:
        node: its row of :meth:`swarm.Mesh.nodes`, with a name that no other site has.
        kind: describes the installation; only nodes of one kind work together.
        facts: whatever else was found there.
        address, interface, network: by which the other nodes reach it.
    """

    node: Mapping[str, Any]
    kind: str
    facts: dict[str, Any]
    address: str
    interface: str
    network: str


def survey(
    mesh: Mesh,
    nodes: Sequence[Mapping[str, Any]],
    probe: Callable[..., tuple[str, dict[str, Any]]],
    *args: Any,
) -> tuple[list[Site], dict[str, str]]:
    """Return the nodes of the kind with the most cores, and by name why the others are left out.

    ``probe(*args)`` runs on each node, and returns its kind and facts or raises `Unfit`.
    """
    outcomes = call_on_each(mesh, nodes, "survey", _look_around, [host_of(row) for row in nodes], probe, args)
    kinds: dict[str, list[Site]] = {}
    unfit = {}
    for node in sorted(nodes, key=lambda row: row["name"]):
        found, reason = outcomes[node["id"]]
        if reason:
            unfit[node["name"]] = reason
        else:
            kinds.setdefault(found[0], []).append(Site(node, *found))
    chosen = max(kinds.values(), key=cores_of, default=[])
    for site in [site for sites in kinds.values() if sites is not chosen for site in sites]:
        unfit[site.node["name"]] = f"{site.kind} differs from {chosen[0].kind}"
    return chosen, unfit


def cores_of(sites: Sequence[Site]) -> int:
    """Return the whole cores of some nodes."""
    return sum([int(site.node["slots"]) for site in sites])


def describe(unfit: Mapping[str, str]) -> str:
    """Return in one line why nodes are left out, those with the same reason together."""
    names: dict[str, list[str]] = {}
    for name, reason in sorted(unfit.items()):
        names.setdefault(reason, []).append(name)
    return "; ".join([f"{listed(same, NAMES_MAX)}: {reason}" for reason, same in names.items()])


def _look_around(
    hosts: list[str], probe: Callable[..., tuple[str, dict[str, Any]]], args: tuple[Any, ...]
) -> tuple[tuple[Any, ...] | None, str]:
    try:
        return (*probe(*args), *_own_address(hosts)), ""
    except Unfit as error:
        return None, str(error)


def _own_address(hosts: list[str]) -> tuple[str, str, str]:
    """Return the IPv4 address that the mesh uses, else one on a link to another node, else any."""
    remote = [host for host in hosts if not host.startswith("127.") and host != "::1"]
    interfaces = [interface for interface in list_interfaces() if interface.is_loopback != bool(remote)]
    found = [
        (
            address in hosts,
            any(map(interface.is_link_of, remote)),
            interface in choose_usable(interfaces),
            address,
            interface.name,
            net,
        )
        for interface in interfaces
        for (address, _), net in zip(interface.ipv4, map(str, interface.networks), strict=False)
    ]
    if not found:
        raise Unfit("it has no IPv4 address")
    return max(found)[3:]
