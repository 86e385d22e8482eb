"""The nodes of the mesh and their resources, as Ray describes them."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Any

import swarm
from swarm.compat.ray import session
from swarm.compat.ray.options import NODE_PREFIX
from swarm.reservations import host_of

NODE_ID_LABEL = "ray.io/node-id"


def nodes() -> list[dict[str, Any]]:
    """Return a description of each node, dead ones included."""
    return [
        {
            "NodeID": row["id"],
            "Alive": row["state"] == "alive",
            "alive": row["state"] == "alive",
            "NodeName": row["name"],
            "NodeManagerHostname": row["name"],
            "NodeManagerAddress": host_of(row),
            "Resources": total_of(row),
            "Labels": labels_of(row),
        }
        for row in session.mesh().nodes()
    ]


def cluster_resources() -> dict[str, float]:
    """Return the resources of all living nodes together."""
    return _sum(map(total_of, living()))


def available_resources() -> dict[str, float]:
    """Return the resources that no task or actor holds; what tasks hold is known a few seconds late."""
    from swarm.reservations import unreserved

    free, parts = unreserved(session.mesh()), []
    for row in living():
        if row["id"] in free:
            units = free[row["id"]]
            cpus = min(units.pop("cpus"), math.inf if row["slots_free"] is None else row["slots_free"])
            parts.append(_resources(row, cpus, units.pop("memory"), units))
    return {name: amount for name, amount in _sum(parts).items() if amount > 0}


def living() -> list[dict[str, Any]]:
    """Return swarm's rows of the living nodes."""
    return [row for row in session.mesh().nodes() if row["state"] == "alive"]


def own_node_id() -> str:
    """Return the id of the node that runs this task, or that this driver is connected to."""
    if session.scope().kind == "driver":
        return str(session.mesh().status()["node"])
    return swarm.this_task().node_id  # its client attaches to another node when this one is slow to answer


def own_node() -> dict[str, Any]:
    """Return the row of that node."""
    own = own_node_id()
    return next(row for row in session.mesh().nodes() if row["id"] == own)


def labels_of(row: Mapping[str, Any]) -> dict[str, str]:
    """Return the tags of a node as labels."""
    pairs = [tag.partition("=") for tag in row["tags"]]
    return {**{key: value for key, _, value in pairs}, NODE_ID_LABEL: row["id"]}


def total_of(row: Mapping[str, Any]) -> dict[str, float]:
    """Return the resources of a node."""
    return _resources(row, row["slots"], row["memory"], row["resources"])


def _resources(
    row: Mapping[str, Any], cpus: float | None, memory: float | None, units: Mapping[str, float]
) -> dict[str, float]:
    named = {"GPU" if name == "gpu" else name: count for name, count in units.items()}
    found = {"CPU": cpus, "memory": memory, NODE_PREFIX + host_of(row): 1, **named}
    return {name: float(amount) for name, amount in found.items() if amount}


def _sum(parts: Iterable[dict[str, float]]) -> dict[str, float]:
    total: Counter[str] = Counter()
    for part in parts:
        total.update(part)
    return dict(total)
