"""Whether a leader has heard from enough members to know of all that was acknowledged.

What was acknowledged is on `replicas` disks, so fewer members than that may be missing. After a cold start a
single one may have outlived all others (`swarm.scheduler.leader.files.absences`). Once a leader has heard
enough, that holds for the rest of its term. Until then its answers name the members that it misses.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import NodeId
from swarm.scheduler.leader.files.absences import DEAD, UP, Absences
from swarm.scheduler.leader.lost_clients import LostClients
from swarm.scheduler.term import Term


@final
class Attendance:
    """The attendance for one kind of records: those of jobs, or those of file names.

    Attributes:
        is_complete: whether enough members have reported.
        missed: the members that are down and may have what this leader lacks.
    """

    def __init__(self, term: Term, lost: LostClients) -> None:
        self._term: Final = term
        self._lost: Final = lost
        self.is_complete = False
        self.missed: list[NodeId] = []

    def silent(self) -> list[NodeId]:
        """Return the members that are up and have not reported."""
        return [one.node for one in self._term.workers.values() if not one.has_reported]

    def absent(self, absences: Absences) -> list[NodeId]:
        """Return the members that are down and have not said goodbye."""
        return self._lost.nodes() + absences.unheard(UP) + absences.unheard(DEAD)

    def look(self, absences: Absences, stopped: list[NodeId]) -> None:
        """Count again; `stopped` have said goodbye, but nobody may have copied their records since."""
        if self.is_complete:
            return
        workers, replicas = self._term.workers, self._term.config.replicas
        later, dead = absences.unheard(UP), absences.unheard(DEAD)
        silent, absent = self.silent(), self.absent(absences) + stopped
        is_outlived = len(later) >= (1 if absences.is_recent else len(workers))
        unsure = len(absent) + len([one for one in workers.values() if one.is_amnesiac])
        if is_outlived or len(later + dead) > len(workers) or unsure >= replicas:
            self.missed = absent
        elif not any([node in self.missed for node in silent]):
            self.missed = []
            self.is_complete = unsure + len(silent) < replicas

    def has_sound_peer(self) -> bool:
        """Return whether another member has reported whose journal was not damaged."""
        peers = [one for one in self._term.workers.values() if one.has_reported and one.node != self._term.me]
        return not all([one.is_amnesiac for one in peers])

    def gaps(self, absences: Absences, is_amnesiac: bool) -> dict[str, object]:
        """Return the fields by which an answer says that it may be incomplete; see `swarm.home.gaps`."""
        names = self._term.names
        if self.missed:
            absent = sorted([names.get(node) or absences.name_of(node) for node in self.missed])
            return {"down": len(absent), "absent": absent}
        return {"amnesiac": names.get(self._term.me, "")} if is_amnesiac else {}
