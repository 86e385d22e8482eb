"""States of runs and executors, and the two records that carry them.

A *run* is one attempt of a task on this node. Who moves it, and when::

    from      to        by
    --        WAITING   assign: an input is not here yet
    --        READY     assign: all inputs are here
    WAITING   READY     the last missing object came
    READY     WAITING   an input was replaced by other content, or its file went away
    READY     RUNNING   dispatch: given to an idle executor
    READY     SENT      dispatch: given to an executor behind the first of its piece
    WAITING   SENT      dispatch: likewise, behind the runs that make all that it waits for
    SENT      WAITING   as to READY, when one of those objects has not come
    SENT      RUNNING   the task before it ended
    SENT      READY     its executor was killed or died, or gave it back unbegun
    RUNNING   READY     its executor was killed for something else, or died with more than one task
    any       ENDED     completed, failed, cancelled, retracted, job forgotten

An *executor* is a numbered place for a process::

    ABSENT    STARTING  dispatch: work is ready and no warm executor free
    STARTING  IDLE      on_executor_ready; it is fresh
    IDLE      BUSY      dispatch
    BUSY      IDLE      its last task ended
    IDLE, BUSY  DYING   it was killed; what it reserved stays reserved until it has gone
    any but ABSENT  ABSENT  on_executor_exit
"""

from __future__ import annotations

from enum import Enum
from typing import Final, final

from swarm.core.ids import AttemptKey, NodeId, ObjectName
from swarm.core.resources import HeldUnits
from swarm.exec.worker.output_quota import TextRoom
from swarm.wire.facts import digest_of_inputs
from swarm.wire.messages import KIND_PROCESS
from swarm.wire.orders import Assignment, without_attachment
from swarm.wire.task_checkpoints import SNAPSHOT_MARK

OWN: Final = b"own "
"""Begins the environment of runs at normal priority. A process cannot regain a priority that it gave up."""


class RunState(Enum):
    """Where a run stands; see the table above."""

    WAITING = 1
    READY = 2
    SENT = 3
    RUNNING = 4
    ENDED = 5


class ExecutorState(Enum):
    """Where an executor stands; see the table above."""

    ABSENT = 1
    STARTING = 2
    IDLE = 3
    BUSY = 4
    DYING = 5


@final
class Piece:
    """Runs that came one after another, and are meant for one executor.

    Attributes:
        last: the order of the last of them.
        most: how many of them an executor gets at once. That falls if they take longer than expected.
    """

    __slots__ = ("last", "most")

    def __init__(self, most: int) -> None:
        self.last = 0
        self.most = most


@final
class Run:
    """One attempt of a task on this node.

    Attributes:
        order: number by arrival, >= 1; unique while the node lives, and the run's name in the object table.
        names: the objects it needs: the function first when there is one, then the inputs.
        input_count: of the inputs, those that count in P3; layers and members of groups follow.
        width: slots it occupies, 0 for a task that asks for no cpu.
        environment: which executors can run it: those with the environment of its assignment; for a task that
            asks for resources, or is a process, a fresh one, which nobody else uses.
        is_process: it is long-lived, and takes a share of a core in place of slots.
        missing_count: objects it waits for.
        handle: its name at the executor, fresh for each time it is given to one; 0 when at none.
        executor: number of the executor that holds it, -1 for none.
        slot: likewise, of the last one that did.
        fetch_began, fetch_ended: when it began to wait for objects, and when the last download came, or 0.
        digests: of the inputs as they were when it was given to an executor.
        piece: None if it was ordered by itself.
        source_count: runs before it in its executor whose outputs it still lacks.
        readers: handles of the runs behind it in its executor that read its outputs.
        forwards: the outputs that go to other nodes, each with its target.
        is_alone: it was in the queue of an executor that died and shares none again, so that the next
            death finds the right one.
        is_withdrawn, may_race: it was given back and can have no effect; it may go on all the same.
        warms_up: it is withdrawn only while its executor starts, and goes on until that is done.
        printed_bytes: output so far by stream, empty before the first.
        text_room: for what it prints, None before it does.
        checkpoint: the newest that it has saved, or else was assigned with.
        evidence: for its completion.
        checkpoint_head, newer_head: as in SNAPSHOT_TAKEN.
    """

    __slots__ = (
        "assignment",
        "checkpoint",
        "checkpoint_head",
        "digests",
        "environment",
        "evidence",
        "executor",
        "fetch_began",
        "fetch_ended",
        "forwards",
        "handle",
        "input_count",
        "is_alone",
        "is_process",
        "is_withdrawn",
        "may_race",
        "missing_count",
        "names",
        "newer_head",
        "order",
        "piece",
        "printed_bytes",
        "readers",
        "slot",
        "source_count",
        "state",
        "text_room",
        "warms_up",
        "width",
    )

    def __init__(self, order: int, assignment: Assignment, width: int, is_own: bool = False) -> None:
        self.order: Final = order
        self.assignment: Final = assignment
        self.width: Final = width
        self.is_process: Final = assignment.kind == KIND_PROCESS
        alone = f"run {order}".encode() if assignment.resources or self.is_process else b""
        environment = alone or without_attachment(assignment.environment)
        self.environment: Final = OWN + environment if is_own else environment
        names: list[ObjectName] = []
        job = assignment.job
        function = assignment.function
        if function is not None:
            names.append((job, function.task, function.output))
        for ref in assignment.inputs:
            names.append((job, ref.task, ref.output))
        self.names: Final = names
        self.input_count = len(assignment.inputs)
        self.state = RunState.WAITING
        self.missing_count = 0
        self.handle = 0
        self.executor = -1
        self.slot = 0
        self.piece: Piece | None = None
        self.source_count = 0
        self.readers: list[int] = []
        self.forwards: list[tuple[int, NodeId]] = []
        self.fetch_began = 0.0
        self.fetch_ended = 0.0
        self.evidence = b""
        self.digests: list[bytes] = []
        self.checkpoint = assignment.checkpoint
        self.checkpoint_head = self.newer_head = b""
        self.is_alone = self.is_withdrawn = self.may_race = False
        self.warms_up = False
        self.printed_bytes: list[int] = []
        self.text_room: TextRoom | None = None

    def restored(self) -> bytes:
        """Return the data of the checkpoint that it resumes from, b"" for none."""
        saved = self.checkpoint
        if saved is None or self.checkpoint_head:
            return self.checkpoint_head
        is_own = saved.inputs_digest.removesuffix(SNAPSHOT_MARK) == digest_of_inputs(self.digests)
        return saved.data if is_own else b""

    def key(self) -> AttemptKey:
        """Return (job, task, attempt)."""
        return (self.assignment.job, self.assignment.task, self.assignment.attempt)


