"""A bolt's task: its queue, its ticks and heartbeats, and the anchors of what it emits.

Some libraries read their whole input into memory, so the pipe does not bound what a bolt holds. It is given
only so many tuples beyond the last that it has acknowledged, or the last before a heartbeat that it answered.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable
from random import Random
from typing import Any, Final

from swarm.compat.storm.multilang import READ_BYTES, Child, Fault, Origin
from swarm.compat.storm.routing import Item, Router, Tree
from swarm.compat.storm.tasks import Task
from swarm.compat.storm.topology import BOLT_PENDING, TICK_PERIOD, Counts, Plan, Topology

UNTRACKED_MAX: Final = 10_000
"""How many tuples without a tree are remembered for a bolt that does not acknowledge them."""
_HEARTBEAT: Final[Origin] = ("__system", "__heartbeat", -1)
_TICK: Final[Origin] = ("__system", "__tick", -1)


class Bolt(Task):
    """See the module's text. Tuples have their serial numbers as ids; ticks and heartbeats negative ones."""

    def __init__(
        self, number: int, topology: Topology, router: Router, counts: Counts, log: Callable[[str], None]
    ) -> None:
        super().__init__(number, topology, router, counts, log)
        self._handlers |= {"emit": self._on_emit, "sync": self._on_sync}
        self._handlers |= {"ack": self._on_ack, "fail": self._on_fail}
        self._queue: deque[tuple[int, int, int, list[Item]]] = deque()
        self._pending: dict[str, list[Any]] = {}  # by id: the tree, the XOR of new edges, when, the number
        self._acks: Tree = {}
        self._random_bits = Random().getrandbits  # noqa: S311 - ids, no secrets
        self._window: int = self.component.conf[BOLT_PENDING]
        self._tick_s: float = self.component.conf.get(TICK_PERIOD) or math.inf
        self._tick_at = math.inf
        self._given = self._done = self._expired = self._signals = 0
        self._marks: deque[int] = deque()  # for each unanswered heartbeat, the last tuple before it
        self._wants_heartbeat = True

    def enqueue(self, epoch: int, source: int, cost: int, items: list[Item]) -> None:
        """Take tuples that a task sent in an epoch, each of that cost."""
        self._queue.append((epoch, source, cost, items))

    def each_second(self, now: float) -> None:
        """Forget tuples that the bolt has held too long, and ask for a heartbeat."""
        oldest, excess = now - self.component.timeout_s, len(self._pending) - UNTRACKED_MAX
        for key, (tree, _, given_at, number) in list(self._pending.items()):
            if given_at < oldest or (excess > 0 and not tree):
                del self._pending[key]
                self._expired, excess = max(self._expired, number), excess - 1
        self._wants_heartbeat = True
        super().each_second(now)

    def is_busy(self) -> bool:
        """Return whether tuples are queued or not yet acknowledged."""
        return bool(self._queue or self._pending)

    def _feed(self, child: Child, plan: Plan) -> None:
        self.is_waiting, now = bool(child.unsent) and len(child.unsent) < 64, self._now  # for task ids
        if self.is_ready and len(child.unsent) < READ_BYTES:
            if now >= self._tick_at and len(self._marks) < 2:  # ticks do not pile up before a slow bolt
                self._tick_at = max(self._tick_at + self._tick_s, now + self._tick_s / 2)
                self._signal(child, _TICK, [self._tick_s])
                self._heartbeat(child)
            while self._queue and self._given - self._done < self._window and len(child.unsent) < READ_BYTES:
                self._give(child)
            self.wake_at = self._tick_at if self._tick_at > now else math.inf
            if self._queue and self._given - self._done < self._window:
                self.wake_at = now
        if not self._marks and (self._wants_heartbeat or self._given - self._done >= self._window):
            self._heartbeat(child)

    def _give(self, child: Child) -> None:
        epoch, source, cost, items = self._queue[0]
        count = min(len(items), max(1, (self._window - self._given + self._done) // cost))
        dump, pending, now, number, texts = child.codec.dump_tuple, self._pending, self._now, self._given, []
        batch = items[:count]
        del items[:count]
        if not items:
            self._queue.popleft()
        if epoch == self._router.plan.epoch:
            self._router.repay(source, self.number, cost * count)
        try:
            for origin, values, tree in batch:
                number += cost
                key = str(number)
                pending[key] = [tree, 0, now, number]
                texts.append(dump(key, origin, values))
        except (TypeError, ValueError, OverflowError) as error:
            raise Fault(f"cannot be given a tuple in {self.component.serializer}: {error}") from None
        finally:
            self._given = number
        child.unsent.extend(b"".join(texts))

    def _heartbeat(self, child: Child) -> None:
        self._wants_heartbeat = False
        self._marks.append(self._given)
        self._signal(child, _HEARTBEAT, [])

    def _signal(self, child: Child, origin: Origin, values: list[Any]) -> None:
        self._signals -= 1
        child.unsent.extend(child.codec.dump_tuple(str(self._signals), origin, values))

    def _owes_answer(self) -> bool:
        return bool(self._marks)

    def _forget(self) -> None:
        for entry in self._pending.values():
            self._router.fail(entry[0])
        self._counts.failed += len(self._pending)
        self._pending.clear()
        self._marks.clear()
        self._done, self._wants_heartbeat = self._given, True

    def _flush(self, cost: int) -> None:
        super()._flush(cost)
        self._router.acknowledge(self._acks)
        self._acks.clear()

    def _on_sync(self, _message: dict[str, Any]) -> None:
        if self._marks:
            self._done = max(self._done, self._marks.popleft())
        if not self.is_ready:
            self._set_ready()
            self._tick_at = self._now + self._tick_s

    def _on_emit(self, message: dict[str, Any]) -> None:
        origin, values, routes = self._targets(message)
        keys, anchors = message.get("anchors") or (), []
        for key in (keys,) if type(keys) is str else keys:
            if entry := self._pending.get(key):
                anchors.append(entry)
            else:
                self._on_unknown(key, "anchors to")
        for route in routes:
            tree: Tree = {}
            for anchor in anchors:
                edge = self._random_bits(62)
                anchor[1] ^= edge
                for root in anchor[0]:
                    tree[root] = tree.get(root, 0) ^ edge
            route.items.append((origin, values, tree))

    def _on_ack(self, message: dict[str, Any]) -> None:
        if entry := self._pending.pop(message["id"], None):
            tree, edges, given_at, number = entry
            acks, counts = self._acks, self._counts
            for root, edge in tree.items():
                acks[root] = acks.get(root, 0) ^ edge ^ edges
            counts.acked += 1
            counts.latency_s += self._now - given_at
            if number > self._done:
                self._done = number
        else:
            self._on_unknown(message["id"], "acknowledges")

    def _on_fail(self, message: dict[str, Any]) -> None:
        if entry := self._pending.pop(message["id"], None):
            self._router.fail(entry[0])
            self._counts.failed += 1
            self._done = max(self._done, entry[3])
        else:
            self._on_unknown(message["id"], "fails")

    def _on_unknown(self, key: object, verb: str) -> None:
        """Account for an id that is not pending."""
        text = str(key)
        if text.startswith("-"):
            if text == str(self._signals):  # it takes a heartbeat for an ordinary tuple
                self._on_sync({})
        elif not text.isdecimal() or int(text) > self._expired:
            self._warn(f"{verb} a tuple that is unknown, or already acknowledged or failed; that is ignored")
