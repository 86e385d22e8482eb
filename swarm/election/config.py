"""The figures of the election: every wait, every bound, with its reason."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class ElectionConfig:
    """Settings of one :class:`swarm.election.core.Election`. The defaults suit a local network.

    All nodes of a mesh should use the same values; nodes that do not are slower to agree, never unsafe.

    Attributes:
        beat_interval_s: time between the leader's heartbeats, > 0. With a council of five and every other one
            answered, they cost about 2 kB/s, and a dead leader is noticed in about a second.
        trust_s: a voter refuses pre-votes for this long after a new heartbeat, >= 2 heartbeat intervals. At
            20 % loss, a voter misses three in a row with a probability of 0.8 %.
        election_timeout_s: a council member asks for pre-votes after this long without a new heartbeat, >=
            trust_s, so that voters usually grant them.
        rank_step_s: added to that timeout for each fitter council member, >= 0. It exceeds jitter_s by a
            packet's latency, so the fittest runs first and the next hears of it in time.
        jitter_s: width of the random part of every wait, > 0.
        start_wait_s: delay before a node that has just started runs for leader, >= 0, so that nodes started
            together find each other first.
        alone_wait_s: added to that wait while the council is this node alone, >= 0.
        candidate_wait_s: how long to wait for the first heartbeat of a new ballot before running against it,
            >= vote_hold_s.
        vote_timeout_s: timeout of a round of pre-votes, >= vote_resend_s. A round of votes waits for disks,
            so it has three leases, and more after rounds that failed.
        vote_resend_s: requests not answered are repeated at this interval, > 0. At 20 % loss 36 % of the
            exchanges fail, after four tries 1.7 %.
        vote_hold_s: pre-votes are refused for this long after promising or hearing a new ballot, >= 0,
            because there is a candidate already.
        retry_wait_s: minimum delay after a lost round, > 0.
        retry_jitter_s: random addition to that delay, > 0. It is wide, to separate candidates that collided.
        lease_s: a leader steps down after this long without answers from a majority of its council, and a
            follower reports no leader after this long without a new heartbeat; >= election_timeout_s. That is
            twelve heartbeats, of which eleven need an answer: at 20 % loss each way, two nodes lose them all
            once in 12 hours.
        outsider_lease_s: the same for a follower outside the council, >= lease_s. It gets no heartbeats, and
            learns of them from the stamps of two or three frames a second.
        council_size: maximum size of the council, 1..64. Five survive two failures.
        council_grace_s: a member that is dead for this long leaves the council, >= 0. In a model, 30 s
            instead of 0 save 5 % of duplicated work, but quadruple the time without a leader.
        council_hysteresis_percent: the incumbent leader's fitness counts as this much higher, 0..1000.
        ballot_jump_max: a ballot whose counter is more than this above the fence is ignored, >= 1.
        members_max: maximum number of nodes to which a new leader announces itself directly, >= 1. The others
            learn of it from stamps.
    """

    beat_interval_s: float = 0.3
    trust_s: float = 0.9
    election_timeout_s: float = 1.1
    rank_step_s: float = 0.15
    jitter_s: float = 0.1
    start_wait_s: float = 0.9
    alone_wait_s: float = 0.5
    candidate_wait_s: float = 0.6
    vote_timeout_s: float = 0.6
    vote_resend_s: float = 0.15
    vote_hold_s: float = 0.4
    retry_wait_s: float = 0.3
    retry_jitter_s: float = 0.4
    lease_s: float = 3.6
    outsider_lease_s: float = 10.8
    council_size: int = 5
    council_grace_s: float = 3.0
    council_hysteresis_percent: int = 20
    ballot_jump_max: int = 2**20
    members_max: int = 4096

    @classmethod
    def lan(cls) -> ElectionConfig:
        """Return the settings for a local network."""
        return cls()

    @classmethod
    def wan(cls) -> ElectionConfig:
        """Return the settings for round trips of up to half a second: all network waits tripled."""
        return cls(
            beat_interval_s=0.9,
            trust_s=2.7,
            election_timeout_s=3.3,
            rank_step_s=0.6,
            jitter_s=0.4,
            start_wait_s=2.0,
            candidate_wait_s=1.8,
            vote_timeout_s=1.8,
            vote_resend_s=0.6,
            vote_hold_s=1.2,
            retry_wait_s=0.9,
            retry_jitter_s=1.2,
            lease_s=10.8,
            outsider_lease_s=32.4,
        )
