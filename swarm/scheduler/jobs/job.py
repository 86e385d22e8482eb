"""A job as the leader sees it: its task graph, computed from facts, and what may run next.

Everything here is recomputed from parts and completions by whoever leads; nothing is stored. The
states and their changes are drawn in `task_states`. Invariants, checked by `tests/audit.py`:

J1 A task's `waiting_count` is the number of its producers that are neither DONE nor have FAILED in a way that
   it tolerates, or are still in `backlog`.
J2 READY means `waiting_count` is 0; a READY task is in its heap, unless it is suspended, delayed or planned.
J3 `consumers_left` is the number of a task's dependents that are not final, or are groups that hold it.
J4 A DONE task has outputs, unless released; a success counts only while its inputs' digests equal the
   winners' (promise P3; `outdated` sees to that when a winner is replaced).
J5 The counters of the job equal a recount.
"""

from __future__ import annotations

import heapq
import math
from array import array
from typing import Final, final

from swarm.core.ids import DIGEST_SIZE, INDEX_MAX, AttemptKey, JobId, NodeId
from swarm.scheduler.jobs.estimates import Estimates
from swarm.scheduler.jobs.history import History
from swarm.scheduler.jobs.layers import Layers
from swarm.scheduler.jobs.parentage import (
    NO_LIFE,
    ScriptAttempt,
    account_of,
    attempt_of,
    caller_of,
    life_of,
    parent_of,
)
from swarm.scheduler.jobs.ranking import (
    LINKS_MAX,
    SPARE_PER_SLOT,
    HeapKeys,
    index_of,
    rank_new_tasks,
    urge_chain,
)
from swarm.scheduler.jobs.review import Review
from swarm.scheduler.jobs.stages import Outlook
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
from swarm.scheduler.jobs.task_table import ITEMS_PART, TaskTable
from swarm.scheduler.records.borrowed_calls import BorrowedCalls
from swarm.scheduler.records.failure_details import FailureDetails
from swarm.scheduler.records.job_facts import Holding
from swarm.wire.checkpoint import Checkpoint, Scope
from swarm.wire.facts import REUSED, Completion, Failure, Output
from swarm.wire.fan_outs import TEMPLATE_TAG
from swarm.wire.job_part import (
    COMMANDS,
    DIGEST_KEY,
    HOME,
    KEYS,
    KEYS_MAX,
    STEPS,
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
from swarm.wire.snapshots import PAYLOAD_KEY
from swarm.wire.step_outputs import has_step_outputs, is_complete, may_lack_edge

VERDICT_DONE: Final = "done"
VERDICT_FAILED: Final = "failed"
VERDICT_CANCELLED: Final = "cancelled"
VERDICTS: Final = (VERDICT_DONE, VERDICT_FAILED, VERDICT_CANCELLED)
SAFEKEEPING: Final = "its large results are being written to disk"
OTHER_ITEMS: Final = (
    "it has run again after a node was lost, and has found other items than before; submit the job again"
)
UNPACKED_BYTES_MAX: Final = 16 * 1024 * 1024
"""Fewer tasks stay unpacked where their payloads would take more: each is a copy of bytes in the record."""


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
    """The tasks of one job and their states.

    Attributes:
        job: its id.
        order: position among the leader's jobs, older first.
        tasks: by index, without those that a checkpoint has forgotten.
        unpacked_max: with more unfinished tasks than these, further ones are packed; see `task_table`.
        slice_tasks: how many tasks one step of a long operation handles.
        backlog: what did not fit into the step in which a task ended; `work_off` continues it.
        slots: of the mesh, as of the last pass in which the job had ready tasks to spare.
        retry_plan, has_lost_segments, digests: see `resubmit` and `reruns.submitted`.
        groups: the tasks that are groups (see `groups`) -> bytes that a reader lacks, by node, once asked.
        data_members: of each group, those that are data.
        idle_groups: large ones that nobody needs any more; `release_groups` releases them.
        task_count, work_count: how many it has had, and how many of those are not data.
        member_count: of all groups that it has had.
        meta: that of its first part.
        digest_key: the `DIGEST_KEY` in it, b"" for none.
        items: done and in all, as its client has reported them to this leader; -1 where unknown.
        scope, checkpoint_part: of the checkpoint that was applied last, and the number of its part.
        next_checkpoint, next_checkpoint_part: a newer one that waits for parts.
        forgotten: tasks done, tasks failed and attempts that checkpoints took out of `tasks`.
        checkpointed: settled tasks with large outputs.
        classes: the different options of its tasks -> the `klass` of the tasks that have them.
        has_brought: whether some of its data was put into the stores of nodes, and may be out of reach.
        has_steps, has_numbered_steps: whether its meta has `COMMANDS` or `STEPS`, and the latter.
        has_layers: whether a task has written files that the leader passes on.
        layers, fan_outs: see there.
        due_roots: the roots of fan-outs that are READY, and whose items `expansion` has yet to add.
        ahead_of_items: by task, the completions of items that do not exist, and may never.
        has_pinned: whether some of its tasks are pinned to a node.
        lent: the data that its client can send again -> whether it is due for replicas.
        home, is_attached: the nodes on its submitter's machine, and whether the submitter still waits there.
        has_lender: whether the client that lends is there.
        lost_with: the nodes that were lost with the last copy of some data.
        left_at_part: how many parts it had when its last client hung up, -1 if none has or it is a session.
        passed_by, calls: those of its record.
        stubs: lent calls of which this leader has found only a stub, until they have their results again.
        untold: the successes that watchers are told only then.
        has_speculative: whether some of its tasks may get a second copy.
        has_validation: whether some of its tasks have a quorum.
        disagreement: why one of those cannot go on at present, "" when all can.
        ready: per class, a heap of `HeapKeys`; stale entries are skipped when popped.
        wanted_runs: kinds of begun tasks with a quorum that lack a run -> whether a node could take it.
        left_out, misses_program: see `swarm.scheduler.placement.left_out`.
        review: None until a run has come with evidence. Its open tasks may be READY and in no heap.
        planned_kinds: classes of the READY tasks that a plan holds; those are in no heap meanwhile.
        is_in_order: whether ready tasks start in the order of their submission: all ranks stay 0.
        caller: the run of a function that submits it, None for others; it ends with that.
        script, script_attempt, keys, is_abandoned: of a script's job; see `swarm.scheduler.jobs.reruns`.
        account: whose share of the mesh it uses: its submitter's, or that of the job whose task submitted it.
        parent: that job, until `inherit` has taken all from it; b"" for none.
        parent_priority: of that job; it is added to its own.
        owner: the job that it ends with, instead of with its client or its caller's return; b"" for none.
        depth: how deeply it is nested in such runs, 0 until `placement.nesting` has needed to know.
        retry_of, shift: the job that this one retries, b"" for none; task i of that is task i + shift here.
        offered: nodes that said that they have parts of the job, on disk or not.
        is_withheld: whether its keepers do not have its end on their disks yet, so that nobody is told of it.
        records: nodes that keep the job's record -> what they keep.
        updates: completions that watchers have not been told yet.
        told_gist, progress_at: state, start, reason and size of `left_out` told last, and when they may be
            sent an update that has nothing new but counts.
        history: when and where its tasks ran.
        released: tasks whose outputs nobody needs any more; the scheduler tells their holders.
        stopped: (task, attempt, node) of attempts that are of no use any more; the scheduler cancels them.
        early: per task, successes that wait for the winners of their inputs.
        won: tasks that became DONE by a completion; the scheduler checks that their outputs can be had.
        stall: why some of it cannot be placed at present, "" when all can.
        verdict: "" while it runs; an ended job runs nothing again.
        is_safekeeping: whether all its tasks are final, and its verdict waits for large results to be safe.
        is_discarded: whether whoever cancelled it wants nothing of it kept; only this leader knows that.
        is_crowded_out: whether it has ended and later jobs need its memory.
        is_short_of_room: whether a store may have been full while it ran; see `replication.spare_results`.
        is_loading: whether the leader has yet to read all of its record; nothing is decided meanwhile.
        is_reloaded: whether it had ended before this leader came.
        is_restored: whether lost results have returned with its end, and were not computed again.
        is_suspended: whether nothing of it is given out because somebody said so; `stall` says it.
        suspended_tasks: the same for single tasks; those that are READY may be in no heap meanwhile.
    """

    def __init__(
        self, job: JobId, order: int, now: float, unpacked_max: int = INDEX_MAX, slice_tasks: int = 2_000
    ) -> None:
        self.job: Final = job
        self.order: Final = order
        self.name = ""
        self.submitter = ""
        self.account = ""
        self.parent = b""
        self.parent_priority = 0
        self.is_session = False
        self.fails_whole = True
        self.is_in_order = False
        self.has_steps = False
        self.has_numbered_steps = False
        self.has_layers = False
        self.retry_of = b""
        self.shift = 0
        self.owner = b""
        self.caller: AttemptKey | None = None
        self.script_attempt: ScriptAttempt | None = None
        self.script = b""
        self.life = NO_LIFE
        self.keys = bytearray()
        self.is_abandoned = False
        self._parts: dict[int, tuple[int, int, bytes]] = {}
        self.tasks = TaskTable([], self._parts, job)
        self.fan_outs: Final = self.tasks.fan_outs  # only sessions get other tables, and they have none
        self.layers: Final = Layers(self.fan_outs)
        self.due_roots: Final[dict[int, bool]] = {}
        self.ahead_of_items: Final[dict[int, list[Completion]]] = {}
        self.unpacked_max = unpacked_max
        self.slice_tasks = slice_tasks
        self.slots = 1.0
        self._heavy_bytes = 0
        self.backlog: list[Fanout] = []
        self.retry_plan: object = None
        self.digests: list[bytes] = []
        self.groups: dict[int, dict[NodeId, int]] = {}
        self.data_members: dict[int, list[int]] = {}
        self.idle_groups: dict[int, bool] = {}
        self.member_count = 0
        self._ready_groups: list[Task] = []
        self._is_linking = False
        self.has_lost_segments = False
        self.task_count = 0
        self.work_count = 0
        self.depth = 0
        self.meta: dict[str, object] = {}
        self.digest_key = b""
        self.outlook: Final = Outlook()
        self.scope: Scope | None = None
        self.next_checkpoint: Checkpoint | None = None
        self.checkpoint_part = -1
        self.next_checkpoint_part = -1
        self.forgotten = (0, 0, 0)
        self.items = (-1, -1)
        self.pool_calls = (-1, -1)
        self.checkpointed: list[Task] = []
        self._pinned: dict[int, bool] = {}
        self.parts_added = 0
        self.parts_total = 0
        self.parts_waiting: dict[int, JobPart] = {}
        self._rest: JobPart | None = None  # of the part that was added last
        self.is_cancelled = False
        self.has_brought = False
        self.changed = True
        self.lent: Final[dict[int, bool]] = {}
        self.lost_with: Final[dict[NodeId, bool]] = {}
        self.has_lender = False
        self.left_at_part = -1
        self.home: dict[NodeId, bool] = {}
        self.is_attached = False
        self.passed_by: dict[int, list[NodeId]] = {}
        self.calls = BorrowedCalls()
        self.stubs: dict[int, bool] = {}
        self.untold: dict[int, bool] = {}
        self.classes: dict[TaskOptions, int] = {}
        self.ready: list[list[int]] = []
        self._keys: Final = HeapKeys()
        self.planned_kinds: dict[int, bool] = {}
        self.wanted_runs: dict[TaskOptions, bool] = {}
        self.priority = 0
        self.ready_count = 0
        self._last_class = 0
        self.suspended_tasks: dict[int, bool] = {}
        self.done = 0
        self.failed = 0
        self.cancelled = 0
        self.running = 0
        self.data = 0
        self.attempts = 0
        self.duplicates = 0
        self.unsure = 0
        self.cpus_running = 0.0
        self.verdict = ""
        self.reason = ""
        self.stall = ""
        self.disagreement = ""
        self.is_discarded = False
        self.has_speculative = False
        self.has_validation = False
        self.has_pinned = False
        self.is_loading = False
        self.is_restored = False
        self.misses_program = False
        self.is_short_of_room = False
        self.left_out: dict[tuple[NodeId, bytes], list[object]] = {}
        self.review: Review | None = None
        self.is_reloaded = False
        self.is_suspended = False
        self.is_withheld = False
        self.is_safekeeping = False
        self.started_at: Final = now
        self.kept_bytes = 0
        self.ended_at = 0.0
        self.is_crowded_out = False
        self.offered: dict[NodeId, bool] = {}
        self.records: dict[NodeId, Holding] = {}
        self.updates: list[Completion] = []
        self.told_gist = ("", 0, "", 0)
        self.progress_at = -math.inf
        self.details = FailureDetails()
        self.history = History()
        self.released: list[int] = []
        self.stopped: list[tuple[int, int, NodeId]] = []
        self.early: dict[int, list[Completion]] = {}
        self.won: list[int] = []
        self._hopeful: list[int] = []
        self._tolerated: Final[dict[int, dict[int, bool]]] = {}  # `tolerated_producers`, where there are any
        self._last_options: TaskOptions | None = None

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
        is_group = task.spec.kind == KIND_GROUP
        if before == READY and not is_group:
            self.ready_count -= 1
            heap = self.ready[task.klass]
            # Stale entries go early, lest one pop skip a million.
            while state >= DONE and heap and self.tasks.state_of(index_of(heap[0])) != READY:
                heapq.heappop(heap)
        elif before == DONE and not is_group:
            self.done -= 1
        if state == READY:
            if is_group:
                self._ready_groups.append(task)
            else:
                self.ready_count += 1
                heapq.heappush(self.ready[task.klass], self._keys.of(task))
        elif state == DONE and not is_group:
            self.done += 1
            self.tasks.finished.append(task.index)
        elif state > DONE:
            self.failed += 1 if state == FAILED and not is_group else 0
            self.cancelled += 1 if state == CANCELLED and not is_group else 0
            self.tasks.finished.append(task.index)

    def _link_layers(self, task: Task) -> bool:
        """Give a task its edges to layers; return False if it has to wait for some that were lost."""
        self.layers.link(self.tasks, task, [])
        if task.waiting_count and task.state == READY:
            self.transition(task, WAITING)
        return not task.waiting_count

    def has_layers_for(self, task: Task) -> bool:
        """Return whether a task can get its layers. Else it waits for them to be made again, or fails."""
        lacking = self.layers.lacking(self.tasks, task)
        for source in lacking if task.state == READY else []:
            if source.state > DONE:
                self.fail(task, dependency_failure(source))
            self.revive(source)
        if lacking and task.state == READY and self._link_layers(task):
            self.push_back(task)
        return not lacking

    # Building

    def add_part(self, number: int, part: JobPart, estimates: Estimates, most: int = INDEX_MAX) -> None:
        """Take a part; it joins the graph once all parts before it have, or a checkpoint stands for them."""
        if number < self.parts_added or number in self.parts_waiting:
            return
        self.parts_waiting[number] = part
        for index in part.lent_tasks():
            self.lent[index] = False
        if part.checkpoint is not None and number > self.next_checkpoint_part:
            self.next_checkpoint = part.checkpoint
            self.next_checkpoint_part = number
        self.add_waiting(estimates, most)

    def skip_to(self, checkpoint: Checkpoint, estimates: Estimates) -> None:
        """Add the open tasks of the parts that a checkpoint covers and that were not added, and go on."""
        scope = checkpoint.scope
        work_count = max(self.work_count, checkpoint.work_count)
        for number in sorted([number for number in self.parts_waiting if number < scope.parts]):
            part = self.parts_waiting.pop(number)
            first = part.first_task
            tasks = [Task(first + at, spec) for at, spec in enumerate(part.tasks) if first + at in scope.open]
            self._add_tasks(number, tasks, estimates)
        self.parts_added = max(self.parts_added, scope.parts)
        self.task_count = max(self.task_count, scope.tasks)
        self.work_count = work_count
        self._rebuild_table(self.tasks.values())
        covered = [task for task in self.tasks.values() if scope.covers(task.index)]
        for task, shown in zip(covered, checkpoint.numbers, strict=False):
            task.number = shown - 1
        self.add_waiting(estimates)

    def add_waiting(self, estimates: Estimates, most: int = INDEX_MAX) -> int:
        """Add the next tasks of the parts that have come, about `most`; return their `size`.

        A session takes all: a checkpoint must not meet half a part, and its client bounds its parts.
        """
        count = self.size()
        while self.has_waiting() and (self.is_session or self.size() - count < most):
            part = self._rest
            if part is None:
                part = self.parts_waiting.pop(self.parts_added)
                self.parts_added += 1
            self._rest = None
            if len(part.tasks) > most and not (self.is_session or part.meta.get("session") is True):
                self._rest = JobPart(part.first_task + most, part.meta, part.tasks[most:], part.blob)
                part = JobPart(part.first_task, part.meta, part.tasks[:most], part.blob)
            self._append(part, estimates)
        self.changed = True
        return self.size() - count

    def size(self) -> int:
        """Return the work that it was to add its parts, in tasks; each member of a group counts as one."""
        return self.task_count + self.member_count

    def has_waiting(self) -> bool:
        """Return whether `add_waiting` has more to add."""
        return self._rest is not None or self.parts_added in self.parts_waiting

    def _append(self, part: JobPart, estimates: Estimates) -> None:
        number, first = self.parts_added - 1, self.task_count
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
        keys = part.meta.get(KEYS)
        if isinstance(keys, bytes) and len(self.keys) == first * DIGEST_SIZE and first < KEYS_MAX:
            self.keys.extend(keys)
        self.task_count += len(part.tasks)
        tasks = [self._new_task(first + at, spec) for at, spec in enumerate(part.tasks)]
        self._add_tasks(number, tasks, estimates)
        self.tasks.repack(mark)
        if tasks and part.blob:
            self._parts[number] = (self._parts.get(number, (first, 0, b""))[0], self.task_count, part.blob)
            if len(part.blob) * self.unpacked_max > UNPACKED_BYTES_MAX * len(tasks):
                self._heavy_bytes += sum([len(spec.payload) for spec in part.tasks])
                if self._heavy_bytes > UNPACKED_BYTES_MAX:
                    fitting = UNPACKED_BYTES_MAX * len(self.tasks) // self._heavy_bytes
                    self.unpacked_max = min(self.unpacked_max, fitting)
        if is_behind or self._is_crowded():
            for task in tasks:
                self.tasks.pack(task)

    def _new_task(self, index: int, spec: TaskSpec) -> Task:
        is_template = TEMPLATE_TAG in spec.options.tags and not self.is_session
        return Task(index, self.fan_outs.add(index, spec) if is_template else spec)

    def add_items(self, tasks: list[Task], estimates: Estimates) -> None:
        """Add tasks of a fan-out, each behind its inputs, and make them members of their joins."""
        mark = self.tasks.mark()
        self.task_count = max(self.task_count, max([task.index for task in tasks]) + 1)
        self._parts[ITEMS_PART] = (self.fan_outs.first, self.task_count, b"")
        for task in tasks:
            for index in self.fan_outs.joins[self.fan_outs.template_of(task.index)]:
                self._join(self.tasks[index], task)
        self._add_tasks(ITEMS_PART, tasks, estimates)
        self.tasks.repack(mark)
        self.changed = True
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
        self._ready_groups.append(root)
        self._finish_groups()

    def lacks(self, index: int) -> bool:
        """Return whether a task may still come, with a part or as an item."""
        return index >= self.task_count or (self.fan_outs.is_item(index) and index not in self.tasks)

    def key_of(self, index: int) -> bytes:
        """Return the key of a task, b"" if it has none."""
        start = self.fan_outs.template_of(index) * DIGEST_SIZE
        key = bytes(self.keys[start : start + DIGEST_SIZE])
        return self.fan_outs.key_of(index, key) if key and self.fan_outs.is_item(index) else key

    def _is_crowded(self) -> bool:
        return self._unfinished() - self.tasks.packed_unfinished > self.unpacked_max

    def has_unfinished(self) -> bool:
        """Return whether some of the tasks that it has so far are not final."""
        return self._unfinished() > 0

    def _unfinished(self) -> int:
        return len(self.tasks) - len(self.groups) - self.done - self.failed - self.cancelled

    def _spared(self) -> int:
        return self.unpacked_max // (100 if self.verdict else 1)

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
            self.tasks.pack(task)
        return evicted

    def _rebuild_table(self, tasks: list[Task]) -> None:
        """Let the job have these tasks, and hold no part of which a checkpoint has left none."""
        numbers = {task.part: True for task in tasks if not task.is_settled}
        self._parts = {number: part for number, part in self._parts.items() if number in numbers}
        self.tasks = TaskTable(tasks, self._parts, self.job)
        self._heavy_bytes = 0

    def _add_tasks(self, number: int, tasks: list[Task], estimates: Estimates) -> None:
        for task in tasks:
            self.work_count += 0 if task.is_data else 1
            task.number = self.work_count - 1
            task.part = number
            self._link(task)
        if not self.is_in_order:
            rank_new_tasks(self.tasks, tasks, estimates)
        self._is_linking = True
        for task in tasks:
            self._activate(task)
        self._is_linking = False
        self._finish_groups()

    def _link(self, task: Task) -> None:
        self.tasks.put(task)
        task.klass = self._class_of(task.spec.options)
        is_group = task.spec.kind == KIND_GROUP
        if is_group:
            self.groups[task.index] = {}
            self.data_members[task.index] = []
            self.member_count += len(task.spec.inputs) // 2
        if task.spec.options.tolerated:
            self._tolerated[task.index] = tolerated_producers(task)
        consumes = 1 if task.is_consuming() else 0
        for producer in producers_of(task):
            source = self.tasks.get(producer) or self._stand_in(producer)
            source.dependents.append(task.index)
            source.consumers_left += consumes
            if is_group and source.spec.kind == KIND_DATA:
                self.data_members[task.index].append(producer)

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
        self.failed += 1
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
        self.classes = {}
        self.ready = []
        self.checkpointed = []
        self.groups = {}
        self.data_members = {}
        self.idle_groups = {}
        self.backlog = [fanout for fanout in self.backlog if fanout.failure is not None]
        self.done = 0
        self.failed = 0
        self.cancelled = 0
        self.data = 0
        self.ready_count = 0
        self.attempts = self.forgotten[2]
        self.has_brought = False
        self.details = FailureDetails()
        for task in tasks:
            task.dependents = array("I")
            task.consumers_left = 0
            self._link(task)
            task.waiting_count = len([one for one in producers_of(task) if self.tasks[one].state != DONE])
            self._count(task)
            if task.state == WAITING and task.waiting_count == 0:
                self.transition(task, READY)
        self.released = [index for index in self.released if self.may_run(index)]
        self.early = {index: found for index, found in self.early.items() if self.may_run(index)}
        self.suspended_tasks = {index: True for index in self.suspended_tasks if self.may_run(index)}
        self._finish_groups()
        for task in tasks:
            self.release_if_idle(task)

    def _count(self, task: Task) -> None:
        if task.spec.kind == KIND_GROUP:
            return
        self.attempts += task.attempts
        self.done += 1 if task.state == DONE else 0
        self.failed += 1 if task.state == FAILED else 0
        self.cancelled += 1 if task.state == CANCELLED else 0
        self.data += 1 if task.is_data and task.state == DONE else 0
        if task.spec.kind == KIND_DATA and task.state == DONE and not task.has_data():
            self.has_brought = True
            if task.is_settled:
                self.checkpointed.append(task)

    def _class_of(self, options: TaskOptions) -> int:
        if self.classes and self._last_options is options:
            return self._last_class
        klass = self.classes.setdefault(options, len(self.classes))
        self._last_options = options
        self._last_class = klass
        if klass == len(self.ready):
            self.ready.append([])
            self.has_pinned = self.has_pinned or len(options.pin) > 0
            self.has_speculative = self.has_speculative or options.is_speculative
            self.has_validation = self.has_validation or options.validation is not None
        return klass

    def read_meta(self, meta: dict[str, object]) -> None:
        """Take what the first part says about the whole job."""
        self.meta = meta
        name, submitter = meta.get("name"), meta.get("submitter")
        self.name = name[:200] if isinstance(name, str) else ""
        self.submitter = submitter[:200] if isinstance(submitter, str) else ""
        self.account = account_of(self.submitter)
        self.parent = parent_of(meta)
        self.is_session = meta.get("session") is True
        self.script = self.parent
        self.is_in_order = meta.get("in_order") is True
        self.has_numbered_steps = meta.get(STEPS) is True
        self.has_steps = self.has_numbered_steps or meta.get(COMMANDS) is True
        digest_key = meta.get(DIGEST_KEY)
        self.digest_key = digest_key if isinstance(digest_key, bytes) else b""
        self.life = life_of(meta)
        self.caller = caller_of(meta)
        self.script_attempt = attempt_of(meta)
        self.fails_whole = meta.get("on_error", "continue" if self.is_session else "fail") == "fail"
        owner, home = meta.get("owner"), meta.get(HOME)
        if isinstance(home, list):
            self.home = {node: True for node in home if isinstance(node, bytes)}
        self.owner = owner if isinstance(owner, bytes) and owner != self.job else b""
        retry_of, shift = meta.get("retry_of"), meta.get("shift")
        if isinstance(retry_of, bytes) and isinstance(shift, int):
            self.retry_of = retry_of
            self.shift = shift
        priority = meta.get("priority", 0)
        self.priority = priority if isinstance(priority, int) else 0

    def inherit(self, jobs: dict[JobId, Job]) -> None:
        """Take the account and the priority of the job whose task submitted this one, once that is known."""
        parent = jobs.get(self.parent)
        if parent is not None and parent.meta:
            self.account = parent.account
            self.parent_priority = parent.priority + parent.parent_priority
            if parent.is_attached and self.is_session:
                self.home = parent.home
            if not parent.parent:
                self.parent = b""

    def _activate(self, task: Task) -> None:
        if task.spec.kind == KIND_DATA and not task.is_final():
            output = data_output_untrusted(task.spec.payload)
            self.has_brought = self.has_brought or output.data is None
            task.outputs = [output]
            self.transition(task, DONE)
            self.data += 1
            return
        broken: Task | None = None
        # Counted anew: a task of the same part may have revived a producer of this one already.
        task.waiting_count = 0
        producers = producers_of(task)
        if task.index in self._tolerated:
            producers = [producer for producer in producers if not self.tolerates(task.index, producer)]
        for producer in producers:
            source = self.tasks[producer]
            if source.state != DONE:
                task.waiting_count += 1
            is_nested = task.is_data and producer in self.groups and task.index not in self.fan_outs.templates
            if source.state in (FAILED, CANCELLED) or is_nested:  # only templates may take groups
                broken = source
        if task.is_final():  # such a producer could not be made again
            return
        is_over = self.verdict != "" and not self.is_reloaded
        if self.is_cancelled or is_over or (self.fails_whole and self.failed > 0):
            self._end(task, CANCELLED, None)
            return
        if broken is not None:
            self._end(task, FAILED, dependency_failure(broken))
            return
        for producer in producers:
            source = self.tasks[producer]
            if source.is_released or source.is_unsure:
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
        self.duplicates += 1
        if (
            task.outputs is None
            or completion.outputs is None
            or completion.inputs_digest != task.inputs_digest
        ):
            return False
        mine = [output.digest for output in task.outputs]
        if mine != [output.digest for output in completion.outputs]:
            self.unsure += task.note_other(completion.node, completion.attempt, completion.outputs)
            return False
        if is_holder and not task.is_released:
            task.holders[completion.node] = True
            task.copy_count += 1
        return True

    def _win(self, task: Task, completion: Completion, outputs: list[Output], is_holder: bool) -> None:
        self._stop_all(task)
        if has_step_outputs(outputs) and not self.has_numbered_steps:
            self.has_layers = task.is_kept = True
        if self.has_layers:
            self.layers.note_success(self.tasks, task, outputs, completion.node if is_holder else b"")
        self.unsure += task.win(completion, outputs, is_holder)
        self.transition(task, DONE)
        self.changed = True
        self.won.append(task.index)
        if task.is_kept:
            self.updates.append(completion)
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
        while self._ready_groups and not self._is_linking:
            group = self._ready_groups.pop()
            if group.state == READY and self.fan_outs.lacks_items(group.index):
                self.due_roots[group.index] = True
                continue
            digest = expected_inputs_digest(self.tasks, group) if group.state == READY else None
            if digest is not None:
                self.transition(group, DONE)
                group.is_released = False
                group.lost = None
                group.outputs = [Output(digest, 0, ENCODING_GROUP, b"")] * group.spec.output_count
                self.groups[group.index] = {}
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
        if may_lack_edge(failure) and not self.has_numbered_steps:
            self.fails_whole = False  # an edge may be missing, and only the other tasks can show which
        if self.fails_whole and not self.reason:
            self.reason = f"task {task.spec.name} failed: {failure.summary()}"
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
            self.changed = True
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
        self.changed = True
        self.reason = self.reason or reason
        self._cancel_rest()

    def _cancel_rest(self) -> None:
        """Cancel all that is not final, without unpacking: a million tasks would take longer than a lease."""
        self.tasks.cancel_packed()
        self.due_roots.clear()
        self.ready = [[] for _ in self.ready]
        for index in self.groups:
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
        self.cancelled = self.cancelled + self._unfinished()
        self.ready_count = 0

    def _end(self, task: Task, state: int, failure: Failure | None) -> None:
        self._stop_all(task)
        self.transition(task, state)
        task.ahead = False
        task.failure = failure
        self.changed = True
        if state == FAILED and task.spec.kind != KIND_GROUP:
            self.updates.append(told_failure(task))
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
        has_spare = self.ready_count > SPARE_PER_SLOT * self.slots
        return has_spare and not self.is_in_order and 0 < len(task.dependents) <= LINKS_MAX

    def urge(self, task: Task) -> None:
        """Let the chain of a task that is about to run go before those that have not begun."""
        if self.begins_chain(task):
            for other in urge_chain(self.tasks, task):
                self.push_back(other)

    def adopt(self, task: Task, attempt: int, node: NodeId, is_ahead: bool) -> None:
        """Take that an attempt of a task is under way on a node."""
        if not task.running:
            self.running += 1
            self.cpus_running += task.spec.options.cpus
        task.running[attempt] = node
        if task.spec.options.is_process:  # most are cancelled, and so complete no run
            self.history.run_s.setdefault(node, 0.0)
        self.note_attempt(task, attempt)
        self.transition(task, ASSIGNED)
        task.ahead = is_ahead
        task.is_outdated = False
        self.changed = True

    def note_attempt(self, task: Task, attempt: int) -> None:
        """Take that a task was given out so often, by whichever leader: its next number is a higher one."""
        self.attempts += max(0, attempt - task.attempts)
        task.attempts = max(task.attempts, attempt)

    def stop(self, task: Task, attempt: int, node: NodeId) -> None:
        """Take that an attempt on a node is over; another node's of the same number is not touched."""
        if task.running.get(attempt) != node:
            return
        del task.running[attempt]
        if not task.running:
            task.running.clear()  # frees its table
            self.running -= 1
            self.cpus_running -= task.spec.options.cpus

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
            self.stopped.append((task.index, attempt, node))

    def _leave_running(self, task: Task) -> None:
        if task.state == ASSIGNED and not task.running:
            task.ahead = False
            self.changed = True
            self.transition(task, WAITING)
            if task.waiting_count == 0:
                self.transition(task, READY)

    def push_back(self, task: Task) -> None:
        """Put a task that was popped but not placed into its heap again, if it is still READY."""
        if task.state == READY:
            heapq.heappush(self.ready[task.klass], self._keys.of(task))

    def pop_ready(self, klass: int) -> Task | None:
        """Remove and return the most urgent READY task of a class."""
        heap = self.ready[klass]
        while heap:
            index = index_of(heapq.heappop(heap))
            if index in self.tasks and self.tasks.state_of(index) == READY:
                return self.tasks[index]
        return None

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
            self.changed = True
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
                self.ready_count -= 1 if self.tasks.block_packed(index) else 0
            else:
                self.tasks[index].waiting_count += 1
                if self.tasks[index].state == READY:
                    self.transition(self.tasks[index], WAITING)
            if index in self.groups and self.tasks[index].is_consuming():
                lost.append(self.tasks[index])

    def drop_holder(self, node: NodeId) -> None:
        """Take that a node has no objects of this job any more; revive what is needed and lost."""
        self.layers.forget_shown()
        for task in self.tasks.unpacked():
            if task.drop_node(node):
                if task.spec.kind == KIND_DATA and not is_available(task):
                    self.lost_with[node] = True
                self.revive_if_lost(task)

    def revive_if_lost(self, task: Task) -> None:
        """Revive a DONE task whose outputs have no holder although somebody still wants them."""
        if self.verdict or self.is_cancelled or (self.fails_whole and self.failed > 0):
            return
        self.free_layers()
        if task.state == DONE and not task.is_released and self._is_needed(task) and not is_available(task):
            self.revive(task)

    def free_layers(self) -> None:
        """Free the versions of files that no task can need."""
        if self.has_layers and self.has_all_parts() and not self.fan_outs.templates:  # readers may be to come
            self.layers.free(self.tasks)

    def unkeep(self, task: Task) -> None:
        """Take that the client no longer wants a task's outputs."""
        task.is_kept = False
        self.changed = self.changed or task.index in self.stubs
        self.release_if_idle(task)

    def pin(self, tasks: list[int]) -> None:
        """Keep these outputs, and no longer those pinned before: the client fetches them for a checkpoint."""
        before, self._pinned = self._pinned, dict.fromkeys(tasks, True)
        for index in before:
            if index in self.tasks:
                self.release_if_idle(self.tasks[index])

    def _consume(self, source: Task) -> None:
        source.consumers_left -= 1
        self.release_if_idle(source)

    def release_groups(self) -> None:
        """Release one slice of the `idle_groups`, unless they are needed again."""
        room = self.slice_tasks
        while room > 0 and self.idle_groups:
            group = self.tasks[self.idle_groups.popitem()[0]]
            room -= len(group.spec.inputs) // 2
            self.release_if_idle(group, True)

    def release_if_idle(self, task: Task, is_due: bool = False) -> None:
        """Release outputs that nobody needs, unless they could not be had again: data, and what differs.

        A large group waits until it `is_due`, since a task may end that has used many of them.
        """
        if self.has_layers and not task.consumers_left and task.state == DONE and self.has_all_parts():
            self.layers.forget_stack(task)
        is_unique = task.spec.kind == KIND_DATA or task.is_unsure
        if task.state == DONE and not (task.is_released or is_unique or self._is_needed(task)):
            if self._is_for_retry(task):
                return
            holds_members = task.spec.kind == KIND_GROUP and task.is_consuming()
            if holds_members and not is_due and 2 * len(task.spec.inputs) > self.slice_tasks:
                self.idle_groups[task.index] = True
                return
            task.is_released = True
            self.released.append(task.index)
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
        has_keys = len(self.keys) > 0 or len(self.fan_outs.templates) > 0
        if not (has_keys or self.failed) or self.is_session or task.has_data():
            return False
        for index in task.dependents:
            readers = list(self.tasks[index].dependents) if self.failed and index in self.groups else [index]
            for reader in readers:
                state = self.tasks.state_of(reader)
                if state == FAILED or (state != DONE and has_keys):
                    return True
        return False

    def keeps_spares(self) -> bool:
        """Return whether released outputs may stay on their nodes, in case that a later result is lost."""
        return not (self.is_session or self.verdict or self.is_short_of_room)

    def _is_needed(self, task: Task) -> bool:
        """Return whether somebody needs the outputs, or a part that is to come may: a session says if so."""
        is_used = task.is_kept or task.consumers_left > 0 or task.index in self._pinned
        return is_used or not (self.is_session or self.has_all_parts())

    # Views

    def counts(self) -> list[int]:
        """Return [total, done, failed, running] of the tasks that are not mere data."""
        done, failed, _ = self.forgotten
        return [self.work_count, self.done - self.data + done, self.failed + failed, self.running]

    def is_single(self) -> bool:
        """Return whether its last task is all its work, apart from downloads of that task's packages."""
        return (self.work_count == 1 and not self.fan_outs.templates) or PAYLOAD_KEY in self.meta

    def is_map(self) -> bool:
        """Return whether it was submitted as by `swarm map`."""
        return self.is_in_order and not self.is_session

    def has_commands(self) -> bool:
        """Return whether `swarm.scheduler.placement.maps` places its programs."""
        return self.has_steps or self.is_map()

    def state(self) -> str:
        """Return what people are told: "running" or the verdict."""
        return "running" if self.is_withheld else self.verdict or "running"

    def payload_of(self, task: Task) -> bytes:
        """Return the payload of a task, b"" while its client has yet to lend it."""
        call = self.calls.held.get(task.index)
        return task.spec.payload if call is None else call.payload

    def is_held_back(self, index: int) -> bool:
        """Return whether a task may get no new attempt: it is suspended, or lacks its payload."""
        return index in self.suspended_tasks or self.calls.lacks(index)

    def is_final_task(self, index: int) -> bool:
        """Return whether a task is known and nothing more is to be done for it."""
        return self.tasks.state_of(index) >= DONE if index in self.tasks else index < self.task_count

    def may_run(self, index: int) -> bool:
        """Return whether a task, known or not, is neither settled nor forgotten."""
        return self.scope is None or self.scope.may_run(index)

    def told_reason(self) -> str:
        """Return what people are told: why it ended as it did, or why it cannot go on at present."""
        if self.left_at_part == self.parts_added and not (self.verdict or self.has_all_parts()):
            cure = "wake its machine if that sleeps, or submit the job again if the command has ended"
            return f"waiting: {self.submitter or 'its client'} has not sent all tasks yet; {cure}"
        return self.reason or ("" if self.verdict else SAFEKEEPING if self.is_safekeeping else self.stall)

    def has_all_parts(self) -> bool:
        """Return whether the job is closed and all its parts are here."""
        return 0 < self.parts_total <= self.parts_added and self._rest is None

    def is_complete(self) -> bool:
        """Return whether all parts are here and every task is final."""
        has_ended = self.has_all_parts() or self.is_cancelled or (self.fails_whole and self.failed > 0)
        return has_ended and not (self._unfinished() or self.due_roots)
