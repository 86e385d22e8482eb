"""The mesh that `swarm.local` returns."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from swarm.client.connection.locate import Reach
from swarm.client.connection.transport import NetTransport
from swarm.client.console.task_output import is_shown
from swarm.client.local_nodes import LocalNodes
from swarm.client.mesh import Mesh
from swarm.client.processes.mailbox import process_box
from swarm.client.session_folder import WorkspaceOption


class LocalMesh(Mesh):
    """A mesh whose nodes live as long as it is open.

    Attributes:
        nodes_started: the nodes.
    """

    def __init__(
        self,
        nodes: LocalNodes,
        environment: Mapping[str, Any] | None,
        output: bool | None,
        workspace: WorkspaceOption = None,
    ) -> None:
        reach = Reach(nodes.invitation, nodes.addresses(), "swarm.local()")
        super().__init__(NetTransport(reach), reach.addresses, reach.mesh, Path(sys.argv[0]).name or "local")
        self.is_embedded = True
        self.following.infers = False  # its nodes have this Python
        self.shell_settings = None  # and these variables
        self.use_workspace(workspace, environment)
        self.shows_output = is_shown(output, bool(process_box))
        self.nodes_started: Final = nodes
        self._variables_of_nodes: Final = os.environ.copy()

    def _new_variables(self) -> dict[str, str]:
        """Return the environment variables that the program has set since the nodes started."""
        return dict(sorted(os.environ.items() - self._variables_of_nodes.items()))

    def close(self, cancel: bool = False) -> None:
        """As :meth:`Mesh.close`, then stop the nodes."""
        try:
            super().close(cancel)
        finally:
            self.nodes_started.stop()
