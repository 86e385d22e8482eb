"""Where the hosts of a scenario are: sites and links between them, or a graph of networkx."""

from __future__ import annotations

import re
from collections.abc import Sequence
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from sims.network.latency import Latency, pi_wifi, pi_wifi_power_save
from sims.network.presets import WIFI_BYTES_S
from sims.network.topology import Topology, Way, from_graph
from sims.scenario.graphs import read_networkx
from sims.scenario.mesh import HostGroup, is_host_name
from sims.scenario.parts import SiteLink
from sims.scenario.source import BadValue
from swarm.core.errors import ConfigError, GraphError

if TYPE_CHECKING:
    import networkx


def has_graph(graph: str | networkx.Graph[Any]) -> bool:
    """Return whether a network is given by a graph; one without nodes is a graph too."""
    return not isinstance(graph, str) or bool(graph)


def graph_groups(graph: str | networkx.Graph[Any]) -> tuple[HostGroup, ...]:
    """Return the hosts of a graph, each a group of its own, called as :func:`host_names` says.

    Raises:
        GraphError: the file cannot be read or is no such graph.
    """
    nodes = load_networkx(graph).nodes(data=True)
    names = host_names([str(node) for node, data in nodes if data.get("host", True)])
    return tuple([HostGroup(name=name) for name in names])


def host_names(nodes: Sequence[str]) -> list[str]:
    """Return what the hosts of a graph are called, by the texts of its nodes.

    They keep their names where hosts may be called so. In others each run of characters that are no letters,
    digits, dots or hyphens becomes one underscore, so that ``(0, 1)`` is called ``0_1``; what is taken then
    gets ``_2``, ``_3`` and so on.
    """
    taken: dict[str, bool] = {}
    for node in nodes:
        if is_host_name(node):
            taken[node] = True
    kept: dict[str, bool] = {}
    found: list[str] = []
    for node in nodes:
        if is_host_name(node) and node not in kept:
            kept[node] = True
            found.append(node)
            continue
        stem = re.sub(r"[^\w.-]+", "_", node).strip("_") or "host"
        name, number = stem, 1
        while name in taken or not is_host_name(name):
            number += 1
            name = f"{stem}_{number}"
        taken[name] = True
        found.append(name)
    return found


def load_networkx(graph: str | networkx.Graph[Any]) -> networkx.Graph[Any]:
    """Return a graph, read from its file when it is a name; the same file is read once.

    Raises:
        GraphError: the file cannot be read or is no such graph.
    """
    if not isinstance(graph, str):
        return graph
    try:
        about = Path(graph).stat()
    except OSError as error:
        raise GraphError(f"{graph}: cannot be read: {error.strerror or error}") from error
    return _load_once(graph, about.st_mtime_ns, about.st_size)


@lru_cache(maxsize=8)
def _load_once(path: str, _changed_ns: int, _size: int) -> networkx.Graph[Any]:
    return read_networkx(path)


def topology_of(
    groups: Sequence[HostGroup], links: Sequence[SiteLink], graph: str | networkx.Graph[Any]
) -> Topology | None:
    """Return the topology of the hosts, None when nothing is said about their places.

    Args:
        groups: of hosts.
        links: between their sites.
        graph: in place of both, "" for none.

    Raises:
        BadValue: a link does not fit the hosts or the other links.
        ConfigError: the graph does not fit the hosts.
        GraphError: the graph's file cannot be read.
    """
    count = sum([len(group.host_names()) for group in groups])
    if has_graph(graph):
        topology = from_graph(load_networkx(graph))
        if len(topology.site) != count:
            raise ConfigError(
                f"the graph has {len(topology.site)} hosts, but the mesh has {count}; make them equal"
            )
        return topology
    if not links and not any([group.is_placed() for group in groups]):
        return None
    topology = Topology(count)
    sites: dict[str, int] = {}
    host = 0
    for group in groups:
        site = sites.setdefault(group.site, len(sites))
        for _ in group.host_names():
            _place(topology, host, site, group)
            host += 1
    linked: list[list[str]] = []
    for number, link in enumerate(links):
        path = ("network", "links", number, "sites")
        for site_name in link.sites:
            if site_name not in sites:
                known = ", ".join([name for name in sites if name]) or "none; give hosts a `site`"
                raise BadValue(path, f"sites: no host is at {site_name!r}; sites are {known}")
        pair = sorted(link.sites)
        if pair in linked:
            raise BadValue(path, f"sites {pair[0]!r} and {pair[1]!r} have two links; keep one of them")
        linked.append(pair)
        crossed: list[int] = []
        if link.bandwidth_bytes_s > 0:
            crossed.append(len(topology.links_bytes_s))
            topology.links_bytes_s.append(link.bandwidth_bytes_s)
        one, two = link.sites
        topology.add_way(sites[one], sites[two], Way(link.latency_s, link.loss, crossed))
    _share_air(topology, groups)
    return topology


def _share_air(topology: Topology, groups: Sequence[HostGroup]) -> None:
    """Give each Wi-Fi network a link."""
    rates: dict[str, float] = {}
    for number, group in enumerate(groups):
        if group.wifi_bytes_s and rates.setdefault(group.wifi, group.wifi_bytes_s) != group.wifi_bytes_s:
            raise BadValue(
                ("mesh", "hosts", number, "wifi_bytes_s"),
                f"wifi_bytes_s is {group.wifi_bytes_s:g}, but {group.wifi!r} has {rates[group.wifi]:g}; "
                "state it once",
            )
    links: dict[str, int] = {}
    for name in {group.wifi: True for group in groups if group.wifi}:
        links[name] = len(topology.links_bytes_s)
        topology.links_bytes_s.append(rates.get(name, WIFI_BYTES_S))
    topology.air = [links.get(group.wifi, -1) for group in groups for _ in group.host_names()]


def _place(topology: Topology, host: int, site: int, group: HostGroup) -> None:
    topology.site[host] = site
    topology.domain[host] = site
    topology.access[host] = _access(group.access)
    topology.loss[host] = group.loss
    topology.up_bytes_s[host] = group.up_bytes_s
    topology.down_bytes_s[host] = group.down_bytes_s
    topology.is_nat[host] = group.is_nat
    topology.is_deaf[host] = group.is_deaf


def _access(name: str) -> Latency | None:
    if name == "pi-wifi":
        return pi_wifi()
    return pi_wifi_power_save() if name == "pi-wifi-power-save" else None
