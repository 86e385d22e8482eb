"""Reading the rows of :meth:`swarm.Mesh.nodes`: whether a node takes tasks, and what it understands."""

from __future__ import annotations

from swarm.client.node_rows import feature_level, why_unavailable
from swarm.home.directory import Home, default_home, read_json_file
from swarm.packages.pacing import package_pacer
from swarm.wire.levels import WORKSPACE_LEVEL

__all__ = ["WORKSPACE_LEVEL", "feature_level", "own_node_id", "package_pacer", "why_unavailable"]


def own_node_id() -> str:
    """Return the id of the node in this user's home, "" if none runs there; raises ConfigError."""
    return str((read_json_file(Home(default_home()).ready) or {}).get("id", ""))
