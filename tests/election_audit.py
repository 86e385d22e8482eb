"""The full audit of an election; the numbers are those of `swarm.election.base` and of the strict core."""

from __future__ import annotations

import math

from swarm.core.ids import NO_BALLOT, NodeId
from swarm.core.timers import Timers
from swarm.election.base import ElectionBase
from swarm.election.beats import BeatWatch
from swarm.election.fence import Fence
from swarm.election.roles import Role
from swarm.election.strict.core import StrictElection
from swarm.election.timeouts import TIMER_BEAT, TIMER_ELECTION, TIMER_LEASE, TIMER_RESEND, TIMER_ROUND
from swarm.election.voters.leader_lease import Office
from swarm.election.voters.ledger import Ledger
from swarm.election.votes import VoteRound


def check_election(core: ElectionBase) -> None:
    """Audit the whole state; raises AssertionError naming the broken invariant."""
    role = core._seat.role
    check_leading(core._node_id, role, core._fence, core._seat.own_beat())
    check_standing(core._node_id, role, core._fence, core._seat.vote_round)
    check_trust(core._node_id, role, core._fence, core._watch)
    assert core._told_leader == core.leader(), "I6: the leader last told is the leader"
    check_timers(role, core._timers, core._watch, core._seat.may_stand())
    if isinstance(core, StrictElection):
        check_office(role, core._ledger, core._seat.office)
        check_ends(core._timers, core._watch, core._seat.office)


def check_leading(node_id: NodeId, role: Role, fence: Fence, own_beat: int) -> None:
    """Check I1 and I2; raises AssertionError naming the broken one."""
    assert fence.ballot >= fence.promise, "I1: the fence is never below the promise"
    assert (own_beat > 0) == (role is Role.LEADER), "I2: exactly a leader has beaten"
    if role is Role.LEADER:
        assert fence.ballot[1] == node_id, "I2: a leader's fence is its own ballot"
        assert fence.ballot == fence.promise, "I2: a leader promised itself"


def check_standing(node_id: NodeId, role: Role, fence: Fence, vote_round: VoteRound | None) -> None:
    """Check I3 and I4; raises AssertionError naming the broken one."""
    is_standing = role in (Role.PRE_CANDIDATE, Role.CANDIDATE)
    assert (vote_round is not None) == is_standing, "I3: exactly candidates have a round"
    if vote_round is None:
        return
    assert vote_round.ballot[1] == node_id, "I3: one stands for oneself"
    assert vote_round.is_pre_vote == (role is Role.PRE_CANDIDATE), "I3: the round is of the role's kind"
    if vote_round.is_pre_vote:
        assert vote_round.ballot > fence.ballot, "I3: a pre-candidate stands above its fence"
    else:
        assert vote_round.ballot == fence.ballot, "I3: a candidate stands at its fence"
        assert vote_round.ballot == fence.promise, "I3: a candidate promised itself"
    assert vote_round.granted_count() >= 1, "I4: the own vote counts"
    assert vote_round.granted_count() <= len(vote_round.voters()), "I4: each voter counts once"
    assert not vote_round.is_won(), "I4: a round that is won is over"


def check_trust(node_id: NodeId, role: Role, fence: Fence, watch: BeatWatch) -> None:
    """Check I5; raises AssertionError naming it."""
    if not watch.is_trusted:
        return
    assert fence.ballot != NO_BALLOT, "I5: no trust without a ballot"
    assert fence.ballot[1] != node_id, "I5: no trust in a beat of the own ballot"
    assert role not in (Role.CANDIDATE, Role.LEADER), "I5: who leads or stands for real trusts nobody"
    assert watch.beat >= 1, "I5: trust rests on a beat"


def check_timers(role: Role, timers: Timers, watch: BeatWatch, may_stand: bool) -> None:
    """Check I7, given whether a follower on this node may stand; raises AssertionError naming it."""
    is_waiting = role is Role.FOLLOWER and may_stand
    assert timers.is_set(TIMER_ELECTION, b"") == is_waiting, "I7: exactly a follower in the council waits"
    is_standing = role in (Role.PRE_CANDIDATE, Role.CANDIDATE)
    assert timers.is_set(TIMER_ROUND, b"") == is_standing, "I7: exactly a round has an end"
    assert timers.is_set(TIMER_RESEND, b"") == is_standing, "I7: exactly a round asks again"
    assert timers.is_set(TIMER_BEAT, b"") == (role is Role.LEADER), "I7: exactly a leader beats"
    assert timers.is_set(TIMER_LEASE, b"") or not watch.is_trusted, "I7: trust has an end"


def check_office(role: Role, ledger: Ledger, office: Office | None) -> None:
    """Check I1, I2, I8 and I9; raises AssertionError naming the broken one."""
    fence = ledger.fence
    assert fence.ballot >= ledger.configuration.ballot, "I1: the configuration's leader was heard of"
    if role in (Role.LEADER, Role.PRE_CANDIDATE, Role.CANDIDATE):
        assert ledger.is_voter(), "I8: who leads or stands votes"
    if office is not None:
        assert office.configuration.ballot == fence.ballot, "I2: a leader writes its configuration anew"
        assert office.configuration.name == ledger.configuration.name, (
            "I9: a leader's configuration is on disk"
        )


def check_ends(timers: Timers, watch: BeatWatch, office: Office | None) -> None:
    """Check I7; raises AssertionError naming it."""
    ends = timers.is_set(TIMER_LEASE, b"")
    if office is not None:
        assert ends == (office.ends_at() < math.inf), "I7: a leadership ends with its lease"
    else:
        assert ends == watch.is_trusted, "I7: trust has an end, and nothing else has"
