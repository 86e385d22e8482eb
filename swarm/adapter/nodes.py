"""Reading the rows of :meth:`swarm.Mesh.nodes`: whether a node takes tasks, and what it understands."""

from __future__ import annotations

from swarm.client.node_rows import feature_level, why_unavailable
from swarm.wire.levels import WORKSPACE_LEVEL

__all__ = ["WORKSPACE_LEVEL", "feature_level", "why_unavailable"]
