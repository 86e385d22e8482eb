"""What a takeover needs from the rest of the leader, which is built on this package."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator

from swarm.core.ids import JobId, NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.records.job_facts import JobRecord
from swarm.scheduler.recovery.inventory import Found
from swarm.wire.facts import Completion


class Leader(ABC):
    """The leader as `swarm.scheduler.recovery.takeover` sees it."""

    @abstractmethod
    def on_report_requested(self, node: NodeId, now: float) -> None:
        """Assume that all orders to a node are lost."""

    @abstractmethod
    def next_report_id(self) -> int:
        """Return an id for REPORT_WANTED that no earlier term of this node has used."""

    @abstractmethod
    def on_reported(self, sender: NodeId, now: float) -> None:
        """Bring a node that has reported up to date."""

    @abstractmethod
    def note_members(self, now: float) -> None:
        """Handle a change in the nodes that take orders."""

    @abstractmethod
    def on_collected(self, now: float) -> None:
        """Handle the end of the collection."""

    @abstractmethod
    def on_unknown(self, job: JobId, found: list[Found], now: float) -> None:
        """Note a job of which nodes have attempts or objects, but no record."""

    @abstractmethod
    def on_loaded(self, job: Job, now: float) -> None:
        """Apply the intents of a job that has been loaded, and send its state to its subscribers."""

    @abstractmethod
    def is_watched(self, job: Job) -> bool:
        """Return whether a client subscribes to a job."""

    @abstractmethod
    def retention_s(self, job: Job) -> float:
        """Return how long an ended job is kept without being loaded."""

    @abstractmethod
    def read_parts(self, job: Job, record: JobRecord) -> Iterator[int]:
        """Add the parts of a record to its job; yield the cost of each step."""

    @abstractmethod
    def apply(self, job: Job, completion: Completion, is_live: bool, now: float) -> None:
        """Apply a completion; `is_live` if its node is reporting it now."""

    @abstractmethod
    def judge(self, job: Job, now: float) -> None:
        """Decide the tasks of a job that have quorums."""

    @abstractmethod
    def adopt_stored(self, found: Found, now: float) -> bool:
        """Adopt a block of a file or an object of an archived job; return whether it was one."""

    @abstractmethod
    def on_adopted(self, job: Job, found: list[Found], now: float) -> None:
        """Count adopted objects as replicas."""

    @abstractmethod
    def apply_losses(self, sender: NodeId, rows: list[object], now: float) -> None:
        """Handle objects of loaded jobs that a node could not fetch; DecodeError for a malformed row."""
