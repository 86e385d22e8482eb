"""The nodes that cannot run some tasks of a job; `swarm.scheduler.placement.left_out` finds them."""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import NodeId


@final
class LeftOut:
    """What watchers are told of those nodes.

    Attributes:
        rows: by node and by what it lacks.
        misses_program: whether a node is passed over for the tasks with some program or function.
    """

    def __init__(self) -> None:
        self.rows: Final[dict[tuple[NodeId, bytes], list[object]]] = {}
        self.misses_program = False
