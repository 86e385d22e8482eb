"""How the tasks of a job get the files of its folder, and return theirs."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, final

from swarm.client.specs.parts import Data, Inputs
from swarm.wire.job_part import TaskOptions


@final
class TaskFiles:
    """Chosen before the first task is added.

    Attributes:
        shares_folder: whether tasks that name an environment still have the workspace of the job's.
        folder_layers: returns what this script or task has written, for a task in an environment.
        returned: the `ReturnedFiles` that save what the futures of this script or task write, else None.
        as_step: None unless its tasks are steps; completes options that name an environment or a quorum.
    """

    def __init__(self, shares_folder: bool, folder_layers: Callable[[bytes], list[Data]] | None) -> None:
        self.shares_folder = shares_folder
        self.folder_layers = folder_layers
        self.returned: Any = None
        self.as_step: Callable[[TaskOptions, bool], TaskOptions] | None = None

    def leave_folder(self) -> None:
        """Let a task that names an environment have only the workspace of that."""
        self.shares_folder = False

    def layers_for(self, environment: bytes, inputs: Inputs | None) -> list[Data]:
        """Return the layers of a task that has this environment and these inputs."""
        assert self.folder_layers is not None, "its caller has looked"
        layers = self.folder_layers(environment)
        while inputs is not None and self.returned is not None and self.returned.detach(inputs):
            layers = self.returned.layers_now(environment)
        return layers
