"""A phi accrual failure detector (Hayashibara et al., 2004), with heartbeats from all to all.

swarm sim compare detectors.toml --set protocol.name=swim,swarm,phi.py:Phi
"""

from collections import deque
from math import inf, sqrt
from statistics import NormalDist, fmean

from sims.protocol import MemberChanged, Packet


class Phi:
    """Takes a peer for dead once its silence has a probability below 10 ** -threshold."""

    def __init__(self, me, peers, rng, threshold=8.0, interval_s=1.0, deviation_min_s=0.2):
        self.peers, self.rng = peers, rng
        self.interval_s, self.deviation_min_s = interval_s, deviation_min_s
        self.deviations = -NormalDist().inv_cdf(10**-threshold)
        self.gaps = {peer: deque([interval_s], maxlen=100) for peer in peers}
        self.heard_at = {}
        self.dead_at = {}  # of each living peer: when its phi will reach the threshold
        self.beat_at = inf
        self.effects = []

    def start(self, now):
        self.beat_at = now + self.rng.uniform(0, self.interval_s)
        for peer in self.peers:
            self.expect(peer, now)

    def expect(self, peer, now):
        mean = fmean(self.gaps[peer])
        deviation = sqrt(fmean([(gap - mean) ** 2 for gap in self.gaps[peer]]))
        self.dead_at[peer] = now + mean + self.deviations * max(deviation, self.deviation_min_s)

    def receive_packet(self, sender, body, now):
        if sender not in self.dead_at:
            self.effects.append(MemberChanged(sender, "alive"))
        elif sender in self.heard_at:
            self.gaps[sender].append(now - self.heard_at[sender])
        self.heard_at[sender] = now
        self.expect(sender, now)

    def handle_deadline(self, now):
        if now >= self.beat_at:
            self.beat_at = now + self.interval_s
            self.effects += [Packet(peer, "beat") for peer in self.peers]
        for peer, at in list(self.dead_at.items()):
            if now >= at:
                del self.dead_at[peer]
                self.effects.append(MemberChanged(peer, "dead"))

    def next_deadline(self):
        return min([self.beat_at, *self.dead_at.values()])

    def take_effects(self):
        effects, self.effects = self.effects, []
        return effects
