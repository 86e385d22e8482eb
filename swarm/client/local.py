"""``with swarm.local(nodes=2) as mesh:``, a mesh of this host only for tests, notebooks and trying things.

The client is imported only after the nodes have been launched, while they import their own modules.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from swarm.client.local_nodes import LocalNodes

if TYPE_CHECKING:
    from swarm.client.local_mesh import LocalMesh
    from swarm.client.session_folder import WorkspaceOption

__all__ = ["LocalMesh", "LocalNodes", "local"]


def local(
    nodes: int = 2,
    *,
    cores: float | None = None,
    tags: Sequence[str] = (),
    resources: Mapping[str, int] | None = None,
    environment: Mapping[str, Any] | None = None,
    output: bool | None = None,
    workspace: WorkspaceOption = None,
) -> LocalMesh:
    """Start a mesh of this host only and connect to it; everything is gone when it is closed.

    Args:
        nodes: how many nodes, 1 to 64.
        cores: of each node; None shares this host's among them.
        tags: ``key=value`` words that every node gets.
        resources: units that every node has, such as ``{"gpu": 1}``.
        environment, output, workspace: as for :func:`swarm.connect`.

    Returns:
        An open mesh; use it as a context manager.

    Raises:
        ConfigError: a faulty argument.
        StartFailed: a node did not start; the message says why.
        ConnectionLost: the nodes do not see each other.
    """
    started = LocalNodes(nodes, cores, tags, resources or ())
    try:
        started.launch()
        from swarm.client.local_mesh import LocalMesh
        from swarm.serialization.serialize import prepare

        prepare()  # else the first call would wait for it
        started.start()
        mesh = LocalMesh(started, environment, output, workspace).open()
    except BaseException:
        started.stop()
        raise
    return mesh


def __getattr__(name: str) -> Any:
    """Import `LocalMesh` when it is first used."""
    if name != "LocalMesh":
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    from swarm.client.local_mesh import LocalMesh

    return LocalMesh
