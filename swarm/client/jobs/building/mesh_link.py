"""What the builder of a job may ask of the mesh and of the connection that sends its parts."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, final

from swarm.client.specs.parts import PART_TASKS_MAX, Upload
from swarm.core.durability import Durability


@final
class MeshLink:
    """Until the job is told more, each answer is the one that holds on any mesh, and without one.

    Attributes:
        list_nodes: returns the rows of `swarm.Mesh.nodes`; none where the mesh cannot be asked.
        wake: has parts and releases taken soon.
        hurry: has parts taken at once; returns whether the calling thread may wait for that.
        level: returns the lowest feature level in the mesh; 0 where the job must not depend on that.
        memory_free: returns the bytes that the mesh has for records; 0 when it does not say.
        durability_of: chooses the durability of a part, given its uploads.
        may_lend: returns whether the next part may have lent calls.
        part_tasks: how many tasks a part has at most.
    """

    def __init__(self, list_nodes: Callable[[], list[dict[str, Any]]], wake: Callable[[], None]) -> None:
        self.list_nodes: Final = list_nodes
        self.wake: Final = wake
        self.hurry: Callable[[], bool] = lambda: False
        self.level: Callable[[], int] = lambda: 0
        self.memory_free: Callable[[], int] = lambda: 0
        self.durability_of: Callable[[list[Upload]], Durability] = lambda _uploads: Durability.REPLICATED
        self.may_lend: Callable[[], bool] = lambda: False
        self.part_tasks = PART_TASKS_MAX

    def depend_on_mesh(self, level: Callable[[], int], memory_free: Callable[[], int]) -> None:
        """Let the tasks of the job depend on what the mesh can do at present."""
        self.level = level
        self.memory_free = memory_free
