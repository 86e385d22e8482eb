"""What operations on jobs need of a `swarm.Mesh`, which imports them."""

from __future__ import annotations

from typing import Any, Protocol

from swarm.client.connection.script_restart import Caller
from swarm.client.jobs.job import Owner


class Session(Owner, Caller, Protocol):
    """An open mesh."""

    @property
    def caches(self) -> Any:
        """A `swarm.client.management.node_caches.NodeCaches`."""

    def fetch_output(self, job: bytes, task: int, output: int) -> tuple[bytes, int]:
        """Return the bytes and the encoding of a result of any job."""
