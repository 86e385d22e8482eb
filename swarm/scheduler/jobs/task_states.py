"""States of a task as the leader computes them from facts, and the record it keeps of each task.

::

    WAITING ──inputs done──> READY ──placed──> ASSIGNED ──success──> DONE
       ^                       ^  └─ error ──────┘  │                 │
       └────── input lost ─────┴── node lost ───────┘<── output lost ─┘
    any but DONE ──> FAILED (own error, or an input's) or CANCELLED

ASSIGNED may also follow WAITING: a task whose unfinished inputs are all being made is given to a node as a
*follower* (`swarm.scheduler.placement.pieces`), and waits there until they are made there or forwarded.

`TRANSITIONS` lists every change, and `Job.transition` alone makes them.
"""

from __future__ import annotations

from array import array
from typing import Final, final

from swarm.core.ids import NODE_ID_SIZE, NodeId
from swarm.scheduler.jobs.tally import Tally
from swarm.wire.facts import Completion, Failure, Output
from swarm.wire.job_part import TaskSpec, has_record
from swarm.wire.lent_calls import is_stub
from swarm.wire.messages import KIND_DATA, KIND_GROUP, KIND_SCRIPT

WAITING: Final = 0
READY: Final = 1
ASSIGNED: Final = 2
DONE: Final = 3
FAILED: Final = 4
CANCELLED: Final = 5

TRANSITIONS: Final[dict[int, dict[int, str]]] = {
    WAITING: {
        READY: "its inputs are done",
        ASSIGNED: "it is given out ahead of its inputs, or found running",
        DONE: "it is data, or an earlier attempt has succeeded",
        FAILED: "an input or an earlier attempt has failed",
        CANCELLED: "its job has ended",
    },
    READY: {
        WAITING: "an input is lost",
        ASSIGNED: "it is given out, or found running",
        DONE: "it is a group, or an earlier attempt has succeeded",
        FAILED: "it is given up, or an earlier attempt has failed",
        CANCELLED: "its job has ended",
    },
    ASSIGNED: {
        WAITING: "its last attempt is over without a result; it is READY next if its inputs are done",
        ASSIGNED: "it gets another attempt beside the first",
        DONE: "an attempt has succeeded",
        FAILED: "it has no retries left, or an input has failed",
        CANCELLED: "its job has ended",
    },
    DONE: {WAITING: "its outputs are lost and needed"},
    FAILED: {},
    CANCELLED: {},
}
"""Old state -> new state -> when that happens."""

OTHERS_MAX: Final = 10
"""Successes that lost, of which a task keeps the digests."""

_NO_NODE: Final = bytes(NODE_ID_SIZE)
_NO_INDEXES: Final = array("I")  # a copy takes a fraction of the time of the constructor

STATE_NAMES: Final = ["waiting", "ready", "running", "done", "failed", "cancelled"]


