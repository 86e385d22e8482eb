"""One schedule: tasks in a given order, each on the node where it finishes first.

HEFT's second phase with insertion (Topcuoglu, Hariri, Wu 2002, section 4.3), with each transfer booked on the
sender's and on the receiver's link (Sinnen, Sousa, "Communication contention in task scheduling", 2005).
Where the links are one radio channel, it is booked on that too. The processor time of both ends is added to
the task that needs the copy.

Earliest finish is blind to what a choice costs later tasks, so two charges may be added to it: for the time
that the task's inputs take on the links, and for bringing its outputs to where they will be needed.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.scheduler.placement.losses import loss_cost_s
from swarm.scheduler.placement.planning.model import Host, Item, Model, Work
from swarm.scheduler.placement.planning.timelines import SLACK

SHORTLIST: Final = 8
"""A task of a large job is tried only on the nodes that have its inputs and on so many least loaded ones."""
REQUEST_BYTES: Final = 400_000
"""The request for a copy takes as much processor time as so many of its bytes."""
COPY_WEIGHT: Final = 2.0
"""The cost of a copy is certain, while its gain rests on estimates."""
SELECTED_SHARE: Final = 0.25
SELECTION_COPIES: Final = 16.0
"""The outputs and other inputs of a *selection*, such as its environment, are at most that share of its
largest input. All tasks that need that input take no more processor time than so many copies of it."""
TIE: Final = 1e-6
"""The least charge: of nodes that finish together, the one that moves the least wins."""


@final
class Schedule:
    """Where and when tasks run.

    Attributes:
        hosts, starts_s, ends_s: by the numbers of the works.
        makespan_s: when the job ends, as far as the model tells, with its `doubt`.
        cost_s: that, and the weighted time that its copies take from each core.
    """

    def __init__(self, model: Model, copy_s: float) -> None:
        self.hosts: Final = [work.host for work in model.works]
        self.starts_s: Final = [work.start_s for work in model.works]
        self.ends_s: Final = [work.end_s for work in model.works]
        self.makespan_s = 0.0
        for work in model.works:
            end_s = work.end_s + model.doubt * (work.end_s - work.start_s)
            self.makespan_s = max(self.makespan_s, end_s + work.tail_s)
        slots = math.fsum([host.slots for host in model.hosts])
        self.cost_s: Final = self.makespan_s + COPY_WEIGHT * copy_s / slots


@final
class ListScheduler:
    """Makes one schedule.

    Args:
        model: what is planned; its working state is overwritten.
        hosts: the nodes to use, best first. A task that fits none of them may use all.
        fetch_charge: how much a second of fetching inputs counts beyond the delay that it causes.
        send_charge: how much a second of sending outputs counts.
    """

    def __init__(self, model: Model, hosts: list[Host], fetch_charge: float, send_charge: float) -> None:
        self._model: Final = model
        self._hosts: Final = hosts
        self._fetch_charge: Final = fetch_charge + TIE
        self._send_charge: Final = send_charge + TIE
        self._has_shortlist: Final = not model.is_whole and len(hosts) > 2 * SHORTLIST
        self._by_load: Final = hosts.copy()
        self._fitting: list[Host] = []
        self._fitting_widths: list[float] = []
        self._is_used: Final = [False] * len(model.hosts)
        self._up_bytes_s: Final = max([host.up_bytes_s for host in hosts])
        self._channel_s = math.fsum([host.sending_s for host in model.hosts])  # until when it is booked
        self._copy_s = 0.0
        for host in hosts:
            self._is_used[host.number] = True

    def run(self, order: list[Work]) -> Schedule:
        """Plan all works in an order that has parents first."""
        model = self._model
        for host in model.hosts:
            host.reset()
        for work in order:
            work.anchor, work.anchor_bytes = -1, 0.0
        for item in model.items:
            item.arrivals = item.copies.copy()
            if item.origin is not None:
                _anchor_users(item, item.origin)
        for position, work in enumerate(order):
            if self._has_shortlist and position % SHORTLIST == 0:
                self._by_load.sort(key=_load)
            ready_s = work.ready_s
            for parent in work.parents:
                ready_s = max(ready_s, parent.end_s)
            if len(work.inputs) > 1:
                work.inputs.sort(key=_made)
            self._book(work, self._choose(work, ready_s), ready_s)
        return Schedule(model, self._copy_s)

    def _choose(self, work: Work, ready_s: float) -> Host:
        """Return the best node, by branch and bound: a node is scored only if its bound is low enough."""
        candidates = self._holders_if_selection(work) or self._candidates(work)
        if len(candidates) == 1:
            return candidates[0]
        self._set_bounds(work, candidates, ready_s)
        first = best = _lowest(candidates)
        best_s = self._score_s(work, first, math.inf)
        limit_s = best_s + SLACK  # of nodes with equal scores the earlier one wins
        for host in candidates:
            if host is first:
                limit_s = best_s
            elif host.bound_s < limit_s and (score_s := self._score_s(work, host, limit_s)) < limit_s:
                best, best_s, limit_s = host, score_s, score_s
        return best

    def _score_s(self, work: Work, host: Host, limit_s: float) -> float:
        """Return when a task would end on a node, plus the charges; or a bound that is at least `limit_s`."""
        run_s, width = work.duration_s / host.speed, work.widths[host.number]
        start_s = host.cores.earliest_s(host.there_s, run_s, width)
        if start_s + run_s + host.charges_s < limit_s:
            there_s = self._fetch(work, host, False)
            run_s += host.copy_s
            if there_s > start_s or host.copy_s:
                start_s = host.cores.earliest_s(max(there_s, start_s), run_s, width)
        return start_s + run_s + host.charges_s

    def _holders_if_selection(self, work: Work) -> list[Host]:
        """Return the nodes that have the input of a selection; none for any other task.

        An idle node would finish one such task sooner, but it has other work by the time the copy pays.
        """
        if not work.inputs:
            return []
        item = max(work.inputs, key=_size)
        copy_s = 2 * item.size_bytes * self._model.copy_byte_s
        if not item.is_shared or item.users_s > SELECTION_COPIES * copy_s:
            return []
        sizes = [other.size_bytes for other in work.inputs + work.outputs if other is not item]
        if work.output_bytes + math.fsum(sizes) > SELECTED_SHARE * item.size_bytes:
            return []
        holders = [self._model.hosts[number] for number in item.arrivals]
        return [host for host in holders if self._is_used[host.number] and work.widths[host.number] > 0]

    def _candidates(self, work: Work) -> list[Host]:
        near = self._near(work) if self._has_shortlist else None
        if near:
            return near
        widths = work.widths
        if widths is not self._fitting_widths:
            fitting = [host for host in self._hosts if widths[host.number] > 0]
            self._fitting = fitting or [host for host in self._model.hosts if widths[host.number] > 0]
            self._fitting_widths = widths
        return self._fitting

    def _near(self, work: Work) -> list[Host]:
        near: list[Host] = []
        for position in range(SHORTLIST):
            self._try(work, self._by_load[position].number, near)
        for position in range(min(len(work.children), 2)):
            self._try(work, work.children[position].anchor, near)
        self._try(work, work.anchor, near)
        for position in range(max(len(work.inputs) - 2, 0), len(work.inputs)):
            for number in list(work.inputs[position].arrivals)[-SHORTLIST:]:
                self._try(work, number, near)
        return near

    def _try(self, work: Work, number: int, near: list[Host]) -> None:
        if number >= 0 and self._is_used[number] and work.widths[number] > 0:
            host = self._model.hosts[number]
            if host.tried_for != work.number:
                host.tried_for = work.number
                near.append(host)

    def _set_bounds(self, work: Work, candidates: list[Host], ready_s: float) -> None:
        """Give each node a score that it cannot beat, without a search in its timelines."""
        total_bytes = 0.0
        for host in candidates:
            host.held_bytes = 0.0
        for item in work.inputs:
            total_bytes += item.size_bytes
            for number in item.arrivals:
                self._model.hosts[number].held_bytes += item.size_bytes
        first_s = work.inputs[0].made_s if work.inputs else 0.0
        sent_bytes, anchor, joined_bytes = self._outlook(work)
        for host in candidates:
            # Here and in `_fetch`, comparisons replace `max`, whose calls are slow in the pure build.
            lacking_bytes = total_bytes - host.held_bytes
            fetch_s = lacking_bytes / host.down_bytes_s if lacking_bytes > 0.0 else 0.0
            send_s = sent_bytes / host.up_bytes_s - sent_bytes / self._up_bytes_s
            if anchor is not None and anchor is not host:
                up, down = host.up_bytes_s, anchor.down_bytes_s
                send_s += joined_bytes / (down if down < up else up)
            run_s = work.duration_s / host.speed
            host.charges_s = self._fetch_charge * fetch_s + self._send_charge * send_s
            host.charges_s += (host.reluctance + self._model.doubt) * run_s
            if host.loss_rate:
                host.charges_s += loss_cost_s(host.loss_rate, run_s)
            host.there_s = host.cores.full_s if host.cores.full_s > ready_s else ready_s
            fetched_s = (host.down_s if host.down_s > first_s else first_s) + fetch_s
            if fetch_s > SLACK and fetched_s > host.there_s:
                host.there_s = fetched_s
            host.bound_s = host.there_s + run_s + host.charges_s

    def _outlook(self, work: Work) -> tuple[float, Host | None, float]:
        """Return the bytes that others need of a task, and the node where most of them meet other inputs.

        The last figure is what has to move unless the task runs there: the smaller of the two inputs.
        """
        sent_bytes, joined_bytes, anchor = work.output_bytes, 0.0, -1
        for item in work.outputs:
            sent_bytes += item.size_bytes
            for user in item.users:
                moved_bytes = min(item.size_bytes, user.anchor_bytes)
                if moved_bytes > joined_bytes:
                    joined_bytes, anchor = moved_bytes, user.anchor
        return sent_bytes, self._model.hosts[anchor] if anchor >= 0 else None, joined_bytes

    def _fetch(self, work: Work, host: Host, is_booked: bool) -> float:
        """Return when a node has the inputs of a task, and set its `copy_s`.

        Each link carries one transfer after another.
        """
        host.copy_s = 0.0
        for item in work.inputs:
            assert item.source is not None, "parents are planned first"
            item.source.sent_s = item.source.up_s
        there_s, received_s, channel_s = 0.0, host.down_s, self._channel_s
        for item in work.inputs:
            source, arrival_s = item.source, item.arrivals.get(host.number, -1.0)
            if arrival_s < 0 and source is not None:
                up_s, down_s = item.size_bytes / source.up_bytes_s, item.size_bytes / host.down_bytes_s
                source.sent_s = (source.sent_s if source.sent_s > item.made_s else item.made_s) + up_s
                begin_s = source.sent_s - up_s
                received_s = (received_s if received_s > begin_s else begin_s) + down_s
                arrival_s = received_s if received_s > source.sent_s else source.sent_s
                copy_s = (item.size_bytes + REQUEST_BYTES / item.uses) * self._model.copy_byte_s
                host.copy_s += copy_s / source.speed + copy_s / host.speed
                if self._model.is_shared:
                    channel_s = max(item.made_s, channel_s) + max(up_s, down_s)
                    arrival_s = max(arrival_s, channel_s)
                if is_booked:
                    self._channel_s = channel_s
                    source.up_s, host.down_s = source.sent_s, received_s
                    item.arrivals[host.number] = arrival_s
            there_s = arrival_s if arrival_s > there_s else there_s
        return there_s

    def _book(self, work: Work, host: Host, ready_s: float) -> None:
        ready_s = max(ready_s, self._fetch(work, host, True))
        run_s, width = work.duration_s / host.speed + host.copy_s, work.widths[host.number]
        work.host = host.number
        work.start_s = host.cores.earliest_s(ready_s, run_s, width)
        work.end_s = work.start_s + run_s
        host.cores.book(work.start_s, work.end_s, width)
        host.work_s += run_s * width
        self._copy_s += host.copy_s
        for item in work.outputs:
            item.source, item.made_s = host, work.end_s
            item.arrivals[host.number] = work.end_s
            _anchor_users(item, host)


def _anchor_users(item: Item, host: Host) -> None:
    for user in item.users:
        if item.size_bytes > user.anchor_bytes:
            user.anchor, user.anchor_bytes = host.number, item.size_bytes


def _lowest(hosts: list[Host]) -> Host:
    lowest = hosts[0]
    for host in hosts:
        if host.bound_s < lowest.bound_s:
            lowest = host
    return lowest


def _made(item: Item) -> float:
    return item.made_s


def _size(item: Item) -> float:
    return item.size_bytes


def _load(host: Host) -> float:
    return host.work_s / host.slots
