"""When and where the tasks of a job ran, kept by the leader for timelines.

Placement takes only the list of nodes from it. A new leader rebuilds it from the completions that it learns,
so it lacks the runs that were lost with their nodes, those of a session before its last checkpoint, and
inputs fetched ahead.
"""

from __future__ import annotations

import struct
from typing import Final, final

from swarm.core.errors import DecodeError
from swarm.core.ids import NodeId, short
from swarm.scheduler.jobs.task_states import DONE, FAILED, Task
from swarm.wire.codec import Body
from swarm.wire.facts import REUSED, Completion

RUN: Final = struct.Struct("<IHHHHBdfff")
"""Task, attempt, name, node, slot, outcome, end (Unix time of the node; 0 if it did not tell), duration, and
the seconds before the end at which the download of its inputs began and ended."""
RUN_DONE: Final = 0
RUN_FAILED: Final = 1
RUN_LOST: Final = 2
"""With its node. It has no slot, and its end is in the leader's monotonic time."""
RUN_FETCHED: Final = 3
"""No run, but the download of an input before the task was given out; slot and end as for `RUN_LOST`."""

RUNS_MAX: Final = 150_000
"""Of one job; the oldest `RUNS_DROPPED` go when there are more."""
_RUNS_BYTES_MAX: Final[int] = RUNS_MAX * RUN.size
RUNS_DROPPED: Final = 10_000
NAMES_MAX: Final = 1000
UNLISTED: Final = 0xFFFF
"""In place of a name beyond `NAMES_MAX`, and the largest value of the short fields."""
SECONDS_MAX: Final = 1e12
POOL_TIMES_BYTES_MAX: Final = 128 * 1024


