"""What a Python task can find out about itself while it runs, and note for whoever looks at it later."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextvars import ContextVar
from pathlib import Path
from typing import Any, Final, final

from swarm.core.resources import GPU
from swarm.exec.ipc.variables import CUDA_VARIABLE, GUESTS_VARIABLE, NODE_ID_VARIABLE, NODE_VARIABLE
from swarm.exec.runtime import progress_reporting
from swarm.exec.runtime.attempt import Attempt
from swarm.exec.runtime.checkpointing import restored_state
from swarm.exec.runtime.current import current

RESOURCES_VARIABLE: Final = "SWARM_RESOURCES"
"""In the environment of a task that holds units of resources: which, as ``gpu=0,1 licence=3``."""
IN_SCRIPT: Final[ContextVar[Attempt | None]] = ContextVar("in_script", default=None)
"""The task that a script is running in its own process."""


@final
class RunningTask:
    """The task that calls :func:`this_task`.

    Attributes:
        name: what people call it; "" outside of a task.
        job: short id of its job.
        number: its place in the job, for `swarm job ID` and `swarm logs ID NUMBER`.
        attempt: 1 for the first run; more when a node died, or it failed and has retries.
        node: name of the node that runs it.
        node_id: id of that node, as in :meth:`swarm.Mesh.nodes`.
        cpus: cores that it asked for.
        memory_bytes, disk_bytes: what it asked for, 0 for nothing.
        resources: the units that it holds alone, by name, numbered from 0: ``{"gpu": [1]}``.
    """

    __slots__ = (
        "attempt",
        "cpus",
        "disk_bytes",
        "job",
        "memory_bytes",
        "name",
        "node",
        "node_id",
        "number",
        "resources",
    )

    def __init__(self, frame: Attempt | None) -> None:
        """Describe an attempt; None stands for code outside of a task."""
        attempt = frame or Attempt()
        self.name: Final = attempt.name
        self.job: Final = attempt.job
        self.number: Final = attempt.task
        self.attempt: Final = attempt.number
        self.node: Final = os.environ.get(NODE_VARIABLE, "")
        self.node_id: Final = os.environ.get(NODE_ID_VARIABLE, "")
        self.cpus: Final = attempt.cpus
        self.memory_bytes: Final = attempt.memory_bytes
        self.disk_bytes: Final = attempt.disk_bytes
        self.resources: Final = {name: list(numbers) for name, numbers in attempt.units}

    @property
    def restored(self) -> Any:
        """What an earlier attempt last saved with :func:`swarm.checkpoint`; None if it starts afresh."""
        return restored_state()

    def note(self, text: str, *values: object) -> None:
        """Note a line about this run; ``%`` in the text stands for values, as in `logging`.

        `swarm job ID NUMBER` shows the lines, :meth:`swarm.Mesh.info` has them, and when the task fails they
        stand below its traceback. 64 kB of them are kept. Outside of a task nothing happens.
        """
        progress_reporting.note(text % values if values else text)

    def __repr__(self) -> str:
        return f"<task {self.name!r}, number {self.number} of job {self.job}, on {self.node}>"


def this_task() -> RunningTask:
    """Return what the running task knows about itself.

    Outside of a task it has an empty name, so that functions can be tried without a mesh.
    """
    if current.attempt is not None:
        current.attempt.was_asked = True
    return RunningTask(IN_SCRIPT.get() or current.attempt)


def is_in_task() -> bool:
    """Return whether this is an executor that was given a task."""
    return current.attempt is not None


def keep_guest_home() -> None:
    """Take the home for functions out of the environment, which programs see, and remember it."""
    home = os.environ.pop(GUESTS_VARIABLE, "")
    current.guest_home = Path(home) if home else None


def guest_home() -> Path | None:
    """Return where a function finds the login to the mesh that runs it; None outside of executors."""
    return current.guest_home


def show_units(held: Sequence[tuple[str, list[int]]]) -> None:
    """Tell the task, and all that it starts, which units are its own; its executor runs no other one."""
    os.environ[RESOURCES_VARIABLE] = " ".join(
        [f"{name}={','.join([str(number) for number in numbers])}" for name, numbers in held]
    )
    for name, numbers in held:
        if name == GPU:
            known = [word for word in os.environ.get(CUDA_VARIABLE, "").split(",") if word]
            own = [known[number] if number < len(known) else str(number) for number in numbers]
            os.environ[CUDA_VARIABLE] = ",".join(own)
