"""Giving runs to executors, and taking them back.

One pass per batch of inputs. It starts ready runs on idle executors in order of arrival, then gives further
tiny ones ahead to executors that hold few, then starts executors for what is left. The first run that does
not fit stops the pass: a wide task is not overtaken for ever by narrow ones. An executor takes tasks of one
environment only; where all places are taken by idle ones of others, some of these make room.

Unless an earlier run is ready, an executor is also given the tiny run that waits only for the last one in its
queue. It passes the output on by itself, so a chain needs no round trip for each link. If there is no output,
it declines the run, which waits again.

Three things can go wrong with tasks given ahead. The first of the queue may take long after all, or even
wait for one behind it, or the executor gets no processor: after `pipeline_stall_s` those behind are recalled,
and what the executor has not begun goes back to the ready ones. One may be cancelled: it becomes a *ghost*
and is recalled too; a ghost that the executor had begun all the same costs it its life when its turn comes.
The executor may die with several: what it had not begun is given back before, and should it still hold more
than one, nobody knows which one did it, so all run again, each alone. In any case an answer counts only
under the handle of the present giving.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.effects import (
    DropObject,
    Effect,
    ExecutorTask,
    InputValue,
    KillExecutor,
    RecallTasks,
    RunTasks,
    SpawnExecutor,
)
from swarm.core.resources import Resources
from swarm.core.rounding import to_ms
from swarm.core.timers import Timers
from swarm.exec.objects.table import ObjectTable
from swarm.exec.worker.config import ExecConfig
from swarm.exec.worker.pipeline import Durations, fair_share
from swarm.exec.worker.runs import Runs
from swarm.exec.worker.slots import PROCESS_LANE, WORK_LANE, Lane, Slots
from swarm.exec.worker.states import OWN, Executor, ExecutorState, Run, RunState
from swarm.wire.facts import Output
from swarm.wire.messages import KIND_COMPARISON
from swarm.wire.orders import Assignment, InputRef

TIMER_TIMEOUT: Final = 1
TIMER_IDLE: Final = 2
TIMER_STALL: Final = 3
TIMER_RESPAWN: Final = 4


@final
class Dispatcher:
    """Who runs what; see the module's text."""

    def __init__(
        self,
        config: ExecConfig,
        slots: Slots,
        runs: Runs,
        table: ObjectTable,
        timers: Timers,
        effects: list[Effect],
    ) -> None:
        self._config: Final = config
        self._runs: Final = runs
        self._table: Final = table
        self._timers: Final = timers
        self._effects: Final = effects
        self.slots: Final = slots
        self.durations: Final = Durations(config.names_max, config.pipeline_task_max_s)
        self.sent: dict[int, Run] = {}
        self.interrupted: list[int] = []  # orders of runs that were taken from executors, and start only once
        self.share = 1.0
        self._handle = 0
        self._awaited: dict[str, float] = {}  # resources that runs wait for, during a pass
        self._has_taken_units = False
        self._thirsty: list[Executor] = []
        self._touched: list[Executor] = []
        self._failed_start_count = 0
        self.start_after = 0.0
        self.spawn_count = 0
        self.kill_count = 0
        self.start_count = 0
        self.ahead_count = 0
        self.taken_back_count = 0

    # Runs

    def make_ready(self, run: Run) -> None:
        """All objects of the run are here: let it start when its turn comes."""
        self.slots.lane_of(run).push(run, self._runs)

    def pass_on(self, run: Run, outputs: list[Output]) -> None:
        """A run has succeeded and is still in its queue: note the input of one that was given behind it."""
        queue = self.slots.executors[run.executor].queue
        at = 1 if queue[0] == run.handle else queue.index(run.handle) + 1
        follower = self.sent.get(queue[at]) if at < len(queue) else None
        if follower is not None and follower.source == run.handle:
            follower.source = 0
            follower.digests = [digest or outputs[0].digest for digest in follower.digests]

    def unready(self, run: Run) -> None:
        """Take a READY run out of those that may start; the caller gives it its next state."""
        assert run.state is RunState.READY, "only a ready run is taken out"
        self.slots.lane_of(run).ready_count -= 1

    def detach(self, run: Run) -> Executor:
        """Take a run that ended from its executor and return that; see :meth:`advance`."""
        executor = self.slots.executors[run.executor]
        executor.queue.remove(run.handle)
        self._unsend(run)
        return executor

    def finish(self, run: Run, reason: str, now: float) -> None:
        """A run failed: its executor goes on, or is killed when there is a reason to."""
        executor = self.detach(run)
        if reason:
            self.kill(executor, reason)
        else:
            self.advance(executor, now)

    def withdraw(self, run: Run, reason: str) -> None:
        """Take an unwanted run from its executor: killed if it may have effects, else recalled as a ghost."""
        executor = self.slots.executors[run.executor]
        if run.state is RunState.RUNNING and not run.is_withdrawn:
            self.detach(run)
            self.kill(executor, reason)
        else:
            if run.is_withdrawn:
                self._clear_due(executor)
            handle = run.handle
            self._unsend(run)
            executor.has_ghosts = True
            self._recall(executor, [handle])

    def advance(self, executor: Executor, now: float) -> None:
        """The first run of a busy executor has ended: the next one runs now, or none."""
        self._go_on(executor, now)
        if executor.state is ExecutorState.BUSY and len(executor.queue) <= executor.depth // 2:
            self._mark_thirsty(executor)

    def _go_on(self, executor: Executor, now: float) -> None:
        if not executor.queue:
            executor.begun = None
            self._clear_due(executor)
            if executor.units or executor.lane == PROCESS_LANE:
                self.kill(executor, "its task held resources" if executor.units else "its process has ended")
                return
            self.slots.to_idle(executor, now)
            self._watch_idle(now)
            return
        run = self.sent.get(executor.queue[0])
        if run is None:
            self._clear_due(executor)
            if executor.recall_count == 0:
                self.kill(executor, "what comes next was cancelled")
            return
        if run.state is RunState.SENT:
            self._clear_due(executor)
            self._begin(executor, run, now)

    def restart(self, run: Run, reason: str) -> None:
        """Kill the executor of a run whose input changed under it; the run is ready again."""
        self.kill(self.slots.executors[run.executor], reason)

    def drop_outputs(self, assignment: Assignment) -> None:
        """Drop the files that a run may have left which is over and did not succeed: nobody knows of them."""
        for index in range(assignment.output_count):
            name = (assignment.job, assignment.task, index)
            if self._table.find(name) is None and not self._runs.makes(name):
                self._effects.append(DropObject(name))

    def _begin(self, executor: Executor, run: Run, now: float) -> None:
        run.state = RunState.RUNNING
        executor.begun = run.assignment
        executor.process = run if run.is_process else None
        executor.head_since = now
        timeout_s = run.assignment.timeout_s
        if timeout_s > 0:
            self._set_due(executor, now + timeout_s / self.share)

    def _set_due(self, executor: Executor, due: float) -> None:
        executor.due = due
        self._timers.set(TIMER_TIMEOUT, executor.subject, due)

    def _clear_due(self, executor: Executor) -> None:
        self._timers.cancel(TIMER_TIMEOUT, executor.subject)

    def _unsend(self, run: Run) -> None:
        del self.sent[run.handle]
        run.handle = 0
        run.executor = -1
        run.source = 0

    def _take_back(self, run: Run, may_have_begun: bool) -> None:
        self._unsend(run)
        if (run.assignment.pin and may_have_begun) or run.is_withdrawn:
            self.interrupted.append(run.order)
        for index, name in enumerate(run.names):  # it has left those that were replaced while it had a copy
            if self._table.rejoin(name, run.order, reference_of(run, index)):
                run.missing_count += 1
        if run.missing_count > 0:
            run.state = RunState.WAITING
        else:
            self.make_ready(run)

    # Executors

    def kill(self, executor: Executor, reason: str) -> None:
        """Kill an executor; what it still holds is ready again."""
        self.kill_count += 1
        self._clear_due(executor)
        self.slots.to_dying(executor)
        self._effects.append(KillExecutor(executor.number, reason))
        self._take_all(executor)

    def retire(self, number: int) -> None:
        """Kill an executor that has no task, and with it what its tasks have left running."""
        executor = self.slots.find(number)
        if executor is not None and executor.state is ExecutorState.IDLE:
            self.kill(executor, "processes of ended tasks ran on")

    def on_ready(self, executor: Executor, pid: int, now: float) -> None:
        """A starting executor is ready for work."""
        self._failed_start_count = 0
        self.slots.to_ready(executor, pid, now)
        self._watch_idle(now)

    def _watch_idle(self, now: float) -> None:
        if not self._timers.is_set(TIMER_IDLE, b""):
            self._timers.set(TIMER_IDLE, b"", now + self._config.executor_idle_s)

    def on_exit(self, executor: Executor, now: float) -> Run | None:
        """An executor has gone; return the run that died with it, detached, when it is known which."""
        self._clear_due(executor)
        if executor.state is ExecutorState.STARTING:
            self._delay_starts(now)
        blamed: Run | None = None
        if len(executor.queue) == 1:
            blamed = self.sent.get(executor.queue[0])
        if blamed is not None and blamed.source != 0:
            blamed = None  # it lacked its input
        if blamed is not None:
            self.detach(blamed)
        for handle in executor.queue:
            run = self.sent.get(handle)
            if run is not None:
                run.is_alone = True
        self._take_all(executor)
        self.slots.to_absent(executor)
        executor.process = None
        if executor.begun is not None:
            self.drop_outputs(executor.begun)
            executor.begun = None
        return blamed

    def recall_stalled(self, now: float) -> None:
        """Recall what waits behind a first task that takes long."""
        is_wanted = False
        for executor in self.slots.all():
            if len(executor.queue) < 2:
                continue
            is_wanted = True
            if now - executor.head_since >= self._config.pipeline_stall_s:
                self.recall_followers(executor)
        if is_wanted:
            self._timers.set(TIMER_STALL, b"", now + self._config.pipeline_stall_s)

    def recall_followers(self, executor: Executor) -> None:
        """Recall what an executor holds behind its first task, unless a recall is under way."""
        if len(executor.queue) > 1 and executor.recall_count == 0:
            self._recall(executor, executor.queue[1:])

    def shift(self, executor: Executor, seconds: float) -> None:
        """Take that the first task of a busy executor stood still for so long, which counts for no limit."""
        executor.head_since += seconds
        run = self.sent.get(executor.queue[0])
        if run is not None and run.assignment.timeout_s > 0:
            self._set_due(executor, executor.due + seconds)

    def stretch(self, share: float, since: float) -> None:
        """Take that executors run for another share of the time, which is left of time limits accordingly.

        Args:
            share: above 0 to 1.
            since: from when on; for those that stand still, when that began.
        """
        before, self.share = self.share, share
        for executor in self.slots.all():
            if self._timers.is_set(TIMER_TIMEOUT, executor.subject):
                begins = max(since, executor.head_since)
                self._set_due(executor, begins + (executor.due - begins) * before / share)

    def on_recalled(self, executor: Executor, handles: list[int], now: float) -> None:
        """Tasks that an executor had not begun are back: ready again, unless they were cancelled."""
        if executor.recall_count > 0:
            executor.recall_count -= 1
        if executor.has_ghosts and executor.begun is not None and executor.queue == handles:
            self.drop_outputs(executor.begun)  # a withdrawn command may have succeeded meanwhile
        self.take_back(executor, handles, now)

    def take_back(self, executor: Executor, handles: list[int], now: float) -> None:
        """Take tasks out of the queue of an executor that does not run them."""
        for handle in handles:
            if handle not in executor.queue:
                continue
            executor.queue.remove(handle)
            run = self.sent.get(handle)
            if run is not None:
                self.taken_back_count += 1
                self._take_back(run, may_have_begun=False)
        executor.has_ghosts = False
        for handle in executor.queue:
            if handle not in self.sent:
                executor.has_ghosts = True
        if executor.state is ExecutorState.BUSY:
            self._go_on(executor, now)

    def _recall(self, executor: Executor, handles: list[int]) -> None:
        executor.recall_count += 1
        self._effects.append(RecallTasks(executor.number, handles))

    def kill_idle(self, now: float) -> None:
        """Kill executors that were idle for long, and look again when the next one may be."""
        soonest = now + self._config.executor_idle_s
        is_wanted = False
        for executor in self.slots.all():
            if executor.state is not ExecutorState.IDLE:
                continue
            ends = executor.idle_since + self._config.executor_idle_s
            if ends <= now:
                self.kill(executor, "idle")
            else:
                is_wanted = True
                soonest = min(soonest, ends)
        if is_wanted:
            self._timers.set(TIMER_IDLE, b"", soonest)

    def _take_all(self, executor: Executor) -> None:
        for handle in executor.queue:
            run = self.sent.get(handle)
            if run is not None:
                self._take_back(run, may_have_begun=True)
        executor.queue.clear()

    def _delay_starts(self, now: float) -> None:
        exponent = min(self._failed_start_count, 30)
        self._failed_start_count += 1
        pause_s = min(self._config.respawn_max_s, to_ms(self._config.respawn_min_s * 2.0**exponent))
        self.start_after = now + pause_s
        self._timers.set(TIMER_RESPAWN, b"", self.start_after)

    # The pass

    def run_pass(self, now: float) -> None:
        """Start what can start, give tiny runs ahead, start executors; append the effects."""
        for lane in self.slots.lanes:
            self._start(lane, now)
        while self._has_taken_units:  # the first run of an earlier lane may be passed by now
            self._has_taken_units = False
            self._end_passing_by()
            for lane in self.slots.lanes:
                self._start(lane, now)
        if self._thirsty:
            self._fill(now)
            # The first ready run may have been waiting for memory and now shares that of another.
            self._start(self.slots.lanes[WORK_LANE], now)
        for executor in self._touched:
            self._effects.append(RunTasks(executor.number, executor.outbox))
            executor.outbox = []
        self._touched.clear()
        for lane in self.slots.lanes:
            if lane.ready_count > 0 and now >= self.start_after:
                self._spawn(lane)
        self._end_passing_by()

    def _end_passing_by(self) -> None:
        for lane in self.slots.lanes:
            lane.bring_back()
        self._awaited.clear()

    def _start(self, lane: Lane, now: float) -> None:
        runs = self._runs
        slots = self.slots
        while lane.ready_count > 0:
            run = lane.first(runs)
            assert run is not None, "ready runs are in the heap"
            if run.assignment.resources and self._lacks_units(run.assignment.resources):
                lane.pass_by()
                continue
            executor = slots.find_idle(lane, run.environment)
            if executor is None:
                return
            if not slots.has_room(run):
                return
            lane.pop()
            slots.occupy(executor, run)
            if executor.units:
                self._has_taken_units = True
            self._give(executor, run)
            self._begin(executor, run, now)
            if self._is_tiny(run):
                executor.is_tiny = True
                self._mark_thirsty(executor)

    def _lacks_units(self, resources: Resources) -> bool:
        """Return whether a run has to wait for units, also because an earlier one waits for the same ones.

        Who holds them may go on for ever, or wait for the runs behind: those that want none pass it by.
        """
        is_lacking = not self.slots.units.has_free(resources)
        for name, _ in resources:
            is_lacking = is_lacking or name in self._awaited
        if is_lacking:
            self._awaited.update(resources)
        return is_lacking

    def _fill(self, now: float) -> None:
        lane = self.slots.lanes[WORK_LANE]
        share = fair_share(lane.ready_count, self.slots.slot_count)
        for executor in self._thirsty:
            executor.is_thirsty = False
            is_open = executor.state is ExecutorState.BUSY and executor.is_tiny and executor.lane == WORK_LANE
            if is_open and not executor.has_ghosts and executor.recall_count == 0:
                self._fill_one(executor, lane, share)
                if len(executor.queue) > 1 and not self._timers.is_set(TIMER_STALL, b""):
                    self._timers.set(TIMER_STALL, b"", now + self._config.pipeline_stall_s)
        self._thirsty.clear()

    def _fill_one(self, executor: Executor, lane: Lane, count: int) -> None:
        while count > 0 or lane.ready_count == 0:
            last = self.sent[executor.queue[-1]]
            first = lane.first(self._runs) if lane.ready_count > 0 else None
            follower = self._follower_of(last)
            is_following = follower is not None and (first is None or follower.order < first.order)
            run = follower if is_following else first
            if run is None or not self._may_queue(executor, run):
                return
            if is_following:
                run.source = last.handle
            else:
                lane.pop()
                count -= 1
            self._give_ahead(executor, run)

    def _follower_of(self, run: Run) -> Run | None:
        """Return the first run that waits for the output of this one, if it waits for nothing else."""
        made = run.assignment
        entry = self._table.find((made.job, made.task, 0))
        if entry is None or not entry.waiters or made.output_count != 1 or made.kind == KIND_COMPARISON:
            return None
        order = next(iter(entry.waiters))
        follower = self._runs.get(order)
        if follower is None or follower.state is not RunState.WAITING or follower.missing_count != 1:
            return None
        function = follower.assignment.function
        is_input = entry.users[order].digest is None and (function is None or function.task != made.task)
        return follower if is_input and follower.checkpoint is None else None

    def _may_queue(self, executor: Executor, run: Run) -> bool:
        if not self._is_tiny(run) or run.assignment.memory_bytes != executor.memory_bytes:
            return False
        if run.environment != executor.environment:
            return False
        executor.depth = self.durations.depth(run.assignment, self._config.pipeline_max)
        return len(executor.queue) < executor.depth

    def _give_ahead(self, executor: Executor, run: Run) -> None:
        run.state = RunState.SENT
        self.ahead_count += 1
        self._give(executor, run)

    def _spawn(self, lane: Lane) -> None:
        run = lane.first(self._runs)
        assert run is not None, "ready runs are in the heap"
        if not self.slots.has_room(run):
            return
        count = lane.ready_count
        if lane.number == WORK_LANE:
            free = self.slots.slot_count - self.slots.slots_used
            count = min(count, free - run.width + 1)
        for _ in range(count - lane.starting_count):
            executor = self.slots.to_starting(lane)
            if executor is None:
                self._make_room(lane, run, count)
                return
            self.spawn_count += 1
            executor.is_own = run.environment.startswith(OWN)
            self._effects.append(SpawnExecutor(executor.number, executor.is_own))

    def _make_room(self, lane: Lane, first: Run, most: int) -> None:
        """Kill idle executors of other environments where they keep ready runs from having one."""
        environment = first.environment
        misfits = self.slots.misfits(lane, environment)
        if not misfits:
            return
        wanted = 0
        for order in lane.ready[: 2 * most]:
            run = self._runs.get(order)
            if run is not None and run.state is RunState.READY and run.environment == environment:
                wanted += 1
        wanted = min(wanted, most) - lane.starting_count - self.slots.dying_count(lane)
        for executor in misfits[: max(0, wanted)]:
            self.kill(executor, "its place is wanted for another environment")

    def _is_tiny(self, run: Run) -> bool:
        is_shared = not (run.is_alone or run.assignment.resources or run.assignment.pin)
        return run.width == 1 and is_shared and self.durations.is_tiny(run.assignment)

    def _mark_thirsty(self, executor: Executor) -> None:
        if executor.is_tiny and not executor.is_thirsty:
            executor.is_thirsty = True
            self._thirsty.append(executor)

    def _give(self, executor: Executor, run: Run) -> None:
        """Put the task into the executor's queue and outbox, with its inputs as they are now."""
        self._handle += 1
        self.start_count += 1
        assignment = run.assignment
        run.handle = self._handle
        run.executor = run.slot = executor.number
        self.sent[run.handle] = run
        executor.queue.append(run.handle)
        function: InputValue | None = None
        first = 0
        if assignment.function is not None:
            function = self._function_value(executor, run)
            first = 1
        inputs: list[InputValue] = []
        digests: list[bytes] = []
        for index in range(first, len(run.names)):
            value = self._input_value(run, index)
            inputs.append(value)
            if len(digests) < run.input_count:
                digests.append(value.digest)
        run.digests = digests
        if not executor.outbox:
            self._touched.append(executor)
        task = ExecutorTask(
            run.handle,
            assignment.job,
            assignment.task,
            assignment.attempt,
            assignment.kind,
            assignment.name,
            function,
            assignment.payload,
            inputs,
            assignment.output_count,
            assignment.memory_bytes,
            assignment.cpus,
            assignment.disk_bytes,
            assignment.environment,
            executor.units,
            run.restored(),
            assignment.signature,
            assignment.digest_key,
        )
        executor.outbox.append(task)

    def _input_value(self, run: Run, index: int) -> InputValue:
        name = run.names[index]
        entry = self._table.find(name)
        assert entry is not None, "the objects of a run are in the table"
        if run.source != 0 and run.order in entry.waiters:
            return InputValue(name, b"", 0, None)
        assert entry.is_present, "a run that is given away has its objects"
        return InputValue(name, entry.digest, entry.encoding, entry.data)

    def _function_value(self, executor: Executor, run: Run) -> InputValue:
        value = self._input_value(run, 0)
        if value.digest in executor.known:
            return value if value.data is None else InputValue(value.name, value.digest, value.encoding, None)
        if len(executor.known) >= self._config.functions_known_max:
            del executor.known[next(iter(executor.known))]
        executor.known[value.digest] = None
        return value


def reference_of(run: Run, index: int) -> InputRef:
    """Return the reference that belongs to `run.names[index]`."""
    function = run.assignment.function
    if function is None:
        return run.assignment.inputs[index]
    return function if index == 0 else run.assignment.inputs[index - 1]
