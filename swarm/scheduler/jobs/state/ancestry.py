"""What a job takes from the job whose task submitted it."""

from __future__ import annotations

from typing import final

from swarm.scheduler.jobs.parentage import account_of
from swarm.scheduler.jobs.state.meta import JobMeta


@final
class Ancestry:
    """The place of a job among those that have submitted each other.

    Attributes:
        account: whose share of the mesh it uses: its submitter's, or that of the job whose task submitted it.
        parent: that job, until `inherit` has taken all from it; b"" for none.
        parent_priority: of that job; it is added to its own.
        depth: how deeply it is nested in runs of functions, 0 until `placement.nesting` has needed to know.
    """

    def __init__(self) -> None:
        self.account = ""
        self.parent = b""
        self.parent_priority = 0
        self.depth = 0

    def read(self, meta: JobMeta) -> None:
        """Start from what the job itself says."""
        self.account = account_of(meta.submitter)
        self.parent = meta.script

    def inherit(self, parent: Ancestry, priority: int) -> None:
        """Take the account of the parent, and its own `priority` with what it has inherited."""
        self.account = parent.account
        self.parent_priority = priority + parent.parent_priority
        if not parent.parent:
            self.parent = b""
