"""What waits for the items of fan-outs, which `swarm.scheduler.jobs.expansion` adds."""

from __future__ import annotations

from typing import Final, final

from swarm.wire.facts import Completion


@final
class Expansion:
    """The fan-outs of a job whose items are to come.

    Attributes:
        due_roots: the roots of fan-outs that are READY, and whose items have yet to be added.
        early: by task, the completions of items that do not exist, and may never.
    """

    def __init__(self) -> None:
        self.due_roots: Final[dict[int, bool]] = {}
        self.early: Final[dict[int, list[Completion]]] = {}
