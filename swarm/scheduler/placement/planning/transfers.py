"""The transfers that the leader has ordered ahead of tasks, and which further ones the links have room for.

A transfer begins when more urgent ones leave room on the sender's and on the receiver's link. So an object
that is needed first does not share a link with all that are needed later. Where all links
are one channel, that has to have room too. Each transfer that ends is a
measurement (`links`). None has to end: the task of one that is overdue is given out, and its node fetches the
object as it does for any task, with all that follows when that fails.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.ids import JobId, NodeId, ObjectName
from swarm.scheduler.placement.planning.links import Links

FULL: Final = 0.9
"""Share of a link's rate from which on it has no room."""
QUEUE_S: Final = 0.1
"""A link also has room while its transfers take less than this, which hides the round trip to the leader."""
BRIEF_S: Final = 0.02
"""A task is given out while its inputs are on their way, if none is expected to take longer than this."""
RECEIVING_MAX: Final = 6
"""Transfers to one node at a time: fewer than a node fetches at once, so that none waits there."""
PATIENCE: Final = 8.0
PATIENCE_S: Final = 2.0
"""A transfer is overdue after so many times its expected duration, and so many seconds more."""
FORGOTTEN_AFTER: Final = 20.0
"""After so many times that it is not waited for as a measurement either."""


@final
class Direction:
    """One direction of a node's link.

    Attributes:
        flights: under way and not overdue.
        waiting: nodes that want to fetch from it and found no room.
        clock_s: the time that each transfer has had of it, counted from some moment up to `clock_at`.
        busy_since, busy_bytes: since when it has been in use without a break, and what has arrived since.
    """

    def __init__(self, node: NodeId, is_up: bool) -> None:
        self.node: Final = node
        self.is_up: Final = is_up
        self.flights: Final[list[Flight]] = []
        self.waiting: dict[NodeId, bool] = {}
        self.clock_s, self.clock_at = 0.0, 0.0
        self.busy_since, self.busy_bytes = 0.0, 0

    def advance(self, now: float) -> None:
        """Bring the clock up to date; to be called before `flights` changes."""
        if not self.flights:
            self.busy_since, self.busy_bytes = now, 0
        self.clock_s += (now - self.clock_at) / max(len(self.flights), 1)
        self.clock_at = now


@final
class Flight:
    """A transfer under way; `needed_at` is when task `consumer` needs it, `due_at` when it is given up."""

    def __init__(
        self,
        name: ObjectName,
        up: Direction,
        down: Direction,
        channel_clock_s: float,
        size_bytes: int,
        rate_bytes_s: float,
        now: float,
    ) -> None:
        self.name: Final = name
        self.up: Final = up
        self.down: Final = down
        self.size_bytes: Final = size_bytes
        self.rate_bytes_s: Final = rate_bytes_s
        self.began_at: Final = now
        self.up_clock_s: Final = up.clock_s
        self.down_clock_s: Final = down.clock_s
        self.channel_clock_s: Final = channel_clock_s
        self.consumer = -1
        self.needed_at = math.inf
        self.due_at = now + PATIENCE * size_bytes / rate_bytes_s + PATIENCE_S
        self.is_overdue = False
        self.is_brief: Final = size_bytes <= BRIEF_S * rate_bytes_s


