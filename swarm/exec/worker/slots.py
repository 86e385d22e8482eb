"""Slots, memory and executors of a node: what is free, and who may take it.

A node with c cores has N = ceil(c) slots and as many executors; a task of k cpus takes ceil(k) slots, at
most N, and one executor. Tasks that ask for no cpu have a *lane* of their own with further executors and
take no slot, so that scripts which only wait for other tasks cannot fill the node. An executor keeps what
it reserved until it has nothing to run, or has gone: a killed process may live for a moment. One whose task
waits for others goes over to that lane, and a free one comes back for it (`swarm.exec.worker.blocked_tasks`).

An executor serves one environment, that of its first task: modules cannot be unloaded. One that holds units
of resources (`swarm.exec.worker.units`) serves one task and ends with it: what the task has opened, be it a
device or the memory of a GPU, is free only then.

Long-lived processes have a third lane, and an executor each that ends with them. The leader admits them, so
they start at once. Tasks lose a slot for each whole core that the shares of processes add up to.

Calls and commands that are pinned to the node have a fourth lane. A script may wait for one of them, so they
must not wait for its place.
"""

from __future__ import annotations

import heapq
from typing import Final, final

from swarm.core.resources import PROCESSES_MAX, Resources, whole_cores
from swarm.exec.worker.runs import Runs
from swarm.exec.worker.states import Executor, ExecutorState, Run, RunState
from swarm.exec.worker.units import Units
from swarm.wire.messages import KIND_SCRIPT
from swarm.wire.orders import WarmExecutors, environment_number

WORK_LANE: Final = 0
SCRIPT_LANE: Final = 1
PROCESS_LANE: Final = 2
PINNED_LANE: Final = 3
_COMPACT_FROM: Final = 64


@final
class Lane:
    """Executors of one sort and the runs that are ready for them, by arrival.

    The heaps may hold stale numbers (a run that is no longer ready, an executor that is no longer idle);
    whoever pops one checks it.
    """

    __slots__ = ("absent", "idle", "number", "passed", "ready", "ready_count", "starting_count")

    def __init__(self, number: int, first: int, count: int) -> None:
        self.number: Final = number
        self.absent: list[int] = list(range(first, first + count))
        self.idle: list[int] = []
        self.ready: list[int] = []
        self.passed: list[int] = []
        self.ready_count = 0
        self.starting_count = 0

    def push(self, run: Run, runs: Runs) -> None:
        """Add a run to those that are ready."""
        assert run.state is not RunState.READY, "a run becomes ready once"
        run.state = RunState.READY
        self.ready_count += 1
        if len(self.ready) > _COMPACT_FROM and len(self.ready) > 4 * self.ready_count:
            self._compact(runs)
        heapq.heappush(self.ready, run.order)

    def first(self, runs: Runs) -> Run | None:
        """Return the ready run that arrived first, None when there is none."""
        ready = self.ready
        while ready:
            run = runs.get(ready[0])
            if run is not None and run.state is RunState.READY:
                return run
            heapq.heappop(ready)
        return None

    def pop(self) -> None:
        """Remove the run that `first` just returned; the caller gives it its next state."""
        heapq.heappop(self.ready)
        self.ready_count -= 1

    def pass_by(self) -> None:
        """Let others go before the run that `first` just returned, until `bring_back`."""
        order = heapq.heappop(self.ready)
        while self.ready and self.ready[0] == order:
            heapq.heappop(self.ready)  # it was ready before, waited for an input that went, and is again
        self.passed.append(order)
        self.ready_count -= 1

    def bring_back(self) -> None:
        """End a pass: the runs that were passed by are ready like all others."""
        for order in self.passed:
            heapq.heappush(self.ready, order)
        self.ready_count += len(self.passed)
        self.passed.clear()

    def _compact(self, runs: Runs) -> None:
        kept: list[int] = []
        previous = 0
        for order in sorted(self.ready):
            run = runs.get(order)
            if order != previous and run is not None and run.state is RunState.READY:
                kept.append(order)
            previous = order
        self.ready = kept


