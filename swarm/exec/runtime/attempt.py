"""One run of a task in an executor: the fields of its RUN frame, and what is noted about it while it runs."""

from __future__ import annotations

import math
import time
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, final

from swarm.exec.ipc.step_orders import StepOrder
from swarm.wire.messages import KIND_PYTHON
from swarm.workspace.tracing.trace import Trace

if TYPE_CHECKING:
    from swarm.workspace.observer import Begun
    from swarm.workspace.steps.uses import Uses


@final
class Saving:
    """What an attempt has restored from its checkpoint, and when it has last saved one."""

    def __init__(self) -> None:
        self.restored: list[Any] = []
        self.saved_at = -math.inf
        self.pause_s = 0.0

    def is_due(self, every_s: float | None = None) -> bool:
        """Return whether so many seconds, or else the automatic pause, have passed since then."""
        return time.monotonic() - self.saved_at >= (self.pause_s if every_s is None else every_s)


@final
class Attempt:
    """The arguments are the fields of a RUN frame (`swarm.wire.executor_frames`), in their order.

    Attributes:
        handle: names the attempt in all frames about it.
        kind: one of the ``KIND_`` constants of `swarm.wire.messages`.
        function: a `TaskInput` once the runner has read the frame; None for a program.
        payload: the pickled arguments, or the description of a program.
        inputs: the fields of a `TaskInput` for each; at first, a name may stand for those of its piece.
        stem: ``<job>.<task>``, with which the files of its outputs begin.
        memory_bytes, disk_bytes: what it has asked for, 0 for nothing.
        environment: see `swarm.exec.ipc.environment`; b"" for none.
        number: 1 for the task's first attempt.
        units: the name of each resource that it holds, and the numbers of its units.
        checkpoint: the data from which it resumes, b"" for none.
        signature: None unless the work is signed.
        digest_key: for `OutputWriter`.
        was_asked: whether a call has done what no other call of its range may do, such as `this_task()`.
        report: the pickle of its last call's `Report`, b"" for none.
        saving: the state of its checkpoints, from the first use.
        staged: the paths that a call has returned as results.
        step: the order that its payload has ended with, if any.
        trace: of its call, or of the last program, script or step that it has tried to start.
        uses: what the command of its step has found in the tree, and has created there.
        cpu_s, waited_s: how long its commands have computed, and how long they neither computed nor queued.
        lack: that of a `FileUnavailable` that has stopped it or one of its calls.
        has_evidence: whether the leader may let another run count.
        is_process: whether its function has begun to run as a process or an actor.
    """

    # Few attempts change these, and tiny tasks would pay for setting them.
    was_asked = False
    report = b""
    saving: Saving | None = None
    staged: tuple[Path, ...] = ()
    step: StepOrder | None = None
    trace = Trace()
    uses: tuple[Uses, Begun] | None = None
    cpu_s = 0.0
    waited_s = 0.0
    lack = ""
    has_evidence = False
    is_process = False

    def __init__(
        self,
        handle: int = 0,
        kind: int = KIND_PYTHON,
        name: str = "",
        function: Any = None,
        payload: bytes = b"",
        inputs: Sequence[Any] = (),
        output_count: int = 1,
        stem: str = ".0",
        memory_bytes: int = 0,
        cpus: float = 1.0,
        disk_bytes: int = 0,
        environment: bytes = b"",
        number: int = 1,
        units: Sequence[tuple[str, list[int]]] = (),
        checkpoint: bytes = b"",
        signature: bytes | None = None,
        digest_key: bytes = b"",
    ) -> None:
        self.handle = handle
        self.kind = kind
        self.name = name
        self.function = function
        self.payload = payload
        self.inputs = inputs
        self.output_count = output_count
        self.stem = stem
        self.memory_bytes = memory_bytes
        self.cpus = cpus
        self.disk_bytes = disk_bytes
        self.environment = environment
        self.number = number
        self.units = units
        self.checkpoint = checkpoint
        self.signature = signature
        self.digest_key = digest_key

    @property
    def job(self) -> str:
        """The short id of its job."""
        return self.stem.partition(".")[0]

    @property
    def task(self) -> int:
        """The place of its task in the job."""
        return int(self.stem.partition(".")[2])
