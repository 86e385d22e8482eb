"""The ideal execution model: a graph, workers and a network, without any cost of talking about it.

The discrete-event model of Estee's simulator (Beránek, Böhm, Cima, "Analysis of workflow schedulers in
simulated distributed environments", J. Supercomputing 2022), by which placement policies are compared:

1. A policy assigns a task to a worker with a priority, at any time before it begins; until then it may also
   take it back.
2. As soon as an input object of an assigned task exists anywhere, the worker queues its download, once for
   each object, with the highest priority of the tasks that need it, and before all others if at that instant
   all inputs of the task exist. So inputs come while cores are busy with other tasks.
   A policy may also queue a download without assigning the task yet.
3. Downloads begin in order of priority, always from the worker that made the object. "maxmin": at most 4 at
   once for each worker, of these at most 2 from one source. "simple": no limit.
4. A task whose inputs are all on its worker is ready to begin. Such tasks wait in order of priority; whenever
   a task ends or one gets there, the worker walks the list and begins every task that fits into the free
   cores. Tasks that get there in one instant come one after the other by number, and each may begin at
   once; those of one batch of decisions come together.
5. Objects stay where they are. A task holds its cores for its whole run and is not interrupted.
6. A worker that fails loses its tasks and objects, and its transfers stop. Another run can take over the
   `Progress`; there, an object whose maker is gone comes from the oldest copy.

The order within an instant: downloads that end, in the order in which they began; then tasks that end: their
cores go to waiting tasks, their objects are queued for download, and free slots for downloads are
filled; then tasks that wait for those objects on the same worker; then the policy.
"""

from __future__ import annotations

import math
from dataclasses import dataclass, field
from typing import Final, final

from sims.lab.scheduling.policy import (
    ENDED,
    READY,
    RUNNING,
    WAITING,
    Assignment,
    Decision,
    Download,
    Policy,
    PolicyError,
    View,
    Withdrawal,
    ask,
    check_decisions,
    decisions_of,
)
from sims.lab.scheduling.problem import Problem
from sims.mesh.engine import Engine
from sims.network.flows import FlowNetwork
from sims.workload.graph import TaskGraph
from swarm.core.rng import Rng

DOWNLOADS_MAX: Final = 4
DOWNLOADS_PER_SOURCE_MAX: Final = 2
DECISIONS_MAX: Final = 1000
"""Decisions in one instant after which a policy is taken for going round in circles."""
CPUS_SLACK: Final = 1e-9
"""Fractions of cores add up to so much more or less than they should."""

_TASK_END: Final = 1
_DECIDE: Final = 2
_DECIDED: Final = 3

_UNLIMITED: Final = 1 << 60


@final
class IdealOutcome:
    """How a run went.

    Attributes:
        makespan_s: when the last task ended.
        began_s, ended_s, workers: of each task.
        downloads: how many objects were moved.
        moved_bytes: their bytes.
        decisions: how often the policy was asked.
        stale: decisions that came too late, for tasks that had begun meanwhile.
    """

    def __init__(self, began_s: list[float], ended_s: list[float], workers: list[int]) -> None:
        self.makespan_s: Final = max(ended_s)
        self.began_s: Final = began_s
        self.ended_s: Final = ended_s
        self.workers: Final = workers
        self.downloads = 0
        self.moved_bytes = 0
        self.decisions = 0
        self.stale = 0


@dataclass
class Progress:
    """What has been done when a run begins, at `now`.

    Attributes:
        ended: task -> when it began.
        running: task -> (worker, when it began).
        holders: object -> the workers that have it.
        downloads: (worker, object, bytes left) of those under way.
        failed: workers whose failure nobody has noticed yet; they seem to keep their tasks and objects.
    """

    now: float = 0.0
    ended: dict[int, float] = field(default_factory=dict)
    running: dict[int, tuple[int, float]] = field(default_factory=dict)
    holders: dict[int, list[int]] = field(default_factory=dict)
    downloads: list[tuple[int, int, float]] = field(default_factory=list)
    failed: set[int] = field(default_factory=set)

    def place_inputs(self, graph: TaskGraph, worker: int) -> None:
        """Let a worker have the input files, which are the objects of task 0."""
        self.ended[0] = 0.0
        for item in graph.outputs[0]:
            self.holders[item] = [worker, *self.holders.get(item, [])]

    def undo_lost(self, graph: TaskGraph) -> None:
        """Let the tasks run again whose objects are gone and still needed. Results count as delivered."""
        for task in sorted(self.ended, reverse=True):
            if any(
                consumer not in self.ended and consumer not in self.running
                for item in graph.outputs[task]
                if not self.holders.get(item)
                for consumer in graph.consumers[item]
            ):
                del self.ended[task]


