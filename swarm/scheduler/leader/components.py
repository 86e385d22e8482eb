"""Building the components of a leader for one term, and connecting them."""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import Effect
from swarm.core.ids import NodeId
from swarm.scheduler.background import Background
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.leader.files.core import Files
from swarm.scheduler.leader.listings import Listings
from swarm.scheduler.leader.lost_clients import LostClients
from swarm.scheduler.leader.pinned_tasks import PinnedTasks
from swarm.scheduler.leader.processes import Directory
from swarm.scheduler.leader.retention.archivist import Archivist
from swarm.scheduler.leader.retention.log_replicas import LogReplicas
from swarm.scheduler.leader.status.subscriptions import Watches
from swarm.scheduler.placement.dispatch import Dispatcher
from swarm.scheduler.placement.quarantine import Quarantine
from swarm.scheduler.placement.stragglers import Stragglers
from swarm.scheduler.records.core import JobRecords
from swarm.scheduler.recovery.death_counts import NodeDeaths
from swarm.scheduler.recovery.early_reports import Pending
from swarm.scheduler.replication.loans import Loans
from swarm.scheduler.replication.record_replicas import Custody
from swarm.scheduler.replication.replicator import Replicator
from swarm.scheduler.replication.result_durability import Results
from swarm.scheduler.replication.snapshots import Snapshots
from swarm.scheduler.replication.spare_results import SpareResults
from swarm.scheduler.replication.task_checkpoints import TaskCheckpoints
from swarm.scheduler.replication.trimming import Trimming
from swarm.scheduler.term import Part, Term
from swarm.scheduler.validation.ledger import Ledger
from swarm.scheduler.validation.reputation import Reputation
from swarm.scheduler.validation.validator import Validator

COUNTS: Final = ("malformed", "late", "duplicates", "stale_orders")


@final
class Components:
    """The components of one term.

    Args:
        config, node_id, records: the settings, this node, and the job records that it holds.
        before: those of the last term. Only what every node keeps, leader or not, is carried over.

    Attributes:
        effects: unlike those of the `Term`, these are performed even if the term ends first.
        report_request: the id of the latest REPORT_WANTED.
        parts: the components that are told about deadlines, members and forgotten jobs, in this order.
    """

    def __init__(
        self, config: SchedulerConfig, node_id: NodeId, records: JobRecords, before: Components | None
    ) -> None:
        self.effects: list[Effect] = before.effects if before else []
        self.report_request: int = before.report_request if before else 0
        self.counts: dict[str, int] = before.counts if before else dict.fromkeys(COUNTS, 0)
        self.ledger: Ledger = before.ledger if before else Ledger(self.effects)
        self.checkpoints: TaskCheckpoints = (
            before.checkpoints if before else TaskCheckpoints(node_id, config.replicas, self.effects)
        )
        self.dispatcher: Dispatcher = Dispatcher(config, before.dispatcher.experience if before else None)
        self.dispatcher.checkpoints = self.checkpoints.jobs
        term = Term(config, node_id, records, self.dispatcher.workers)
        self.term: Final = term
        self.watches: Final = Watches(config.output_bytes_max, is_end_awaited=records.is_end_awaited)
        self.pending: Final = Pending()
        self.background: Final = Background(term)
        self.custody: Final = Custody(term)
        self.replicator: Final = Replicator(term)
        self.results: Final = Results(term, self.replicator, self.dispatcher.experience)
        self.spares: Final = SpareResults(term)
        self.snapshots: Final = Snapshots(term, self.replicator, self.checkpoints)
        self.dispatcher.names = term.names
        self.dispatcher.relay = self.results.relay_inputs
        self.loans: Final = Loans(term, self.results)
        self.quarantine: Final = Quarantine(term)
        self.archivist: Final = Archivist(term, self.watches, self.background, self.replicator)
        self.lost_clients: Final = LostClients(term, self.watches, self.dispatcher, self.pending)
        self.files: Final = Files(term, self.background, self.replicator, self.lost_clients)
        self.listings: Final = Listings(term, self.lost_clients, self.files)
        self.dispatcher.locality.locate = self.files.bytes_held
        self.deaths: NodeDeaths = NodeDeaths(term, before.deaths.runs if before else {})
        self.pinned: Final = PinnedTasks(term)
        self.stragglers: Final = Stragglers(term, self.dispatcher)
        self.trimming: Final = Trimming(term)
        self.reputation: Final = Reputation(term, self.ledger, self.dispatcher, self.quarantine)
        self.validator: Final = Validator(term, self.dispatcher, self.reputation)
        self.logs: Final = LogReplicas(term, self.watches)
        self.parts: Final[list[Part]] = [
            self.background,
            self.custody,
            self.quarantine,
            self.deaths,
            self.pinned,
            self.stragglers,
            self.validator,
            self.reputation,
            self.results,
            self.spares,
            self.snapshots,
            self.loans,
            self.logs,
            self.archivist,
            self.files.blocks,
            self.replicator,
            self.files,
            self.trimming,
            self.lost_clients,
            self.listings,
        ]
        self.directory: Final = Directory(term)

    def note_members(self, now: float) -> None:
        """Tell all parts that the members have changed."""
        for part in self.parts:
            part.note_members(now)
