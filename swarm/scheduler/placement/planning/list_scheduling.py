"""One schedule: tasks in a given order, each on the node where it finishes first.

HEFT's second phase with insertion (Topcuoglu, Hariri, Wu 2002, section 4.3), with each transfer booked on the
sender's and on the receiver's link (Sinnen, Sousa, "Communication contention in task scheduling", 2005).
Earliest finish is blind to what a choice costs later tasks, so two charges may be added to it: for the time
that the task's inputs take on the links, and for bringing its outputs to where they will be needed.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.scheduler.placement.planning.model import Copy, Host, Item, Model, Work
from swarm.scheduler.placement.planning.timelines import SLACK

EXACT_MAX: Final = 4
"""For so many of the most promising nodes a task's transfers are worked out one by one."""
SHORTLIST: Final = 8
"""With a shortlist, a task is tried on the nodes that have its inputs and on so many least loaded ones."""
TIE: Final = 1e-6
"""The least charge: of nodes that finish together, the one that moves the least wins."""


@final
class Schedule:
    """Where and when tasks run.

    Attributes:
        hosts, starts_s, ends_s: by the numbers of the works.
        makespan_s: when the job ends, as far as the model tells, with its `doubt`.
        link_s: for how long transfers take links, all together.
    """

    def __init__(self, model: Model, link_s: float) -> None:
        self.hosts: Final = [work.host for work in model.works]
        self.starts_s: Final = [work.start_s for work in model.works]
        self.ends_s: Final = [work.end_s for work in model.works]
        self.makespan_s = 0.0
        for work in model.works:
            end_s = work.end_s + model.doubt * (work.end_s - work.start_s)
            self.makespan_s = max(self.makespan_s, end_s + work.tail_s)
        self.link_s: Final = link_s