@final
class _Queues:
    """What waits at one worker.

    Attributes:
        tasks: ready to begin: (-priority, order, task), sorted.
        downloads: (0 for urgent else 1, -priority, order, object), sorted.
        from_source: downloads under way by source.
        under_way: downloads under way.
    """

    def __init__(self) -> None:
        self.tasks: list[tuple[float, int, int]] = []
        self.downloads: list[tuple[int, float, int, int]] = []
        self.from_source: dict[int, int] = {}
        self.under_way = 0


@final
class IdealRun:
    """One run of a problem under a policy.

    Args:
        problem: what is to be done.
        policy: who decides.
        seed: for the random choices of the policy.
        name: of the policy, for messages.

    Attributes:
        attempts: (task, worker, begin, end, "done", "killed" or "cut off") of those that are over.
    """

    def __init__(self, problem: Problem, policy: Policy, seed: str = "0", name: str = "") -> None:
        graph = problem.graph
        self._problem: Final = problem
        self._graph: Final = graph
        self._policy: Final = policy
        self._name: Final = name or type(policy).__name__
        self._rng: Final = Rng(f"policy:{seed}")
        self._engine: Final = Engine()
        self._view: Final = View(problem)
        self._flows: Final = FlowNetwork(
            [worker.up_bytes_s for worker in problem.workers],
            [worker.down_bytes_s for worker in problem.workers],
            problem.network == "maxmin",
        )
        self._links: Final = [self._flows.add_link(capacity) for capacity in problem.links_bytes_s]
        is_limited = problem.network == "maxmin"
        self._downloads_max: Final = DOWNLOADS_MAX if is_limited else _UNLIMITED
        self._per_source_max: Final = DOWNLOADS_PER_SOURCE_MAX if is_limited else _UNLIMITED
        self._queues: Final = [_Queues() for _ in problem.workers]
        self._transfers: Final[dict[int, tuple[int, int, int]]] = {}  # worker, object, source
        self._failed: Final[set[int]] = set()
        self._inherited: Final[set[int]] = set()
        self._transfer_count = 0
        self.attempts: Final[list[tuple[int, int, float, float, str]]] = []
        self._lacking: Final = [len(needed) for needed in graph.inputs]
        self._unmade: Final = [len(needed) for needed in graph.inputs]
        self._ended_s: Final = [-1.0] * len(graph)
        self._left = len(graph)
        self._order = 0
        self._wake_s = math.inf
        self._ordered: Final[dict[tuple[int, int], bool]] = {}
        self._last_decision_s = -1.0
        self._decisions_now = 0
        self._is_decision_planned = False
        self._downloads = 0
        self._decisions = 0
        self._stale = 0

    def run(self) -> IdealOutcome:
        """Run to the end.

        Raises:
            PolicyError: the policy failed, decided something impossible, or left a task unassigned for ever.
        """
        view = self._view
        self.begin(Progress())
        self.run_until(math.inf)
        outcome = IdealOutcome(view.began_s[:], self._ended_s[:], view.worker_of[:])
        outcome.downloads = self._downloads
        outcome.moved_bytes = self.counts(view.now)["moved_bytes"]
        outcome.decisions = self._decisions
        outcome.stale = self._stale
        return outcome

    def begin(self, progress: Progress) -> None:
        """Take over what has been done, and let the policy prepare. Raises PolicyError."""
        view, graph = self._view, self._graph
        view.now = self._engine.now = progress.now
        self._failed.update(progress.failed)
        self._inherited.update(progress.ended, progress.running)
        for task, began_s in progress.ended.items():
            view.states[task], view.began_s[task], self._ended_s[task] = ENDED, began_s, view.now
            self._left -= 1
            for item in graph.outputs[task]:
                view.sizes_bytes[item] = graph.sizes_bytes[item]
                view.holders[item].update(dict.fromkeys(progress.holders.get(item, []), True))
                for consumer in graph.consumers[item]:
                    self._unmade[consumer] -= 1
            view.worker_of[task] = next(
                (one for item in graph.outputs[task] for one in view.holders[item]), 0
            )
        for task, (worker, began_s) in progress.running.items():
            view.worker_of[task] = worker
            self._begin_task(task, worker, began_s)
        for worker, item, left_bytes in progress.downloads:
            if view.holders[item] and next(iter(view.holders[item])) not in self._failed:
                view.coming[worker][item] = True
                self._start_transfer(worker, item, left_bytes)
        begin = getattr(self._policy, "begin", None)
        if begin is not None:
            ask(self._name, begin, view, self._rng)
        for task, unmade in enumerate(self._unmade):
            if not unmade and view.states[task] == WAITING:
                view.states[task] = READY
                view.new_ready.append(task)
        self._request_decision(view.now)

    def run_until(self, time_s: float, may_wait: bool = False) -> bool:
        """Let everything happen up to a time; return whether all tasks have ended.

        Raises:
            PolicyError: as :meth:`run`. With `may_wait`, a policy may leave tasks for workers to come.
        """
        while self._left:
            now = min(self._engine.next_time(), self._flows.next_end(), self._wake_s)
            if now == math.inf and not (may_wait or self._failed):
                self._complain()
            if now > time_s or now == math.inf:
                return False
            self._step(now)
        return True

    def fail(self, worker: int, now: float) -> None:
        """Let a worker stop for the rest of this run. The view does not show it."""
        self._stop_tasks(worker, now, "killed")
        for transfer, (target, _, source) in list(self._transfers.items()):
            if worker in (source, target):
                self._flows.cancel(transfer, now)
                del self._transfers[transfer]
                self._queues[target].under_way -= 1

    def cut_off(self, now: float) -> None:
        """End the run, and add the tasks that run to `attempts`."""
        for worker in range(len(self._queues)):
            self._stop_tasks(worker, now, "cut off")

    def _stop_tasks(self, worker: int, now: float, how: str) -> None:
        if worker not in self._failed:
            self._failed.add(worker)
            self.attempts.extend(
                (task, worker, at, now, how) for task, at in self._view.running[worker].items()
            )

    def progress(self, numbers: dict[int, int], failed: set[int], now: float) -> Progress:
        """Return what survives; `numbers` renames workers for the next run, of which some are `failed`."""
        view = self._view
        alive = {old: new for old, new in numbers.items() if old not in self._failed or new in failed}
        return Progress(
            now,
            {task: view.began_s[task] for task, state in enumerate(view.states) if state == ENDED},
            {task: (new, at) for old, new in alive.items() for task, at in view.running[old].items()},
            {item: [alive[one] for one in held if one in alive] for item, held in enumerate(view.holders)},
            [
                (alive[worker], item, self._flows.left_bytes(transfer, now))
                for transfer, (worker, item, _) in self._transfers.items()
            ],
            failed,
        )

    def counts(self, now: float) -> dict[str, int]:
        """Return the downloads, bytes moved and decisions so far; at the end, begun downloads count whole."""
        moved_bytes = round(self._flows.moved_bytes(now if self._left else math.inf))
        return {"downloads": self._downloads, "moved_bytes": moved_bytes, "decisions": self._decisions}

    def _step(self, now: float) -> None:
        """Do all that happens in one instant, but for what its decisions lead to."""
        view = self._view
        if now > view.now:
            self._decisions_now = 0
        view.now = now
        ended: list[int] = []
        decided: list[list[Decision]] = []
        is_asked = False
        while self._engine.next_time() <= now:
            event = self._engine.pop()
            if event.kind == _TASK_END:
                ended += [] if view.worker_of[event.target] in self._failed else [event.target]
            elif event.kind == _DECIDE:
                is_asked = True
            else:
                batch = event.first
                assert isinstance(batch, list), "decisions come as a list"
                decided.append(batch)
        freed = self._end_downloads(now)
        self._end_tasks(ended, freed)
        for worker in freed:
            self._start_downloads(worker)
        self._enter_local(ended)
        is_withdrawn = False
        for decisions in decided:
            is_withdrawn = self._apply(decisions) or is_withdrawn
        if is_asked:
            self._decide()
        elif view.new_ready or view.new_ended or is_withdrawn or self._wake_s <= now:
            self._wake_s = math.inf
            self._request_decision(now)

    # Tasks

    def _end_tasks(self, ended: list[int], freed: dict[int, bool]) -> None:
        """Free the cores of tasks that ended in one instant, and make their objects."""
        view = self._view
        graph = self._graph
        workers: dict[int, bool] = {}
        for task in ended:
            worker = view.worker_of[task]
            view.states[task] = ENDED
            view.new_ended.append(task)
            self._ended_s[task] = view.now
            self.attempts.append((task, worker, view.began_s[task], view.now, "done"))
            self._left -= 1
            del view.running[worker][task]
            view.free_cpus[worker] += graph.cpus[task]
            if not view.running[worker]:
                view.free_cpus[worker] = view.workers[worker].cpus  # sums of fractions may miss it
            workers[worker] = True
        for worker in workers:
            self._begin_tasks(worker)
        for task in ended:
            for item in graph.outputs[task]:
                view.sizes_bytes[item] = graph.sizes_bytes[item]
                view.holders[item][view.worker_of[task]] = True
                for consumer in graph.consumers[item]:
                    self._unmade[consumer] -= 1
                    if self._unmade[consumer] == 0 and consumer not in self._inherited:
                        view.states[consumer] = READY
                        view.new_ready.append(consumer)
        view.new_ended.sort()
        view.new_ready.sort()
        for task in ended:
            for item in graph.outputs[task]:
                for consumer in graph.consumers[item]:
                    worker = view.worker_of[consumer]
                    if worker >= 0 and worker != view.worker_of[task] and consumer not in self._inherited:
                        self._queue_download(worker, item, consumer)
                        freed[worker] = True

    def _enter_local(self, ended: list[int]) -> None:
        """Let the tasks in that wait for objects which were made on their own worker."""
        arrived: list[int] = []
        for task in ended:
            for item in self._graph.outputs[task]:
                self._note_arrival(self._view.worker_of[task], item, arrived)
        arrived.sort()
        self._enter(arrived)

    def _enter(self, tasks: list[int]) -> None:
        """Let tasks that have all their inputs wait on their workers, one after the other."""
        for task in tasks:
            worker = self._view.worker_of[task]
            self._wait(task, worker)
            self._begin_tasks(worker)

    def _wait(self, task: int, worker: int) -> None:
        self._order += 1
        queue = self._queues[worker]
        queue.tasks.append((-self._view.queued[worker][task], self._order, task))
        queue.tasks.sort()

    def _begin_tasks(self, worker: int) -> None:
        """Begin every waiting task that fits into the free cores, in order of priority."""
        view = self._view
        queue = self._queues[worker]
        left: list[tuple[float, int, int]] = []
        for entry in queue.tasks:
            task = entry[2]
            if self._graph.cpus[task] > view.free_cpus[worker] + CPUS_SLACK or worker in self._failed:
                left.append(entry)
                continue
            del view.queued[worker][task]
            self._begin_task(task, worker, view.now)
        queue.tasks = left

    def _begin_task(self, task: int, worker: int, began_s: float) -> None:
        view = self._view
        view.free_cpus[worker] -= self._graph.cpus[task]
        view.states[task] = RUNNING
        view.began_s[task] = view.running[worker][task] = began_s
        self._engine.schedule(began_s + self._problem.run_s(task, worker), _TASK_END, task, None, None)

    # Downloads

    def _queue_download(self, worker: int, item: int, task: int) -> None:
        """Queue the download of an object that exists for a task, or raise the priority of the one queued."""
        view = self._view
        if worker in view.holders[item]:
            return
        self._order += 1
        entry = (0 if self._unmade[task] == 0 else 1, -view.queued[worker][task], self._order, item)
        downloads = self._queues[worker].downloads
        if item in view.coming[worker]:
            for place, known in enumerate(downloads):
                if known[3] == item and entry[:2] < known[:2]:
                    downloads[place] = (entry[0], entry[1], known[2], item)
        else:
            view.coming[worker][item] = True
            downloads.append(entry)

    def _order_download(self, worker: int, item: int) -> None:
        """Queue a download that the policy has asked for, behind those of tasks."""
        view = self._view
        if worker in view.holders[item]:
            return
        self._ordered[(worker, item)] = True
        if item not in view.coming[worker]:
            self._order += 1
            view.coming[worker][item] = True
            self._queues[worker].downloads.append((1, math.inf, self._order, item))

    def _start_downloads(self, worker: int) -> None:
        """Begin queued downloads of a worker as far as the limits allow, in order of priority."""
        queue = self._queues[worker]
        if not queue.downloads or worker in self._failed or queue.under_way >= self._downloads_max:
            return
        queue.downloads.sort()
        left: list[tuple[int, float, int, int]] = []
        for place, entry in enumerate(queue.downloads):
            if queue.under_way >= self._downloads_max:
                left.extend(queue.downloads[place:])
                break
            item = entry[3]
            source = next(iter(self._view.holders[item]))
            if queue.from_source.get(source, 0) >= self._per_source_max or source in self._failed:
                left.append(entry)
                continue
            self._downloads += 1
            self._start_transfer(worker, item, self._graph.sizes_bytes[item])
        queue.downloads = left

    def _start_transfer(self, worker: int, item: int, size_bytes: float) -> None:
        queue, source = self._queues[worker], next(iter(self._view.holders[item]))
        queue.from_source[source] = queue.from_source.get(source, 0) + 1
        queue.under_way += 1
        self._transfer_count += 1
        self._transfers[self._transfer_count] = (worker, item, source)
        if self._links:
            crossed = self._problem.links(source, worker)
            self._flows.route(source, worker, [self._links[link] for link in crossed])
        self._flows.start(self._transfer_count, source, worker, size_bytes, self._view.now)

    def _end_downloads(self, now: float) -> dict[int, bool]:
        """Take the downloads that end now, let waiting tasks in; return the workers concerned."""
        concerned: dict[int, bool] = {}
        if self._flows.next_end() > now:
            return concerned
        arrived: list[int] = []
        for transfer in self._flows.take_ended(now):
            worker, item, source = self._transfers.pop(transfer)
            queue = self._queues[worker]
            queue.under_way -= 1
            queue.from_source[source] -= 1
            del self._view.coming[worker][item]
            self._view.holders[item][worker] = True
            self._view.new_copies.append((worker, item))
            if self._ordered.pop((worker, item), False):
                self._wake_s = now
            concerned[worker] = True
            self._note_arrival(worker, item, arrived)
        self._enter(arrived)
        return concerned

    def _note_arrival(self, worker: int, item: int, arrived: list[int]) -> None:
        """Add the tasks to `arrived` that have all their inputs on their worker, now that it has `item`."""
        for task in self._graph.consumers[item]:
            if self._view.worker_of[task] == worker and task not in self._inherited:
                self._lacking[task] -= 1
                if self._lacking[task] == 0:
                    arrived.append(task)

    # Decisions

    def _request_decision(self, now: float) -> None:
        """Ask the policy as soon as the problem allows, unless it will be asked anyway."""
        if not self._is_decision_planned:
            self._is_decision_planned = True
            when = now
            if self._last_decision_s >= 0:
                when = max(now, self._last_decision_s + self._problem.least_gap_s)
            self._engine.schedule(when, _DECIDE, -1, None, None)

    def _decide(self) -> None:
        view = self._view
        self._is_decision_planned = False
        self._last_decision_s = view.now
        self._decisions += 1
        self._decisions_now += 1
        if self._decisions_now > DECISIONS_MAX:
            raise PolicyError(
                f"policy {self._name}: {DECISIONS_MAX} decisions at {view.now} s, no end in sight"
            )
        decided, self._wake_s = decisions_of(self._policy, view, self._name)
        decisions = check_decisions(decided, view, self._name, self._inherited)
        if not decisions:
            return
        if self._problem.delay_s > 0:
            self._engine.schedule(view.now + self._problem.delay_s, _DECIDED, -1, decisions, None)
        else:
            self._apply(decisions)

    def _apply(self, decisions: list[Decision]) -> bool:
        """Carry out decisions: all enter their workers' lists before the first begins.

        Returns:
            Whether a task was withdrawn that its policy may want to assign again.
        """
        view = self._view
        changed: dict[int, bool] = {}
        arrived: dict[int, bool] = {}
        is_withdrawn = False
        for decision in decisions:
            if isinstance(decision, Download):
                self._order_download(decision.worker, decision.item)
                changed[decision.worker] = True
                continue
            task = decision.task
            if view.states[task] >= RUNNING:
                self._stale += 1
                continue
            if view.worker_of[task] >= 0:
                self._withdraw(task)
                arrived.pop(task, None)
            if isinstance(decision, Withdrawal):
                is_withdrawn = True
                continue
            worker = decision.worker
            view.worker_of[task] = worker
            view.queued[worker][task] = decision.priority
            changed[worker] = True
            lacking = 0
            for item in self._graph.inputs[task]:
                if worker not in view.holders[item]:
                    lacking += 1
                    if view.holders[item]:
                        self._queue_download(worker, item, task)
            self._lacking[task] = lacking
            if lacking == 0:
                arrived[task] = True
        for task in sorted(arrived):
            self._wait(task, view.worker_of[task])
        for worker in changed:
            self._start_downloads(worker)
            self._begin_tasks(worker)
        return is_withdrawn

    def _withdraw(self, task: int) -> None:
        """Take a task that has not begun off its worker, with the downloads that only it needs there."""
        view = self._view
        graph = self._graph
        worker = view.worker_of[task]
        queue = self._queues[worker]
        view.worker_of[task] = -1
        del view.queued[worker][task]
        queue.tasks = [entry for entry in queue.tasks if entry[2] != task]
        needless: dict[int, bool] = {}
        for item in graph.inputs[task]:
            if not any([view.worker_of[other] == worker for other in graph.consumers[item]]):
                needless[item] = True
        left: list[tuple[int, float, int, int]] = []
        for entry in queue.downloads:
            if entry[3] in needless and (worker, entry[3]) not in self._ordered:
                del view.coming[worker][entry[3]]
            else:
                left.append(entry)
        queue.downloads = left

    def _complain(self) -> None:
        waiting = [task for task, when in enumerate(self._ended_s) if when < 0]
        lost = [task for task in waiting if self._view.worker_of[task] < 0]
        named = ", ".join([str(task) for task in (lost or waiting)[:5]])
        raise PolicyError(
            f"policy {self._name}: nothing happens after {self._view.now} s, and {len(waiting)} tasks have "
            f"not run; not assigned: {len(lost)}, for example {named}"
        )


@final
class FixedPlan:
    """A policy that assigns everything at the start.

    Args:
        workers: the worker of each task.
        priorities: of each task.
    """

    def __init__(self, workers: list[int], priorities: list[float]) -> None:
        self._workers: Final = workers
        self._priorities: Final = priorities
        self._is_done = False

    def decide(self, view: View) -> list[Assignment]:
        """Return the whole plan the first time, nothing afterwards."""
        if self._is_done:
            return []
        self._is_done = True
        return [Assignment(task, worker, self._priorities[task]) for task, worker in enumerate(self._workers)]


def run_plan(problem: Problem, workers: list[int], priorities: list[float]) -> IdealOutcome:
    """Run a fixed plan: the worker and the priority of each task, all assigned at the start.

    Raises:
        PolicyError: the plan is impossible.
    """
    return IdealRun(problem, FixedPlan(workers, priorities), name="plan").run()
