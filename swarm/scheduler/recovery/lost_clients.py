"""Sessions whose clients may be alive although nobody watches: the node that they are attached to is lost.

A session ends when its client is gone for good, and what a function submitted ends with the function's run.
Of what is on a lost node nobody knows that. It may be back in a minute or in a day, and meanwhile client and
session may go on behind a cut, under another leader. A cancel is a fact, and would end the session there too
as soon as both sides meet. So such a session stands still here, until the node is back and has said what it
watches, has left, or is forgotten.

A new leader was not told who watched. It takes every lost node for one at which the client may be.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import JobId, NodeId
from swarm.scheduler.term import Part, Term


@final
class LostClients(Part):
    """Which nodes are lost, and which sessions may have their clients there; see the module's text."""

    def __init__(self, term: Term) -> None:
        super().__init__(term)
        self._lost: Final[dict[NodeId, bool]] = {}
        self._places: Final[dict[JobId, dict[NodeId, bool]]] = {}
        self._stopped: Final[dict[JobId, bool]] = {}

    def lose(self, node: NodeId) -> None:
        """Take that a member is believed dead."""
        self._lost[node] = True

    def find(self, node: NodeId) -> None:
        """Take that a lost member has reported, has left or is forgotten: it has said all it had to."""
        self._lost.pop(node, None)

    def is_any_lost(self) -> bool:
        """Return whether a member is believed dead that may come back."""
        return len(self._lost) > 0

    def miss(self, job: JobId, node: NodeId) -> None:
        """Take that a node which watched a session went."""
        self._places.setdefault(job, {})[node] = True

    def doubt(self, job: JobId) -> None:
        """Take that a session was found that nobody watches."""
        if self._lost:
            self._places[job] = self._lost.copy()

    def may_return(self, job: JobId) -> bool:
        """Return whether the client of a session may be at a lost node."""
        return any([node in self._lost for node in self._places.get(job, {})])

    def stop(self, job: JobId) -> bool:
        """Let a session stand still; return whether that is new."""
        is_new = job not in self._stopped
        self._stopped[job] = True
        return is_new

    def has_stopped(self, job: JobId) -> bool:
        """Return whether a session is to stand still."""
        return job in self._stopped

    def forget_job(self, job: JobId) -> None:
        """Take that somebody watches a session, or that it is gone."""
        self._places.pop(job, None)
        self._stopped.pop(job, None)
