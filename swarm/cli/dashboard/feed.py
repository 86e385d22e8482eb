"""The dashboard's session with the mesh: views of it while somebody watches, and their history."""

from __future__ import annotations

import contextlib
import math
import time
from collections import deque
from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any, Final, final

import trio

from swarm.client.mesh import Mesh
from swarm.client.monitor import MeshView, Monitor, Row
from swarm.client.node_rows import is_present
from swarm.core.errors import SwarmError

INTERVAL_S: Final = 1.0
NODES_PER_INTERVAL: Final = 25
"""A larger mesh is sampled half as often."""
FRESH_S: Final = 2.5
HISTORY_S: Final = 15 * 60.0
EXPIRED_KEPT: Final = 1000
ASK_TIMEOUT_S: Final = 15.0


@final
class Feed:
    """Looks at a mesh for all pages together.

    Args:
        mesh: an open session, which the feed closes.
        reconnect: opens another one when no node has answered for minutes.

    Attributes:
        view: the latest.
        history: a point for each view of the last `HISTORY_S`; see :func:`point_of`.
    """

    def __init__(self, mesh: Mesh, reconnect: Callable[[], Mesh]) -> None:
        self.mesh = mesh
        self.monitor = Monitor(mesh)
        self.view = MeshView("", "", [], [], "")
        self.history: deque[Row] = deque()
        self._reconnect = reconnect
        self._watchers = 0
        self._watched = trio.Event()
        self._changed = trio.Event()
        self._done: dict[str, int] = {}
        self._done_earlier = 0

    def call(self, op: str, args: dict[str, Any]) -> Any:
        """Return the mesh's answer; blocks, and raises as `Mesh.call`."""
        return self.mesh.call(op, args, ASK_TIMEOUT_S)

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Have the nodes sampled during this block."""
        self._watchers += 1
        self._watched.set()
        try:
            yield
        finally:
            self._watchers -= 1
            if not self._watchers:
                self._watched = trio.Event()

    async def next_view(self) -> MeshView:
        """Return the next view; one comes only while somebody is :meth:`watching`."""
        await self._changed.wait()
        return self.view

    async def fresh_view(self, with_rates: bool = True) -> MeshView:
        """Return a view of this moment, also when no page is open; rates need two views."""
        with self.watching():
            while len(self.history) < 1 + with_rates or time.time() - self.history[-1]["time"] > FRESH_S:
                await self.next_view()
        return self.view

    async def run(self) -> None:
        """Look until cancelled."""
        while True:
            await self._watched.wait()
            began = trio.current_time()
            self._take(await trio.to_thread.run_sync(self._look, abandon_on_cancel=True))
            changed, self._changed = self._changed, trio.Event()
            changed.set()
            await trio.sleep_until(
                began + INTERVAL_S * (2 if len(self.view.nodes) > NODES_PER_INTERVAL else 1)
            )

    def _look(self) -> MeshView:
        with contextlib.suppress(SwarmError):
            return self.monitor.look()
        self.mesh.close(cancel=True)
        try:
            self.mesh = self._reconnect()
        except SwarmError as error:
            return replace(self.view, attached="", problem=str(error))
        self.monitor = Monitor(self.mesh)
        return self.view

    def _take(self, view: MeshView) -> None:
        now = round(time.time(), 2)
        self.view = view
        point = point_of(view, now)
        self.history.append(point if point["done"] is None else {**point, "done": self._count_done(view)})
        while self.history and not 0 <= now - self.history[0]["time"] <= HISTORY_S:
            self.history.popleft()

    def _count_done(self, view: MeshView) -> int:
        """Return how many tasks were seen done; unlike the sum over a view, it stays when a job expires."""
        listed = {job["job"]: max(job["tasks"]["done"], self._done.get(job["job"], 0)) for job in view.jobs}
        self._done |= listed
        if len(self._done) > 2 * len(listed) + EXPIRED_KEPT:  # not at once: a new leader lists them late
            self._done_earlier += sum(self._done.values()) - sum(listed.values())
            self._done = listed
        return self._done_earlier + sum(self._done.values())


def point_of(view: MeshView, now: float) -> Row:
    """Return what the curves show of a view: the time, the tasks done so far, and a row for each node.

    A row is [cpu, memory, swap (each 0 to 1), received and sent bytes/s, temperature, battery, busy slots],
    as `SERIES` of static/charts.js reads it.
    """
    nodes = {
        node["id"][:8]: [
            node["cpu"],
            _share(node["memory_used"], node["memory_total"]),
            _share(node["swap_used"], node["swap_total"]),
            *[node[name] for name in ("received_bytes_s", "sent_bytes_s", "temperature", "battery")],
            busy_slots(node),
        ]
        for node in view.nodes
        if is_present(node) and view.attached
    }
    done = sum([job["tasks"]["done"] for job in view.jobs]) if view.leader and not view.problem else None
    return {"time": now, "done": done, "nodes": nodes}


def busy_slots(node: Row) -> int | None:
    """Return the slots of a node that tasks hold, None when it does not say."""
    if node["slots"] is None or node["slots_free"] is None:
        return None
    return max(0, math.ceil(float(node["slots"])) - int(node["slots_free"]))


def _share(part: float | None, whole: float | None) -> float | None:
    return round(part / whole, 3) if part is not None and whole else None
