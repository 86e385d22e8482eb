"""Which other nodes are known on this host: to the running node, in its journal, in its mesh file."""

from __future__ import annotations

import contextlib
import sqlite3
from collections.abc import Sequence
from typing import Any

from swarm.cli.doctor.evidence import Evidence, PeerEvidence
from swarm.client.connection.locate import Reach
from swarm.core.errors import SwarmError
from swarm.core.hosts import address_text
from swarm.core.ids import Address
from swarm.daemon.discovery.statistics import own_hosts
from swarm.home.api_client import call_local
from swarm.home.directory import Home, running_pid
from swarm.net.interfaces import Interface
from swarm.node.restore import remembered_addresses

PEERS_MAX = 24
ADDRESSES_MAX = 4


def ask_node(home: Home, evidence: Evidence) -> dict[str, Any]:
    """Return what the node of a home says about finding others; if one runs and does not tell, note why."""
    try:
        status = call_local(home, "status", timeout_s=5.0)
        if status.get("stands_aside"):  # its daemon would still answer the next question
            raise SwarmError(f"it {status['reason']}")
        return dict(call_local(home, "discovery", timeout_s=5.0))
    except SwarmError as error:
        if running_pid(home) is not None:
            evidence.node_error = str(error)
        return {}


def find_peers(
    node: dict[str, Any], reach: Reach | None, home: Home, interfaces: Sequence[Interface]
) -> list[PeerEvidence]:
    """Return the other nodes to try, at most `PEERS_MAX`.

    They are those of the running node's table; where it knows of none, or none runs, those whose addresses
    are remembered or stand in the invitation, which may be another mesh's.
    """
    peers: list[PeerEvidence] = []
    for row in node.get("members", []):
        if row.get("is_self") or row.get("state") == "left":
            continue
        addresses = [(str(host), int(port)) for host, port in row.get("addresses", [])]
        peers.append(make_peer(addresses, interfaces, str(row["name"]), str(row["id"]), str(row["state"])))
    own = own_hosts(interfaces)
    others = remembered(home) + ([] if reach is None else reach.addresses)
    for place in [] if peers else dict.fromkeys(others):
        if place[0] not in own and place[0] != "127.0.0.1":
            peers.append(make_peer([place], interfaces))
    peers.sort(key=lambda peer: (peer.state not in ("alive", "suspect"), not peer.is_near))
    return peers[:PEERS_MAX]


def make_peer(
    addresses: Sequence[Address],
    interfaces: Sequence[Interface],
    name: str = "",
    node_id: str = "",
    state: str = "",
) -> PeerEvidence:
    """Return a peer of which nothing has been found out yet."""
    kept = list(addresses[:ADDRESSES_MAX])
    return PeerEvidence(
        name=name or (address_text(kept[0]) if kept else ""),
        node_id=node_id,
        state=state,
        addresses=kept,
        is_near=any(item.is_link_of(host) for item in interfaces for host, _ in kept),
    )


def remembered(home: Home) -> list[Address]:
    """Return the addresses in the journal of a home, which is not touched; none when it cannot be read."""
    try:
        uri = f"{home.journal.as_uri()}?mode=ro"
        with contextlib.closing(sqlite3.connect(uri, uri=True, timeout=1.0)) as connection:
            found = connection.execute("SELECT tab, key, value FROM rows WHERE tab = 'members'").fetchall()
    except (sqlite3.Error, ValueError):
        return []
    return remembered_addresses([row for row in found if isinstance(row[2], bytes)])
