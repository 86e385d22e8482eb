"""Which tasks form a stage, and what the leader last worked out about the stages of a job."""

from __future__ import annotations

import math
import re
from typing import Final, final

from swarm.wire.progress import UNKNOWN_S, Stage

STAGES_MAX: Final = 50
OTHERS: Final = "(other names)"
"""The stage of all tasks beyond `STAGES_MAX` names."""
_SUFFIX: Final = re.compile(r"[/#\[(,]|(?<=.)[-_ .:=]+(?:ID)?(?:\d|[0-9a-f]{8})|\d+(?:\.\w+)?$")


def stage_name(name: str) -> str:
    """Return the part of a task's name that its siblings share: ``resize`` of ``resize-12``."""
    bare = name.lstrip("('\"/")
    found = _SUFFIX.search(bare)
    return (bare[: found.start()] if found else bare).rstrip("'\" -_.:") or "task"


@final
class Outlook:
    """The stages of one job and its time left; `swarm.scheduler.leader.status.time_left` fills it.

    Attributes:
        stages, left_s, is_lower_bound: as in `swarm.wire.progress.ProgressReport`.
        fresh_until: the leader's time until which it is not worked out again.
        stage_names: by the name of a task, since :func:`stage_name` is slow.
    """

    def __init__(self) -> None:
        self.stages: list[Stage] = []
        self.left_s = UNKNOWN_S
        self.is_lower_bound = False
        self.fresh_until = -math.inf
        self.stage_names: dict[str, str] = {}
