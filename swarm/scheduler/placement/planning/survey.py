"""Building the model of a job: its most urgent tasks that have not been given out, and the mesh as it is.

The model has a bound, so that the cost of a plan does not grow with the job.
"""

from __future__ import annotations

import heapq
import math
from typing import Final, final

from swarm.core.ids import NodeId
from swarm.scheduler.jobs.job import Job
from swarm.scheduler.jobs.task_states import DONE, WAITING, Task
from swarm.scheduler.placement.node_choice import is_within_reach
from swarm.scheduler.placement.planning.forecast import (
    COUNTED_BYTES,
    Forecast,
    can_be_planned,
    is_usable,
    width_of,
    width_on,
)
from swarm.scheduler.placement.planning.links import RATE_MIN_BYTES_S
from swarm.scheduler.placement.planning.model import Host, Item, Model, Work
from swarm.scheduler.placement.planning.transfers import Flight, Transfers
from swarm.scheduler.workers import Worker
from swarm.wire.orders import environment_number

WHOLE_MAX: Final = 2_000
"""A job with no more tasks left is planned to its end."""
HORIZON: Final = 1_000
"""Of a larger job, so many tasks are planned at a time."""
READY_SHARE: Final = 0.1
EDGES_MAX: Final = 30_000
OVERRUN: Final = 0.5
"""A task that has outlasted its estimate is expected to need this share of its run time so far, again."""
START_MAX_S: Final = 5.0
"""No longer start of an executor is waited for or planned with. It may have included an installation, and a
node that gets no task never becomes warm."""
START_GUESS_S: Final = 0.5
"""Of an executor with an environment, at speed 1, until some node has started one."""
DOUBT_GUESS: Final = 0.4
"""Of run times without hints, until a task of the job has ended."""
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
        self._items: Final[dict[int, Item]] = {}
        self._arriving: Final[dict[int, list[Flight]]] = {}
        self._widths: Final[dict[int, list[float]]] = {}
        self._cut_off: Final = [worker for worker in self.workers if worker.cut_from]
        self._met: Final[dict[int, int]] = {}
        self._frontier: Final[list[tuple[float, int, int]]] = []
        job = self._job
        counters = job.counters
        left = len(job.tasks) - counters.done - counters.failed - counters.cancelled - counters.running
        self._limit: Final = WHOLE_MAX if left <= WHOLE_MAX else HORIZON
        self.model.is_whole = left <= WHOLE_MAX
        self.model.is_shared = transfers.links.is_shared()
        forecast.revise(self.workers, now)
        for worker in self.workers:
            self._add_host(worker)
        self._add_flights()
        self._add_works()
        self.model.doubt = forecast.doubt()
        if self.tasks:
            self._add_starts(environment_number(self.tasks[0].spec.options.environment))
            if not forecast.count and self.tasks[0].spec.hints is None:
                self.model.doubt = DOUBT_GUESS

    # Nodes

    def _add_host(self, worker: Worker) -> None:
        links = self._transfers.links
        up, down = links.safe_bytes_s(worker.node, True), links.safe_bytes_s(worker.node, False)
        if worker.copies_nothing:
            up = down = RATE_MIN_BYTES_S
        host = Host(len(self.model.hosts), worker.slots if is_usable(worker) else 0.0, worker.speed, up, down)
        host.reluctance, host.loss_rate = worker.reluctance, worker.loss_rate
        self.model.hosts.append(host)
        self.hosts[worker.node] = host
        queued_s, power = 0.0, worker.speed * max(worker.slots, 1.0)
        for key, given in worker.given.items():
            if key[0] == self._job.job and given.is_queued:
                queued_s += self._forecast.duration_s(self._job.tasks[key[1]]) / power
                self._note_end(self._job.tasks[key[1]], queued_s)
                continue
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
        if queued_s and host.slots:
            host.busy.append((queued_s, host.slots))

    def _add_starts(self, environment: int) -> None:
        """Count the cold nodes as busy for as long as the same start took on the warm ones."""
        warm = [worker for worker in self.workers if environment in worker.warm]
        guess_s = START_GUESS_S if environment else 0.0
        work_s = min([worker.warm[environment].start_s * worker.speed for worker in warm], default=guess_s)
        for worker in self.workers:
            host = self.hosts[worker.node]
            if work_s and host.slots and worker.is_cold(environment):
                host.busy.append((min(work_s / worker.speed, START_MAX_S), host.slots))

    def _left_s(self, task: Task, worker: Worker, ran_s: float) -> float:
        """Return how long a running task of the job is still expected to take, and note that."""
        forecast = self._forecast
        left_s = forecast.duration_s(task) / worker.speed - ran_s
        if not forecast.estimates.is_measured(task):
            self.is_uncertain = True
            left_s = max(left_s, ran_s)
        elif left_s <= 0:
            left_s = OVERRUN * ran_s
        self._note_end(task, left_s)
        return left_s

    def _note_end(self, task: Task, left_s: float) -> None:
        if task.index not in self.ends_s:
            self._meet_dependents(task)
        self.ends_s[task.index] = left_s

    def _add_flights(self) -> None:
        now = self._now
        for flights in self._transfers.flights.values():
            for flight in flights:
                if flight.name[0] == self._job.job:
                    self._arriving.setdefault(_key(flight.name[1], flight.name[2]), []).append(flight)
                left_s = max(flight.began_at + flight.size_bytes / flight.rate_bytes_s - now, 0.0)
                self.hosts[flight.up.node].sending_s += left_s
                self.hosts[flight.down.node].receiving_s += left_s

    # Tasks

    def _add_works(self) -> None:
        job, model = self._job, self.model
        refused: list[Task] = []
        self._take_ready(refused)
        while self._frontier:
            task = job.tasks[heapq.heappop(self._frontier)[2]]
            # A long chain must not keep all that is ready and less urgent out of the plan.
            share = 1.0 if task.index in self.taken or model.is_whole else 1.0 - READY_SHARE
            if len(model.works) >= share * self._limit or model.edge_count >= share * EDGES_MAX:
                model.is_whole = False
                refused.append(task)
            elif not self._add_work(task):
                refused.append(task)
        for task in refused:
            self.taken.pop(task.index, None)
            job.ready.push(task)
        for work in model.works:
            task = self.tasks[work.number]
            if len(work.children) < task.consumers_left:
                work.tail_s = max(0.0, task.rank - work.duration_s)
                work.output_bytes = 0.0 if work.outputs else self._forecast.total_bytes(task)

    def _take_ready(self, refused: list[Task]) -> None:
        job = self._job
        for klass in range(len(job.ready.heaps)):
            priority = math.inf  # the other inputs of a chain are urged, and come right behind the first
            for place in range(self._limit):
                task = job.ready.pop(job.tasks, klass)
                if task is None:
                    break
                if task.index in self.taken:
                    continue
                self.taken[task.index] = True
                if not self._widths_of(task):
                    refused.append(task)
                    break
                job.urge(task)
                priority = min(priority, task.priority())
                heapq.heappush(self._frontier, (-priority, place, task.index))

    def _meet_dependents(self, task: Task) -> None:
        """Let the tasks join the frontier of which this is the last input that was not in the model."""
        for position in range(min(len(task.dependents), self._limit)):
            index = task.dependents[position]
            dependent = self._job.tasks[index]
            count = self._met.get(index, 0) + 1
            self._met[index] = count
            if count == dependent.waiting_count and dependent.state == WAITING:
                heapq.heappush(self._frontier, (-dependent.priority(), self._limit + index, index))

    def _add_work(self, task: Task) -> bool:
        widths = self._widths_of(task)
        if not can_be_planned(self._job, task, self._now) or not widths:
            return False
        for worker in self._cut_off:
            if task.state != WAITING and not is_within_reach(self._job, task, worker, self._now):
                return False
        work = Work(len(self.tasks), task.index, self._forecast.duration_s(task), widths)
        self.is_uncertain = self.is_uncertain or not self._forecast.estimates.is_measured(task)
        work.is_urged = task.urgency > 0 and len(task.spec.inputs) > 0
        if task.spec.function >= 0:
            self._follow(work, task.spec.function)
        inputs = task.spec.inputs
        for position in range(0, len(inputs), 2):
            producer = self._follow(work, inputs[position])
            item = self._item(inputs[position], inputs[position + 1], producer)
            if item is not None and not (item.users and item.users[-1] is work):
                item.users.append(work)
                item.users_s += work.duration_s
                work.inputs.append(item)
        self.model.edge_count += len(inputs) // 2
        self.model.works.append(work)
        self.tasks.append(task)
        self._works[task.index] = work
        self._meet_dependents(task)
        return True

    def _follow(self, work: Work, index: int) -> Work | None:
        """Let a work wait for a task that it needs; return that task's work, if it has one."""
        parent = self._works.get(index)
        if parent is None:
            work.ready_s = max(work.ready_s, self.ends_s.get(index, 0.0))
        elif not parent.children or parent.children[-1] is not work:
            work.parents.append(parent)
            parent.children.append(work)
        return parent

    def _widths_of(self, task: Task) -> list[float]:
        """Return the cores that a task takes by node, [] if it fits none."""
        widths = self._widths.get(task.klass)
        if widths is None:
            widths = [width_on(task.spec.options, worker, self._now) for worker in self.workers]
            widths = self._widths[task.klass] = widths if any(widths) else []
        return widths

    # Objects

    def _item(self, index: int, output: int, producer: Work | None) -> Item | None:
        """Return an input as an item, None if it is small or nobody has it."""
        item = self._items.get(_key(index, output))
        if item is not None:
            return item
        source = self._job.tasks[index]
        size_bytes = self._forecast.output_bytes(source, output)
        if size_bytes < COUNTED_BYTES:
            return None
        if producer is not None:
            item = Item(size_bytes, None, 0.0)
            producer.outputs.append(item)
        else:
            origin = self._origin(source)
            if origin is None:
                return None
            uses = 1
            if self._job.meta.is_session and source.spec.output_count == 1:
                # More tasks may come: it is taken to serve as many again as it has served.
                uses = max(len(source.dependents) - source.consumers_left, 1)
            item = Item(size_bytes, origin, self.ends_s.get(index, 0.0), uses)
            if source.state == DONE:
                self._add_copies(item, source, output)
            for node, forwarded in source.targets or {}:
                if forwarded == output and node in self.hosts:
                    item.copies.setdefault(self.hosts[node].number, self.ends_s.get(index, 0.0))
        item.is_shared = len(source.dependents) > 1
        self._items[_key(index, output)] = item
        self.model.items.append(item)
        return item

    def _origin(self, source: Task) -> Host | None:
        nodes = list(source.holders if source.state == DONE else source.running.values())
        return self.hosts.get(nodes[0]) if nodes else None

    def _add_copies(self, item: Item, source: Task, output: int) -> None:
        for node in [*source.holders, *source.copies]:
            if node in self.hosts and source.is_at(node, output):
                item.copies[self.hosts[node].number] = 0.0
        for flight in self._arriving.get(_key(source.index, output), ()):
            sender, receiver = self.hosts[flight.up.node], self.hosts[flight.down.node]
            item.copies.setdefault(receiver.number, max(sender.sending_s, receiver.receiving_s))


def _key(task: int, output: int) -> int:
    """Return one number for an object of the job; a pair would be slower to look up."""
    return task + (output << 32)
