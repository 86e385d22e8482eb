"""Answers in pages, so that no query reads a whole job in one step.

A gateway adds ``page`` to the arguments of a question: [] at first, and then the cursor of the last answer.
Each answer but the last is a map of ``rows`` and ``more``: [their key in the whole answer, cursor]. The last
is an ordinary answer, and the rows of the others go in front of its own. Without ``page`` there is only one.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.ids import INDEX_MAX
from swarm.scheduler.jobs.job import Job

PAGED_OPS: Final = ("job", "logs", "results", "outcomes", "calls", "again")
LIST: Final = ""
"""The key of the rows of an answer that is a list."""


@final
class Cursor:
    """Where a page begins.

    Attributes:
        first: the index of the task.
        used_bytes: of the answer so far; it has a limit.
        is_paged, is_new: whether the answer may come in pages, and whether this is the first.
        has_more: whether another page follows; known after `select`.
    """

    def __init__(self, page: object = None) -> None:
        numbers = [one for one in page if isinstance(one, int)] if isinstance(page, list) else []
        self.is_paged: Final = isinstance(page, list)
        self.is_new: Final = len(numbers) != 2
        self.first, self.used_bytes = (0, 0) if self.is_new else (numbers[0], numbers[1])
        self.has_more = False

    def select(self, job: Job, wanted: bytes, least: int = 1) -> list[int]:
        """Return the tasks of the page, of those that a selector selects, and move behind them."""
        count = max(job.slice_tasks, least) if self.is_paged else INDEX_MAX
        indexes = job.tasks.find(wanted, self.first, count + 1)
        self.has_more = len(indexes) > count
        if self.has_more:
            self.first = indexes.pop()
        return indexes

    def finish(self, answer: object, key: str) -> object:
        """Return the answer if this is the last page, else its rows and the next cursor."""
        if not self.has_more:
            return answer
        rows = answer[key] if isinstance(answer, dict) else answer
        return {"rows": rows, "more": [key, [self.first, self.used_bytes]]}
