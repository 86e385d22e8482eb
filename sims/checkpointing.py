"""The part of a simulated client that drops futures as it goes and submits checkpoints, as sessions do."""

from __future__ import annotations

from typing import Final, final

from sims.cluster import Cluster
from swarm.core.ids import JobId, ObjectName
from swarm.wire.job_part import JobPart

ASK_AGAIN_S: Final = 15.0
"""A question is given up after this long; the gateway answers sooner unless it has died."""
PAUSE_S: Final = 0.5


@final
class Checkpointing:
    """What a session has released, and where its next checkpoint stands.

    Args:
        last_uses: task -> the first task of the last part that needs its result; the others are held.

    Attributes:
        released: tasks whose futures were dropped.
        after: the number of the part with the last checkpoint, -1 for none.
        uploads: bytes that are put into every node it attaches to: name -> (part, digest, size).
        may_close: whether the session may end; until then it goes on asking for checkpoints.
    """

    def __init__(self, last_uses: dict[int, int]) -> None:
        self._last_uses: Final = last_uses
        self.released: Final[dict[int, bool]] = {}
        self.after = -1
        self.uploads: dict[ObjectName, tuple[int, bytes, int]] = {}
        self.may_close = False
        self._ask_at = 0.0
        self._proposal: bytes | None = None

    def take_released(self, task_count: int) -> list[int]:
        """Return the tasks that are released now that so many tasks were submitted."""
        due = [
            task for task, use in self._last_uses.items() if use < task_count and task not in self.released
        ]
        self.released.update(dict.fromkeys(due, True))
        return due

    def is_asking(self, now: float) -> bool:
        """Return whether to ask for a checkpoint now."""
        if self.may_close or self._proposal is not None or now < self._ask_at:
            return False
        self._ask_at = now + ASK_AGAIN_S
        return True

    def take_answer(self, answer: object, now: float) -> None:
        """Take the answer to the question, a refusal too."""
        packed = answer.get("checkpoint") if isinstance(answer, dict) else None
        self._proposal = packed if isinstance(packed, bytes) else None
        self._ask_at = now + PAUSE_S

    def take_part(self, cluster: Cluster, job: JobId, number: int, task_count: int) -> JobPart | None:
        """Return the proposed checkpoint as a part, if running hosts have its large results."""
        packed, self._proposal = self._proposal, None
        if packed is None or self.may_close:
            return None
        part = JobPart(task_count, {"checkpoint": packed}, [])
        assert part.checkpoint is not None, "it was just put there"
        scope = part.checkpoint.scope
        stores = [host.store for host in cluster.hosts if host.node is not None]
        fetched: dict[ObjectName, tuple[int, bytes, int]] = {}
        for task, position, output in part.stored_objects():
            name = (job, task, position)
            if not any([store.get(name) == (output.digest, output.size) for store in stores]):
                return None
            fetched[name] = (number, output.digest, output.size)
        self.uploads = {name: row for name, row in self.uploads.items() if scope.needs_task(name[1])}
        self.uploads.update(fetched)
        self.after = number
        return part