@final
class Ghost:
    """A run that was dropped while an executor held it.

    Attributes:
        assignment: its order.
        reason: why it was dropped.
        is_withdrawn: as in `Run`.
    """

    def __init__(self, run: Run, reason: str) -> None:
        self.assignment: Final = run.assignment
        self.reason: Final = reason
        self.is_withdrawn: Final = run.is_withdrawn


@final
class Executor:
    """A numbered place for an executor process.

    Attributes:
        lane: 0 for tasks that take slots, 1 for tasks that ask for no cpu, or wait for others, 2 for
            processes.
        cpus: the share of its process, like `width`.
        beside: handle of the last task that waited for others here, 0 for none.
        queue: handles of the tasks it holds, oldest first; the first is running. A handle that is not in
            the core's table any more is a *ghost*: its run was cancelled, and unless the executor gives
            it back unbegun, it is killed when the ghost comes to the front.
        width, memory_bytes, units: what it occupies of the node, while BUSY and until it has gone when DYING.
        head_since, idle_since: when its first task came to the front, when it became idle.
        due: when the time limit of its first task ends, if that has one.
        known: digests of the functions it was given, in order of giving.
        subject: its name among the timers.
        piece: of the runs that it holds, if they have one.
        given_at: when it was given those, or when they were last recalled for taking long.
        ghosts: by handle, what they were, and why they were cancelled.
        recall_count: recalls that were ordered and not answered.
        is_fresh: it has run nothing, and may serve any environment of its priority.
        start_s: how long its first task waited until it had started; -1 before that.
        environment_number: of that task.
        is_own: it has normal priority.
        environment: of all the runs that it was given.
        begun: what it began last and has not ended; when it goes, files may be left of that.
        process: the long-lived one that it has begun, which may still print while it is DYING.
    """

    __slots__ = (
        "begun",
        "beside",
        "cpus",
        "due",
        "environment",
        "environment_number",
        "ghosts",
        "given_at",
        "head_since",
        "idle_since",
        "is_fresh",
        "is_own",
        "job",
        "known",
        "lane",
        "memory_bytes",
        "number",
        "pid",
        "piece",
        "process",
        "queue",
        "recall_count",
        "start_s",
        "state",
        "subject",
        "units",
        "width",
    )

    def __init__(self, number: int, lane: int) -> None:
        self.number: Final = number
        self.lane = lane
        self.beside = 0
        self.cpus = 0.0
        self.begun: Assignment | None = None
        self.process: Run | None = None
        self.subject: Final = number.to_bytes(4, "big")
        self.state = ExecutorState.ABSENT
        self.pid = 0
        self.queue: list[int] = []
        self.width = 0
        self.memory_bytes = 0
        self.units: HeldUnits = ()
        self.job = b""  # of the run for which it was last occupied
        self.head_since = 0.0
        self.due = 0.0
        self.idle_since = 0.0
        self.known: dict[bytes, None] = {}
        self.piece: Piece | None = None
        self.given_at = 0.0
        self.ghosts: dict[int, Ghost] = {}
        self.recall_count = 0
        self.is_fresh = True
        self.start_s = -1.0
        self.environment_number = 0
        self.is_own = False
        self.environment = b""

    def serves(self, environment: bytes) -> bool:
        """Return whether it may be given a run of this environment."""
        return (
            self.is_own == environment.startswith(OWN) if self.is_fresh else self.environment == environment
        )
