"""What a row of :meth:`swarm.Mesh.nodes` says: whether the node takes tasks, and what it understands."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Final

from swarm.core.machines import TRUSTS, why_refused
from swarm.wire.levels import level_of

if TYPE_CHECKING:
    from swarm.client.management.session import WorkSession

IDLE: Final = "idle"
"""As in `swarm.node.capacity`, whose import would load the whole node."""
GONE: Final = "the node is gone"


def is_present(node: Mapping[str, Any]) -> bool:
    """Return whether a node is alive, or only suspected of being lost."""
    return node.get("state") in ("alive", "suspect")


def why_unavailable(node: Mapping[str, Any] | None) -> str:
    """Return why a node (a row of :meth:`swarm.Mesh.nodes`) takes no task at present, "" when it does."""
    if node is None or not is_present(node):
        return GONE
    if not node.get("slots"):
        return "the node runs no tasks (--cores 0)"
    if node.get("reason") not in (None, "", IDLE):
        return f"the node runs no tasks at present: {node['reason']}"
    return ""


def feature_level(node: Mapping[str, Any]) -> int:
    """Return what a node (a row of :meth:`swarm.Mesh.nodes`) understands: 10 for swarm 0.10, and so on."""
    return level_of(dict(node))


def why_rejects(mesh: WorkSession, node: Mapping[str, Any]) -> str:
    """Return why a node would refuse work from this client for its signature, "" when it would not."""
    trusted, key = node.get(TRUSTS), mesh.signing_key
    return why_refused("" if key is None else key.id, trusted) if trusted else ""


def why_not_callable(mesh: WorkSession, node: Mapping[str, Any]) -> str:
    """Return why a node would not run this client's task now, "" when it would."""
    return why_unavailable(node) or why_rejects(mesh, node)
