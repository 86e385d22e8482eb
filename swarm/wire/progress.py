"""The progress of a job, as the leader reports it to subscribers who have asked for it.

A report is the data of an output row with `STREAM_JOB_PROGRESS`: the packed
``[stages, left_s, is_lower_bound, leader, nodes, departed, working_count, restarts]``. A stage is
``[name, total, done, failed, running]``, a node is ``[id, name]``, and a restart is a map as in a job's row.
"""

from __future__ import annotations

from typing import Final, NamedTuple, final

from swarm.core.ids import NodeId
from swarm.wire.codec import Body, pack, unpack_body_untrusted

UNKNOWN_S: Final = -1.0


@final
class Stage:
    """The counts of the tasks that share a name, apart from a number at its end.

    `running` counts the tasks that nodes hold, whether they have begun or not.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.total = 0
        self.done = 0
        self.failed = 0
        self.running = 0

    def add(self, other: Stage) -> None:
        """Add the counts of another stage."""
        self.total += other.total
        self.done += other.done
        self.failed += other.failed
        self.running += other.running

    def is_finished(self) -> bool:
        """Return whether all its tasks have ended."""
        return self.done + self.failed >= self.total


class ProgressReport(NamedTuple):
    """How far a job is, with the jobs that its tasks have submitted.

    Attributes:
        stages: in the order of their first tasks.
        left_s: the estimated seconds until the tasks submitted so far have ended, or `UNKNOWN_S`.
        is_lower_bound: `left_s` leaves out stages of which no task has finished.
        leader, nodes: who leads, and the names of the nodes that are present.
        departed: absent nodes that have left on purpose.
        working_count: how many of the nodes take tasks.
        restarts: of a script.
    """

    stages: list[Stage]
    left_s: float
    is_lower_bound: bool
    leader: NodeId
    nodes: dict[NodeId, str]
    departed: list[NodeId]
    working_count: int
    restarts: list[dict[str, object]]

    def overall(self) -> Stage:
        """Return the sum of the stages."""
        summed = Stage("tasks")
        for stage in self.stages:
            summed.add(stage)
        return summed

    def packed(self) -> bytes:
        """Return the layout described at the top of this module."""
        return pack(
            [
                [[stage.name, stage.total, stage.done, stage.failed, stage.running] for stage in self.stages],
                self.left_s,
                self.is_lower_bound,
                self.leader,
                [[node, name] for node, name in self.nodes.items()],
                self.departed,
                self.working_count,
                self.restarts,
            ]
        )


def report_untrusted(data: bytes) -> ProgressReport:
    """Return the report in the data of a row; raises DecodeError."""
    body = unpack_body_untrusted(data)
    stages = [_stage_untrusted(row) for row in body.take_bodies()]
    left_s = body.take_number()
    is_lower_bound = body.take_bool()
    leader = body.take_bytes()
    nodes = {row.take_bytes(): row.take_text() for row in body.take_bodies()}
    departed = [Body([node]).take_bytes() for node in body.take_list()]
    working_count = body.take_int()
    restarts = [Body([row]).take_map() for row in body.take_list()]
    return ProgressReport(stages, left_s, is_lower_bound, leader, nodes, departed, working_count, restarts)


def _stage_untrusted(row: Body) -> Stage:
    stage = Stage(row.take_text())
    stage.total = row.take_int()
    stage.done = row.take_int()
    stage.failed = row.take_int()
    stage.running = row.take_int()
    return stage