@final
class Transfers:
    """See the module's text.

    Attributes:
        flights: by the receiving node; each has few.
        stirred: nodes for which a transfer has ended, or may begin now, since somebody last emptied this.
        due_at: no transfer becomes overdue before.
    """

    def __init__(self, links: Links) -> None:
        self.links: Final = links
        self.flights: Final[dict[NodeId, list[Flight]]] = {}
        self.stirred: dict[NodeId, bool] = {}
        self.due_at = math.inf
        self._channel: Final = Direction(b"", True)  # has all transfers
        self._ups: Final[dict[NodeId, Direction]] = {}
        self._downs: Final[dict[NodeId, Direction]] = {}

    def find(self, target: NodeId, name: ObjectName) -> Flight | None:
        """Return the transfer of an object to a node, None if there is none."""
        flights = self.flights.get(target)
        if flights is not None:
            for flight in flights:
                if flight.name[1] == name[1] and flight.name[2] == name[2] and flight.name[0] == name[0]:
                    return flight
        return None

    def received_at(self, node: NodeId) -> float:
        """Return when a transfer to a node was last under way, 0 if none ever was."""
        down = self._downs.get(node)
        return 0.0 if down is None else down.clock_at

    def can_receive(self, target: NodeId, needed_at: float) -> bool:
        """Return whether a node's link has room for an object that is needed at some time."""
        down = self._downs.get(target)
        return down is None or (len(down.flights) < RECEIVING_MAX and self._has_room(down, needed_at))

    def can_send(self, source: NodeId, target: NodeId, needed_at: float) -> bool:
        """Return the same of the sender's link; if it has none, `target` is stirred when that may change."""
        if self.links.is_shared() and _queued_s(self._channel, needed_at) >= QUEUE_S:
            self._channel.waiting[target] = True
            return False
        up = self._ups.get(source)
        if up is None or self._has_room(up, needed_at):
            return True
        up.waiting[target] = True
        return False

    def _has_room(self, direction: Direction, needed_at: float) -> bool:
        rate_bytes_s, queued_s = 0.0, 0.0
        for flight in direction.flights:
            if flight.needed_at <= needed_at:
                rate_bytes_s += flight.rate_bytes_s
                queued_s += flight.size_bytes / flight.rate_bytes_s
        if queued_s < QUEUE_S:
            return True
        return rate_bytes_s < FULL * self.links.rate_bytes_s(direction.node, direction.is_up)

    def begin(self, source: NodeId, target: NodeId, name: ObjectName, size_bytes: int, now: float) -> Flight:
        """Take that a node was told to fetch an object."""
        up, down = self._ups.get(source), self._downs.get(target)
        if up is None:
            up = self._ups[source] = Direction(source, True)
        if down is None:
            down = self._downs[target] = Direction(target, False)
            self.flights[target] = []
        up.advance(now)
        down.advance(now)
        self._channel.advance(now)
        rate_bytes_s = self.links.between_bytes_s(source, target)
        flight = Flight(name, up, down, self._channel.clock_s, size_bytes, rate_bytes_s, now)
        self._channel.flights.append(flight)
        up.flights.append(flight)
        down.flights.append(flight)
        self.flights[target].append(flight)
        self.due_at = min(self.due_at, flight.due_at)
        return flight

    def end(self, target: NodeId, name: ObjectName, has_arrived: bool, now: float) -> Flight | None:
        """Take that a node has an object now, or could not get it; return the transfer if it was ordered."""
        self.stirred[target] = True
        flight = self.find(target, name)
        if flight is None:
            return None
        self.flights[target].remove(flight)
        self._leave(flight, now)
        if has_arrived and now > flight.began_at:
            self._measure(flight, now)
        return flight

    def _measure(self, flight: Flight, now: float) -> None:
        up, down, size_bytes, took_s = flight.up, flight.down, flight.size_bytes, now - flight.began_at
        up_s = took_s if flight.is_overdue else up.clock_s - flight.up_clock_s
        down_s = took_s if flight.is_overdue else down.clock_s - flight.down_clock_s
        all_s = took_s if flight.is_overdue else self._channel.clock_s - flight.channel_clock_s
        if self.links.note_overlap(up.node, down.node, size_bytes, min(up_s, down_s), all_s):
            up_s = down_s = all_s  # its links are not to blame
        self.links.note_transfer(up.node, down.node, size_bytes, up_s, down_s)
        if flight.is_overdue:
            return
        for direction in [up, down]:
            direction.busy_bytes += size_bytes
            rate_bytes_s = max(size_bytes / took_s, direction.busy_bytes / (now - direction.busy_since))
            self.links.note_throughput(direction.node, direction.is_up, rate_bytes_s)

    def _leave(self, flight: Flight, now: float) -> None:
        if flight.is_overdue:
            return
        self.stirred[flight.down.node] = True
        for direction in [flight.up, flight.down, self._channel]:
            direction.advance(now)
            direction.flights.remove(flight)
            if direction.waiting:
                self.stirred.update(direction.waiting)
                direction.waiting = {}

    def expire(self, now: float) -> None:
        """Stop waiting for the transfers that are overdue."""
        self.due_at = math.inf
        for target, flights in self.flights.items():
            for flight in flights.copy():
                if flight.due_at <= now and flight.is_overdue:
                    self.end(target, flight.name, False, now)
                    continue
                if flight.due_at <= now:
                    self._leave(flight, now)
                    flight.is_overdue = True
                    flight.due_at = now + FORGOTTEN_AFTER * (now - flight.began_at)
                self.due_at = min(self.due_at, flight.due_at)

    def forget_job(self, job: JobId, now: float) -> None:
        """Forget the transfers of a job that is gone."""
        for target, flights in self.flights.items():
            for name in [flight.name for flight in flights if flight.name[0] == job]:
                self.end(target, name, False, now)

    def forget_node(self, node: NodeId, now: float) -> None:
        """Forget the transfers from and to a node that is gone."""
        for target, flights in self.flights.items():
            for name in [flight.name for flight in flights if node in (target, flight.up.node)]:
                self.end(target, name, False, now)
        self.flights.pop(node, None)
        self._ups.pop(node, None)
        self._downs.pop(node, None)


def _queued_s(direction: Direction, needed_at: float) -> float:
    """Return how long the transfers take, one after the other, that are needed by some time."""
    queued_s = 0.0
    for flight in direction.flights:
        if flight.needed_at <= needed_at:
            queued_s += flight.size_bytes / flight.rate_bytes_s
    return queued_s
