"""The worker of a node as a pure state machine: it routes orders, executor events and object events.

Theory of operation
-------------------
The leader assigns attempts, and each becomes a *run* (`lifecycle`). A run waits until its inputs are in the
object table (`inputs`): sent with the assignment, fetched, forwarded (`forwarding`), or made by an earlier
run of this node. Ready runs go to executors in order of arrival (`dispatch`), each with the rest of its piece
(`pieces`). When a run ends, its outputs enter the table and its dependents become ready at once. States are
in `states`, objects in `swarm.exec.objects.table`.

`take_reports` returns the completions for the leader. A run that was cancelled, retracted or forgotten has
none. A run whose input will never come, because its producer failed, waits until the leader cancels it.

Effects: SpawnExecutor, RunTasks, RecallTasks, KillExecutor, FreezeExecutors, FetchObject, DropObject, Notify,
AnswerClaim, ForwardObject. Dispatching is done once per batch of inputs, when effects are taken.
Timers: TIMEOUT of an executor's first task; IDLE, STALL, RESPAWN, FROZEN and FORWARDED for all together.

Invariants (`tests.worker_audit` checks them all; T1..T5 are the table's):
    I1  A run is filed under its order, its job and its attempt; an attempt has at most one run.
    I2  WAITING: it waits for exactly `missing_count` > 0 objects, a lent call among them. Otherwise
        for none, or for outputs of runs before it in its executor.
    I3  READY: in its lane's heap. The lane's count is the number of its READY runs.
    I4  SENT or RUNNING: in the queue of exactly one BUSY executor, under its present handle; RUNNING if and
        only if it is the first. Its inputs are present, except for those outputs.
    I5  An executor is BUSY if and only if its queue is not empty; the first entry is a live run, unless
        the executor has been asked to return it.
    I6  Slots and memory used are the sums over BUSY and DYING executors; slots used <= slots.
    I7  Queues longer than one hold runs of one piece, and are at most pipeline_max long.
    I8  A TIMEOUT timer is set if and only if the executor's first run has a timeout.
    I9  Every table is within its bound.
    I10 After a pass no ready run could start on an idle executor.
    I11 An executor has tasks of one environment, from its first to its last.
    I12 A unit of a resource is free or held by one executor, whose one run has asked for it or claimed it.

Sources: dask's worker state machine (states, waiters per object).
"""

from __future__ import annotations

import math
from typing import Final, final

from swarm.core.effects import Effect, RecallTasks, SpillObject
from swarm.core.ids import NO_BALLOT, Address, AttemptKey, Ballot, JobId, NodeId, ObjectName
from swarm.core.resources import Resources
from swarm.core.rounding import to_ms
from swarm.core.timers import Timers
from swarm.exec.objects.table import NODE_USER, ObjectTable
from swarm.exec.worker.blocked_tasks import Beside
from swarm.exec.worker.claims import Claims
from swarm.exec.worker.config import ExecConfig
from swarm.exec.worker.dispatch import TIMER_IDLE, TIMER_STALL, TIMER_TIMEOUT, Dispatcher
from swarm.exec.worker.forwarding import TIMER_FORWARDED, Forwarding
from swarm.exec.worker.groups import Groups
from swarm.exec.worker.inputs import Inputs
from swarm.exec.worker.lifecycle import Lifecycle
from swarm.exec.worker.output_buffer import PrintedRows
from swarm.exec.worker.pause import TIMER_FROZEN, Holding
from swarm.exec.worker.pieces import pass_on
from swarm.exec.worker.reports import (
    ExecCounts,
    Reports,
    failure_of_count,
    failure_of_death,
    failure_of_store,
    failure_of_timeout,
    not_started,
    statistics_of,
)
from swarm.exec.worker.runs import Runs
from swarm.exec.worker.slots import WORK_LANE, Slots
from swarm.exec.worker.states import ExecutorState, Piece, Run, RunState
from swarm.wire.executor_frames import CANCELLED, JOB_OVER, OUT_OF_TIME
from swarm.wire.facts import Failure, Output, digest_of_inputs
from swarm.wire.live import STREAMS_MAX
from swarm.wire.messages import (
    ENCODING_ITEMS,
    ENCODING_SNAPSHOT,
    INLINE_SIZE_MIN,
    KIND_COMPARISON,
    KIND_PROCESS,
    KIND_PROGRAM,
)
from swarm.wire.orders import Assignment, InputRef, WarmExecutors
from swarm.wire.ranges import MARK
from swarm.wire.snapshots import segment_name
from swarm.wire.step_outputs import are_values_only, is_complete
from swarm.wire.task_checkpoints import CHECKPOINT_SIZE_MAX, ORDINARY, TaskCheckpoint

