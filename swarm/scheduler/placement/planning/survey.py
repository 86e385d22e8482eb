"""Building the model of a job: its most urgent tasks that have not been given out, and the mesh as it is.

The model has a bound, so that the cost of a plan does not grow with the job.
"""

from __future__ import annotations

import heapq
from typing import Final, final

from swarm.core.ids import NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_graph import producers_of
from swarm.scheduler.jobs.task_states import DONE, WAITING, Task
from swarm.scheduler.placement.node_choice import is_within_reach
from swarm.scheduler.placement.planning.forecast import (
    LARGE_BYTES,
    Forecast,
    can_be_planned,
    is_usable,
    width_of,
    width_on,
)
from swarm.scheduler.placement.planning.links import RATE_MIN_BYTES_S
from swarm.scheduler.placement.planning.model import Host, Item, Model, Work
from swarm.scheduler.placement.planning.transfers import Transfers
from swarm.scheduler.placement.workers import Worker

WHOLE_MAX: Final = 2_000
"""A job with no more tasks left is planned to its end."""
HORIZON: Final = 1_000
"""Of a larger job, so many tasks are planned at a time."""
READY_SHARE: Final = 0.1
EDGES_MAX: Final = 30_000
OVERRUN: Final = 0.5
"""A task that has outlasted its estimate is expected to need this share of its run time so far, again."""
ENDLESS: Final = 10.0
ENDLESS_S: Final = 60.0
"""The same, and the least that is left, for a task of another job of which nothing is known."""


