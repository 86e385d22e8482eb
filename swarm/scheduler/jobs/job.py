"""A job as the leader sees it: its task graph, computed from facts, and what may run next.

Everything here is recomputed from parts and completions by whoever leads; nothing is stored. The
states and their changes are drawn in `task_states`. Invariants, checked by `tests/audit.py`:

J1 A task's `waiting_count` is the number of its producers that are neither DONE nor have FAILED in a way that
   it tolerates, or are still in `backlog`.
J2 READY means `waiting_count` is 0; a READY task is in its heap, unless it is suspended, delayed, held or
   planned.
J3 `consumers_left` is the number of a task's dependents that are not final, or are groups that hold it.
J4 A DONE task has outputs, unless released; a success counts only while its inputs' digests equal the
   winners' (promise P3; `outdated` sees to that when a winner is replaced).
J5 The counters of the job equal a recount.
"""

from __future__ import annotations

from array import array
from typing import Final, final

from swarm.core.ids import INDEX_MAX, JobId, NodeId
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.history import History
from swarm.scheduler.jobs.layers import Layers
from swarm.scheduler.jobs.ranking import (
    LINKS_MAX,
    SPARE_PER_SLOT,
    rank_new_tasks,
    urge_chain,
)
from swarm.scheduler.jobs.stages import Outlook
from swarm.scheduler.jobs.state.ancestry import Ancestry
from swarm.scheduler.jobs.state.checkpoints import SessionCheckpoints
from swarm.scheduler.jobs.state.classes import TaskClasses
from swarm.scheduler.jobs.state.client import JobClient
from swarm.scheduler.jobs.state.counters import Counters
from swarm.scheduler.jobs.state.end import JobEnd
from swarm.scheduler.jobs.state.expansion import Expansion
from swarm.scheduler.jobs.state.groups import GroupTable
from swarm.scheduler.jobs.state.inputs import ClientInputs
from swarm.scheduler.jobs.state.keys import JobKeys
from swarm.scheduler.jobs.state.left_out import LeftOut
from swarm.scheduler.jobs.state.meta import JobMeta
from swarm.scheduler.jobs.state.outbox import Outbox
from swarm.scheduler.jobs.state.packing import Packing
from swarm.scheduler.jobs.state.parts import Parts
from swarm.scheduler.jobs.state.pause import Pause
from swarm.scheduler.jobs.state.quorums import Quorums
from swarm.scheduler.jobs.state.ready import ReadyTasks
from swarm.scheduler.jobs.state.replicas import Replicas
from swarm.scheduler.jobs.state.retry import RetryState
from swarm.scheduler.jobs.task_graph import (
    dependency_failure,
    expected_inputs_digest,
    forget_bytes,
    is_available,
    missing_output,
    producers_of,
    told_failure,
    tolerated_producers,
)
from swarm.scheduler.jobs.task_specs import ITEMS_PART
from swarm.scheduler.jobs.task_states import (
    ASSIGNED,
    CANCELLED,
    DONE,
    FAILED,
    READY,
    TRANSITIONS,
    WAITING,
    Task,
)
from swarm.scheduler.jobs.task_table import TaskTable
from swarm.scheduler.records.failure_details import FailureDetails
from swarm.wire.checkpoint import Checkpoint
from swarm.wire.facts import REUSED, Completion, Failure, Output
from swarm.wire.fan_outs import TEMPLATE_TAG
from swarm.wire.job_part import (
    JobPart,
    TaskOptions,
    TaskSpec,
    data_output_untrusted,
)
from swarm.wire.messages import (
    ENCODING_GROUP,
    ERROR_CANCELLED,
    ERROR_DEPENDENCY,
    ERROR_TASK,
    KIND_DATA,
    KIND_GROUP,
)
from swarm.wire.step_outputs import has_step_outputs, is_complete, may_lack_edge

SAFEKEEPING: Final = "its large results are being written to disk"
OTHER_ITEMS: Final = (
    "it has run again after a node was lost, and has found other items than before; submit the job again"
)


@final
class Fanout:
    """The dependents of a task that have not been told how it ended.

    Attributes:
        source: the index of that task.
        dependents: of which those from `position` on are left.
        failure: what they fail with; None when the task is DONE.
    """

    def __init__(self, task: Task, failure: Failure | None) -> None:
        self.source: Final = task.index
        self.dependents: Final = task.dependents[:]
        self.position = 0
        self.failure: Final = failure