REPORT_PAUSE_S: Final = 0.003
"""How long a node that has more work gathers reports: several slots then share a message."""
REPORT_PAUSE_MAX_S: Final = 0.25
QUEUED_PAUSE_S: Final = 0.04
"""How long it gathers the ends of tasks with large intermediate results, while each slot has a next task."""
TINY_BYTES: Final = 8 * 1024
"""An intermediate result of this size costs the leader and three journals less than a fetch would cost."""
RECORDED_BYTES_S: Final = 16 * 1024
"""So much more they take for each second of its task: what is slow to compute again stays in the record."""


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
        self._now = 0.0
        self.is_dirty = False  # something came since the effects were taken
        self.may_report = False  # and since the reports were taken
        self.holding: Final = Holding(self._dispatcher, self._timers, self._effects)
        self.beside: Final = Beside(self._dispatcher)
        self.claims: Final = Claims(self._slots, self._effects)
        self.stores_results = False  # the leader's records are short of memory
        self.batch_pause_s = 0.0  # between reports while tasks run, as the last ASSIGN has asked
        self._unhurried_count = 0  # of the completions that are not reported yet; see `QUEUED_PAUSE_S`
        self.copies_nothing = False  # its owner's rules forbid it now
        self.quarantine: tuple[Ballot, str] = (NO_BALLOT, "")  # under which it was ordered, and why, if so
        self.printed: Final = PrintedRows(config.printed_bytes_max)
        self.saved: Final[dict[tuple[JobId, int], TaskCheckpoint]] = {}  # for the node to tell and clear
        self.cpu_shares: Final[dict[int, list[object]]] = {}  # likewise; rows of TASK_OUTPUT by executor
        self.has_other_executors = False  # `take_warm_environments` may have news
        self._told_warm: dict[int, WarmExecutors] = {}
        self.snapshots: Final[dict[AttemptKey, list[object]]] = {}  # likewise; bodies of SNAPSHOT_TAKEN
        self.segments: Final[list[ObjectName]] = []  # likewise; the new ones of those snapshots
        self._counts: Final = ExecCounts()
        self._inputs: Final = Inputs(node_id, self._runs, self._table, self._dispatcher, self._counts)
        self._forwarding: Final = Forwarding(self._runs, self._table, self._timers, self._effects)
        self.lifecycle: Final = Lifecycle(
            config,
            node_id,
            instance,
            self._runs,
            self._slots,
            self._table,
            self._dispatcher,
            self._inputs,
            self.groups,
            self.holding,
            self._forwarding,
            self._counts,
        )

    # Orders of the leader

    def assign(self, assignments: list[Assignment], now: float) -> None:
        """Admit attempts; one that is here is ignored, and one that has just ended is reported again."""
        self._advance_clock(now)
        piece: Piece | None = None
        for position, assignment in enumerate(assignments, 1):
            if not assignment.follows:
                is_followed = position < len(assignments) and assignments[position].follows
                piece = Piece(self._config.pipeline_max) if is_followed else None
            self.lifecycle.admit(assignment, piece, now)

    def cancel(self, attempts: list[AttemptKey], now: float) -> None:
        """Drop attempts, killing the executors of running ones; nothing is reported about them."""
        self._advance_clock(now)
        for job, task, attempt in attempts:
            run = self._runs.find(job, task, attempt)
            if run is None:
                self._counts.unknown += 1
                self.lifecycle.end_races(job, task)
            else:
                self.lifecycle.drop(run, CANCELLED)

    def retract(self, attempts: list[AttemptKey], now: float) -> list[AttemptKey]:
        """Drop those of the attempts that no executor was given yet, and return them."""
        self._advance_clock(now)
        returned: list[AttemptKey] = []
        for job, task, attempt in attempts:
            run = self._runs.find(job, task, attempt)
            if run is not None and run.state in (RunState.WAITING, RunState.READY):
                self.lifecycle.drop(run, "retracted")
                returned.append((job, task, attempt))
        return returned

    def withdraw(self, attempts: list[AttemptKey], may_race: bool, now: float) -> None:
        """Have running commands given back if they have had no effect; `on_task_withdrawn` follows then."""
        self._advance_clock(now)
        for job, task, attempt in attempts:
            run = self._runs.find(job, task, attempt)
            if run is None or run.state is not RunState.RUNNING or run.assignment.kind != KIND_PROGRAM:
                continue
            executor = self._slots.executors[run.executor]
            if len(executor.queue) == 1:  # a task behind it would be barred too
                run.may_race = may_race
                self._effects.append(RecallTasks(run.executor, [run.handle], True))

    def withdraw_starting(self, attempts: list[AttemptKey], now: float) -> None:
        """Have runs given back whose executors are still starting; `on_task_withdrawn` follows then."""
        self._advance_clock(now)
        for job, task, attempt in attempts:
            run = self._runs.find(job, task, attempt)
            if run is None or run.state is not RunState.RUNNING or run.is_withdrawn:
                continue
            executor = self._slots.executors[run.executor]
            if executor.start_s < 0 and len(executor.queue) == 1:
                run.may_race = run.warms_up = True
                self._effects.append(RecallTasks(run.executor, [run.handle], True, True))

    def forward(self, orders: list[tuple[ObjectName, NodeId]], now: float) -> None:
        """Send objects to other nodes, each as soon as it is here."""
        self._advance_clock(now)
        for name, target in orders:
            self._forwarding.order(name, target)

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
            self.lifecycle.drop(run, JOB_OVER)
        self.lifecycle.end_races(job)
        if staying is None:
            self._table.forget_job(job)
        else:
            digests = {(job, ref.task, ref.output): ref.digest for ref in staying}
            for entry in self._table.entries([job]):
                if entry.name not in digests or (entry.is_present and entry.digest != digests[entry.name]):
                    self._table.release(entry.name)
        self.lifecycle.ended.forget_job(job)
        self.groups.forget_job(job)

    def hold_back(self, reason: str, frozen_s: float, now: float) -> None:
        """Start nothing more, or go on when the reason is ""; see `Holding.take`."""
        self._advance_clock(now)
        self.holding.take(reason, frozen_s, now)

    # Executors

    def on_executor_ready(self, executor: int, pid: int, now: float) -> None:
        """An executor that was to start is ready."""
        self._advance_clock(now)
        place = self._slots.find(executor)
        if place is None or place.state is not ExecutorState.STARTING:
            self._counts.stray += 1
            return
        self._dispatcher.on_ready(place, pid, now)

    def on_executor_started(self, executor: int, now: float) -> None:
        """An executor has its environment and its imports."""
        self._advance_clock(now)
        place = self._slots.find(executor)
        if place is not None and place.state is ExecutorState.BUSY:
            place.start_s = to_ms(now - place.head_since)
            self.has_other_executors = True

    def take_warm_environments(self) -> list[object] | None:
        """Return the rows of a TASK_OUTPUT about the environments that have executors, None for no news."""
        self.has_other_executors = False
        warm = self._slots.warm_environments()
        if warm == self._told_warm:
            return None
        self._told_warm = warm
        return [[number, found.executors, found.start_s] for number, found in warm.items()]

    def on_executor_exit(self, executor: int, reason: str, status: str, last_output: str, now: float) -> None:
        """An executor has gone, killed or by itself, or could not be started."""
        self._advance_clock(now)
        place = self._slots.find(executor)
        if place is None or place.state is ExecutorState.ABSENT:
            self._counts.stray += 1
            return
        if place.state is ExecutorState.STARTING:
            self._effects.append(not_started(executor, reason, last_output))
        self.has_other_executors = True
        run = self._dispatcher.on_exit(place, now)
        if run is not None:
            failure = failure_of_death(reason, status, last_output)
            self.lifecycle.end(run, max(0.0, now - place.head_since), None, failure, now)

    def on_task_done(
        self, executor: int, handle: int, outputs: list[Output], duration_s: float, now: float
    ) -> None:
        """A run ended well; its outputs are in the table from now on and its dependents may start."""
        self._advance_clock(now)
        run = self._ended_run(executor, handle, now)
        if run is None:
            return
        if run.source_count != 0:  # it ran on the output of a cancelled run
            self._dispatcher.restart(run, "its input was cancelled")
            return
        assignment = run.assignment
        if run.readers and are_values_only(outputs, assignment.output_count) and not run.evidence:
            pass_on(run, outputs, self._dispatcher.sent)
        # The executor goes on first: the new outputs may kill it, because what is next in it uses old ones.
        self._dispatcher.advance(self._dispatcher.detach(run), now)
        if is_complete(outputs, assignment.output_count):
            if self.stores_results:
                outputs = self._stored(assignment, outputs, INLINE_SIZE_MIN)
            elif assignment.is_intermediate and len(outputs) == assignment.output_count:  # a layer is kept
                outputs = self._stored(assignment, outputs, TINY_BYTES + int(RECORDED_BYTES_S * duration_s))
            if assignment.is_intermediate and outputs[0].data is None:
                self._unhurried_count += 1
            self.lifecycle.end(run, duration_s, outputs, None, now)
        else:
            self.lifecycle.end(
                run, duration_s, None, failure_of_count(len(outputs), assignment.output_count), now
            )

    def _stored(self, assignment: Assignment, outputs: list[Output], above_bytes: int) -> list[Output]:
        """Move inline outputs above a size to the store, unless they cannot be made again or are read."""
        if (
            assignment.pin
            or assignment.kind in (KIND_COMPARISON, KIND_PROCESS)
            or assignment.payload[:1] == MARK
        ):
            return outputs
        stored = list(outputs)
        for number, output in enumerate(outputs):
            is_read = output.encoding in (ENCODING_SNAPSHOT, ENCODING_ITEMS)
            if output.data is not None and output.size > above_bytes and not is_read:
                self._effects.append(SpillObject((assignment.job, assignment.task, number), output.data))
                stored[number] = output.bare()
        return stored

    def on_task_failed(
        self, executor: int, handle: int, failure: Failure, duration_s: float, now: float, stops: bool = False
    ) -> None:
        """A run ended with an error of its own; one that `stops` takes its executor along."""
        self._advance_clock(now)
        run = self._ended_run(executor, handle, now)
        if run is None:
            return
        if run.source_count == 0:
            self._dispatcher.finish(run, failure.message if stops else "", now)
            self.lifecycle.end(run, duration_s, None, failure, now)
        else:
            self._dispatcher.restart(run, "its input was cancelled")

    def on_task_declined(self, executor: int, handle: int, now: float) -> None:
        """An executor does not run a task, because an earlier one has left no output for it."""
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

    def on_task_withdrawn(self, executor: int, handle: int, now: float) -> None:
        """A command can have no effect any more: give it back."""
        self._advance_clock(now)
        run = self._sent_run(executor, handle)
        if run is not None:
            self.lifecycle.withdraw(run)

    def on_task_evidence(self, executor: int, handle: int, evidence: bytes) -> None:
        """A run is about to end, and its completion is to carry this."""
        run = self._sent_run(executor, handle)
        if run is not None:
            run.evidence = evidence

    def on_cpu_share(self, executor: int, handle: int, share: float, ran_s: float, now: float) -> None:
        """A command has computed for so many seconds, with this share of a core."""
        self._advance_clock(now)
        run = self._sent_run(executor, handle)
        if run is not None:
            self.cpu_shares[executor] = [*run.key(), share, ran_s]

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
        if run is not None and not run.is_withdrawn and len(data) <= CHECKPOINT_SIZE_MAX:
            serial = 1 if run.checkpoint is None else run.checkpoint.serial + 1
            key = (run.assignment.job, run.assignment.task)
            if key in self.saved:  # it replaces one that has not been told, and may be owed a sync
                kind = max(kind, self.saved[key].kind)
            digest = digest_of_inputs(run.digests)
            run.checkpoint = TaskCheckpoint(serial, digest, data, kind if run.is_process else ORDINARY)
            self.saved[key] = run.checkpoint

    def on_segments(self, job: JobId, segments: list[Output], now: float) -> None:
        """An executor has put segments into the store. They go with their job, even if its run is gone."""
        for segment in segments:
            name = segment_name(job, segment.digest)
            self.put_object(name, segment, now)
            self.segments.append(name)

    def on_task_snapshot(
        self, executor: int, handle: int, head: bytes, is_checkpoint: bool, now: float
    ) -> None:
        """A run has taken a snapshot, or waits for the segments of one."""
        self._advance_clock(now)
        run = self._sent_run(executor, handle)
        if run is not None and not run.is_withdrawn and len(head) <= CHECKPOINT_SIZE_MAX:
            run.checkpoint_head = head if is_checkpoint else run.checkpoint_head
            run.newer_head = b"" if is_checkpoint else head
            self._announce(run)

    def _announce(self, run: Run) -> None:
        digest = digest_of_inputs(run.digests)
        self.snapshots[run.key()] = [*run.key(), digest, run.checkpoint_head, run.newer_head]

    def on_task_seek(self, executor: int, handle: int, offset: int) -> None:
        """The next standard output of a run belongs at an offset: it has resumed, or left some out."""
        run = self._sent_run(executor, handle)
        if run is not None:
            run.printed_bytes = run.printed_bytes or [0] * (STREAMS_MAX + 1)
            run.printed_bytes[1] = offset

    def tell_checkpoints_again(self) -> None:
        """Put the checkpoints of all runs into `saved` and `snapshots`: the leader may lack them."""
        self._told_warm = {}
        self.has_other_executors = True
        for run in self._runs.all():
            if run.checkpoint_head or run.newer_head:
                self._announce(run)
            if run.checkpoint is not None:
                self.saved[(run.assignment.job, run.assignment.task)] = run.checkpoint

    def _ended_run(self, executor: int, handle: int, now: float) -> Run | None:
        if handle not in self._dispatcher.sent and self._dispatcher.end_ghost(executor, handle, now):
            return None
        return self._sent_run(executor, handle)

    def _sent_run(self, executor: int, handle: int) -> Run | None:
        run = self._dispatcher.sent.get(handle)
        if run is None or run.executor != executor:
            self._counts.stray += 1
            return None
        return run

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
        self._inputs.update_runs()

    def on_object_missing(self, name: ObjectName, holders_failed: list[NodeId], now: float) -> None:
        """A FetchObject failed at these holders (this node: no room, or no leave), or the file is gone."""
        self._advance_clock(now)
        self._table.on_missing(name, holders_failed)
        for order in self._table.take_refused():
            run = self._runs.live(order)
            if self.copies_nothing:
                self.lifecycle.give_back(run.key())
                self.lifecycle.drop(run, "its inputs may not be copied")
            else:
                self.lifecycle.end(run, 0.0, None, failure_of_store(name), now)
        self._inputs.update_runs()

    def on_slices_missing(self, name: ObjectName, missing: list[ObjectName], now: float) -> None:
        """A GatherSlices failed, because no holder gave a slice of these members."""
        self._advance_clock(now)
        self._table.on_slices_missing(name, missing)
        self._inputs.update_runs()

    def put_object(self, name: ObjectName, output: Output, now: float) -> None:
        """Note an object that somebody else brought: in the store when it has no data, else here."""
        self._advance_clock(now)
        self._table.store(name, output)
        self._inputs.update_runs()

    def take_forwarded(self, name: ObjectName, output: Output, now: float) -> None:
        """Note a value that another node has forwarded: in the store when it has no data, else here."""
        self._advance_clock(now)
        self._forwarding.take(name, output, now)
        self._inputs.update_runs()

    def adopt_object(self, name: ObjectName, output: Output, now: float) -> None:
        """Note a reused result that is in the store, and report it as a copy."""
        self._advance_clock(now)
        self._table.store(name, output, True)
        self._table.copied.append(name)
        self._inputs.update_runs()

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

    # Time, effects and reports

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
            elif kind == TIMER_FORWARDED:
                for run in self._forwarding.overdue(now):
                    self.lifecycle.give_back(run.key())
                    self.lifecycle.drop(run, "a forwarded input has not come")
            # TIMER_RESPAWN only makes a pass happen.

    def _on_timeout(self, number: int, now: float) -> None:
        executor = self._slots.executors[number]
        run = self._dispatcher.sent[executor.queue[0]]
        self._dispatcher.detach(run)
        self._dispatcher.kill(executor, OUT_OF_TIME)
        took_s = max(0.0, now - executor.head_since)
        self.lifecycle.end(run, took_s, None, failure_of_timeout(run.assignment.timeout_s), now)

    def next_deadline(self) -> float:
        """Return when `handle_deadline` is due at latest, `math.inf` for never."""
        return self._now if self.is_dirty else self._timers.next_deadline()

    def take_effects(self) -> list[Effect]:
        """Return what is to be done, oldest first, and dispatch before when anything happened."""
        if self.is_dirty:
            self.is_dirty = False
            self.may_report = True  # reports may have been taken since the input
            if self._dispatcher.interrupted:
                self.lifecycle.fail_interrupted(self._now)
            if self.holding.is_on():
                self.lifecycle.give_back_unstarted()
            else:
                self._dispatcher.run_pass(self._now)
            self._table.start_fetches()
            self._forwarding.flush()
        effects = self._effects.copy()
        self._effects.clear()
        return effects

    def report_pause_s(self) -> float:
        """Return how long after the last report the next one should wait for more, 0 for not at all."""
        has_more = (
            self.printed.has_fresh() or len(self.saved) + len(self._table.copied) + len(self._table.lost) > 0
        )
        if not self.lifecycle.completions:
            return REPORT_PAUSE_S if has_more and len(self._runs) > 0 else 0.0
        if self._runs.slots_wanted == 0:  # an actor or a script is not about to end
            return 0.0
        is_urgent = (
            has_more or len(self.lifecycle.completions) + len(self.lifecycle.returned) > self._unhurried_count
        )
        is_queued = self._slots.lanes[WORK_LANE].ready_count >= self._slots.slot_count
        least_s = QUEUED_PAUSE_S if is_queued and not is_urgent else REPORT_PAUSE_S
        return max(least_s, min(self.batch_pause_s, REPORT_PAUSE_MAX_S))

    def take_reports(self) -> Reports:
        """Return what the leader should know, new since the last call."""
        self.may_report = self.printed.is_held_back()
        table = self._table
        told, returned, beside = self.lifecycle.completions, self.lifecycle.returned, self.beside.take_fresh()
        if told:
            self._forwarding.report()
        reports = Reports(told, self.printed.take(), table.lost, table.copied, returned, beside)
        self.lifecycle.completions = []
        self.lifecycle.returned = []
        self._unhurried_count = 0
        table.lost = []
        table.copied = []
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
        return [run.key() for run in runs if not run.is_withdrawn], objects

    def statistics(self) -> dict[str, int]:
        """Return counters since the start and, with names in `_now`, how things stand."""
        return statistics_of(self._counts, self._runs, self._dispatcher, self._table)

    def check_invariants(self) -> None:
        """Audit the indexes and the table; raises AssertionError with the number of what is broken."""
        self._runs.check_invariants()
        self.lifecycle.ended.check_invariants()
        self._table.check_invariants()
        assert self.holding.is_on() or not self.holding.is_frozen, "H1: executors stand still for no reason"
