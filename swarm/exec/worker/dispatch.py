"""Giving runs to executors, and taking them back.

One pass per batch of inputs. It starts ready runs on idle executors in order of arrival, each with the rest
of its piece (`pieces`), and then starts executors for what is left. The first run that does not fit stops the
pass: a wide task is not overtaken for ever by narrow ones. An executor takes tasks of one environment only;
where all places are taken by idle ones of others, some of these make room.

Three things can go wrong with a piece. It may take long after all, because a task waits for one behind it, or
the executor gets no processor: after `pipeline_stall_s` the rest is recalled, and goes out again in parts
that begin with one run and double while they are quick. A run may be cancelled: it becomes a *ghost* and is
recalled too; a ghost that is running then costs the executor its life. The executor may die with several:
what it had not begun is given back before, and should it still hold more than one, nobody knows which one did
it, so all run again, each alone. In any case an answer counts only under the handle of the present giving.
"""

from __future__ import annotations

import math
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
from swarm.exec.worker.pieces import rest_of_piece
from swarm.exec.worker.runs import Runs
from swarm.exec.worker.slots import PROCESS_LANE, WORK_LANE, Lane, Slots
from swarm.exec.worker.states import OWN, Executor, ExecutorState, Ghost, Run, RunState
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
        self.sent: dict[int, Run] = {}
        self.interrupted: list[int] = []  # orders of runs that were taken from executors, and start only once
        self.share = 1.0
        self._handle = 0
        self._awaited: dict[str, float] = {}  # resources that runs wait for, during a pass
        self._has_taken_units = False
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
        """Take an unwanted run from its executor: killed if it surely runs and may have effects."""
        executor = self.slots.executors[run.executor]
        # In a piece it may have ended, like many behind it. The recall brings their results.
        if len(executor.queue) == 1 and not run.is_withdrawn:
            self.detach(run)
            self.kill(executor, reason)
            return
        if run.state is RunState.RUNNING:
            self._clear_due(executor)
        handle = run.handle
        executor.ghosts[handle] = Ghost(run, reason)
        self._unsend(run)
        self._recall(executor, [handle])

    def end_ghost(self, number: int, handle: int, now: float) -> bool:
        """Take that a task has ended which is no run; return whether it was a cancelled one of a piece."""
        executor = self.slots.find(number)
        if executor is None or handle not in executor.ghosts or executor.ghosts[handle].is_withdrawn:
            return False
        executor.queue.remove(handle)
        self.drop_outputs(executor.ghosts.pop(handle).assignment)
        self.advance(executor, now)
        return True

    def advance(self, executor: Executor, now: float) -> None:
        """The first run of a busy executor has ended: the next one runs now, or none."""
        if not executor.queue:
            self._end_queue(executor, now)
            return
        run = self.sent.get(executor.queue[0])
        if run is None:
            self._clear_due(executor)
            if executor.recall_count == 0:
                ghost = executor.ghosts[executor.queue[0]]
                executor.begun = ghost.assignment
                self.kill(executor, ghost.reason or "its task was given back")
        elif run.state is RunState.SENT:
            self._clear_due(executor)
            self._begin(executor, run, now)

    def _end_queue(self, executor: Executor, now: float) -> None:
        executor.begun = None
        self._clear_due(executor)
        if executor.units or executor.lane == PROCESS_LANE:
            self.kill(executor, "its task held resources" if executor.units else "its process has ended")
            return
        piece = executor.piece
        if piece is not None and 2 * (now - executor.given_at) < self._config.pipeline_stall_s:
            piece.most = min(2 * piece.most, self._config.pipeline_max)
        self.slots.to_idle(executor, now)
        self._watch_idle(now)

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
        run.source_count = 0
        run.readers.clear()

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
        if blamed is not None and blamed.source_count != 0:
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
        """Recall the rest of the pieces that take long."""
        stall_s = self._config.pipeline_stall_s
        soonest = math.inf
        for executor in self.slots.all():
            if len(executor.queue) < 2:
                continue
            if now >= executor.given_at + stall_s:
                executor.given_at = now
                self.recall_followers(executor)
            soonest = min(soonest, executor.given_at + stall_s)
        if soonest < math.inf:
            self._timers.set(TIMER_STALL, b"", soonest)

    def recall_followers(self, executor: Executor) -> None:
        """Recall what an executor holds behind its first task, unless a recall is under way."""
        if len(executor.queue) > 1 and executor.recall_count == 0:
            self._recall(executor, executor.queue[1:])
            if executor.piece is not None:
                executor.piece.most = 1
                executor.piece = None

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
        if executor.ghosts and executor.begun is not None and executor.queue == handles:
            self.drop_outputs(executor.begun)  # a withdrawn command may have succeeded meanwhile
        self.take_back(executor, handles, now)

    def take_back(self, executor: Executor, handles: list[int], now: float) -> None:
        """Take tasks out of the queue of an executor that does not run them."""
        held = dict.fromkeys(executor.queue, True)
        for handle in handles:
            if not held.pop(handle, False):
                continue
            run = self.sent.get(handle)
            if run is None:
                del executor.ghosts[handle]
            else:
                self.taken_back_count += 1
                self._take_back(run, may_have_begun=False)
        executor.queue = list(held)
        if executor.state is ExecutorState.BUSY:
            self.advance(executor, now)

    def _recall(self, executor: Executor, handles: list[int]) -> None:
        last = self._effects[-1] if self._effects else None
        if isinstance(last, RecallTasks) and last.executor == executor.number and not last.is_begun:
            last.handles.extend(handles)  # a job that ends has all runs of a piece dropped in a row
            return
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
        executor.ghosts.clear()

    def _delay_starts(self, now: float) -> None:
        exponent = min(self._failed_start_count, 30)
        self._failed_start_count += 1
        pause_s = min(self._config.respawn_max_s, to_ms(self._config.respawn_min_s * 2.0**exponent))
        self.start_after = now + pause_s
        self._timers.set(TIMER_RESPAWN, b"", self.start_after)

    # The pass

    def run_pass(self, now: float) -> None:
        """Start what can start, and start executors; append the effects."""
        for lane in self.slots.lanes:
            self._start(lane, now)
        while self._has_taken_units:  # the first run of an earlier lane may be passed by now
            self._has_taken_units = False
            self._end_passing_by()
            for lane in self.slots.lanes:
                self._start(lane, now)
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
            self._give_piece(executor, run, now)

    def _give_piece(self, executor: Executor, first: Run, now: float) -> None:
        """Give an executor a run that has left its lane, and what can follow it."""
        # The start of an executor may take long, and a task that waits for it may be withdrawn.
        rest = rest_of_piece(first, self._runs, self._table) if executor.start_s >= 0 else []
        tasks = [self._give(executor, first)]
        self._begin(executor, first, now)
        for run, sources in rest:
            if run.state is RunState.READY:
                self.unready(run)
            run.state = RunState.SENT
            run.source_count = len(sources)
            tasks.append(self._give(executor, run))
            for source in sources:
                source.readers.append(run.handle)
        executor.piece, executor.given_at = first.piece, now
        self.ahead_count += len(rest)
        self._effects.append(RunTasks(executor.number, tasks))
        if rest and not self._timers.is_set(TIMER_STALL, b""):
            self._timers.set(TIMER_STALL, b"", now + self._config.pipeline_stall_s)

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

    def _give(self, executor: Executor, run: Run) -> ExecutorTask:
        """Put a run into the executor's queue, and return its task, with its inputs as they are now."""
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
        return ExecutorTask(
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
            assignment.timeout_s > 0 or len(run.forwards) > 0,
        )

    def _input_value(self, run: Run, index: int) -> InputValue:
        name = run.names[index]
        entry = self._table.find(name)
        assert entry is not None, "the objects of a run are in the table"
        if run.source_count != 0 and run.order in entry.waiters:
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
