"""How an attempt enters this node and leaves it, and what the leader is told.

Orders may be repeated, also by a new leader, so admission is idempotent: an attempt that is here is ignored,
and one that has ended recently is reported again. A pinned task starts at most once (`pinned_runs`).

An attempt leaves in one of three ways. It *ends*, with a completion. It is *given back*, for the leader to
assign again. Or it is *dropped* on the leader's order, without a report.

A command that is given back while it runs is *withdrawn*, and races the task's next attempt until this node
gets other work. If it succeeds, it is given back a second time. The leader may then withdraw that attempt in
turn and assign the task here again, where it ends at once. So no run with an effect loses to one without.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import AttemptKey, JobId, NodeId, ObjectName
from swarm.exec.objects.table import ObjectTable, is_worth_caching
from swarm.exec.worker.config import ExecConfig
from swarm.exec.worker.dispatch import Dispatcher
from swarm.exec.worker.forwarding import Forwarding
from swarm.exec.worker.groups import Groups
from swarm.exec.worker.inputs import Inputs
from swarm.exec.worker.pause import Holding
from swarm.exec.worker.pinned_runs import INTERRUPTED, PinnedRuns
from swarm.exec.worker.reports import ExecCounts, add_times, completion_of
from swarm.exec.worker.runs import EndedAttempts, Runs
from swarm.exec.worker.slots import Slots
from swarm.exec.worker.states import Piece, Run, RunState
from swarm.wire.facts import Completion, Failure, Output, node_lost
from swarm.wire.messages import ENCODING_STACK, KIND_COMPARISON, KIND_PROCESS
from swarm.wire.orders import Assignment
from swarm.wire.step_outputs import are_values_only


@final
class Lifecycle:
    """Creates and removes the runs of a node; see the module's text.

    Attributes:
        completions, returned: what has ended or was given back since the last report.
        ended: recent completions, for repeated assignments.
        own_jobs: the jobs among the next assignments whose submitters wait on this machine.
        wall_offset_s: Unix time less the node's; without it completions carry no times.
    """

    def __init__(
        self,
        config: ExecConfig,
        node_id: NodeId,
        instance: bytes,
        runs: Runs,
        slots: Slots,
        table: ObjectTable,
        dispatcher: Dispatcher,
        inputs: Inputs,
        groups: Groups,
        holding: Holding,
        forwarding: Forwarding,
        counts: ExecCounts,
    ) -> None:
        self._config: Final = config
        self._node_id: Final = node_id
        self._runs: Final = runs
        self._slots: Final = slots
        self._table: Final = table
        self._dispatcher: Final = dispatcher
        self._inputs: Final = inputs
        self._groups: Final = groups
        self._holding: Final = holding
        self._forwarding: Final = forwarding
        self._counts: Final = counts
        self._pinned: Final = PinnedRuns(node_id, instance)
        self._order = 0
        self.completions: list[tuple[JobId, Completion]] = []
        self.returned: list[AttemptKey] = []
        self.ended: Final = EndedAttempts(config.ended_count_max, config.ended_bytes_max)
        self._racing: Final[dict[AttemptKey, Run]] = {}
        self._finished: Final[dict[tuple[JobId, int], tuple[Run, float, list[Output]]]] = {}
        self.wall_offset_s = 0.0
        self.own_jobs: list[JobId] = []

    def admit(self, assignment: Assignment, piece: Piece | None, now: float) -> None:
        """Make a run of an assignment at the end of a piece, unless it is a duplicate or cannot run here."""
        job = assignment.job
        if self._runs.find(job, assignment.task, assignment.attempt) is not None:
            self._counts.repeated += 1
            return
        key = (job, assignment.task, assignment.attempt)
        completion = self.ended.find(key)
        if completion is not None:
            self._counts.repeated += 1
            self.completions.append((job, completion))
            return
        if assignment.pin and self._refuses_pinned(assignment):
            return
        width = 0 if assignment.kind == KIND_PROCESS else self._slots.width_of(assignment.cpus)
        is_full = len(self._runs) >= self._config.attempts_max
        is_unable = self._holding.is_on() or is_full or not self._slots.could_run(width, assignment.resources)
        if is_unable or self._follows_writer(assignment):
            self.give_back(key)
            return
        input_count = len(assignment.inputs)
        for position, ref in enumerate(assignment.inputs):
            if ref.encoding == ENCODING_STACK:  # it stands for the layers behind it
                input_count = position + 1
        unknown = self._groups.resolve(assignment)
        if unknown >= 0:
            self._table.report_lost((job, unknown, 0), self._node_id)
            self.give_back(key)
            return
        for racing in [run for run in self._racing.values() if not run.warms_up] if self._racing else []:
            self.drop(racing, "")
        self._order += 1
        run = Run(self._order, assignment, width, job in self.own_jobs)
        run.input_count = input_count
        if piece is not None:
            run.piece, piece.last = piece, run.order
        self._runs.add(run)
        if assignment.pin:
            self._pinned.add(assignment)
        if not (self._finished and self._end_as_finished(run, now)):
            self._inputs.request(run, now)
        self._forwarding.note_admitted(run, now)

    def _follows_writer(self, assignment: Assignment) -> bool:
        """Return whether an order was given ahead of a task that has written files, and so lacks those."""
        for ref in assignment.inputs:
            if ref.digest is None:
                entry = self._table.find((assignment.job, ref.task, ref.output))
                if entry is not None and entry.has_layer:
                    return True
        return False

    def _return_followers(self, name: ObjectName) -> None:
        """Give back the runs that were ordered ahead of an output that has files or may not count."""
        entry = self._table.find(name)
        assert entry is not None, "the output is stored"
        entry.has_layer = True
        for order, ref in list(entry.users.items()):
            follower = self._runs.get(order)
            if follower is not None and ref.digest is None:
                self.give_back(follower.key())
                self.drop(follower, "the task before it has written files")

    def withdraw(self, run: Run) -> None:
        """Give back a running command that can have no effect any more."""
        self.give_back(run.key())
        run.is_withdrawn, self._racing[run.key()] = True, run
        if not run.may_race:
            self.drop(run, "")

    def end_races(self, job: JobId = b"", task: int = -1) -> None:
        """Stop withdrawn commands and drop their results: all, those of a job, or that of a task."""
        if not job:
            for run in list(self._racing.values()):
                self.drop(run, "")
        for key in list(self._finished):
            if not job or (key[0] == job and task in (-1, key[1])):
                self._dispatcher.drop_outputs(self._finished.pop(key)[0].assignment)

    def _end_as_finished(self, run: Run, now: float) -> bool:
        """End a run with the result of a withdrawn one of its task; return whether there is one."""
        finished = self._finished.pop((run.assignment.job, run.assignment.task), None)
        digests = [ref.digest or b"" for ref in run.assignment.inputs[: run.input_count]]
        if finished is None or finished[0].digests != digests:
            return False
        run.digests, run.evidence, run.slot = digests, finished[0].evidence, finished[0].slot
        self.end(run, finished[1], finished[2], None, now)
        return True

    def _refuses_pinned(self, assignment: Assignment) -> bool:
        """Fail an attempt of a task that may have started before; return whether it was one."""
        failure = self._pinned.refusal(assignment)
        if failure is None:
            return False
        earlier = self.ended.find((assignment.job, assignment.task, self._pinned.attempt_of(assignment)))
        if earlier is not None:  # the leader lacks it
            self.completions.append((assignment.job, earlier))
        completion = Completion(assignment.task, assignment.attempt, self._node_id, b"", 0.0, None, failure)
        self.completions.append((assignment.job, completion))
        return True

    def end(
        self, run: Run, duration_s: float, outputs: list[Output] | None, failure: Failure | None, now: float
    ) -> None:
        """Report the end of a run that no executor holds any more, and keep its outputs."""
        assignment = run.assignment
        if run.is_withdrawn:
            self._remove(run)
            if outputs is None:
                self._dispatcher.drop_outputs(assignment)
            else:
                self._finished[(assignment.job, assignment.task)] = (run, duration_s, outputs)
                self.returned.append(run.key())
            return
        completion = completion_of(run, self._node_id, duration_s, outputs, failure)
        if self.wall_offset_s:
            add_times(completion, run, now, self.wall_offset_s)
        self.completions.append((assignment.job, completion))
        self.ended.remember(run.key(), completion)
        self._remove(run)
        if outputs is None:
            self._counts.failed += 1
            self._dispatcher.drop_outputs(assignment)
            return
        self._counts.done += 1
        if assignment.kind == KIND_COMPARISON:
            return  # its output would take the place of the task's own
        is_cached = is_worth_caching(outputs, duration_s)
        may_be_followed = are_values_only(outputs, assignment.output_count) and not run.evidence
        for index in range(len(outputs)):
            self._table.store((assignment.job, assignment.task, index), outputs[index], is_cached)
            if self._table.settled or self._table.displaced:
                self._inputs.update_runs()
            if not may_be_followed:
                self._return_followers((assignment.job, assignment.task, index))
        self._forwarding.send_outputs(run)

    def fail_interrupted(self, now: float) -> None:
        """End the pinned and withdrawn runs whose executors were killed; other runs start again."""
        for order in self._dispatcher.interrupted:
            run = self._runs.get(order)
            if run is not None:
                if run.state is RunState.READY:
                    self._dispatcher.unready(run)
                self.end(run, 0.0, None, node_lost(INTERRUPTED), now)
        self._dispatcher.interrupted = []

    def drop(self, run: Run, reason: str) -> None:
        """Remove a run without a completion, and take it from its executor."""
        if run.assignment.pin and run.executor < 0 and run.order not in self._dispatcher.interrupted:
            self._pinned.discard(run.assignment)
        if run.state is RunState.READY:
            self._dispatcher.unready(run)
        elif run.state is not RunState.WAITING:
            self._dispatcher.withdraw(run, reason)
        self._remove(run)

    def _remove(self, run: Run) -> None:
        if run.is_withdrawn:
            del self._racing[run.key()]
        self._runs.remove(run)
        self._inputs.release(run)

    def give_back(self, key: AttemptKey) -> None:
        """Tell the leader that an attempt will not run here."""
        self._counts.returned += 1
        self.returned.append(key)

    def give_back_unstarted(self) -> None:
        """Return to the leader all runs that no executor has."""
        for run in self._runs.all():
            if run.state in (RunState.WAITING, RunState.READY):
                self.give_back(run.key())
                self.drop(run, "paused")
