"""Fetching ahead: ordering the transfers of a plan, the most urgent first, as the links have room."""

from __future__ import annotations

import heapq
import math
from typing import Final, final

from swarm.core.ids import NodeId, ObjectName
from swarm.scheduler.jobs.task_states import Task
from swarm.scheduler.placement.planning.plan import Lane, Need, Plan
from swarm.scheduler.placement.planning.transfers import Flight, Transfers
from swarm.wire.orders import InputRef

PASSED_MAX: Final = 16
"""So many wanted objects whose senders are busy are passed over for a later one."""
TRIAL_MIN_BYTES: Final = 200_000
TRIAL_MAX_S: Final = 30.0
"""Bounds of an object that is copied to measure a link: its size, and its time at the assumed rate."""
SECOND_TRIAL_MAX_S: Final = 0.5
"""The first copy also opens a connection, which hides most of a fast link's rate. So a brief one follows."""
RETRIAL_S: Final = 600.0
RETRIAL_SHARE: Final = 0.1
"""A link that was not used for so long is measured again, by a copy that takes this share of that at most."""


@final
class Fetcher:
    """Orders transfers.

    Attributes:
        orders: node -> rows of an OBJECT_WANTED, until somebody takes them.
    """

    def __init__(self, transfers: Transfers) -> None:
        self._transfers: Final = transfers
        self._seen_at: Final[dict[NodeId, float]] = {}
        self._was_tried_once: Final[dict[NodeId, bool]] = {}
        self._trial: tuple[NodeId, ObjectName] | None = None
        self.orders: Final[dict[NodeId, list[object]]] = {}

    def fetch(self, plan: Plan, now: float) -> None:
        """Begin the transfers that can begin."""
        lanes = [lane for lane in plan.fetching.values() if lane.wanted and lane.worker.has_reported]
        plan.fetching = {}
        while lanes:
            lanes.sort(key=_urgency)
            lanes = [lane for lane in lanes if self._fetch_one(plan, lane, now) and lane.wanted]

    def _fetch_one(self, plan: Plan, lane: Lane, now: float) -> bool:
        transfers, node = self._transfers, lane.worker.node
        passed: list[tuple[float, int, Need]] = []
        has_begun = False
        while lane.wanted and len(passed) < PASSED_MAX and not has_begun:
            needed_at, _, need = lane.wanted[0]
            flight = transfers.find(node, need.name)
            if flight is not None:
                flight.needed_at = min(flight.needed_at, needed_at)
            elif need.step.is_open and need.is_lacking() and _may_fetch(plan, lane, need.source, now):
                if not transfers.can_receive(node, needed_at):
                    break
                if self._has_time(lane, need):
                    plan.fetching[node] = lane
                    break
                if not transfers.can_send(next(iter(need.source.holders)), node, needed_at):
                    passed.append(heapq.heappop(lane.wanted))
                    continue
                flight = self.begin(node, need.source, need.name, need.step.task, now)
                flight.needed_at = needed_at
                has_begun = True
                if flight.is_brief and lane.worker.cpus < lane.worker.slots:
                    transfers.stirred[node] = True  # a free core should not wait for the report of the copy
            if (
                not has_begun
                and need.step.is_open
                and need.is_lacking()
                and (flight is None or flight.is_overdue)
            ):
                transfers.stirred[node] = True  # its step does not wait for it
            need.is_ordered = True
            heapq.heappop(lane.wanted)
        for entry in passed:
            heapq.heappush(lane.wanted, entry)
        return has_begun

    def _has_time(self, lane: Lane, need: Need) -> bool:
        """Return whether a copy can wait, and all of its node's copies would still be in time.

        The next plan may run its task elsewhere, which would waste it.
        """
        source = next(iter(need.source.holders))
        copy_s = need.size_bytes / self._transfers.links.between_bytes_s(source, lane.worker.node)
        return need.step.start_at - lane.steps[0].start_at > len(lane.wanted) * copy_s

    def try_link(self, plan: Plan, now: float) -> None:
        """Copy the input of a waiting task to an idle node whose link was not measured, or long ago.

        A link that is taken for too slow would otherwise never be used, and never turn out to be fast.
        """
        transfers = self._transfers
        if not plan.held or (self._trial is not None and transfers.find(self._trial[0], self._trial[1])):
            return
        best: Lane | None = None
        most_bytes, power = 0.0, math.inf
        for lane in plan.lanes:
            node = lane.worker.node
            if not lane.steps and lane.power > 0:
                size_bytes = self._trial_s(node, now) * transfers.links.rate_bytes_s(node, False)
                if size_bytes > most_bytes or (size_bytes == most_bytes and lane.power > power):
                    best, most_bytes, power = lane, size_bytes, lane.power
        if best is None:
            return
        for step in next(iter(plan.held.values())).lane.steps[:PASSED_MAX]:
            is_fit = not best.worker.why_unfit(step.task.spec.options)
            if is_fit and self._try_input(plan, best, step.task, most_bytes, now):
                return

    def _try_input(self, plan: Plan, lane: Lane, task: Task, most_bytes: float, now: float) -> bool:
        """Copy an input of a task to measure the link of a lane; return whether one suits."""
        transfers, node = self._transfers, lane.worker.node
        for position in range(0, min(len(task.spec.inputs), 2 * PASSED_MAX), 2):
            source, output = plan.job.tasks[task.spec.inputs[position]], task.spec.inputs[position + 1]
            if (
                source.outputs is None
                or source.is_at(node, output)
                or not _may_fetch(plan, lane, source, now)
            ):
                continue
            size_bytes, holder = source.outputs[output].size, next(iter(source.holders))
            if TRIAL_MIN_BYTES <= size_bytes <= most_bytes and transfers.can_send(holder, node, math.inf):
                name = (plan.job.job, source.index, output)
                self._was_tried_once[node] = node not in self._seen_at
                self._seen_at[node], self._trial = now, (node, name)
                transfers.links.doubt_upload(node)
                self.begin(node, source, name, task, now)
                return True
        return False

    def _trial_s(self, node: NodeId, now: float) -> float:
        """Return how long a copy may take that measures a node's link now, 0 if none is due."""
        transfers = self._transfers
        if transfers.flights.get(node):
            return 0.0
        if node not in self._seen_at and node not in transfers.links.down:
            return TRIAL_MAX_S
        unused_s = now - max(self._seen_at.setdefault(node, now), transfers.received_at(node))
        if unused_s >= RETRIAL_S:
            return RETRIAL_SHARE * unused_s
        return SECOND_TRIAL_MAX_S if self._was_tried_once.get(node) else 0.0

    def begin(self, node: NodeId, source: Task, name: ObjectName, consumer: Task, now: float) -> Flight:
        """Order a node to fetch an output of `source`, which some node holds, for the task `consumer`."""
        assert source.outputs is not None, "only what is made is fetched"
        made, holders = source.outputs[name[2]], list(source.holders)
        ref = InputRef(name[1], name[2], made.digest, made.size, made.encoding, None, holders)
        self.orders.setdefault(node, []).append([name[0], ref.to_wire()])
        flight = self._transfers.begin(holders[0], node, name, made.size, now)
        flight.consumer = consumer.index
        return flight


def _may_fetch(plan: Plan, lane: Lane, source: Task, now: float) -> bool:
    """Return whether nothing is known that would make a fetch from the first holder fail."""
    holder = next(iter(source.holders), b"")
    return holder in plan.lane_of and not source.is_released and lane.worker.reaches(holder, now)


def _urgency(lane: Lane) -> float:
    return lane.wanted[0][0]
