"""Push-sum averaging (Kempe, Dobra and Gehrke, 2003), and a metric for it.

swarm sim run --nodes 50 --set protocol.name=push_sum.py:PushSum --metric push_sum.py:error
"""

from sims.protocol import Packet


class PushSum:
    """Finds the mean of the hosts' numbers."""

    def __init__(self, me, peers, rng, interval_s=1.0):
        self.peers, self.rng, self.interval_s = peers, rng, interval_s
        self.sum, self.weight = me, 1
        self.effects = []

    def start(self, now):
        self.due = now + self.rng.uniform(0, self.interval_s)

    def receive_packet(self, sender, body, now):
        self.sum += body[0]
        self.weight += body[1]

    def handle_deadline(self, now):
        self.due = now + self.interval_s
        self.sum, self.weight = self.sum / 2, self.weight / 2
        self.effects.append(Packet(self.rng.choice(self.peers), [self.sum, self.weight]))

    def next_deadline(self):
        return self.due

    def take_effects(self):
        effects, self.effects = self.effects, []
        return effects

    def statistics(self):
        return {"estimate": self.sum / self.weight}


def error(outcome):
    """Return the largest distance of a final estimate from the true mean."""
    mean = (len(outcome.hosts) - 1) / 2
    return max(abs(row.value - mean) for row in outcome.statistics if row.time_s == outcome.seconds)