@final
class Slots:
    """Both lanes and what their executors have reserved."""

    def __init__(
        self, slot_count: int, script_count: int, memory_bytes: int, resources: Resources = ()
    ) -> None:
        """Number `slot_count` executors from 0 and `script_count` behind them; a start makes one."""
        self.slot_count: Final = slot_count
        self.script_count: Final = script_count
        self.memory_bytes: Final = memory_bytes
        self.units: Final = Units(resources)
        self.slots_used = 0
        self.memory_used_bytes = 0
        self.lanes: Final = [Lane(WORK_LANE, 0, slot_count), Lane(SCRIPT_LANE, slot_count, script_count)]
        self.lanes.append(Lane(PROCESS_LANE, slot_count + script_count, PROCESSES_MAX))
        self.lanes.append(Lane(PINNED_LANE, slot_count + script_count + PROCESSES_MAX, script_count))
        self.process_cpus = 0.0
        self.executors: Final[dict[int, Executor]] = {}

    def find(self, number: int) -> Executor | None:
        """Return the executor with this number, None when none ever started."""
        return self.executors.get(number)

    def all(self) -> list[Executor]:
        """Return the executors that ever started, by number."""
        return [self.executors[number] for number in sorted(self.executors)]

    def executor_count(self) -> int:
        """Return how many executors have a process now."""
        return len([one for one in self.executors.values() if one.state is not ExecutorState.ABSENT])

    def warm_environments(self) -> dict[int, WarmExecutors]:
        """Return the executors of the slots that have started, by the numbers of their environments."""
        found: dict[int, WarmExecutors] = {}
        for executor in self.all():
            if executor.start_s >= 0 and executor.lane == WORK_LANE:
                count, start_s = found.get(executor.environment_number, WarmExecutors(0, 0.0))
                found[executor.environment_number] = WarmExecutors(count + 1, max(start_s, executor.start_s))
        return found

    def lane_of(self, run: Run) -> Lane:
        """Return the lane that runs it."""
        if run.is_process:
            return self.lanes[PROCESS_LANE]
        if run.width > 0:
            return self.lanes[WORK_LANE]
        if run.assignment.pin and run.assignment.kind != KIND_SCRIPT:
            return self.lanes[PINNED_LANE]
        return self.lanes[SCRIPT_LANE]

    def width_of(self, cpus: float) -> int:
        """Return how many slots a task that asks for so many cores takes; 0 when it asks for none."""
        if cpus <= 0:
            return 0
        return max(1, min(int(whole_cores(cpus)), self.slot_count))

    def could_run(self, width: int, resources: Resources) -> bool:
        """Return whether there are so many slots and units at all."""
        return width <= self.slot_count and (not resources or self.units.has(resources))

    def has_room(self, run: Run) -> bool:
        """Return whether a run may start now.

        A task that wants more memory than the node has may start when nothing else reserved any.
        """
        memory_bytes = run.assignment.memory_bytes
        if run.width and self.slots_used + int(self.process_cpus) + run.width > self.slot_count:
            return False
        if run.assignment.resources and not self.units.has_free(run.assignment.resources):
            return False
        if memory_bytes == 0 or self.memory_bytes == 0 or self.memory_used_bytes == 0:
            return True
        return self.memory_used_bytes + memory_bytes <= self.memory_bytes

    def find_idle(self, lane: Lane, environment: bytes) -> Executor | None:
        """Return an idle executor for an environment, None when there is none.

        It is the one with the lowest number, so that few stay warm when few are needed; one that has served
        the environment before a fresh one.
        """
        idle = lane.idle
        while idle:
            executor = self.executors[idle[0]]
            if executor.state is ExecutorState.IDLE:
                if executor.serves(environment) and (not executor.is_fresh or not environment):
                    return executor
                return self._search_idle(lane, environment)
            heapq.heappop(idle)
        return None

    def _search_idle(self, lane: Lane, environment: bytes) -> Executor | None:
        fresh: Executor | None = None
        for number in sorted(lane.idle):
            executor = self.executors[number]
            if executor.state is not ExecutorState.IDLE or not executor.serves(environment):
                continue
            if not executor.is_fresh:
                return executor
            fresh = fresh or executor
        return fresh

    def misfits(self, lane: Lane, environment: bytes) -> list[Executor]:
        """Return the idle executors that cannot serve an environment, the one idle for longest first."""
        found: list[tuple[float, int]] = []
        for number in lane.idle:
            executor = self.executors[number]
            is_idle = executor.state is ExecutorState.IDLE
            if is_idle and not executor.serves(environment):
                found.append((executor.idle_since, number))
        return [self.executors[number] for _, number in sorted(found)]

    def dying_count(self, lane: Lane) -> int:
        """Return how many executors of a lane were killed and have not gone."""
        count = 0
        for executor in self.executors.values():
            if executor.lane == lane.number and executor.state is ExecutorState.DYING:
                count += 1
        return count

    def occupy(self, executor: Executor, run: Run) -> None:
        """Make the idle executor busy with what `run` asks for."""
        assert executor.state is ExecutorState.IDLE, "only an idle executor is occupied"
        executor.state = ExecutorState.BUSY
        executor.job = run.assignment.job
        executor.width = run.width
        executor.memory_bytes = run.assignment.memory_bytes
        executor.environment = run.environment
        if executor.is_fresh:
            executor.environment_number = environment_number(run.assignment.environment)
        executor.is_fresh = False
        executor.cpus = run.assignment.cpus if run.is_process else 0.0
        self.process_cpus += executor.cpus
        self.slots_used += executor.width
        self.memory_used_bytes += executor.memory_bytes
        if run.assignment.resources:
            executor.units = self.units.take(executor.number, run.assignment.resources)

    def step_aside(self, executor: Executor) -> bool:
        """Free the slots of a busy executor whose task waits for others; False where no place is left for it.

        One place stays free, so that what it waits for can run even if it asks for no core; not where there
        is only one, as on phones.
        """
        if executor.lane == PINNED_LANE:
            return True  # it takes no place that other tasks need
        scripts, work = self.lanes[SCRIPT_LANE], self.lanes[WORK_LANE]
        idle: list[int] = []
        for number in sorted(scripts.idle):
            if self.executors[number].state is ExecutorState.IDLE:
                idle.append(number)
        count = len(idle) + len(scripts.absent)
        if executor.lane == SCRIPT_LANE:  # it keeps its place, and those that die leave theirs
            return self.script_count == 1 or count + self.dying_count(scripts) > 0
        if count == 0 or (count == 1 and self.script_count > 1):
            return False
        if executor.number in work.idle:  # it may have been idle before, and shall not be found there again
            work.idle.remove(executor.number)
            heapq.heapify(work.idle)
        executor.lane = SCRIPT_LANE
        if idle:
            scripts.idle.remove(idle[0])
            heapq.heapify(scripts.idle)
            self.executors[idle[0]].lane = WORK_LANE
            heapq.heappush(work.idle, idle[0])
        else:
            heapq.heappush(work.absent, heapq.heappop(scripts.absent))
        self.slots_used -= executor.width
        executor.width = 0
        return True

    def to_idle(self, executor: Executor, now: float) -> None:
        """The executor has nothing to run."""
        assert not executor.queue, "an idle executor holds no task"
        self._free(executor)
        executor.state = ExecutorState.IDLE
        executor.idle_since = now
        idle = self.lanes[executor.lane].idle
        if executor.number not in idle:
            heapq.heappush(idle, executor.number)

    def to_starting(self, lane: Lane) -> Executor | None:
        """Return an absent executor that is starting from now on, None when there is none."""
        if not lane.absent:
            return None
        number = heapq.heappop(lane.absent)
        executor = self.executors.get(number)
        if executor is None:
            executor = Executor(number, lane.number)
            self.executors[number] = executor
        assert executor.state is ExecutorState.ABSENT, "only an absent executor is started"
        executor.lane = lane.number
        executor.state = ExecutorState.STARTING
        lane.starting_count += 1
        return executor

    def to_ready(self, executor: Executor, pid: int, now: float) -> None:
        """A starting executor is ready."""
        assert executor.state is ExecutorState.STARTING, "only a starting executor becomes ready"
        self.lanes[executor.lane].starting_count -= 1
        executor.pid = pid
        self.to_idle(executor, now)

    def to_dying(self, executor: Executor) -> None:
        """The executor is being killed."""
        is_warm = executor.state is ExecutorState.IDLE or executor.state is ExecutorState.BUSY
        assert is_warm, "only a warm executor is killed"
        executor.state = ExecutorState.DYING

    def to_absent(self, executor: Executor) -> None:
        """The executor's process has gone."""
        assert executor.state is not ExecutorState.ABSENT, "an executor goes once"
        lane = self.lanes[executor.lane]
        if executor.state is ExecutorState.STARTING:
            lane.starting_count -= 1
        self._free(executor)
        executor.state = ExecutorState.ABSENT
        executor.pid = 0
        executor.known.clear()
        executor.recall_count = 0
        executor.is_fresh = True
        executor.start_s = -1.0
        executor.environment = b""
        if executor.number in lane.idle:  # it may start in the other lane, and shall not be found here then
            lane.idle.remove(executor.number)
            heapq.heapify(lane.idle)
        heapq.heappush(lane.absent, executor.number)

    def _free(self, executor: Executor) -> None:
        self.slots_used -= executor.width
        self.process_cpus -= executor.cpus
        executor.cpus = 0.0
        self.memory_used_bytes -= executor.memory_bytes
        if executor.units:
            self.units.give_back(executor.number)
            executor.units = ()
        if executor.lane == PROCESS_LANE:
            for name in list(self.units.claims.get(executor.number, {})):
                self.units.give_up(executor.number, name)
        executor.width = 0
        executor.memory_bytes = 0
        executor.piece = None
        executor.ghosts.clear()
