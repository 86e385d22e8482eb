"""The execution core of a node: which attempts it holds, what they wait for, who runs them.

Theory of operation. The leader assigns attempts. Each becomes a *run* that waits until its objects are in
the object table: brought along, fetched from a holder, or made by an earlier run of this node. A run whose
objects are all here is ready; ready runs start in the order in which they arrived
(`swarm.exec.worker.dispatch`). When a run ends, its outputs enter the table, which makes dependents ready at
once, so that a chain sent as a whole needs no word from the leader. States are in `swarm.exec.worker.states`,
objects in `swarm.exec.objects.table`.

What ends is told by `take_reports`; who was cancelled, retracted or forgotten is not. A run that waits for
an output that will never come (its maker failed or was cancelled) waits until the leader cancels it.

Effects: SpawnExecutor, RunTasks, RecallTasks, KillExecutor, FreezeExecutors, FetchObject, DropObject, Notify,
AnswerClaim. Dispatching is done once per batch of inputs, when effects are taken.
Timers: TIMEOUT of an executor's first task; IDLE, STALL, RESPAWN and FROZEN of all executors together.

Invariants (`swarm.exec.worker.invariants`; T1..T5 are the table's):
    I1  A run is filed under its order, its job and its attempt; an attempt has at most one run.
    I2  WAITING: it waits for exactly `missing_count` > 0 objects. Otherwise for none, or its `source`.
    I3  READY: in its lane's heap. The lane's count is the number of its READY runs.
    I4  SENT or RUNNING: in the queue of exactly one BUSY executor, under its present handle; RUNNING if and
        only if it is the first. Its objects are present, but for that one.
    I5  An executor is BUSY if and only if its queue is not empty; its first is no ghost, or one recalled.
    I6  Slots and memory used are the sums over BUSY and DYING executors; slots used <= slots.
    I7  Queues longer than one belong to tiny executors and are at most pipeline_max long.
    I8  A TIMEOUT timer is set if and only if the executor's first run has a timeout.
    I9  Every table is within its bound.
    I10 After a pass no ready run could start on an idle executor.
    I11 An executor has tasks of one environment, from its first to its last.
    I12 A unit of a resource is free or held by one executor, whose one run has asked for it or claimed it.

Sources: dask's worker state machine (states, waiters per object); HyperQueue's prefill (giving tasks ahead).
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, SpillObject
from swarm.core.ids import BORROWED_STEP, NO_BALLOT, Address, AttemptKey, Ballot, JobId, NodeId, ObjectName
from swarm.core.resources import Resources
from swarm.core.timers import Timers
from swarm.exec.objects.table import NODE_USER, ObjectTable
from swarm.exec.worker.blocked_tasks import Beside
from swarm.exec.worker.claims import Claims
from swarm.exec.worker.config import ExecConfig
from swarm.exec.worker.dispatch import TIMER_IDLE, TIMER_STALL, TIMER_TIMEOUT, Dispatcher, reference_of
from swarm.exec.worker.groups import Groups
from swarm.exec.worker.invariants import check_executors, check_runs
from swarm.exec.worker.output_buffer import PrintedRows
from swarm.exec.worker.pause import TIMER_FROZEN, Holding
from swarm.exec.worker.pinned_runs import INTERRUPTED, PinnedRuns
from swarm.exec.worker.reports import (
    ExecCounts,
    Reports,
    add_times,
    completion_of,
    failure_of_count,
    failure_of_death,
    failure_of_store,
    failure_of_timeout,
    not_started,
    statistics_of,
)
from swarm.exec.worker.runs import EndedAttempts, Runs
from swarm.exec.worker.slots import Slots
from swarm.exec.worker.states import ExecutorState, Run, RunState
from swarm.wire.facts import Completion, Failure, Output, digest_of_inputs, node_lost
from swarm.wire.messages import INLINE_SIZE_MIN, KIND_COMPARISON, KIND_PROCESS
from swarm.wire.orders import Assignment, InputRef
from swarm.wire.ranges import MARK
from swarm.wire.task_checkpoints import CHECKPOINT_SIZE_MAX, ORDINARY, TaskCheckpoint


@final
class ExecCore:
    """The worker's side of scheduling; see the module's text."""

    def __init__(
        self,
        config: ExecConfig,
        node_id: NodeId,
        cpus: float,
        memory_bytes: int,
        resources: Resources = (),
        instance: bytes = b"",
    ) -> None:
        """Make a core that holds nothing.

        Args:
            config: its settings.
            node_id: the own node, the author of completions.
            cpus: cores that tasks may use, >= 0, fractions round up.
            memory_bytes: what tasks may reserve together, 0 for no limit.
            resources: what tasks may hold, each unit one at a time.
            instance: differs after every start of the node's process.
        """
        assert cpus >= 0, "a node has no less than no core"
        self._config: Final = config
        self.node_id: Final = node_id
        self._effects: Final[list[Effect]] = []
        self._timers: Final = Timers()
        self._runs: Final = Runs()
        self.attempts: Final = self._runs  # how many are here, for the node: len() only
        self._ended: Final = EndedAttempts(config.ended_count_max, config.ended_bytes_max)
        self._pinned: Final = PinnedRuns(node_id, instance)
        self._slots: Final = Slots(math.ceil(cpus), config.script_count_max, memory_bytes, resources)
        self.units: Final = self._slots.units  # of resources, for the node: what is free or claimed
        self._table: Final = ObjectTable(node_id, config.bytes_max, config.fetch_count_max, self._effects)
        self.fetches: Final = self._table.queue  # what is about to be fetched, for the node: len() only
        self.spare_copies: Final = self._table.spare_copies  # for the node's store: to be called
        self.find_entry: Final = self._table.find  # likewise; what it returns is only to be read
        self.told: Final = self._table.told  # what became of `fetch_object`, for the node to take and clear
        self.groups: Final = Groups()
        self._dispatcher: Final = Dispatcher(
            config, self._slots, self._runs, self._table, self._timers, self._effects
        )
        self.retire: Final = self._dispatcher.retire  # an executor, by its number: to be called
        self._now, self._order = 0.0, 0
        self.wall_offset_s = 0.0  # Unix time less the node's; without it completions tell no times
        self.is_dirty = False  # something came since the effects were taken
        self.may_report = False  # and since the reports were taken
        self.holding: Final = Holding(self._dispatcher, self._timers, self._effects)
        self.beside: Final = Beside(self._dispatcher)
        self.claims: Final = Claims(self._slots, self._effects)
        self.stores_results = False  # the leader's records are short of memory
        self.copies_nothing = False  # its owner's rules forbid it now
        self.quarantine: tuple[Ballot, str] = (NO_BALLOT, "")  # under which it was ordered, and why, if so
        self._completions: list[tuple[JobId, Completion]] = []
        self.printed: Final = PrintedRows(config.printed_bytes_max)
        self._returned: list[AttemptKey] = []
        self.saved: Final[dict[tuple[JobId, int], TaskCheckpoint]] = {}  # for the node to tell and clear
        self._counts: Final = ExecCounts()

    # Orders of the leader

    def assign(self, assignments: list[Assignment], now: float) -> None:
        """Take attempts to run; one that is here already is ignored, one that just ended is told again."""
        self._advance_clock(now)
        for assignment in assignments:
            self._assign_one(assignment)

    def cancel(self, attempts: list[AttemptKey], now: float) -> None:
        """Drop attempts, killing the executors of running ones; nothing is reported about them."""
        self._advance_clock(now)
        for job, task, attempt in attempts:
            run = self._runs.find(job, task, attempt)
            if run is None:
                self._counts.unknown += 1
            else:
                self._drop_run(run, "cancelled")

    def retract(self, attempts: list[AttemptKey], now: float) -> list[AttemptKey]:
        """Drop those of the attempts that no executor was given yet, and return them."""
        self._advance_clock(now)
        returned: list[AttemptKey] = []
        for job, task, attempt in attempts:
            run = self._runs.find(job, task, attempt)
            if run is not None and run.state in (RunState.WAITING, RunState.READY):
                self._drop_run(run, "retracted")
                returned.append((job, task, attempt))
        return returned

    def release(self, names: list[ObjectName], now: float) -> None:
        """Drop objects that no one needs any more, each as soon as no run here needs it."""
        self._advance_clock(now)
        for name in names:
            self._table.release(name)
            self.groups.release(name[0], name[1])

    def forget_job(self, job: JobId, now: float, staying: list[InputRef] | None = None) -> None:
        """Drop everything of a job: attempts, completions remembered, and objects but those `staying`."""
        self._advance_clock(now)
        for run in self._runs.of_job(job):
            self._drop_run(run, "its job is over")
        if staying is None:
            self._table.forget_job(job)
        else:
            digests = {(job, ref.task, ref.output): ref.digest for ref in staying}
            for entry in self._table.entries([job]):
                if entry.name not in digests or (entry.is_present and entry.digest != digests[entry.name]):
                    self._table.release(entry.name)
        self._ended.forget_job(job)
        self.groups.forget_job(job)

    def hold_back(self, reason: str, frozen_s: float, now: float) -> None:
        """Start nothing more, or go on when the reason is ""; see `Holding.take`."""
        self._advance_clock(now)
        self.holding.take(reason, frozen_s, now)

    def _give_back_unbegun(self) -> None:
        for run in self._runs.all():
            if run.state in (RunState.WAITING, RunState.READY):
                self.give_back(run.key())
                self._drop_run(run, "paused")

    def _assign_one(self, assignment: Assignment) -> None:
        job = assignment.job
        if self._runs.find(job, assignment.task, assignment.attempt) is not None:
            self._counts.repeated += 1
            return
        key = (job, assignment.task, assignment.attempt)
        completion = self._ended.find(key)
        if completion is not None:
            self._counts.repeated += 1
            self._completions.append((job, completion))
            return
        if assignment.pin and self._refuses_pinned(assignment):
            return
        width = 0 if assignment.kind == KIND_PROCESS else self._slots.width_of(assignment.cpus)
        is_full = len(self._runs) >= self._config.attempts_max
        if self.holding.is_on() or is_full or not self._slots.could_run(width, assignment.resources):
            self.give_back(key)
            return
        input_count = len(assignment.inputs)
        unknown = self.groups.resolve(assignment)
        if unknown >= 0:
            self._table.report_lost((job, unknown, 0), self.node_id)
            self.give_back(key)
            return
        self._order += 1
        run = Run(self._order, assignment, width)
        run.input_count = input_count
        self._runs.add(run)
        if assignment.pin:
            self._pinned.add(assignment)
        for index in range(len(run.names)):
            if not self._want(run, index):
                run.missing_count += 1
        if run.missing_count == 0:
            self._dispatcher.make_ready(run)
        else:
            run.fetch_began = self._now

    def _refuses_pinned(self, assignment: Assignment) -> bool:
        """Fail an attempt of a task that may have started before; return whether it was one."""
        failure = self._pinned.refusal(assignment)
        if failure is None:
            return False
        earlier = self._ended.find((assignment.job, assignment.task, self._pinned.attempt_of(assignment)))
        if earlier is not None:  # the leader lacks it
            self._completions.append((assignment.job, earlier))
        completion = Completion(assignment.task, assignment.attempt, self.node_id, b"", 0.0, None, failure)
        self._completions.append((assignment.job, completion))
        return True

    def _fail_interrupted(self) -> None:
        """End the pinned runs whose executors were killed; other runs start again."""
        for order in self._dispatcher.interrupted:
            run = self._runs.get(order)
            if run is not None:
                if run.state is RunState.READY:
                    self._dispatcher.unready(run)
                self._end(run, 0.0, None, node_lost(INTERRUPTED))
        self._dispatcher.interrupted = []

    def _want(self, run: Run, index: int) -> bool:
        """Let the run need one of its objects; return False when it now waits for it."""
        name = run.names[index]
        ref = reference_of(run, index)
        is_here = self._table.want(name, run.order, ref)
        if not is_here and ref.digest is None and not self._runs.makes(name):
            self._counts.orphan += 1
            self._table.report_lost(name, self.node_id)
        if self._table.settled or self._table.displaced:
            self._settle()
        return is_here

    def give_back(self, key: AttemptKey) -> None:
        """Tell the leader that an attempt will not run here."""
        self._counts.returned += 1
        self._returned.append(key)

    # Executors

    def on_executor_ready(self, executor: int, pid: int, now: float) -> None:
        """An executor that was to start is ready."""
        self._advance_clock(now)
        place = self._slots.find(executor)
        if place is None or place.state is not ExecutorState.STARTING:
            self._counts.stray += 1
            return
        self._dispatcher.on_ready(place, pid, now)

    def on_executor_exit(self, executor: int, reason: str, last_output: str, now: float) -> None:
        """An executor has gone, killed or by itself, or could not be started."""
        self._advance_clock(now)
        place = self._slots.find(executor)
        if place is None or place.state is ExecutorState.ABSENT:
            self._counts.stray += 1
            return
        if place.state is ExecutorState.STARTING:
            self._effects.append(not_started(executor, reason, last_output))
        run = self._dispatcher.on_exit(place, now)
        if run is not None:
            self._end(run, max(0.0, now - place.head_since), None, failure_of_death(reason, last_output))

    def on_task_done(
        self, executor: int, handle: int, outputs: list[Output], duration_s: float, now: float
    ) -> None:
        """A run ended well; its outputs are in the table from now on and its dependents may start."""
        self._advance_clock(now)
        run = self._sent_run(executor, handle)
        if run is None:
            return
        if run.source != 0:  # it ran on the output of a cancelled run
            self._dispatcher.restart(run, "its input was cancelled")
            return
        assignment = run.assignment
        if len(outputs) == assignment.output_count:
            self._dispatcher.pass_on(run, outputs)
        # The executor goes on first: the new outputs may kill it, because what is next in it uses old ones.
        self._dispatcher.advance(self._dispatcher.detach(run), now)
        self._dispatcher.durations.observe(assignment, duration_s)
        if len(outputs) == assignment.output_count:
            self._end(
                run, duration_s, self._stored(assignment, outputs) if self.stores_results else outputs, None
            )
        else:
            self._end(run, duration_s, None, failure_of_count(len(outputs), assignment.output_count))

    def _stored(self, assignment: Assignment, outputs: list[Output]) -> list[Output]:
        """Move inline outputs to the store; not those that cannot be made again, or are read on the way."""
        if (
            assignment.pin
            or assignment.kind in (KIND_COMPARISON, KIND_PROCESS)
            or assignment.payload[:1] == MARK
        ):
            return outputs
        stored = list(outputs)
        for number, output in enumerate(outputs):
            if output.data is not None and output.size > INLINE_SIZE_MIN:
                self._effects.append(SpillObject((assignment.job, assignment.task, number), output.data))
                stored[number] = Output(output.digest, output.size, output.encoding, None)
        return stored

    def on_task_failed(
        self, executor: int, handle: int, failure: Failure, duration_s: float, now: float, stops: bool = False
    ) -> None:
        """A run ended with an error of its own; one that `stops` takes its executor along."""
        self._advance_clock(now)
        run = self._sent_run(executor, handle)
        if run is None:
            return
        if run.source == 0:
            self._dispatcher.finish(run, failure.message if stops else "", now)
            self._end(run, duration_s, None, failure)
        else:
            self._dispatcher.restart(run, "its input was cancelled")

    def on_task_declined(self, executor: int, handle: int, now: float) -> None:
        """An executor does not run a task, because the one before it left no output for it."""
        self._advance_clock(now)
        place = self._slots.find(executor)
        if place is not None and place.state is ExecutorState.BUSY:
            self._dispatcher.take_back(place, [handle], now)

    def on_tasks_recalled(self, executor: int, handles: list[int], now: float) -> None:
        """These tasks of an executor will not run there: it had not begun them when they were recalled."""
        self._advance_clock(now)
        place = self._slots.find(executor)
        if place is not None and place.state in (ExecutorState.IDLE, ExecutorState.BUSY):
            self._dispatcher.on_recalled(place, handles, now)

    def on_task_output(self, executor: int, handle: int, stream: int, data: bytes, now: float) -> None:
        """A run printed something on stream 1 or 2, or told something else (see `swarm.wire.live`)."""
        self._advance_clock(now)
        place = self._slots.find(executor)
        is_stopping = place is not None and place.state is ExecutorState.DYING and place.process is not None
        run = place.process if place is not None and is_stopping else self._sent_run(executor, handle)
        if run is None or not data:
            return
        kept = self.printed.add_output(run, stream, data, self._config.output_bytes_max, now)
        self._counts.dropped_output_bytes += len(data) - kept

    def on_task_checkpoint(self, executor: int, handle: int, data: bytes, kind: int, now: float) -> None:
        """A run saved its state. Only processes may pin it: there are few of them."""
        self._advance_clock(now)
        run = self._sent_run(executor, handle)
        if run is not None and len(data) <= CHECKPOINT_SIZE_MAX:
            serial = 1 if run.checkpoint is None else run.checkpoint.serial + 1
            key = (run.assignment.job, run.assignment.task)
            if key in self.saved:  # it replaces one that has not been told, and may be owed a sync
                kind = max(kind, self.saved[key].kind)
            digest = digest_of_inputs(run.digests)
            run.checkpoint = TaskCheckpoint(serial, digest, data, kind if run.is_process else ORDINARY)
            self.saved[key] = run.checkpoint

    def tell_checkpoints_again(self) -> None:
        """Put the checkpoints of all runs into `saved`: the leader may lack them."""
        for run in self._runs.all():
            if run.checkpoint is not None:
                self.saved[(run.assignment.job, run.assignment.task)] = run.checkpoint

    def _sent_run(self, executor: int, handle: int) -> Run | None:
        run = self._dispatcher.sent.get(handle)
        if run is None or run.executor != executor:
            self._counts.stray += 1
            return None
        return run

    def _end(
        self, run: Run, duration_s: float, outputs: list[Output] | None, failure: Failure | None
    ) -> None:
        """Report the end of a run that no executor holds any more, and keep its outputs."""
        assignment = run.assignment
        completion = completion_of(run, self.node_id, duration_s, outputs, failure)
        if self.wall_offset_s:
            add_times(completion, run, self._now, self.wall_offset_s)
        self._completions.append((assignment.job, completion))
        self._ended.remember(run.key(), completion)
        self._remove(run)
        if outputs is None:
            self._counts.failed += 1
            self._dispatcher.drop_outputs(assignment)
            return
        self._counts.done += 1
        if assignment.kind == KIND_COMPARISON:
            return  # its output would take the place of the task's own
        for index in range(len(outputs)):
            self._table.store((assignment.job, assignment.task, index), outputs[index])
            if self._table.settled or self._table.displaced:
                self._settle()

    def _drop_run(self, run: Run, reason: str) -> None:
        if run.assignment.pin and run.executor < 0 and run.order not in self._dispatcher.interrupted:
            self._pinned.discard(run.assignment)
        if run.state is RunState.READY:
            self._dispatcher.unready(run)
        elif run.state is not RunState.WAITING:
            self._dispatcher.withdraw(run, reason)
        self._remove(run)

    def _remove(self, run: Run) -> None:
        self._runs.remove(run)
        for name in run.names:
            self._table.leave(name, run.order)
            if name[2] >= BORROWED_STEP:
                self._table.release(name)

    # Objects

    def set_addresses(self, addresses: dict[NodeId, list[Address]]) -> None:
        """Use these addresses of nodes for fetches that begin from now on; the dict is kept, not copied."""
        self._table.set_addresses(addresses)

    def on_object_fetched(self, name: ObjectName, now: float) -> None:
        """A FetchObject ended well: the object is in the store with the digest asked for."""
        self._advance_clock(now)
        self._table.on_fetched(name)
        for order in self._table.settled:
            self._runs.live(order).fetch_ended = now
        self._settle()

    def on_object_missing(self, name: ObjectName, holders_failed: list[NodeId], now: float) -> None:
        """A FetchObject failed at these holders (this node: no room, or no leave), or the file is gone."""
        self._advance_clock(now)
        self._table.on_missing(name, holders_failed)
        for order in self._table.take_refused():
            run = self._runs.live(order)
            if self.copies_nothing:
                self.give_back(run.key())
                self._drop_run(run, "its inputs may not be copied")
            else:
                self._end(run, 0.0, None, failure_of_store(name))
        self._settle()

    def on_slices_missing(self, name: ObjectName, missing: list[ObjectName], now: float) -> None:
        """A GatherSlices failed, because no holder gave a slice of these members."""
        self._advance_clock(now)
        self._table.on_slices_missing(name, missing)
        self._settle()

    def put_object(self, name: ObjectName, output: Output, now: float) -> None:
        """Note an object that somebody else brought: in the store when it has no data, else here."""
        self._advance_clock(now)
        self._table.store(name, output)
        self._settle()

    def fetch_object(self, name: ObjectName, ref: InputRef, is_to_stay: bool, now: float) -> bool:
        """Get an object that no run here needs; return whether it is here, else `told` says how that went.

        Args:
            name, ref: which object, and its digest (must be known), size, encoding and holders.
            is_to_stay: it is for the leader; what clients want goes when the store needs room.
            now: the time.
        """
        assert ref.digest is not None, "only an object with a digest can be fetched"
        assert ref.data is None, "an object that is brought along is put, not fetched"
        self._advance_clock(now)
        entry = self._table.find(name)
        is_here = entry is not None and entry.serves(ref)
        if not is_here:
            self._table.want(name, NODE_USER, ref)
        if is_to_stay:
            self._table.stay(name)
        return is_here

    def find_object(self, name: ObjectName) -> Output | None:
        """Return what is known of an object that is here, None otherwise; data None means in the store."""
        entry = self._table.find(name)
        if entry is None or not entry.is_present:
            return None
        return Output(entry.digest, entry.size, entry.encoding, entry.data)

    def _settle(self) -> None:
        """Move the runs whose objects came, changed or went away since the last call."""
        table = self._table
        while table.settled or table.displaced:
            displaced = table.displaced
            settled = table.settled
            table.displaced = []
            table.settled = []
            was_on_disk = table.was_displaced_on_disk
            table.was_displaced_on_disk = False
            for order in displaced:
                run = self._runs.get(order)
                if run is not None:
                    self._displace(run, was_on_disk)
            for order in settled:
                run = self._runs.live(order)
                run.missing_count -= 1
                if run.missing_count == 0 and run.state is RunState.WAITING:
                    self._dispatcher.make_ready(run)

    def _displace(self, run: Run, was_on_disk: bool) -> None:
        """An object of the run has other content now, or none."""
        if run.state in (RunState.SENT, RunState.RUNNING) and was_on_disk:
            self._dispatcher.restart(run, "an input of its task changed")
        is_given = run.state in (RunState.SENT, RunState.RUNNING)
        for name in run.names:
            entry = self._table.find(name)
            if entry is None or run.order not in entry.users or run.order in entry.waiters:
                continue
            if entry.serves(entry.users[run.order]):
                continue
            if is_given:
                self._table.leave(name, run.order)
            elif self._table.wait_again(name, run.order):
                run.missing_count += 1
        if run.missing_count > 0 and run.state is RunState.READY:
            self._dispatcher.unready(run)
            run.state = RunState.WAITING

    def handle_deadline(self, now: float) -> None:
        """Do what is due."""
        self._advance_clock(now)
        while True:
            due = self._timers.pop_due(now)
            if due is None:
                return
            kind, subject = due
            if kind == TIMER_TIMEOUT:
                if not self.holding.sets_aside(subject):
                    self._on_timeout(int.from_bytes(subject, "big"), now)
            elif kind == TIMER_IDLE:
                self._dispatcher.kill_idle(now)
            elif kind == TIMER_STALL:
                self._dispatcher.recall_stalled(now)
            elif kind == TIMER_FROZEN:
                self.holding.give_up()
            # TIMER_RESPAWN only makes a pass happen.

    def _on_timeout(self, number: int, now: float) -> None:
        executor = self._slots.executors[number]
        run = self._dispatcher.sent[executor.queue[0]]
        self._dispatcher.detach(run)
        self._dispatcher.kill(executor, "its task ran out of time")
        took_s = max(0.0, now - executor.head_since)
        self._end(run, took_s, None, failure_of_timeout(run.assignment.timeout_s))

    def next_deadline(self) -> float:
        """Return when `handle_deadline` is due at latest, `math.inf` for never."""
        return self._now if self.is_dirty else self._timers.next_deadline()

    def take_effects(self) -> list[Effect]:
        """Return what is to be done, oldest first, and dispatch before when anything happened."""
        if self.is_dirty:
            self.is_dirty, self.may_report = False, True  # reports may have been taken since the input
            if self._dispatcher.interrupted:
                self._fail_interrupted()
            if self.holding.is_on():
                self._give_back_unbegun()
            else:
                self._dispatcher.run_pass(self._now)
            self._table.start_fetches()
        effects = self._effects.copy()
        self._effects.clear()
        return effects

    def take_reports(self) -> Reports:
        """Return what the leader should know, new since the last call."""
        self.may_report = self.printed.is_held_back()
        table = self._table
        told, returned, beside = self._completions, self._returned, self.beside.take_fresh()
        reports = Reports(told, self.printed.take(), table.lost, table.copied, returned, beside)
        self._completions, self._returned = [], []
        table.lost, table.copied = [], []
        return reports

    def _advance_clock(self, now: float) -> None:
        assert now >= self._now, f"time went back from {self._now} to {now}"
        self._now = now
        self.is_dirty = True
        self.may_report = True

    def inventory(
        self, jobs: list[JobId] | None = None
    ) -> tuple[list[AttemptKey], list[tuple[ObjectName, bytes, int, int]]]:
        """Return the attempts here (waiting ones too) and the objects as (name, digest, size, encoding).

        Args:
            jobs: only of these; None for all.
        """
        runs: list[Run] = self._runs.all() if jobs is None else []
        for job in jobs or []:
            runs.extend(self._runs.of_job(job))
        objects: list[tuple[ObjectName, bytes, int, int]] = []
        for entry in self._table.entries(jobs):
            if entry.is_present:
                objects.append((entry.name, entry.digest, entry.size, entry.encoding))
        return [run.key() for run in runs], objects

    def statistics(self) -> dict[str, int]:
        """Return counters since the start and, with names in `_now`, how things stand."""
        return statistics_of(self._counts, self._runs, self._dispatcher, self._table)

    def check_invariants(self) -> None:
        """Audit everything; raises AssertionError that starts with the number of what is broken."""
        self._runs.check_invariants()
        self._ended.check_invariants()
        self._table.check_invariants()
        check_runs(self._runs.all(), self._table, self._dispatcher)
        assert self.holding.is_on() or not self.holding.is_frozen, "H1: executors stand still for no reason"
        is_settled = not self.is_dirty and not self.holding.is_on()
        check_executors(self._runs, self._dispatcher, self._timers, self._config, is_settled)