@final
class ListScheduler:
    """Makes one schedule.

    Args:
        model: what is planned; its working state is overwritten.
        hosts: the nodes to use, best first. A task that fits none of them may use all.
        fetch_charge: how much a second of fetching inputs counts beyond the delay that it causes.
        send_charge: how much a second of sending outputs counts.
        has_shortlist: whether to try only some nodes for each task.
    """

    def __init__(
        self, model: Model, hosts: list[Host], fetch_charge: float, send_charge: float, has_shortlist: bool
    ) -> None:
        self._model: Final = model
        self._hosts: Final = hosts
        self._fetch_charge: Final = fetch_charge + TIE
        self._send_charge: Final = send_charge + TIE
        self._has_shortlist: Final = has_shortlist and len(hosts) > 2 * SHORTLIST
        self._by_load: Final = hosts.copy()
        self._fitting: list[Host] = []
        self._fitting_widths: list[float] = []
        self._is_used: Final = [False] * len(model.hosts)
        self._up_bytes_s: Final = max([host.up_bytes_s for host in hosts])
        self._link_s = 0.0
        for host in hosts:
            self._is_used[host.number] = True

    def run(self, order: list[Work], keeps_previous: bool) -> Schedule:
        """Plan all works in an order that has parents first; `keeps_previous`: on the nodes they had."""
        model = self._model
        for host in model.hosts:
            host.reset()
        for work in order:
            work.anchor, work.anchor_bytes = -1, 0.0
        for item in model.items:
            item.arrivals = item.copies
            if item.origin is not None:
                _anchor_users(item, item.origin)
        for position, work in enumerate(order):
            if self._has_shortlist and position % SHORTLIST == 0:
                self._by_load.sort(key=_load)
            ready_s = work.ready_s
            for parent in work.parents:
                ready_s = max(ready_s, parent.end_s)
            if not _is_by_age(work.inputs):
                work.inputs.sort(key=_made)
            is_kept = keeps_previous and work.previous >= 0
            self._book(work, model.hosts[work.previous] if is_kept else self._choose(work, ready_s), ready_s)
        return Schedule(model, self._link_s)

    def _choose(self, work: Work, ready_s: float) -> Host:
        """Return the best node, by branch and bound: rough bounds, then closer ones, then exact scores."""
        candidates = self._candidates(work)
        if len(candidates) == 1:
            return candidates[0]
        total_bytes = self._count_held(work, candidates, ready_s)
        self._set_bounds(work, candidates, total_bytes)
        best = _lowest(candidates)
        self._tighten(work, best, total_bytes)
        best_s = best.bound_s + self._delay_s(work, best)
        for host in candidates:
            if host is best or host.bound_s > best_s:
                host.bound_s = math.inf
            else:
                self._tighten(work, host, total_bytes)
        for _ in range(EXACT_MAX):
            host = _lowest(candidates)
            if host.bound_s > best_s or (host.bound_s == best_s and not _precedes(candidates, host, best)):
                break
            score_s = host.bound_s + self._delay_s(work, host)
            host.bound_s = math.inf
            if score_s < best_s or (score_s == best_s and _precedes(candidates, host, best)):
                best, best_s = host, score_s
        return best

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
            copy, count = work.inputs[position].arrivals, 0
            while copy is not None and count < SHORTLIST:
                self._try(work, copy.host.number, near)
                copy, count = copy.others, count + 1
        return near

    def _try(self, work: Work, number: int, near: list[Host]) -> None:
        if number >= 0 and self._is_used[number] and work.widths[number] > 0:
            host = self._model.hosts[number]
            if host.tried_for != work.number:
                host.tried_for = work.number
                near.append(host)

    def _count_held(self, work: Work, candidates: list[Host], ready_s: float) -> float:
        """Note how much of a task's inputs each node gets anyway, and when it has the largest at best.

        Returns:
            The size of all inputs.
        """
        total_bytes, sent_s = 0.0, ready_s
        largest: Item | None = None
        for item in work.inputs:
            total_bytes += item.size_bytes
            if largest is None or item.size_bytes > largest.size_bytes:
                largest = item
        if largest is not None and largest.source is not None:
            source = largest.source
            sent_s = max(ready_s, source.up.finish_s(largest.made_s, largest.size_bytes / source.up_bytes_s))
        for host in candidates:
            host.held_bytes, host.there_s = 0.0, sent_s
        for item in work.inputs:
            copy = item.arrivals
            while copy is not None:
                copy.host.held_bytes += item.size_bytes
                if item is largest:
                    copy.host.there_s = max(ready_s, copy.at_s)
                copy = copy.others
        return total_bytes

    def _set_bounds(self, work: Work, candidates: list[Host], total_bytes: float) -> None:
        """Give each node a score that it cannot beat, without a search in its timelines."""
        first_s = work.inputs[0].made_s if work.inputs else 0.0
        sent_bytes, anchor, joined_bytes = self._outlook(work)
        for host in candidates:
            fetch_s = max(total_bytes - host.held_bytes, 0.0) / host.down_bytes_s
            send_s = sent_bytes / host.up_bytes_s - sent_bytes / self._up_bytes_s
            if anchor is not None and anchor is not host:
                send_s += joined_bytes / min(host.up_bytes_s, anchor.down_bytes_s)
            run_s = work.duration_s / host.speed
            host.charges_s = self._fetch_charge * fetch_s + self._send_charge * send_s
            host.charges_s += (host.reluctance + self._model.doubt) * run_s
            if fetch_s > SLACK:
                host.there_s = max(host.there_s, first_s + fetch_s)
            host.there_s = max(host.there_s, host.cores.full_s)
            host.bound_s = host.there_s + run_s + host.charges_s

    def _tighten(self, work: Work, host: Host, total_bytes: float) -> None:
        """Count a node's own link and cores in its bound; note in `start_s` the start which that assumes."""
        there_s, run_s = host.there_s, work.duration_s / host.speed
        fetch_s = (total_bytes - host.held_bytes) / host.down_bytes_s
        if fetch_s > SLACK:
            there_s = max(there_s, host.down.finish_s(work.inputs[0].made_s, fetch_s))
        host.start_s = host.cores.earliest_s(there_s, run_s, work.widths[host.number])
        host.bound_s = host.start_s + run_s + host.charges_s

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

    def _delay_s(self, work: Work, host: Host) -> float:
        """Return how much later than its bound a task starts on a node, given the senders' links."""
        for item in work.inputs:
            assert item.source is not None, "parents are planned first"
            item.source.sent_s = 0.0
        there_s, received_s = host.start_s, 0.0
        for item in work.inputs:
            source = item.source
            arrival_s = item.arrival_s(host)
            if arrival_s < 0 and source is not None:
                up_s, down_s = item.size_bytes / source.up_bytes_s, item.size_bytes / host.down_bytes_s
                begin_s = host.down.free_s(source.up.free_s(item.made_s))
                source.sent_s = source.up.finish_s(max(begin_s, source.sent_s), up_s)
                received_s = host.down.finish_s(max(begin_s, received_s), down_s)
                arrival_s = max(source.sent_s, received_s)
            there_s = max(there_s, arrival_s)
        if there_s <= host.start_s:
            return 0.0
        run_s = work.duration_s / host.speed
        return host.cores.earliest_s(there_s, run_s, work.widths[host.number]) - host.start_s

    def _book(self, work: Work, host: Host, ready_s: float) -> None:
        for item in work.inputs:
            source, arrival_s = item.source, item.arrival_s(host)
            if arrival_s < 0 and source is not None:
                up_s, down_s = item.size_bytes / source.up_bytes_s, item.size_bytes / host.down_bytes_s
                begin_s = host.down.free_s(source.up.free_s(item.made_s))
                arrival_s = max(source.up.book(begin_s, up_s), host.down.book(begin_s, down_s))
                item.arrivals = Copy(host, arrival_s, item.arrivals)
                self._link_s += max(up_s, down_s)
            ready_s = max(ready_s, arrival_s)
        run_s, width = work.duration_s / host.speed, work.widths[host.number]
        work.host = host.number
        work.start_s = host.cores.earliest_s(ready_s, run_s, width)
        work.end_s = work.start_s + run_s
        host.cores.book(work.start_s, work.end_s, width)
        host.work_s += run_s * width
        for item in work.outputs:
            item.source, item.made_s = host, work.end_s
            item.arrivals = Copy(host, work.end_s, None)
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


def _precedes(hosts: list[Host], one: Host, other: Host) -> bool:
    return hosts.index(one) < hosts.index(other)


def _is_by_age(items: list[Item]) -> bool:
    for position in range(1, len(items)):
        if items[position].made_s < items[position - 1].made_s:
            return False
    return True


def _made(item: Item) -> float:
    return item.made_s


def _load(host: Host) -> float:
    return host.work_s / host.slots