@final
class Job:
    """The tasks of one job and their states. Each other concern has an object, in the package `state`.

    Attributes:
        job: its id.
        order: position among the leader's jobs, older first.
        started_at: the leader's time of its submission; negative if that is unknown.
        slice_tasks: how many tasks one step of a long operation handles.
        tasks: by index, without those that a checkpoint has forgotten.
        fails_whole: whether a failure cancels all other tasks.
        has_layers: whether a task has written files that the leader passes on.
        backlog: what did not fit into the step in which a task ended; `work_off` continues it.
        early: per task, successes that wait for the winners of their inputs.
        history: when and where its tasks ran.
    """

    def __init__(
        self, job: JobId, order: int, now: float, unpacked_max: int = INDEX_MAX, slice_tasks: int = 2_000
    ) -> None:
        self.job: Final = job
        self.order: Final = order
        self.started_at: Final = now
        self.slice_tasks = slice_tasks

        # What was submitted, and by whom
        self.meta = JobMeta(job, {})
        self.ancestry: Final = Ancestry()
        self.client: Final = JobClient()
        self.parts: Final = Parts()
        self.inputs: Final = ClientInputs()
        self.checkpoints: Final = SessionCheckpoints()

        # The graph
        self.packing: Final = Packing(unpacked_max)
        self.tasks = TaskTable([], self.packing.blobs, job)
        self.fan_outs: Final = self.tasks.fan_outs  # only sessions get other tables, and they have none
        self.expansion: Final = Expansion()
        self.keys: Final = JobKeys(self.fan_outs)
        self.groups: Final = GroupTable()
        self.classes: Final = TaskClasses()
        self.layers: Final = Layers(self.fan_outs)
        self.has_layers = False
        self._tolerated: Final[dict[int, dict[int, bool]]] = {}  # `tolerated_producers`, where there are any
        self._is_linking = False

        # The states of its tasks
        self.counters: Final = Counters()
        self.ready: Final = ReadyTasks()
        self.fails_whole = True
        self.is_cancelled = False
        self.backlog: list[Fanout] = []
        self.early: dict[int, list[Completion]] = {}
        self._hopeful: Final[list[int]] = []
        self.outbox: Final = Outbox()

        # What the other components of the leader keep
        self.pause: Final = Pause(self.outbox)
        self.end: Final = JobEnd()
        self.replicas: Final = Replicas()
        self.quorums: Final = Quorums()
        self.left_out: Final = LeftOut()
        self.retry: Final = RetryState()
        self.outlook: Final = Outlook()
        self.history: Final = History()
        self.details = FailureDetails()

    # States

    def transition(self, task: Task, state: int) -> None:
        """Move a task to a state that `TRANSITIONS` allows, and keep the counters and heaps true (J2, J5).

        The caller sees to its attempts, outputs and neighbours. Only packed tasks change otherwise, in bulk.
        """
        if self.has_layers and state <= READY:
            self.layers.forget_stack(task)
            if state == READY and not task.is_data and not self._link_layers(task):
                return
        before = task.state
        assert state in TRANSITIONS[before], f"task {task.index} goes from state {before} to {state}"
        task.state = state
        if self.ready.held and before == WAITING:
            self.ready.let_go(self.tasks, task.index)
        is_group = task.spec.kind == KIND_GROUP
        if before == READY and not is_group:
            self.counters.ready -= 1
            if state >= DONE:
                self.ready.drop_stale(self.tasks, task.klass)
        elif before == DONE and not is_group:
            self.counters.done -= 1
        if state == READY:
            if is_group:
                self.groups.ready.append(task)
            else:
                self.counters.ready += 1
                self.ready.push(task)
        elif state == DONE and not is_group:
            self.counters.done += 1
            self.tasks.finished.append(task.index)
        elif state > DONE:
            self.counters.failed += 1 if state == FAILED and not is_group else 0
            self.counters.cancelled += 1 if state == CANCELLED and not is_group else 0
            self.tasks.finished.append(task.index)

    def _link_layers(self, task: Task) -> bool:
        """Give a task its edges to layers; return False if it has to wait for some that were lost."""
        self.layers.link(self.tasks, task, [])
        if task.waiting_count and task.state == READY:
            self.transition(task, WAITING)
        return not task.waiting_count

    def restore_layers(self, task: Task) -> None:
        """Take the files that a task has written, in a job that is read from its archive."""
        outputs = task.outputs or []
        if has_step_outputs(outputs) and not self.meta.has_numbered_steps:
            self.has_layers = True
        if self.has_layers:
            self.layers.add(task.index, 0, outputs)

    def has_layers_for(self, task: Task) -> bool:
        """Return whether a task can get its layers. Else it waits for them to be made again, or fails."""
        lacking = self.layers.lacking(self.tasks, task)
        for source in lacking if task.state == READY else []:
            if source.state > DONE:
                self.fail(task, dependency_failure(source))
            self.revive(source)
        if lacking and task.state == READY and self._link_layers(task):
            self.ready.push(task)
        return not lacking

    # Building

    def add_part(self, number: int, part: JobPart, estimates: Estimates, most: int = INDEX_MAX) -> None:
        """Take a part; it joins the graph once all parts before it have, or a checkpoint stands for them."""
        if not self.parts.put(number, part):
            return
        for index in part.lent_tasks():
            self.inputs.lent[index] = False
        if part.checkpoint is not None:
            self.checkpoints.offer(number, part.checkpoint)
        self.add_waiting(estimates, most)

    def skip_to(self, checkpoint: Checkpoint, estimates: Estimates) -> None:
        """Add the open tasks of the parts that a checkpoint covers and that were not added, and go on."""
        scope = checkpoint.scope
        work_count = max(self.counters.work, checkpoint.work_count)
        for number in sorted([number for number in self.parts.waiting if number < scope.parts]):
            part = self.parts.waiting.pop(number)
            first = part.first_task
            tasks = [Task(first + at, spec) for at, spec in enumerate(part.tasks) if first + at in scope.open]
            self._add_tasks(number, tasks, estimates)
        self.parts.skip_to(scope.parts)
        self.counters.tasks = max(self.counters.tasks, scope.tasks)
        self.counters.work = work_count
        self._rebuild_table(self.tasks.values())
        covered = [task for task in self.tasks.values() if scope.covers(task.index)]
        for task, shown in zip(covered, checkpoint.numbers, strict=False):
            task.number = shown - 1
        self.add_waiting(estimates)

    def add_waiting(self, estimates: Estimates, most: int = INDEX_MAX) -> int:
        """Add the next tasks of the parts that have come, about `most`; return their `size`.

        A session takes all: a checkpoint must not meet half a part, and its client bounds its parts.
        """
        count = self.counters.size()
        while self.parts.has_waiting() and (self.meta.is_session or self.counters.size() - count < most):
            self._append(self.parts.take_next(most, self.meta.is_session), estimates)
        self.outbox.has_changed = True
        return self.counters.size() - count

    def _append(self, part: JobPart, estimates: Estimates) -> None:
        number, first = self.parts.added - 1, self.counters.tasks
        if number == 0 and not first:
            self.read_meta(part.meta)
        if part.first_task != first:
            self.cancel(f"part {number} starts at task {part.first_task}, not {first}")
            return
        mark, is_behind = self.tasks.mark(), self.tasks.packed_unfinished > 0
        missing = missing_output(self.tasks, part)
        if missing:
            self.cancel(missing)
            return
        self.keys.add(part)
        self.counters.tasks += len(part.tasks)
        tasks = [self._new_task(first + at, spec) for at, spec in enumerate(part.tasks)]
        self._add_tasks(number, tasks, estimates)
        self.tasks.repack(mark)
        if tasks and part.blob:
            self.packing.note_part(number, part, len(self.tasks))
        if is_behind or self._is_crowded():
            for task in tasks:
                self.tasks.pack(task)

    def _new_task(self, index: int, spec: TaskSpec) -> Task:
        is_template = TEMPLATE_TAG in spec.options.tags and not self.meta.is_session
        return Task(index, self.fan_outs.add(index, spec) if is_template else spec)

    def add_items(self, tasks: list[Task], estimates: Estimates) -> None:
        """Add tasks of a fan-out, each behind its inputs, and make them members of their joins."""
        mark = self.tasks.mark()
        self.counters.tasks = max(self.counters.tasks, max([task.index for task in tasks]) + 1)
        self.packing.note_items(self.fan_outs.first, self.counters.tasks)
        for task in tasks:
            for index in self.fan_outs.joins[self.fan_outs.template_of(task.index)]:
                self._join(self.tasks[index], task)
        self._add_tasks(ITEMS_PART, tasks, estimates)
        self.tasks.repack(mark)
        self.outbox.has_changed = True
        if self.tasks.packed_unfinished > 0 or self._is_crowded():
            for task in tasks:
                self.tasks.pack(task)

    def _join(self, join: Task, member: Task) -> None:
        join.spec.inputs.extend([member.index, 0])
        join.waiting_count += 1
        member.dependents.append(join.index)
        member.consumers_left += 1 if join.is_consuming() else 0
        if join.spec.options.tolerated:
            self._tolerated[join.index][member.index] = True

    def close_fan_out(self, root: Task) -> None:
        """Take that all items of a root exist: its joins wait for those alone, if there are any."""
        for column in self.fan_outs.columns_of(root.index):
            template = self.tasks[column]
            for index in self.fan_outs.joins[column]:
                join = self.tasks[index]
                if len(join.spec.inputs) > 2:
                    del join.spec.inputs[:2]
                    template.dependents.remove(index)
                    template.consumers_left -= 1 if join.is_consuming() else 0
                    self._unblock(index)
        self.groups.ready.append(root)
        self._finish_groups()

    def lacks(self, index: int) -> bool:
        """Return whether a task may still come, with a part or as an item."""
        return index >= self.counters.tasks or (self.fan_outs.is_item(index) and index not in self.tasks)

    def _is_crowded(self) -> bool:
        return self._unfinished() - self.tasks.packed_unfinished > self.packing.unpacked_max

    def has_unfinished(self) -> bool:
        """Return whether some of the tasks that it has so far are not final."""
        return self._unfinished() > 0

    def _unfinished(self) -> int:
        counters = self.counters
        final_count = counters.done + counters.failed + counters.cancelled
        return len(self.tasks) - len(self.groups.by_task) - final_count

    def _spared(self) -> int:
        return self.packing.unpacked_max // (100 if self.end.verdict else 1)

    def has_more_to_pack(self) -> bool:
        """Return whether the last :meth:`pack_finished` has left some."""
        return len(self.tasks.finished) > self._spared()

    def pack_finished(self, most: int = INDEX_MAX) -> list[tuple[Task, list[NodeId]]]:
        """Pack the tasks that ended a while ago, so many at `most`; to be called between steps.

        Returns:
            Those with the nodes that are to drop their inline outputs. A copy takes a node half a kilobyte,
            and the next order that needs one brings it along.
        """
        evicted: list[tuple[Task, list[NodeId]]] = []
        for task in self.tasks.take_finished(self._spared(), most):
            if task.holders or task.copies:
                evicted.append((task, list({**task.holders, **dict.fromkeys(task.copies, True)})))
                task.holders = {}
                task.copies = {}
            self.tasks.write(task)
        return evicted

    def keep_only(self, tasks: list[Task]) -> None:
        """Forget all tasks but these, for a checkpoint; :meth:`relink` follows."""
        self.tasks = TaskTable(tasks)

    def _rebuild_table(self, tasks: list[Task]) -> None:
        """Let the job have these tasks, and hold no part of which a checkpoint has left none."""
        self.packing.keep_for(tasks)
        self.tasks = TaskTable(tasks, self.packing.blobs, self.job)

    def _add_tasks(self, number: int, tasks: list[Task], estimates: Estimates) -> None:
        for task in tasks:
            self.counters.work += 0 if task.is_data else 1
            task.number = self.counters.work - 1
            task.part = number
            self._link(task)
        if not self.meta.is_in_order:
            rank_new_tasks(self.tasks, tasks, estimates)
        self._is_linking = True
        for task in tasks:
            self._activate(task)
        self._is_linking = False
        self._finish_groups()

    def _link(self, task: Task) -> None:
        self.tasks.put(task)
        task.klass = self.classes.number_of(task.spec.options)
        if task.klass == len(self.ready.heaps):
            self.ready.heaps.append([])
        is_group = task.spec.kind == KIND_GROUP
        if is_group:
            self.groups.add(task.index)
            self.counters.members += len(task.spec.inputs) // 2
        if task.spec.options.tolerated:
            self._tolerated[task.index] = tolerated_producers(task)
        consumes = 1 if task.is_consuming() else 0
        for producer in producers_of(task):
            if not is_group and self.tasks.link_packed(producer, task.index, consumes):
                continue
            source = self.tasks.get(producer) or self._stand_in(producer)
            source.dependents.append(task.index)
            source.consumers_left += consumes
            if is_group and source.spec.kind == KIND_DATA:
                self.groups.data_members[task.index].append(producer)

    def tolerates(self, index: int, producer: int) -> bool:
        """Return whether a producer has failed, and a task goes on without it. A cancellation ends both."""
        if index not in self._tolerated or producer not in self._tolerated[index]:
            return False
        source = self.tasks[producer]
        return source.state == FAILED and dependency_failure(source).kind == ERROR_DEPENDENCY

    def _stand_in(self, index: int) -> Task:
        """Return a failed task in place of one that was forgotten: its client said it was not needed."""
        task = Task(index, TaskSpec(KIND_DATA, f"task {index}", -1, b"", [], 1, TaskOptions(), False), FAILED)
        task.is_settled = True
        task.failure = Failure(ERROR_CANCELLED, "", "its result was released")
        self.tasks.put(task)
        self.counters.failed += 1
        return task

    def relink(self) -> None:
        """Compute edges, counters and heaps anew, after a checkpoint has removed and settled tasks."""
        tasks = self.tasks.values()
        self._rebuild_table(tasks)
        for task in tasks:
            is_renewed = task.spec.kind == KIND_GROUP and task.is_consuming()
            if is_renewed:  # the checkpoint may have other winners
                task.outputs = None
                task.copies = {}
            if task.state == READY or (is_renewed and task.state == DONE):
                self.transition(task, WAITING)
        self.classes.clear()
        self.ready.drop_classes()
        self.checkpoints.stored.clear()
        self.groups.clear()
        self.backlog = [fanout for fanout in self.backlog if fanout.failure is not None]
        _, _, forgotten_attempts = self.checkpoints.forgotten
        self.counters.begin_recount(forgotten_attempts)
        self.inputs.has_brought = False
        self.details = FailureDetails()
        for task in tasks:
            task.dependents = array("I")
            task.consumers_left = 0
            self._link(task)
            task.waiting_count = len([one for one in producers_of(task) if self.tasks[one].state != DONE])
            self._count(task)
            if task.state == WAITING and task.waiting_count == 0:
                self.transition(task, READY)
        checkpoints = self.checkpoints
        self.outbox.released = [index for index in self.outbox.released if checkpoints.may_run(index)]
        self.early = {index: found for index, found in self.early.items() if checkpoints.may_run(index)}
        self.pause.tasks = {index: True for index in self.pause.tasks if checkpoints.may_run(index)}
        self._finish_groups()
        for task in tasks:
            self.release_if_idle(task)

    def _count(self, task: Task) -> None:
        if task.spec.kind == KIND_GROUP:
            return
        self.counters.recount(task)
        if task.spec.kind == KIND_DATA and task.state == DONE and not task.has_data():
            self.inputs.has_brought = True
            if task.is_settled:
                self.checkpoints.stored.append(task)

    def read_meta(self, raw: dict[str, object]) -> None:
        """Take what the first part says about the whole job."""
        meta = JobMeta(self.job, raw)
        self.meta = meta
        self.fails_whole = meta.fails_whole
        self.ancestry.read(meta)
        if meta.home is not None:
            self.client.home = meta.home

    def keep_like(self, other: Job) -> None:
        """Have the job kept after its end for as long as another one has asked for."""
        self.meta = JobMeta(self.job, {**self.meta.raw, "keep_s": other.meta.raw.get("keep_s")})

    def inherit(self, jobs: dict[JobId, Job]) -> None:
        """Take the account and the priority of the job whose task submitted this one, once that is known."""
        parent = jobs.get(self.ancestry.parent)
        if parent is not None and parent.meta.is_known:
            self.ancestry.inherit(parent.ancestry, parent.meta.priority)
            if parent.client.is_attached and self.meta.is_session:
                self.client.home = parent.client.home

    def _activate(self, task: Task) -> None:
        if task.spec.kind == KIND_DATA and not task.is_final():
            output = data_output_untrusted(task.spec.payload)
            self.inputs.has_brought = self.inputs.has_brought or output.data is None
            task.outputs = [output]
            self.transition(task, DONE)
            self.counters.data += 1
            return
        broken: Task | None = None
        # Counted anew: a task of the same part may have revived a producer of this one already.
        task.waiting_count = 0
        producers = producers_of(task)
        if task.index in self._tolerated:
            producers = [producer for producer in producers if not self.tolerates(task.index, producer)]
        for producer in producers:
            state = self.tasks.state_of(producer)
            if state != DONE:
                task.waiting_count += 1
            is_nested = (
                task.is_data and producer in self.groups.by_task and task.index not in self.fan_outs.templates
            )
            if state in (FAILED, CANCELLED) or is_nested:  # only templates may take groups
                broken = self.tasks[producer]
        if task.is_final():  # such a producer could not be made again
            return
        is_over = self.end.verdict != "" and not self.end.is_reloaded
        if self.is_cancelled or is_over or (self.fails_whole and self.counters.failed > 0):
            self._end(task, CANCELLED, None)
            return
        if broken is not None:
            self._end(task, FAILED, dependency_failure(broken))
            return
        for producer in producers:
            if self.tasks.may_lack_outputs(producer):
                source = self.tasks[producer]
                source.is_released = False
                self.revive_if_lost(source)
        if task.waiting_count == 0:
            self.transition(task, READY)

    # Facts

    def accept_success(self, task: Task, completion: Completion, is_holder: bool) -> bool:
        """Take a success; return whether it is now (or was already) among the winners.

        One whose inputs have no winners yet is set aside and tried again when they do.

        Args:
            task: what succeeded.
            completion: the fact.
            is_holder: whether its node tells it now, and so has the outputs; since an old success, or one
                that was set aside, it may have been started anew.
        """
        outputs = completion.outputs
        assert outputs is not None, "J4: a success has outputs"
        self.stop(task, completion.attempt, completion.node)
        if task.state == DONE:
            return self._accept_duplicate(task, completion, is_holder)
        if task.state in (FAILED, CANCELLED):
            return False
        if not is_complete(outputs, task.spec.output_count):
            self._leave_running(task)
            return False
        is_winner = self._judge(task, completion, outputs, is_holder)
        while self._hopeful:
            index = self._hopeful.pop()
            for early in self.early.pop(index, []):
                if not self.tasks[index].is_final() and early.outputs is not None:
                    self._judge(self.tasks[index], early, early.outputs, False)
        return is_winner

    def take_hopeful(self) -> list[Completion]:
        """Return the successes that were set aside, and that a failure or the backlog has let go on."""
        found: list[Completion] = []
        while self._hopeful:
            found.extend(self.early.pop(self._hopeful.pop(), []))
        return found

    def expected_digest(self, task: Task, claimed: bytes = b"") -> bytes | None:
        """Return what `Layers.digest_for` does."""
        expected = expected_inputs_digest(self.tasks, task)
        if expected is None or not self.has_layers:
            return expected
        return self.layers.digest_for(self.tasks, task, claimed)

    def _judge(self, task: Task, completion: Completion, outputs: list[Output], is_holder: bool) -> bool:
        """Let a success win when its inputs are the winners' (P3); keep it when they have none yet."""
        expected = self.expected_digest(task, b"" if completion.node == REUSED else completion.inputs_digest)
        if expected is None:
            self.early.setdefault(task.index, []).append(completion)
            self._leave_running(task)
            return False
        is_conditional = completion.node == REUSED and completion.inputs_digest != expected
        if is_conditional and self.layers.is_offer_valid(self.tasks, task, completion.inputs_digest):
            completion = Completion(task.index, completion.attempt, REUSED, expected, 0.0, outputs, None)
        if expected != completion.inputs_digest:
            self._leave_running(task)
            return False
        if self.fan_outs.lists and self.fan_outs.has_other_items(task.index, outputs):
            self.fail(task, Failure(ERROR_TASK, "", OTHER_ITEMS))
            return False
        self._win(task, completion, outputs, is_holder)
        return True

    def _accept_duplicate(self, task: Task, completion: Completion, is_holder: bool) -> bool:
        self.counters.duplicates += 1
        if (
            task.outputs is None
            or completion.outputs is None
            or completion.inputs_digest != task.inputs_digest
        ):
            return False
        mine = [output.digest for output in task.outputs]
        if mine != [output.digest for output in completion.outputs]:
            self.counters.unsure += task.note_other(completion.node, completion.attempt, completion.outputs)
            return False
        if is_holder and not task.is_released:
            task.holders[completion.node] = True
            task.copy_count += 1
        return True

    def _win(self, task: Task, completion: Completion, outputs: list[Output], is_holder: bool) -> None:
        self._stop_all(task)
        if has_step_outputs(outputs) and not self.meta.has_numbered_steps:
            self.has_layers = task.is_kept = True
        if self.has_layers:
            self.layers.note_success(self.tasks, task, outputs, completion.node if is_holder else b"")
        self.counters.unsure += task.win(completion, outputs, is_holder)
        self.transition(task, DONE)
        self.outbox.has_changed = True
        self.outbox.won.append(task.index)
        if task.is_kept:
            self.outbox.updates.append(completion)
        self._tell_dependents(task)
        lineage_s = task.duration_s
        for producer in producers_of(task):
            source = self.tasks[producer]
            lineage_s += source.lineage_s / len(source.dependents)
            self._consume(source)
        task.lineage_s = 0.0 if task.has_data() else lineage_s
        self.release_if_idle(task)
        self._finish_groups()

    def _finish_groups(self) -> None:
        """Let the READY groups be DONE. That waits while tasks are added, whose counts are not made yet."""
        while self.groups.ready and not self._is_linking:
            group = self.groups.ready.pop()
            if group.state == READY and self.fan_outs.lacks_items(group.index):
                self.expansion.due_roots[group.index] = True
                continue
            digest = expected_inputs_digest(self.tasks, group) if group.state == READY else None
            if digest is not None:
                self.transition(group, DONE)
                group.is_released = False
                group.lost = None
                group.outputs = [Output(digest, 0, ENCODING_GROUP, b"")] * group.spec.output_count
                self.groups.by_task[group.index] = {}
                self.layers.note_group(group)
                self._tell_dependents(group)
                self.release_if_idle(group)

    def _tell_dependents(self, task: Task) -> None:
        if len(task.dependents) > self.slice_tasks:
            self.backlog.append(Fanout(task, None))
        else:
            # A dependent that becomes READY changes its edges to layers.
            for index in task.dependents[:] if self.has_layers else task.dependents:
                self._unblock(index)
        if self.backlog and self.early:  # counts of inputs are behind
            self._hopeful.extend([index for index in task.dependents if index in self.early])

    def _unblock(self, index: int) -> None:
        if self.tasks.unblock_packed(index):
            return
        mark = self.tasks.mark()
        dependent = self.tasks[index]
        dependent.waiting_count -= 1
        if dependent.waiting_count == 0:
            if dependent.state == WAITING:
                self.transition(dependent, READY)
            if index in self.early:
                self._hopeful.append(index)
        if self.tasks.mark() > mark and self._is_crowded():
            self.tasks.repack(mark)

    def fail(self, task: Task, failure: Failure) -> None:
        """End a task as failed, and with it all that need it; the whole job when it asked for that."""
        if task.is_final():
            return
        task.failure = failure
        self._end(task, FAILED, failure)
        if may_lack_edge(failure) and not self.meta.has_numbered_steps:
            self.fails_whole = False  # an edge may be missing, and only the other tasks can show which
        if failure.is_for_script() and not self.meta.is_alone:
            self.fails_whole = False  # the script goes on from what the other tasks make
        if self.fails_whole and not self.end.reason:
            self.end.explain(f"task {task.spec.name} failed: {failure.summary()}")
            self._cancel_rest()
        elif task.dependents:
            self.backlog.append(Fanout(task, dependency_failure(task)))
            self.work_off(len(self.backlog) - 1)

    def work_off(self, spared: int = 0) -> None:
        """Tell one slice of the dependents in the backlog, but not those of its first `spared` entries."""
        room = self.slice_tasks
        while room > 0 and len(self.backlog) > spared:
            fanout = self.backlog.pop()
            stop = min(fanout.position + room, len(fanout.dependents))
            indexes, room = fanout.dependents[fanout.position : stop], room - (stop - fanout.position)
            fanout.position = stop
            self.outbox.has_changed = True
            if stop < len(fanout.dependents):
                self.backlog.append(fanout)
            for index in indexes:
                if fanout.failure is None or self.tolerates(index, fanout.source):
                    self._unblock(index)
                elif not self.is_final_task(index):
                    self._end(self.tasks[index], FAILED, fanout.failure)
                    self.backlog.append(Fanout(self.tasks[index], fanout.failure))
        self._finish_groups()

    def cancel(self, reason: str) -> None:
        """Cancel every task that is not final yet."""
        self.is_cancelled = True
        self.outbox.has_changed = True
        self.end.explain(reason)
        self._cancel_rest()

    def _cancel_rest(self) -> None:
        """Cancel all that is not final, without unpacking: a million tasks would take longer than a lease."""
        self.tasks.cancel_packed()
        self.expansion.due_roots.clear()
        self.ready.clear()
        for index in self.groups.by_task:
            if self.tasks[index].state == DONE:
                self.tasks[index].is_released = True
                forget_bytes(self.tasks[index])
        for task in self.tasks.unpacked():
            if not task.is_final():
                self._stop_all(task)
                self.transition(task, CANCELLED)
                task.ahead = False
                task.failure = None
            if task.consumers_left:
                task.consumers_left = 0
                self.release_if_idle(task)
        self.counters.cancelled = self.counters.cancelled + self._unfinished()
        self.counters.ready = 0

    def _end(self, task: Task, state: int, failure: Failure | None) -> None:
        self._stop_all(task)
        self.transition(task, state)
        task.ahead = False
        task.failure = failure
        self.outbox.has_changed = True
        if state == FAILED and task.spec.kind != KIND_GROUP:
            self.outbox.updates.append(told_failure(task))
        for producer in producers_of(task):
            self._consume(self.tasks[producer])

    # Running

    def start(self, task: Task, node: NodeId, is_ahead: bool) -> int:
        """Give out a new attempt of a task to a node; return its number."""
        self.adopt(task, task.attempts + 1, node, is_ahead)
        self.urge(task)
        return task.attempts

    def begins_chain(self, task: Task) -> bool:
        """Return whether the few tasks that need this one should follow it at once; see `ranking`."""
        has_spare = self.counters.ready > SPARE_PER_SLOT * self.ready.slots
        return has_spare and not self.meta.is_in_order and 0 < len(task.dependents) <= LINKS_MAX

    def urge(self, task: Task) -> None:
        """Let the chain of a task that is about to run go before those that have not begun."""
        if self.begins_chain(task):
            for other in urge_chain(self.tasks, task):
                self.ready.push(other)

    def adopt(self, task: Task, attempt: int, node: NodeId, is_ahead: bool) -> None:
        """Take that an attempt of a task is under way on a node."""
        if not task.running:
            self.counters.running += 1
            self.counters.cpus_running += task.spec.options.cpus
        task.running[attempt] = node
        if task.spec.options.is_process:  # most are cancelled, and so complete no run
            self.history.run_s.setdefault(node, 0.0)
        self.note_attempt(task, attempt)
        self.transition(task, ASSIGNED)
        task.ahead = is_ahead
        task.targets = None
        task.is_outdated = False
        self.outbox.has_changed = True

    def note_attempt(self, task: Task, attempt: int) -> None:
        """Take that a task was given out so often, by whichever leader: its next number is a higher one."""
        self.counters.attempts += max(0, attempt - task.attempts)
        task.attempts = max(task.attempts, attempt)

    def stop(self, task: Task, attempt: int, node: NodeId) -> None:
        """Take that an attempt on a node is over; another node's of the same number is not touched."""
        if task.running.get(attempt) != node:
            return
        del task.running[attempt]
        if not task.running:
            task.running.clear()  # frees its table
            self.counters.running -= 1
            self.counters.cpus_running -= task.spec.options.cpus

    def give_back(self, task: Task, attempt: int) -> None:
        """Take that an attempt will bring nothing: the task may be given out again."""
        self.stop(task, attempt, task.running.get(attempt, b""))
        self._leave_running(task)

    def take_back(self, task: Task) -> None:
        """Have all attempts of a task cancelled; it may be given out again."""
        self._stop_all(task)
        self._leave_running(task)

    def _stop_all(self, task: Task) -> None:
        if not task.running:
            return
        for attempt, node in list(task.running.items()):
            self.stop(task, attempt, node)
            self.outbox.stopped.append((task.index, attempt, node))

    def _leave_running(self, task: Task) -> None:
        if task.state == ASSIGNED and not task.running:
            task.ahead = False
            self.outbox.has_changed = True
            self.transition(task, WAITING)
            if task.waiting_count == 0:
                self.transition(task, READY)

    # Objects

    def revive(self, task: Task) -> None:
        """Compute a DONE task's outputs again because they are gone (lineage), and what that needs.

        What needs a task that has failed or was cancelled since cannot be computed again and fails.
        """
        hopeless: list[tuple[Task, Task]] = []
        stack = [task]
        while stack:
            lost = stack.pop()
            if lost.state != DONE or lost.spec.kind == KIND_DATA:
                continue
            consumes = 0 if lost.is_consuming() else 1
            self.transition(lost, WAITING)
            lost.lose_outputs()
            if self.has_layers:
                self.layers.note_lost(lost)
            lost.holders = {}
            lost.copies = {}
            self.outbox.has_changed = True
            self._block_dependents(lost, stack)
            broken: Task | None = None
            for producer in producers_of(lost):
                source = self.tasks[producer]
                source.consumers_left += consumes
                source.is_released = False  # what nobody has been told to drop yet is still there
                if source.state == DONE and not is_available(source):
                    stack.append(source)
                elif source.state in (FAILED, CANCELLED) and not self.tolerates(lost.index, producer):
                    broken = source
            if broken is not None:
                hopeless.append((lost, broken))
            elif lost.waiting_count == 0:
                self.transition(lost, READY)
        for lost, needed in hopeless:
            self.fail(lost, dependency_failure(needed))
        self._finish_groups()

    def _block_dependents(self, task: Task, lost: list[Task]) -> None:
        """Let the dependents of a task wait for it again, and add to `lost` the groups that hold it."""
        for index in task.dependents:
            if self.tasks.is_packed(index):
                self.counters.ready -= 1 if self.tasks.block_packed(index) else 0
            else:
                self.tasks[index].waiting_count += 1
                if self.tasks[index].state == READY:
                    self.transition(self.tasks[index], WAITING)
            if index in self.groups.by_task and self.tasks[index].is_consuming():
                lost.append(self.tasks[index])

    def drop_holder(self, node: NodeId) -> None:
        """Take that a node has no objects of this job any more; revive what is needed and lost."""
        self.layers.forget_shown()
        for task in self.tasks.unpacked():
            if task.drop_node(node):
                if task.spec.kind == KIND_DATA and not is_available(task):
                    self.inputs.lost_with[node] = True
                self.revive_if_lost(task)

    def revive_if_lost(self, task: Task) -> None:
        """Revive a DONE task whose outputs have no holder although somebody still wants them."""
        if self.end.verdict or self.is_cancelled or (self.fails_whole and self.counters.failed > 0):
            return
        self.free_layers()
        if task.state == DONE and not task.is_released and self._is_needed(task) and not is_available(task):
            self.revive(task)

    def free_layers(self) -> None:
        """Free the versions of files that no task can need."""
        if self.has_layers and self.parts.has_all() and not self.fan_outs.templates:  # readers may be to come
            self.layers.free(self.tasks)

    def unkeep(self, task: Task) -> None:
        """Take that the client no longer wants a task's outputs."""
        task.is_kept = False
        self.outbox.has_changed = self.outbox.has_changed or task.index in self.inputs.stubs
        self.release_if_idle(task)

    def pin(self, tasks: list[int]) -> None:
        """Keep these outputs, and no longer those pinned before: the client fetches them for a checkpoint."""
        for index in self.checkpoints.pin(tasks):
            if index in self.tasks:
                self.release_if_idle(self.tasks[index])

    def _consume(self, source: Task) -> None:
        source.consumers_left -= 1
        self.release_if_idle(source)

    def release_groups(self) -> None:
        """Release one slice of the idle groups, unless they are needed again."""
        room = self.slice_tasks
        while room > 0 and self.groups.idle:
            group = self.tasks[self.groups.idle.popitem()[0]]
            room -= len(group.spec.inputs) // 2
            self.release_if_idle(group, True)

    def release_if_idle(self, task: Task, is_due: bool = False) -> None:
        """Release outputs that nobody needs, unless they could not be had again: data, and what differs.

        A large group waits until it `is_due`, since a task may end that has used many of them.
        """
        if self.has_layers and not task.consumers_left and task.state == DONE and self.parts.has_all():
            self.layers.forget_stack(task)
        is_unique = task.spec.kind == KIND_DATA or task.is_unsure
        if task.state == DONE and not (task.is_released or is_unique or self._is_needed(task)):
            if self._is_for_retry(task):
                return
            holds_members = task.spec.kind == KIND_GROUP and task.is_consuming()
            if holds_members and not is_due and 2 * len(task.spec.inputs) > self.slice_tasks:
                self.groups.idle[task.index] = True
                return
            task.is_released = True
            self.outbox.released.append(task.index)
            if holds_members:
                described = task.copies
                forget_bytes(task)
                task.copies = described
                for producer in producers_of(task):
                    self._consume(self.tasks[producer])
            elif not task.has_data():  # it could not be packed before
                self.tasks.finished.append(task.index)

    def _is_for_retry(self, task: Task) -> bool:
        """Return whether a stored result is the input of a failed task, for a retry or `swarm debug`.

        In a script's graph, or one with fan-outs, the inputs of cancelled tasks stay too.
        """
        has_keys = len(self.keys.data) > 0 or len(self.fan_outs.templates) > 0
        if not (has_keys or self.counters.failed) or self.meta.is_session or task.has_data():
            return False
        for index in task.dependents:
            readers = (
                list(self.tasks[index].dependents)
                if self.counters.failed and index in self.groups.by_task
                else [index]
            )
            for reader in readers:
                state = self.tasks.state_of(reader)
                if state == FAILED or (state != DONE and has_keys):
                    return True
        return False

    def keeps_spares(self) -> bool:
        """Return whether released outputs may stay on their nodes, in case that a later result is lost."""
        return not (self.meta.is_session or self.end.verdict or self.replicas.is_short_of_room)

    def _is_needed(self, task: Task) -> bool:
        """Return whether somebody needs the outputs, or a part that is to come may: a session says if so."""
        is_used = task.is_kept or task.consumers_left > 0 or task.index in self.checkpoints.pinned
        return is_used or not (self.meta.is_session or self.parts.has_all())

    # Views

    def counts(self) -> list[int]:
        """Return [total, done, failed, running] of the tasks that are not mere data."""
        done, failed, _ = self.checkpoints.forgotten
        return [
            self.counters.work,
            self.counters.done - self.counters.data + done,
            self.counters.failed + failed,
            self.counters.running,
        ]

    def is_single(self) -> bool:
        """Return whether its last task is all its work, apart from downloads of that task's packages."""
        return (self.counters.work == 1 and not self.fan_outs.templates) or self.meta.has_snapshot

    def payload_of(self, task: Task) -> bytes:
        """Return the payload of a task, b"" while its client has yet to lend it."""
        call = self.inputs.calls.held.get(task.index)
        return task.spec.payload if call is None else call.payload

    def is_held_back(self, index: int) -> bool:
        """Return whether a task may get no new attempt: it is suspended, or lacks its payload."""
        return index in self.pause.tasks or self.inputs.calls.lacks(index)

    def is_final_task(self, index: int) -> bool:
        """Return whether a task is known and nothing more is to be done for it."""
        return self.tasks.state_of(index) >= DONE if index in self.tasks else index < self.counters.tasks

    def told_reason(self) -> str:
        """Return what people are told: why it ended as it did, or why it cannot go on at present."""
        if self.client.left_at_part == self.parts.added and not (self.end.verdict or self.parts.has_all()):
            cure = "wake its machine if that sleeps, or submit the job again if the command has ended"
            return f"waiting: {self.meta.submitter or 'its client'} has not sent all tasks yet; {cure}"
        return self.end.reason or (
            "" if self.end.verdict else SAFEKEEPING if self.end.is_safekeeping else self.pause.reason
        )

    def is_complete(self) -> bool:
        """Return whether all parts are here and every task is final."""
        has_ended = (
            self.parts.has_all() or self.is_cancelled or (self.fails_whole and self.counters.failed > 0)
        )
        return has_ended and not (self._unfinished() or self.expansion.due_roots)