@final
class Survey:
    """The model of one job; making it takes the READY tasks that it has out of the job's heaps.

    Attributes:
        model: the result.
        workers: by the numbers of its hosts.
        hosts: by node.
        tasks: by the numbers of its works.
        taken: those of them that came out of the heaps.
        ends_s: running task of the job -> in how many seconds it is expected to end.
        is_uncertain: whether it rests on guesses, or on the tasks of other jobs.
    """

    def __init__(
        self, forecast: Forecast, workers: dict[NodeId, Worker], transfers: Transfers, now: float
    ) -> None:
        self._forecast: Final = forecast
        self._job: Final[Job] = forecast.job
        self._transfers: Final = transfers
        self._now: Final = now
        self.model: Final = Model()
        self.workers: Final = list(workers.values())
        self.tasks: Final[list[Task]] = []
        self.taken: Final[dict[int, bool]] = {}
        self.ends_s: Final[dict[int, float]] = {}
        self.is_uncertain = False
        self.hosts: Final[dict[NodeId, Host]] = {}
        self._works: Final[dict[int, Work]] = {}
        self._items: Final[dict[tuple[int, int], Item]] = {}
        self._widths: Final[dict[int, list[float]]] = {}
        self._cut_off: Final = [worker for worker in self.workers if worker.cut_from]
        self._met: Final[dict[int, int]] = {}
        self._frontier: Final[list[tuple[float, int]]] = []
        job = self._job
        left = len(job.tasks) - job.done - job.failed - job.cancelled - job.running
        self._limit: Final = WHOLE_MAX if left <= WHOLE_MAX else HORIZON
        self.model.is_whole = left <= WHOLE_MAX
        forecast.revise(self.workers, now)
        for worker in self.workers:
            self._add_host(worker)
        self._add_flights()
        self._add_works()

    # Nodes

    def _add_host(self, worker: Worker) -> None:
        links = self._transfers.links
        up, down = links.rate_bytes_s(worker.node, True), links.rate_bytes_s(worker.node, False)
        if worker.copies_nothing:
            up = down = RATE_MIN_BYTES_S
        host = Host(len(self.model.hosts), worker.slots if is_usable(worker) else 0.0, worker.speed, up, down)
        host.reluctance = worker.reluctance
        self.model.hosts.append(host)
        self.hosts[worker.node] = host
        for key, given in worker.given.items():
            if len(host.busy) > 4 * worker.slots:
                break  # a queue of short tasks
            ran_s = self._now - given.since
            if key[0] == self._job.job:
                left_s = self._left_s(self._job.tasks[key[1]], worker, ran_s)
            else:
                self.is_uncertain = True
                left_s = max(given.run_s - ran_s, OVERRUN * ran_s)
                if given.is_guessed:
                    left_s = max(ENDLESS * ran_s, ENDLESS_S)
            if given.options.cpus and key not in worker.beside and host.slots:
                host.busy.append((left_s, width_of(given.options, worker)))

    def _left_s(self, task: Task, worker: Worker, ran_s: float) -> float:
        """Return how long a running task of the job is still expected to take, and note that."""
        forecast = self._forecast
        left_s = forecast.duration_s(task) / worker.speed - ran_s
        if not forecast.estimates.is_measured(task):
            self.is_uncertain = True
            left_s = max(left_s, ran_s)
        elif left_s <= 0:
            left_s = OVERRUN * ran_s
        if task.index not in self.ends_s:
            self._meet_dependents(task)
        self.ends_s[task.index] = left_s
        return left_s

    def _add_flights(self) -> None:
        transfers, now = self._transfers, self._now
        for flights in transfers.flights.values():
            for flight in flights.values():
                if not flight.is_overdue:
                    self.hosts[flight.up.node].sending_s += transfers.left_s(flight, flight.up, now)
                    self.hosts[flight.down.node].receiving_s += transfers.left_s(flight, flight.down, now)

    # Tasks

    def _add_works(self) -> None:
        job, model = self._job, self.model
        refused: list[Task] = []
        self._take_ready(refused)
        while self._frontier:
            task = job.tasks[heapq.heappop(self._frontier)[1]]
            # A long chain must not keep all that is ready and less urgent out of the plan.
            share = 1.0 if task.index in self.taken or model.is_whole else 1.0 - READY_SHARE
            if len(model.works) >= share * self._limit or model.edge_count >= share * EDGES_MAX:
                model.is_whole = False
                refused.append(task)
            elif not self._add_work(task):
                refused.append(task)
        for task in refused:
            self.taken.pop(task.index, None)
            job.push_back(task)
        for work in model.works:
            task = self.tasks[work.number]
            if len(work.children) < task.consumers_left:
                work.tail_s = max(0.0, task.rank - work.duration_s)
                work.output_bytes = 0.0 if work.outputs else self._forecast.total_bytes(task)

    def _take_ready(self, refused: list[Task]) -> None:
        job = self._job
        for klass in range(len(job.ready)):
            for _ in range(self._limit):
                task = job.pop_ready(klass)
                if task is None:
                    break
                if task.index in self.taken:
                    continue
                self.taken[task.index] = True
                if not any(self._widths_of(task)):
                    refused.append(task)
                    break
                heapq.heappush(self._frontier, (-task.rank, task.index))

    def _meet_dependents(self, task: Task) -> None:
        """Let the tasks join the frontier of which this is the last input that was not in the model."""
        for index in task.dependents[: self._limit]:
            dependent = self._job.tasks[index]
            count = self._met.get(index, 0) + 1
            self._met[index] = count
            if count == dependent.waiting_count and dependent.state == WAITING:
                heapq.heappush(self._frontier, (-dependent.rank, index))

    def _add_work(self, task: Task) -> bool:
        widths = self._widths_of(task)
        if not can_be_planned(self._job, task, self._now) or not any(widths):
            return False
        for worker in self._cut_off:
            if task.state != WAITING and not is_within_reach(self._job, task, worker, self._now):
                return False
        work = Work(len(self.tasks), task.index, self._forecast.duration_s(task), widths)
        self.is_uncertain = self.is_uncertain or not self._forecast.estimates.is_measured(task)
        if task.waiting_count:
            for index in producers_of(task):
                parent = self._works.get(index)
                if parent is not None:
                    work.parents.append(parent)
                    parent.children.append(work)
                else:
                    work.ready_s = max(work.ready_s, self.ends_s.get(index, 0.0))
        inputs = task.spec.inputs
        for position in range(0, len(inputs), 2):
            item = self._item(self._job.tasks[inputs[position]], inputs[position + 1])
            if item is not None and not (item.users and item.users[-1] is work):
                item.users.append(work)
                work.inputs.append(item)
        self.model.edge_count += len(inputs) // 2
        self.model.works.append(work)
        self.tasks.append(task)
        self._works[task.index] = work
        self._meet_dependents(task)
        return True

    def _widths_of(self, task: Task) -> list[float]:
        widths = self._widths.get(task.klass)
        if widths is None:
            widths = [width_on(task.spec.options, worker, self._now) for worker in self.workers]
            self._widths[task.klass] = widths
        return widths

    # Objects

    def _item(self, source: Task, output: int) -> Item | None:
        """Return an input as an item, None if it is small or nobody has it."""
        item = self._items.get((source.index, output))
        if item is not None:
            return item
        size_bytes = self._forecast.output_bytes(source, output)
        if size_bytes < LARGE_BYTES:
            return None
        producer = self._works.get(source.index)
        if producer is not None:
            item = Item(source.index, output, size_bytes, None, 0.0)
            producer.outputs.append(item)
        else:
            nodes = list(source.holders) if source.state == DONE else list(source.running.values())
            origin = self.hosts.get(nodes[0]) if nodes else None
            if origin is None:
                return None
            item = Item(source.index, output, size_bytes, origin, self.ends_s.get(source.index, 0.0))
            if source.state == DONE:
                self._add_copies(item, source)
        self._items[(source.index, output)] = item
        self.model.items.append(item)
        return item

    def _add_copies(self, item: Item, source: Task) -> None:
        for node in [*source.holders, *source.copies]:
            if node in self.hosts and source.is_at(node, item.output):
                item.copies[self.hosts[node].number] = 0.0
        for flight in self._transfers.carrying.get((self._job.job, item.task, item.output), []):
            sender, receiver = self.hosts[flight.up.node], self.hosts[flight.down.node]
            item.copies[receiver.number] = max(sender.sending_s, receiver.receiving_s)
