"""V1 and V2: lying nodes do no harm to jobs with a quorum, and nobody else is blamed."""

from __future__ import annotations

from typing import Final

from sims.checkers.base import Checker, Truth
from sims.checkers.frames import CLIENT_UPDATE, kind_of, read
from sims.mesh.executors import named_inputs
from sims.mesh.host import Host
from swarm.core.effects import Effect, Persist, RunTasks, SendToClient
from swarm.wire.codec import Body, unpack_untrusted
from swarm.wire.messages import KIND_COMPARISON


class ValidationChecker(Checker):
    """V1 no wrong result of a task with a quorum reaches a client or another task, at any time.

    V2 no invalid result gets into the record of an identity under which no host has lied; clones share one.

    Liars never agree with each other. Where the quorum is adaptive they lie always, and so are never trusted.

    Attributes:
        answers: by job, the right digest of the first output of each task.
        needs: by job, the producers of each task.
    """

    def __init__(self, truth: Truth) -> None:
        super().__init__(truth)
        self.answers: Final[dict[bytes, list[bytes]]] = {}
        self.needs: Final[dict[bytes, list[list[int]]]] = {}

    def on_performed(self, host: Host, effect: Effect, now: float) -> None:
        if not self.answers:
            return
        if isinstance(effect, RunTasks):
            self._judge_inputs(host, effect)
        elif isinstance(effect, SendToClient) and kind_of(effect.payload) == CLIENT_UPDATE:
            body = read(effect.payload).body
            right = self.answers.get(body[0])
            for row in body[4]:
                if right is not None and isinstance(row[5], list) and row[5][0][0] != right[row[0]]:
                    self.fail("V1", f"{self.name(host)} shows a wrong result of task {row[0]}")
        elif isinstance(effect, Persist) and effect.table == "ledger":
            invalid = Body([Body([unpack_untrusted(effect.value)]).take_list()[3]]).take_int()
            if invalid and not any([effect.key in other.lied_as for other in self.cluster.hosts]):
                self.fail("V2", f"{self.name(host)} blames {effect.key.hex()[:8]}, which has never lied")

    def _judge_inputs(self, host: Host, effect: RunTasks) -> None:
        for task in effect.tasks:
            right = self.answers.get(task.job)
            if right is None or task.kind == KIND_COMPARISON:
                continue
            wanted = [right[producer] for producer in self.needs[task.job][task.task]]
            if [given.digest for given in named_inputs(task)] != wanted:
                self.fail("V1", f"{self.name(host)} runs task {task.task} on a wrong result")
