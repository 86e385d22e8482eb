"""One schedule: tasks in a given order, each on the node where it finishes first.

HEFT's second phase with insertion (Topcuoglu, Hariri, Wu 2002, section 4.3), with each transfer booked on the
sender's and on the receiver's link (Sinnen, Sousa, "Communication contention in task scheduling", 2005).
Earliest finish is blind to what a choice costs later tasks, so two charges may be added to it: for the time
that the task's inputs take on the links, and for bringing its outputs to where they will be needed.
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.scheduler.placement.planning.model import Host, Item, Model, Work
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
        makespan_s: when the job ends, as far as the model tells.
        link_s: for how long transfers take links, all together.
    """

    def __init__(self, model: Model, link_s: float) -> None:
        self.hosts: Final = [work.host for work in model.works]
        self.starts_s: Final = [work.start_s for work in model.works]
        self.ends_s: Final = [work.end_s for work in model.works]
        self.makespan_s: Final = max([work.end_s + work.tail_s for work in model.works])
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
        self._shortlist: list[Host] = []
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
            item.arrivals = item.copies.copy()
            if item.origin is not None:
                _anchor_users(item, item.origin)
        for position, work in enumerate(order):
            if self._has_shortlist and position % SHORTLIST == 0:
                self._shortlist = sorted(self._hosts, key=_load)[:SHORTLIST]
            ready_s = work.ready_s
            for parent in work.parents:
                ready_s = max(ready_s, parent.end_s)
            if len(work.inputs) > 1:
                work.inputs.sort(key=_made)
            is_kept = keeps_previous and work.previous >= 0
            self._book(work, model.hosts[work.previous] if is_kept else self._choose(work, ready_s), ready_s)
        return Schedule(model, self._link_s)

    def _choose(self, work: Work, ready_s: float) -> Host:
        """Return the best node, by branch and bound."""
        candidates = self._candidates(work)
        self._set_bounds(work, candidates, ready_s)
        best, best_s = candidates[0], math.inf
        for _ in range(EXACT_MAX):
            host = candidates[0]
            for other in candidates:
                if other.bound_s < host.bound_s:
                    host = other
            if host.bound_s >= best_s:
                break
            if not work.inputs:
                return host
            score_s = host.bound_s + self._delay_s(work, host)
            host.bound_s = math.inf
            if score_s < best_s:
                best, best_s = host, score_s
        return best

    def _candidates(self, work: Work) -> list[Host]:
        widths = work.widths
        hosts = self._near(work) if self._has_shortlist else self._hosts
        fitting = [host for host in hosts if widths[host.number] > 0]
        return fitting or [host for host in self._model.hosts if widths[host.number] > 0]

    def _near(self, work: Work) -> list[Host]:
        hosts = self._shortlist.copy()
        numbers = [child.anchor for child in work.children[:2]]
        numbers.append(work.anchor)
        for item in work.inputs[-2:]:
            numbers.extend(list(item.arrivals)[:SHORTLIST])
        for number in numbers:
            if number >= 0 and self._is_used[number]:
                hosts.append(self._model.hosts[number])
        return hosts

    def _set_bounds(self, work: Work, candidates: list[Host], ready_s: float) -> None:
        """Give each node a score that it cannot beat, and note in `start_s` the start which that assumes."""
        total_bytes = self._count_held(work, candidates)
        first_s = work.inputs[0].made_s if work.inputs else 0.0
        largest = max(work.inputs, key=_size) if work.inputs else None
        sent_s = ready_s
        if largest is not None and largest.source is not None:
            source = largest.source
            sent_s = max(ready_s, source.up.finish_s(largest.made_s, largest.size_bytes / source.up_bytes_s))
        sent_bytes, anchor, joined_bytes = self._outlook(work)
        for host in candidates:
            fetch_s = max(total_bytes - host.held_bytes, 0.0) / host.down_bytes_s
            there_s = ready_s
            if largest is not None:
                there_s = max(ready_s, largest.arrivals.get(host.number, sent_s))
                if fetch_s > SLACK:
                    there_s = max(there_s, host.down.finish_s(first_s, fetch_s))
            run_s = work.duration_s / host.speed
            host.start_s = host.cores.earliest_s(there_s, run_s, work.widths[host.number])
            send_s = sent_bytes / host.up_bytes_s - sent_bytes / self._up_bytes_s
            if anchor is not None and anchor is not host:
                send_s += joined_bytes / min(host.up_bytes_s, anchor.down_bytes_s)
            charges_s = self._fetch_charge * fetch_s + self._send_charge * send_s + host.reluctance * run_s
            host.bound_s = host.start_s + run_s + charges_s

    def _count_held(self, work: Work, candidates: list[Host]) -> float:
        """Note how much of a task's inputs each node has or gets anyway; return the size of all."""
        for host in candidates:
            host.held_bytes = 0.0
        total_bytes = 0.0
        hosts = self._model.hosts
        for item in work.inputs:
            total_bytes += item.size_bytes
            for number in item.arrivals:
                hosts[number].held_bytes += item.size_bytes
        return total_bytes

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
            arrival_s = item.arrivals.get(host.number, -1.0)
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
            source = item.source
            if host.number not in item.arrivals and source is not None:
                up_s, down_s = item.size_bytes / source.up_bytes_s, item.size_bytes / host.down_bytes_s
                begin_s = host.down.free_s(source.up.free_s(item.made_s))
                item.arrivals[host.number] = max(
                    source.up.book(begin_s, up_s), host.down.book(begin_s, down_s)
                )
                self._link_s += max(up_s, down_s)
            ready_s = max(ready_s, item.arrivals[host.number])
        run_s, width = work.duration_s / host.speed, work.widths[host.number]
        work.host = host.number
        work.start_s = host.cores.earliest_s(ready_s, run_s, width)
        work.end_s = work.start_s + run_s
        host.cores.book(work.start_s, work.end_s, width)
        host.work_s += run_s * width
        for item in work.outputs:
            item.source, item.made_s = host, work.end_s
            item.arrivals[host.number] = work.end_s
            _anchor_users(item, host)


def _anchor_users(item: Item, host: Host) -> None:
    for user in item.users:
        if item.size_bytes > user.anchor_bytes:
            user.anchor, user.anchor_bytes = host.number, item.size_bytes


def _size(item: Item) -> float:
    return item.size_bytes


def _made(item: Item) -> float:
    return item.made_s


def _load(host: Host) -> float:
    return host.work_s / host.slots