@final
class History:
    """The latest runs of one job, packed.

    Attributes:
        runs: rows of `RUN`, in the order in which the leader learnt of them.
        dropped: how many runs came before those.
        run_s: by node, the seconds of the runs whose outcomes count, dropped ones too; not archived.
        run_counts: by node, how many those are.
        first_end_at: when the first of those was reported; -1 before.
        offered, reused: the tasks that were offered an earlier job's result, and those that have it.
        names, nodes: what the numbers in the rows stand for.
        node_names: of nodes, as an archive recorded them.
        lags: by node, what turns its Unix time into the leader's monotonic time: the least delay with which
            a report came. The clocks of boards without a battery may be years off.
        default_lag: that of other nodes in an archive; None for a job that is not read from one.
        forgotten: by name, [done, failed] of the tasks that checkpoints took out of the job.
        pool_times: what a script reported of its pools at its exit. Only `swarm sim predict` reads it.
    """

    def __init__(self) -> None:
        self.runs = bytearray()
        self.dropped = 0
        self.run_s: Final[dict[NodeId, float]] = {}
        self.run_counts: Final[dict[NodeId, int]] = {}
        self.first_end_at = -1.0
        self.offered: Final[set[int]] = set()
        self.reused: Final[set[int]] = set()
        self.names: Final[dict[str, int]] = {}
        self.nodes: Final[dict[NodeId, int]] = {}
        self.node_names: Final[dict[NodeId, str]] = {}
        self.lags: Final[dict[NodeId, float]] = {}
        self.default_lag: float | None = None
        self.forgotten: Final[dict[str, list[int]]] = {}
        self.pool_times = b""

    def note_completion(self, task: Task, completion: Completion, now: float) -> None:
        """Take a run that has ended; to be called before the job takes it."""
        node, ended_at = completion.node, completion.ended_at
        if node == REUSED:
            self.offered.add(task.index)
        if not ended_at and not completion.duration_s:
            return  # a cancellation, or an offer
        if self.first_end_at < 0:
            self.first_end_at = now
        if ended_at and task.running.get(completion.attempt) == node:
            known = self.lags.get(node)
            if known is None or now - ended_at < known:
                self.lags[node] = now - ended_at
        self._add(
            RUN.pack(
                task.index,
                min(self.run_number(task.index, completion.attempt), UNLISTED),
                self._name_number(task.spec.name),
                self._node_number(node),
                min(completion.slot, UNLISTED),
                RUN_DONE if completion.failure is None else RUN_FAILED,
                ended_at,
                min(completion.duration_s, SECONDS_MAX),
                min(completion.fetch_began_s, SECONDS_MAX),
                min(completion.fetch_ended_s, SECONDS_MAX),
            )
        )

    def note_accepted(self, task: Task) -> None:
        """Count the run that has just ended a task, unless it has only made a lost result again."""
        if task.ran_on == REUSED:
            self.reused.add(task.index)
        elif self.reused:
            self.reused.discard(task.index)
        if task.lost is None and task.duration_s:
            node = task.ran_on
            self.run_s[node] = self.run_s.get(node, 0.0) + min(task.duration_s, SECONDS_MAX)
            self.run_counts[node] = self.run_counts.get(node, 0) + 1

    def note_lost(self, task: Task, attempt: int, node: NodeId, since: float, now: float) -> None:
        """Take that a node was lost with an attempt that it had since some time."""
        self._add_seen(task, attempt, node, RUN_LOST, since, now)

    def note_node(self, node: NodeId) -> None:
        """List a node that has started the job's script, although that run may never be reported."""
        self._node_number(node)

    def note_fetched(self, task: Task, node: NodeId, since: float, now: float) -> None:
        """Take that a node has an input of a task which it was told to fetch ahead at some time."""
        self._add_seen(task, 0, node, RUN_FETCHED, since, now)

    def note_forgotten(self, task: Task) -> None:
        """Count a task that a checkpoint takes out of the job."""
        name = task.spec.name
        if task.is_data or task.state not in (DONE, FAILED):
            return
        if name in self.forgotten or len(self.forgotten) < NAMES_MAX:
            self.forgotten.setdefault(name, [0, 0])[0 if task.state == DONE else 1] += 1

    def run_number(self, task: int, attempt: int) -> int:
        """Return which run of a task an attempt is: an offer takes the first number, and runs nothing."""
        return max(0, attempt - 1) if task in self.offered else attempt

    def count(self) -> int:
        """Return how many runs there have been."""
        return self.dropped + len(self.runs) // RUN.size

    def node_rows(self, names: dict[NodeId, str], wall_offset_s: float) -> list[object]:
        """Return [id, name, lag] for each node, in the order of their numbers."""
        default = -wall_offset_s if self.default_lag is None else self.default_lag
        rows: list[object] = []
        for node in self.nodes:
            name = names.get(node) or self.node_names.get(node) or short(node)
            rows.append([node, name, self.lags.get(node, default)])
        return rows

    def to_wire(self, names: dict[NodeId, str], wall_offset_s: float) -> list[object]:
        """Return what an archive keeps: [runs, dropped, names, nodes, default lag], and any pool times."""
        nodes = self.node_rows(names, wall_offset_s)
        fields: list[object] = [bytes(self.runs), self.dropped, list(self.names), nodes, -wall_offset_s]
        if self.pool_times:
            fields.append(self.pool_times)
        return fields

    def restore(self, body: Body) -> None:
        """Take what `to_wire` gave; raises DecodeError."""
        self.runs, self.dropped = bytearray(body.take_bytes()), body.take_int()
        if len(self.runs) % RUN.size:
            raise DecodeError("the runs of a job are cut off")
        names, nodes = body.take_body(), body.take_body()
        while names.has_more():
            self._name_number(names.take_text())
        while nodes.has_more():
            row = nodes.take_body()
            node = row.take_bytes()
            self._node_number(node)
            self.node_names[node] = row.take_text()
            self.lags[node] = row.take_number()
        self.default_lag = body.take_number()
        if body.has_more():
            self.pool_times = body.take_bytes()

    def _add_seen(
        self, task: Task, attempt: int, node: NodeId, outcome: int, since: float, now: float
    ) -> None:
        """Add a row whose times are the leader's own."""
        name, where = self._name_number(task.spec.name), self._node_number(node)
        took_s = max(0.0, now - since)
        self._add(
            RUN.pack(task.index, min(attempt, UNLISTED), name, where, 0, outcome, now, took_s, 0.0, 0.0)
        )

    def _add(self, row: bytes) -> None:
        self.runs.extend(row)
        if len(self.runs) > _RUNS_BYTES_MAX:
            del self.runs[: RUNS_DROPPED * RUN.size]
            self.dropped += RUNS_DROPPED

    def _name_number(self, name: str) -> int:
        number = self.names.get(name, UNLISTED)
        if number == UNLISTED and len(self.names) < NAMES_MAX:
            number = self.names[name] = len(self.names)
        return number

    def _node_number(self, node: NodeId) -> int:
        number = self.nodes.get(node)
        if number is None:
            number = self.nodes[node] = len(self.nodes)
        return min(number, UNLISTED)
