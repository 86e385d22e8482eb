"""L6 under all faults: a task runs to its end no more often than there were reasons for it."""

from __future__ import annotations

from typing import Final

from sims.checkers.base import Checker, Truth
from sims.checkers.frames import OBJECT_LOST, kind_of
from sims.mesh.host import Host
from sims.mesh.observer import LINK_LOST, MESSAGE
from swarm.core.effects import Effect, ExecutorTask, Notify
from swarm.core.ids import NodeId, ObjectName
from swarm.wire.messages import KIND_COMPARISON

_REASONS: Final = ("leading", "member_dead", "member_left")


class RepeatChecker(Checker):
    """L6 successes of a task <= 1 + leaderships + losses of a holder, since its job was submitted.

    Each side of a cut that runs it has a leadership of its own. A holder is lost when it goes down, when one
    that may lead holds it gone or loses the stream to it, and when somebody cannot get a copy from it.
    Where runs differ, each result that is lost with a holder makes all behind it run again, one after the
    other. Each run of a speculative task may have a second copy, and one with a quorum a run on every
    host. `RunChecker` demands more where all is well.
    """

    def __init__(self, truth: Truth) -> None:
        super().__init__(truth)
        self._reason_count = 0
        self._reasons_before: Final[dict[bytes, int]] = {}
        self._random_counts: Final[dict[bytes, int]] = {}
        self._runs_max: Final[dict[bytes, int]] = {}
        self._failed_copies: Final[dict[bytes, int]] = {}
        self._successes: Final[dict[tuple[bytes, int], int]] = {}

    def on_submitted(self, job: bytes, random_count: int, runs_max: int = 1) -> None:
        """Take that a client submits a job with so many tasks whose runs differ; who leads now is a side."""
        self._reasons_before[job] = self._reason_count - len(self.cluster.leaders())
        self._random_counts[job] = random_count
        self._runs_max[job] = runs_max

    def on_down(self, host: Host, how: str, now: float) -> None:
        self._reason_count += 1

    def on_input(self, host: Host, kind: str, source: int, payload: bytes, now: float) -> None:
        is_loss = kind == LINK_LOST or (kind == MESSAGE and kind_of(payload) == OBJECT_LOST)
        if is_loss and self.truth.has_stood(host):
            self._reason_count += 1

    def on_effects(self, host: Host, effects: list[Effect], now: float) -> None:
        for effect in effects:
            if isinstance(effect, Notify) and effect.event in _REASONS and self.truth.has_stood(host):
                self._reason_count += 1

    def on_copied(
        self, host: Host, name: ObjectName, failed: list[NodeId], is_here: bool, now: float
    ) -> None:
        if not is_here:
            self._failed_copies[name[0]] = self._failed_copies.get(name[0], 0) + 1

    def on_task(self, host: Host, task: ExecutorTask, begin_s: float, end_s: float, how: str) -> None:
        if how != "done" or task.kind == KIND_COMPARISON:
            return
        job = task.job
        count = self._successes.get((job, task.task), 0) + 1
        self._successes[(job, task.task)] = count
        reasons = self._reason_count - self._reasons_before.get(job, 0) + self._failed_copies.get(job, 0)
        if count > (1 + reasons * max(1, self._random_counts.get(job, 0))) * self._runs_max.get(job, 1):
            self.fail(
                "L6",
                f"task {task.task} of job {job.hex()[:6]} has succeeded {count} times, "
                f"with {reasons} leaderships and losses to explain it",
            )
