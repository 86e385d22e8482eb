"""The mesh that `swarm.local` returns."""

from __future__ import annotations

from typing import Final

from swarm.client.connection.locate import Reach
from swarm.client.connection.transport import NetTransport
from swarm.client.local_nodes import LocalNodes
from swarm.client.mesh import Mesh


class LocalMesh(Mesh):
    """A mesh whose nodes live as long as it is open.

    Attributes:
        nodes_started: the nodes.
    """

    def __init__(self, nodes: LocalNodes, job_name: str) -> None:
        reach = Reach(nodes.invitation, nodes.addresses(), "swarm.local()")
        super().__init__(NetTransport(reach), reach.addresses, reach.mesh, job_name)
        self.nodes_started: Final = nodes

    def close(self, cancel: bool = False) -> None:
        """As :meth:`Mesh.close`, then stop the nodes."""
        try:
            super().close(cancel)
        finally:
            self.nodes_started.stop()
