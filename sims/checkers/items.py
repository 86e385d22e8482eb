"""R4: the items of fan-outs."""

from __future__ import annotations

from typing import Final

from sims.checkers.base import Checker, Truth
from sims.mesh.executors import named_inputs
from sims.mesh.host import Host
from swarm.core.effects import ExecutorTask


class ItemChecker(Checker):
    """R4 under every leader, an index of a job with fan-outs means the same task with the same inputs."""

    def __init__(self, truth: Truth) -> None:
        super().__init__(truth)
        self.tasks: Final[dict[bytes, dict[int, tuple[str, list[bytes]]]]] = {}

    def on_task(self, host: Host, task: ExecutorTask, begin_s: float, end_s: float, how: str) -> None:
        if task.job in self.tasks and how == "done":
            ran = (task.name, [given.digest for given in named_inputs(task)])
            if self.tasks[task.job].get(task.task) != ran:
                self.fail("R4", f"{self.name(host)} runs {task.name} as task {task.task}, or on other inputs")
