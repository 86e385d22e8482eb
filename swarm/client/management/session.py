"""What operations on jobs need of a `swarm.Mesh`, which imports them."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from swarm.client.connection.script_restart import Caller
from swarm.client.jobs.job import ClientJob, Owner

if TYPE_CHECKING:
    from swarm.client.connection.engine import Engine
    from swarm.client.jobs.open_job import OpenJob

T = TypeVar("T")


class Session(Owner, Caller, Protocol):
    """An open mesh."""

    @property
    def caches(self) -> Any:
        """A `swarm.client.management.node_caches.NodeCaches`."""

    def fetch_output(self, job: bytes, task: int, output: int) -> tuple[bytes, int]:
        """Return the bytes and the encoding of a result of any job."""

    def download_output(self, job: bytes, task: int, output: int, path: Path) -> None:
        """Make a new file of one."""


class WorkSession(Session, Protocol):
    """An open mesh, for code that also submits work of its own."""

    on_close: list[Callable[[bool], object]]

    @property
    def engine(self) -> Engine:
        """Its connection."""

    def nodes(self) -> list[dict[str, Any]]:
        """Return a row for each member."""

    def open_job(self, name: str, *, auxiliary: bool = False, workspace: bool = True) -> OpenJob:
        """Return a new job that ends with this session."""

    def wait_copied(self, job: ClientJob) -> bool:
        """Wait until the inputs of a job have their replicas."""

    def run_trio(self, function: Callable[[], Awaitable[T]], timeout: float | None = None) -> T:
        """Run an async function in the session's thread and return its result."""