@final
class Task:
    """What the leader knows of one task.

    Attributes:
        job, index: its job, and its position there.
        spec: what the client submitted.
        layer_count: how many edges the leader has appended to its inputs; see `layers`.
        number: what people call it: counts the job's tasks that are not data, from 0.
        part: the number of the part that describes it, or with which its large outputs were brought.
        is_data: whether the client submitted it as data or as a group: it is neither counted nor listed.
        is_settled: whether a checkpoint holds its outcome; from then on its `spec` is that of data.
        klass: index of its options among the job's.
        state: one of the states above; it is given only for a task that is restored from elsewhere.
        waiting_count: inputs (with multiplicity one per producing task) that are not DONE.
        dependents: tasks that use an output of this one, in order of submission.
        consumers_left: dependents of which `is_consuming` holds.
        rank: upward rank in seconds: the longest estimated path from here to the job's end.
        urgency: what counts in place of the rank, if higher, because its chain was begun; see `ranking`.
        is_raised: whether `ranking` has it among those whose ranks it is about to raise.
        attempts: highest attempt number given out so far.
        running: attempt -> node, for the attempts believed to be under way.
        ahead: whether the one running attempt was given out before its inputs were done.
        outputs: the winner's outputs, None unless DONE.
        holders: nodes that have all outputs, oldest first (a dict used as an ordered set). Where some are
            large only those count: the small ones are in the completion, and on no disk by themselves.
        copies: the outputs that nodes were given or fetched, one by one, as far as `holders` does not tell.
        targets: (node, output) -> when its last attempt was told to forward that; None for none.
        copy_count: how often a node was added to either, so that an observer need not compare them.
        inputs_digest: of the winner.
        deaths: executors that this task has killed.
        node_faults: attempts that failed because of their nodes.
        node_deaths: nodes that were lost while they ran it, as far as this leader knows.
        failures: attempts that failed by the task's own error.
        failure: the last failure, None when there was none.
        ran_on: the node whose attempt won or failed last, zeroes while there is none.
        duration_s: how long that attempt ran.
        lineage_s: what it takes to make its stored outputs again: its run, and its share of the same for
            each input, since an input is released with its last consumer. 0 if they are in the record.
        is_kept: whether its outputs are wanted although no task needs them.
        is_released: whether the outputs were given up because nobody needed them.
        not_before: earliest time of the next attempt (back-off), monotonic seconds.
        retractions: how often it was taken back from a queue; a bound on moving it to and fro.
        spare_attempt: the attempt that was started beside one that was slow, 0 for none.
        why, why_node, why_s, why_bytes: why it was given to its node, or is held back while READY; see
            `swarm.scheduler.placement.decisions`.
        local_until: until when it waits for a node that has the files which it reads; 0 before it has.
        is_unplanned: whether plans leave it out, because its node is better chosen when it is given out.
        avoided: nodes from which others could not get the outputs; it runs elsewhere while it fits elsewhere.
        failed_on: nodes on which it failed; it is tried on others first.
        failed_builds: nodes that could not build its environment, or lack its program.
        build_error: why the last of those could not build it; "" if that node lacked something else.
        tally: the runs of a task with a quorum; None before the first, and for other tasks.
        refusals: nodes that did not accept its signature, with their reasons.
        is_unsure: whether accepted outputs of two attempts differed: it does not compute the same every time.
        others: (node, attempt, digests) of successes whose outputs differed from the winner's, None for none.
        lost: of the outputs that nobody has any more, so that it runs again: (node, attempt, digests).
        is_replaced: whether the winner's outputs differ from those lost ones, with the same inputs.
        is_outdated: whether one before it was replaced, and it has neither run nor won since.
    """

    def __init__(self, index: int, spec: TaskSpec, state: int = WAITING) -> None:
        self.job = b""
        self.index: Final = index
        self.spec = spec
        self.layer_count = 0
        self.number, self.part = -1, 0
        self.is_data, self.is_settled = spec.kind == KIND_DATA or spec.kind == KIND_GROUP, False
        self.klass = 0
        self.state = state
        self.waiting_count = 0
        self.dependents = _NO_INDEXES[:]
        self.consumers_left = 0
        self.rank, self.urgency, self.is_raised = 0.0, 0.0, False
        self.attempts = 0
        self.running: dict[int, NodeId] = {}
        self.ahead = False
        self.outputs: list[Output] | None = None
        self.holders: dict[NodeId, bool] = {}
        self.copies: dict[NodeId, dict[int, bool]] = {}
        self.targets: dict[tuple[NodeId, int], float] | None = None
        self.copy_count = 0
        self.inputs_digest = b""
        self.deaths = 0
        self.node_faults = 0
        self.node_deaths = 0
        self.failures = 0
        self.failure: Failure | None = None
        self.ran_on: NodeId = _NO_NODE
        self.duration_s, self.lineage_s = 0.0, 0.0
        self.is_kept = spec.is_kept
        self.is_released = False
        self.not_before = 0.0
        self.is_unsure = False
        self.others: list[tuple[NodeId, int, list[bytes]]] | None = None
        self.lost: tuple[NodeId, int, list[bytes]] | None = None
        self.is_replaced = False
        self.is_outdated = self.is_unplanned = False
        self.local_until = 0.0
        self.retractions, self.spare_attempt = 0, 0
        self.why, self.why_node, self.why_s, self.why_bytes = 0, b"", 0.0, 0
        self.avoided: dict[NodeId, bool] | None = None
        self.failed_on: dict[NodeId, bool] | None = None
        self.failed_builds: list[NodeId] | None = None
        self.build_error = ""
        self.tally: Tally | None = None
        self.refusals: dict[NodeId, str] | None = None

    def is_final(self) -> bool:
        """Return whether nothing more is to be done for this task."""
        return self.state >= DONE

    def detach(self) -> None:
        """Make a task that has left its job's table look ended, for whoever still refers to it."""
        self.state = CANCELLED

    def restore(self, state: int) -> None:
        """Give a task of an archived job the state in which it ended; nothing of that job runs again."""
        self.state = state

    def priority(self) -> float:
        """Return what orders ready tasks, the highest first."""
        return self.rank if self.rank >= self.urgency else self.urgency

    def is_consuming(self) -> bool:
        """Return whether it needs its inputs: it is not final, or is a group that holds its members."""
        return self.state < DONE or (self.spec.kind == KIND_GROUP and self.has_data())

    def output_bytes(self) -> int:
        """Return the size of its outputs together, 0 while it has none."""
        return sum([output.size for output in self.outputs or []])

    def output_count(self) -> int:
        """Return how many outputs it has: a function that wrote files has more than its spec says."""
        return self.spec.output_count if self.outputs is None else len(self.outputs)

    def runs_max(self) -> int:
        """Return how many attempts may be under way at once. Two of a script would share its sessions."""
        options = self.spec.options
        return 2 if options.is_speculative and not options.is_process and self.spec.kind != KIND_SCRIPT else 1

    def note_copy(self, node: NodeId, output: int) -> None:
        """Take that a node has a copy of one output; with the last one that counts it becomes a holder."""
        if self.outputs is None or self.is_at(node, output) or is_stub(self.outputs):
            return
        self.copy_count += 1
        if output == 0 and len(self.outputs) == 1 and not self.copies:
            self.holders[node] = True
            return
        have = self.copies.setdefault(node, {})
        have[output] = True
        if node in self.holders:
            return
        is_small = self.has_data()
        counting = [number for number, made in enumerate(self.outputs) if is_small or made.data is None]
        if all([number in have for number in counting]):
            self.holders[node] = True
            if len(have) == len(counting):
                del self.copies[node]

    def is_at(self, node: NodeId, output: int) -> bool:
        """Return whether a node has one of the outputs."""
        if node in self.holders:
            outputs = self.outputs
            if outputs is None or output >= len(outputs) or outputs[output].data is None or self.has_data():
                return True
        have = self.copies.get(node)
        return have is not None and output in have

    def drop_node(self, node: NodeId) -> bool:
        """Take that a node has none of the outputs any more; return whether it was a holder."""
        self.copies.pop(node, None)
        return self.holders.pop(node, False)

    def avoid(self, node: NodeId) -> None:
        """Take that others could not get the outputs from a node that is there."""
        if self.avoided is None:
            self.avoided = {}
        self.avoided[node] = True

    def note_failed_on(self, node: NodeId) -> None:
        """Take that an attempt failed on a node."""
        if self.failed_on is None:
            self.failed_on = {}
        self.failed_on[node] = True

    def note_other(self, node: NodeId, attempt: int, outputs: list[Output]) -> int:
        """Take a success whose outputs differ from the winner's; return 1 for the first one, else 0.

        The digests of the first few are kept.
        """
        return self._keep_other((node, attempt, [output.digest for output in outputs]))

    def win(self, completion: Completion, outputs: list[Output], is_holder: bool) -> int:
        """Keep the winning success; return 1 when it shows for the first time that runs differ, else 0."""
        lost = self.lost if completion.inputs_digest == self.inputs_digest else None
        self.is_outdated = False
        self.ahead = False
        self.outputs = outputs
        self.is_released = False
        self.inputs_digest = completion.inputs_digest
        self.ran_on, self.duration_s = completion.node, completion.duration_s
        self.holders.clear()
        self.copies.clear()
        if is_holder:
            self.holders[completion.node] = True
        self.is_replaced = lost is not None and lost[2] != [output.digest for output in outputs]
        return self._keep_other(lost) if lost is not None and self.is_replaced else 0

    def _keep_other(self, other: tuple[NodeId, int, list[bytes]]) -> int:
        if has_record(self.spec) and other[2][:-1] == [output.digest for output in self.outputs or []][:-1]:
            return 0
        if self.others is None:
            self.others = []
        if len(self.others) < OTHERS_MAX:
            self.others.append(other)
        was_unsure = self.is_unsure
        self.is_unsure = True
        return 0 if was_unsure else 1

    def lose_outputs(self) -> None:
        """Take that nobody has the outputs any more: they are made anew, perhaps otherwise."""
        assert self.outputs is not None, "only what was done is lost"
        digests = [output.digest for output in self.outputs]
        self.lost = (self.ran_on, max(self.attempts, 1), digests)
        self.outputs = None

    def has_data(self) -> bool:
        """Return whether every output rides inside messages, so that no holder is needed."""
        if self.outputs is None:
            return False
        for output in self.outputs:
            if output.data is None:
                return False
        return True
