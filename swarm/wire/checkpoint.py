"""Checkpoints: what is left of the first parts of a session once nothing needs the rest of them.

A checkpoint travels in the metadata of a job part without tasks (`swarm.wire.job_part`), as
``[scope, meta, [done, failed, attempts], settled, work_count, numbers]`` with

* ``scope``: ``[parts, tasks, staying parts, open tasks, settled tasks]``, the last two as flat lists
  ``[first, end, first, end, ...]``;
* ``meta``: that of the job's first part;
* the counts of the tasks that were forgotten, by this checkpoint and by earlier ones;
* ``settled``: list of ``[name, is_data, is_kept, part, completion]``;
* ``work_count``: how many of the covered tasks are not data; ``numbers``: the same count up to and including
  each task that stays, by index. People name tasks by it.

Of the first `tasks` tasks, an *open* one is still described by its part and its completions. A *settled* one
has its outcome in the checkpoint and never runs again. Every other one is *forgotten*.
"""

from __future__ import annotations

from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.core.spans import Spans, spans_untrusted
from swarm.wire.codec import Body, pack, unpack_body_untrusted
from swarm.wire.facts import Completion, Output, completion_untrusted

NO_PART: Final = -1
"""Stands for the part that holds a checkpoint, whose number only the client knows."""


@final
class Scope:
    """Which parts and tasks a checkpoint covers, and which of them stay.

    Attributes:
        parts, tasks: it covers the first so many.
        staying: covered parts that are still needed, for open tasks or for large objects that came with them.
        open, settled: covered tasks that stay; see the module's text.
    """

    def __init__(self, parts: int, tasks: int, staying: Spans, open_tasks: Spans, settled: Spans) -> None:
        self.parts: Final = parts
        self.tasks: Final = tasks
        self.staying: Final = staying
        self.open: Final = open_tasks
        self.settled: Final = settled

    def needs_part(self, number: int) -> bool:
        """Return whether a part is still needed."""
        return number >= self.parts or number in self.staying

    def may_run(self, task: int) -> bool:
        """Return whether a task may still run, so that its completions count."""
        return task >= self.tasks or task in self.open

    def covers(self, task: int) -> bool:
        """Return whether a task is one of the open or the settled ones."""
        return task in self.open or task in self.settled

    def needs_task(self, task: int) -> bool:
        """Return whether a task, and so its outputs, may still be needed."""
        return task >= self.tasks or self.covers(task)

    def to_wire(self) -> list[object]:
        """Return the layout described at the top of this module."""
        return [self.parts, self.tasks, self.staying.bounds(), self.open.bounds(), self.settled.bounds()]


@final
class Settled:
    """A task with its final outcome.

    Attributes:
        name: for people.
        is_data: whether the client brought it, so that it is counted nowhere.
        is_kept: whether the client wanted its outputs when the checkpoint was made.
        part: with which its large outputs were brought, NO_PART for that of this checkpoint.
        completion: the outcome.
    """

    def __init__(self, name: str, is_data: bool, is_kept: bool, part: int, completion: Completion) -> None:
        self.name: Final = name
        self.is_data: Final = is_data
        self.is_kept: Final = is_kept
        self.part: Final = part
        self.completion: Final = completion


@final
class Checkpoint:
    """A decoded checkpoint; attributes as in the layout at the top."""

    def __init__(
        self,
        scope: Scope,
        meta: dict[str, object],
        forgotten: tuple[int, int, int],
        settled: list[Settled],
        work_count: int,
        numbers: list[int],
    ) -> None:
        self.scope: Final = scope
        self.meta: Final = meta
        self.forgotten: Final = forgotten
        self.settled: Final = settled
        self.work_count: Final = work_count
        self.numbers: Final = numbers

    def brought(self) -> list[tuple[int, int, Output]]:
        """Return (task, output, object) of the large results that the client brings with it."""
        found: list[tuple[int, int, Output]] = []
        for row in self.settled:
            for number, output in enumerate(row.completion.outputs or []):
                if row.part == NO_PART and output.data is None:
                    found.append((row.completion.task, number, output))
        return found

    def to_wire(self) -> bytes:
        """Return the layout described at the top of this module."""
        rows: list[object] = []
        for row in self.settled:
            rows.append([row.name, row.is_data, row.is_kept, row.part + 1, row.completion.to_wire()])
        return pack(
            [self.scope.to_wire(), self.meta, list(self.forgotten), rows, self.work_count, self.numbers]
        )


def scope_untrusted(body: Body) -> Scope:
    """Return the scope that a body holds; raises DecodeError."""
    parts, tasks = body.take_index(), body.take_index()
    staying, open_tasks = spans_untrusted(body.take_list(), parts), spans_untrusted(body.take_list(), tasks)
    return Scope(parts, tasks, staying, open_tasks, spans_untrusted(body.take_list(), tasks))


def checkpoint_untrusted(blob: bytes) -> Checkpoint:
    """Return the checkpoint in `blob`; raises DecodeError."""
    body = unpack_body_untrusted(blob)
    scope, meta, counts = scope_untrusted(body.take_body()), body.take_map(), body.take_body()
    forgotten = (counts.take_int(), counts.take_int(), counts.take_int())
    settled: list[Settled] = []
    for row in body.take_bodies():
        name, is_data, is_kept, part = row.take_text(), row.take_bool(), row.take_bool(), row.take_index() - 1
        completion = completion_untrusted(row.take_list())
        if completion.task not in scope.settled or completion.task in scope.open or completion.outputs == []:
            raise DecodeError(f"task {completion.task} of a checkpoint is not settled, or has no output")
        settled.append(Settled(name, is_data, is_kept, part, completion))
    work_count = body.take_index()
    numbers = body.take_indexes()
    return Checkpoint(scope, meta, forgotten, settled, work_count, numbers)
