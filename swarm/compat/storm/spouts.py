"""A spout's task, which is also the acker of its tuples.

A spout answers every command with `sync`. It gets them in rounds: the acknowledgements that have come, then
as many `next` as there is room for. Only pystorm is known to take several commands at once.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable
from typing import Any, Final

from swarm.compat.storm.multilang import Child
from swarm.compat.storm.routing import Router
from swarm.compat.storm.tasks import PROBE, Task
from swarm.compat.storm.topology import (
    ACKERS,
    PYTHON_RUNNER,
    SPOUT_PENDING,
    TASK_MASK,
    Counts,
    Plan,
    Topology,
)

PENDING_MIN: Final = 100
PENDING_MAX: Final = 10_000
"""Without a configured limit, it moves between these, so that tuples take a quarter of their timeout."""
ROUND_MAX: Final = 32
ROUND_S: Final = 0.02
"""A spout that takes longer for a round is asked for one tuple at a time, so it hears news promptly."""
IDLE_MAX_S: Final = 0.05


class Spout(Task):
    """See the module's text."""

    def __init__(
        self, number: int, topology: Topology, router: Router, counts: Counts, log: Callable[[str], None]
    ) -> None:
        self._pending: dict[int, list[Any]] = {}  # by tree: its XOR, the spout's id, and when it was emitted
        self._news: deque[dict[str, Any]] = deque()
        super().__init__(number, topology, router, counts, log)
        conf = self.component.conf
        self._handlers |= {"emit": self._on_emit, "sync": self._on_sync, "error": self._on_error}
        self._random_bits = random.Random().getrandbits  # noqa: S311 - ids, no secrets
        self._root = self._random_bits(44) * (TASK_MASK + 1) + number
        self._is_tracked, self._is_adaptive = conf.get(ACKERS) != 0, not conf.get(SPOUT_PENDING)
        self._limit: int = conf.get(SPOUT_PENDING) or PENDING_MIN
        self._slow_s = self.component.timeout_s / 4
        self._is_pipelined = self.component.command == PYTHON_RUNNER
        self._is_active = self._has_error = False
        self._unanswered = self._asked = self._emitted = 0
        self._round_size = self._tuples_per_call = 1
        self._asked_at = self._idle_s = self._next_at = 0.0

    def reroute(self, router: Router) -> None:
        """Begin a new epoch, and fail all trees: their tuples may have been on a lost node."""
        super().reroute(router)
        for root in list(self._pending):
            self.fail(root)

    def acknowledge(self, root: int, change: int, now: float) -> None:
        """XOR a change into a tree, which is complete at zero."""
        entry = self._pending.get(root)
        if entry is not None:
            entry[0] ^= change
            if not entry[0]:
                latency_s = now - entry[2]
                if self._is_adaptive and latency_s > self._slow_s:
                    self._limit = max(PENDING_MIN, self._limit - 1)
                elif self._is_adaptive and self._limit < min(PENDING_MAX, 2 * len(self._pending)):
                    self._limit += 1
                del self._pending[root]
                self._counts.acked += 1
                self._counts.latency_s += latency_s
                self._news.append({"command": "ack", "id": entry[1]})

    def fail(self, root: int) -> None:
        """Give up a tree, and tell the spout."""
        if entry := self._pending.pop(root, None):
            self._counts.failed += 1
            self._news.append({"command": "fail", "id": entry[1]})

    def each_second(self, now: float) -> None:
        """Fail the trees that have timed out."""
        oldest = now - self.component.timeout_s
        for root in [root for root, entry in self._pending.items() if entry[2] < oldest]:
            self.fail(root)
            self._limit -= self._is_adaptive and self._limit > PENDING_MIN
        super().each_second(now)

    def is_busy(self) -> bool:
        """Return whether trees are incomplete, or the spout has yet to hear or answer something."""
        return bool(self._pending or self._news or self._unanswered)

    def _feed(self, child: Child, plan: Plan) -> None:
        if not self.is_ready and not self._unanswered and plan.is_active == self._is_active:
            if self._is_pipelined:
                self._news.append(PROBE)
            else:  # there is no command that every library answers and ignores
                self._set_ready()
        if self._unanswered:
            self.is_waiting = not self._is_pipelined or self._unanswered == 1
            return
        if self._asked:
            self._pace()
        if plan.is_active != self._is_active:
            self._is_active = plan.is_active
            self._news.appendleft({"command": "activate" if plan.is_active else "deactivate"})
        news, dump = self._news, child.codec.dump
        told = [news.popleft() for _ in range(min(len(news), PENDING_MAX if self._is_pipelined else 1))]
        child.unsent.extend(b"".join(map(dump, told)))
        room = self._limit - len(self._pending) - sum([one["command"] == "fail" for one in told])
        is_open = plan.is_active and plan.is_ready and (self._is_pipelined or not told)
        if is_open and room > 0 and not self.is_blocked():
            if self._now < self._next_at:
                self.wake_at = self._next_at
            else:
                self._asked = max(1, min(self._round_size, room // self._tuples_per_call))
                self._asked_at, self._emitted = self._now, 0
                child.unsent.extend(dump({"command": "next"}) * self._asked)
        self._unanswered = len(told) + self._asked
        self.is_waiting = self._unanswered == 1

    def _pace(self) -> None:
        """Choose the size and the time of the next round by how the last one went."""
        is_quick = self._now - self._asked_at < ROUND_S * self._asked**0.5
        is_growing = self._is_pipelined and is_quick and self._emitted >= self._asked
        self._round_size = min(ROUND_MAX, 2 * self._round_size) if is_growing else 1
        self._tuples_per_call = max(1, -(-self._emitted // self._asked))
        self._idle_s = 0.0 if self._emitted else min(IDLE_MAX_S, self._idle_s * 1.1 or 0.001)
        self._next_at, self._asked = self._asked_at + self._idle_s, 0

    def _owes_answer(self) -> bool:
        return self._unanswered > 0

    def _forget(self) -> None:
        self._pending.clear()  # the next child knows none of these ids
        self._news.clear()
        self._has_error = False
        self._is_active, self._unanswered, self._asked, self._round_size = False, 0, 0, 1

    def _on_sync(self, _message: dict[str, Any]) -> None:
        if self._unanswered:  # pystorm sends another with each error
            self._unanswered -= 1
        if not self.is_ready and not self._has_error:
            self._set_ready()
        self._has_error = False

    def _on_error(self, message: dict[str, Any]) -> None:
        self._has_error = self._is_pipelined  # pystorm sends a `sync` even if it is about to exit
        self._on_log(message)

    def _on_emit(self, message: dict[str, Any]) -> None:
        origin, values, routes = self._targets(message)
        self._emitted += 1
        own_id = message.get("id")
        self._root = root = self._root + TASK_MASK + 1
        is_tracked, total = own_id is not None and self._is_tracked, 0
        for route in routes:
            edge = self._random_bits(62) if is_tracked else 0
            total ^= edge
            route.items.append((origin, values, {root: edge} if is_tracked else {}))
        if own_id is not None:
            self._pending[root] = [total, own_id, self._now]
            if not total:
                self.acknowledge(root, 0, self._now)
