"""What leaders have measured, and how it outlives them.

Every node keeps its experience whether it leads or not. A leader sends what has changed to the few nodes that
are the fittest to lead next. Losing it costs a job some speed and nothing else, so it is neither
acknowledged nor written to disk.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, Message
from swarm.core.errors import DecodeError
from swarm.core.ids import NODE_ID_SIZE, NodeId
from swarm.scheduler.config import SchedulerConfig
from swarm.scheduler.jobs.estimates import PACE_GAIN, Estimates
from swarm.scheduler.placement.losses import Losses, Presence
from swarm.scheduler.placement.planning.links import VOTES_MAX, Links
from swarm.scheduler.workers import Worker
from swarm.wire.batches import cut_rows
from swarm.wire.codec import Body
from swarm.wire.messages import ESTIMATES

HEIRS: Final = 4
TELL_AFTER_S: Final = 2.0
"""Changes are gathered for so long."""
NAMES_TOLD_MAX: Final = 2_000
"""Of more names, the latest are told: some 80 kB."""
FIGURE_MAX: Final = 1e18
FORGIVE_S: Final = 600.0
"""A node that has run nothing for so long, while jobs came, is believed a little more."""


@final
class Experience:
    """Estimates of tasks, nodes, links and losses.

    Attributes:
        due_at: when `tell` is to be called.
    """

    def __init__(self, config: SchedulerConfig) -> None:
        self.estimates: Final = Estimates(config.default_duration_s, config.overhead_s)
        self.links: Final = Links(config.bandwidth_bytes_s)
        self.losses: Final = Losses()
        self.due_at = math.inf
        self._heirs: list[Worker] = []
        self._forgive_at = -math.inf
        self._ended: dict[NodeId, int] = {}

    def look(self, now: float) -> None:
        """See after a pass whether there is something to tell."""
        if self.due_at == math.inf and (self.estimates.changed or self.links.has_changed):
            self.due_at = now + TELL_AFTER_S

    def note_gone(self, node: NodeId, now: float) -> None:
        """Record that a node is no member; the heirs hear of a loss even while no job runs."""
        if self.losses.note_down(node, now):
            self.due_at = min(self.due_at, now + TELL_AFTER_S)

    def forgive(self, workers: dict[NodeId, Worker], now: float) -> None:
        """Before a pass, move the speed of unused nodes that were found slow towards the one that they tell.

        Only a run could correct it, and plans give a slow node none. One slow run undoes a step.
        """
        if now < self._forgive_at:
            return
        for node, worker in workers.items():
            pace = self.estimates.paces.get(node, 0.0)
            if pace < 0 and not worker.given and self._ended.get(node) == worker.ended_count:
                self.estimates.set_pace(node, min(pace + PACE_GAIN, 0.0))
                worker.set_pace(self.estimates.pace(node))
        self._forgive_at = now + FORGIVE_S
        self._ended = {node: worker.ended_count for node, worker in workers.items()}

    def stop_telling(self) -> None:
        """Take that this node leads no more."""
        self.due_at, self._heirs = math.inf, []

    def tell(self, workers: dict[NodeId, Worker], me: NodeId, now: float) -> list[Effect]:
        """Return the messages that bring the heirs up to date; one that is new is told everything."""
        others = [one for one in workers.values() if one.node != me and one.has_reported]
        heirs = sorted(others, key=_by_fitness)[:HEIRS]
        estimates, links = self.estimates, self.links
        nodes: list[object] = [
            [node, estimates.paces.get(node, 0.0), links.up.get(node, 0.0), links.down.get(node, 0.0)]
            for node in workers
            if node in estimates.paces or node in links.up or node in links.down
        ]
        effects: list[Effect] = []
        for heir in heirs:
            names = list(estimates.changed) if heir in self._heirs else list(estimates.profiles)
            batches = cut_rows([self._row(name) for name in names[-NAMES_TOLD_MAX:]]) or [[]]
            bodies: list[list[object]] = [[rows, nodes, links.sharing] for rows in batches]
            if self.losses.has_changed or heir not in self._heirs:
                bodies[-1].append(self._presences(now))
            effects.extend([Message(heir.node, ESTIMATES, body) for body in bodies])
        self.due_at, self._heirs = math.inf, heirs
        estimates.changed, links.has_changed, self.losses.has_changed = {}, False, False
        return effects

    def _presences(self, now: float) -> list[object]:
        rows: list[object] = []
        for node, record in self.losses.records.items():
            record.advance(now)
            rows.append([node, round(record.losses, 3), round(record.up_s), record.is_up, record.fitness])
        return rows

    def _row(self, name: str) -> object:
        profile = self.estimates.profiles[name]
        size_bytes = profile.size_bytes.value if profile.size_bytes.count else -1.0
        return [name, profile.seconds.count, profile.seconds.value, size_bytes]

    def take(self, body: Body, now: float) -> None:
        """Take an ESTIMATES.

        Raises:
            DecodeError: a row is malformed; those before it have been taken.
        """
        for entry in body.take_bodies():
            name, count = entry.take_text(), entry.take_index()
            self.estimates.adopt(name, count, _figure(entry, 0.0), _figure(entry, -1.0))
        for entry in body.take_bodies():
            node = entry.take_id(NODE_ID_SIZE)
            self.estimates.set_pace(node, _figure(entry, -FIGURE_MAX))
            for is_up in [True, False]:
                rate_bytes_s = _figure(entry, 0.0)
                if rate_bytes_s > 0:
                    self.links.set_rate(node, is_up, rate_bytes_s)
        if body.has_more():
            self.links.sharing = min(body.take_index(), VOTES_MAX)
        for entry in body.take_bodies() if body.has_more() else []:
            node, losses, up_s = entry.take_id(NODE_ID_SIZE), _figure(entry, 0.0), _figure(entry, 0.0)
            self.losses.put(node, Presence(losses, up_s, entry.take_bool(), entry.take_int(), now))


def _figure(body: Body, least: float) -> float:
    value = body.take_number()
    if not least <= value <= FIGURE_MAX:
        raise DecodeError(f"an estimate of {value}")
    return value


def _by_fitness(worker: Worker) -> int:
    return -worker.fitness
