"""The records of the scheduler: functions, their chunks and pieces, nodes and batches."""

from __future__ import annotations

import itertools
import math
from collections import deque
from typing import Any, Final, final

from swarm.pools.core.estimates import Costs

RUNNING, HELD, COMMITTING, ENDED = range(4)
"""The states of a batch."""
_SEARCHED_MAX: Final = 1024
"""A call that is further back in its queue would have to wait in the standard pool too."""


@final
class Chunk:
    """The calls that the standard pool would give a worker at once, and that end at the first error.

    Attributes:
        calls: the driver's.
        is_independent: whether the calls share no mutable object.
        frontier: the position up to which all calls have taken effect.
        results: the driver's results up to there.
        ahead: the ends and results of finished pieces beyond it, by their starts.
        piece_min_s: a shorter local piece is not worth pickling the chunk again.
        owner: tells apart the results for which the program can wait.
        has_left: whether it may have lost time on a node.
        series, ordinal: in a script that may start again, its function and checkpoint, and how many calls of
            that series the script has made before.
    """

    __slots__ = (
        *("ahead", "calls", "end", "frontier", "is_independent", "is_splittable", "number"),
        *("has_left", "ordinal", "owner", "piece_min_s", "results", "series", "size"),
    )

    def __init__(self, calls: Any, size: int, is_independent: bool, is_splittable: bool) -> None:
        self.calls, self.is_independent, self.is_splittable = calls, is_independent, is_splittable
        self.size = self.end = size
        self.number, self.frontier, self.piece_min_s = 0, 0, 0.0
        self.series, self.ordinal = "", 0
        self.owner, self.has_left = 0, False
        self.results: list[Any] = []
        self.ahead: dict[int, tuple[int, Any]] = {}


@final
class Piece:
    """Consecutive calls of a chunk.

    Attributes:
        check: the batch with which its local result is compared.
        error: what it has raised here for lack of a package or program.
    """

    __slots__ = ("check", "chunk", "count", "error", "failure_count", "function", "start", "started_at")

    def __init__(self, function: Function, chunk: Chunk, start: int, count: int) -> None:
        self.function, self.chunk, self.start, self.count = function, chunk, start, count
        self.failure_count, self.started_at = 0, 0.0
        self.check: Batch | None = None
        self.error: object = None

    def order(self) -> tuple[int, int]:
        """Return its place among all calls of the pool."""
        return self.chunk.number, self.start

    def count_to_end(self) -> int:
        """Return how many calls its chunk has from the start of this piece on."""
        return self.chunk.size - self.start

    def after(self, count: int) -> Piece:
        """Return a new piece of the calls that follow its first `count`."""
        return Piece(self.function, self.chunk, self.start + count, self.count - count)

    def is_splittable(self) -> bool:
        """Return whether it may be cut."""
        return self.chunk.is_splittable and (self.chunk.is_independent or not self.function.changes_shared)


@final
class Queue:
    """Waiting pieces in the program's order; `count` is the number of their calls."""

    def __init__(self) -> None:
        self.pieces: Final[deque[Piece]] = deque()
        self.count = 0

    def append(self, piece: Piece) -> None:
        """Add the latest piece."""
        self.pieces.append(piece)
        self.count += piece.count

    def insert(self, piece: Piece) -> None:
        """Put a piece back in its place."""
        later = (at for at, one in enumerate(self.pieces) if one.order() > piece.order())
        is_last = not self.pieces or self.pieces[-1].order() < piece.order()
        self.pieces.insert(len(self.pieces) if is_last else next(later), piece)
        self.count += piece.count

    def take(self, piece: Piece, count: int, from_end: bool = False) -> Piece:
        """Remove and return so many calls of a piece, or all if it cannot be split."""
        if count >= piece.count or not piece.is_splittable():
            self.pieces.remove(piece)
            self.count -= piece.count
            return piece
        piece.count -= count
        self.count -= count
        part = Piece(piece.function, piece.chunk, piece.start + piece.count * from_end, count)
        part.failure_count, part.error = piece.failure_count, piece.error
        piece.start += 0 if from_end else count
        return part

    def take_from(self, chunk: Chunk, start: int) -> list[Piece]:
        """Remove and return the pieces of a chunk from a position on."""
        found = []
        for piece in self.pieces:
            if piece.chunk.number > chunk.number:
                break
            if piece.chunk is chunk and piece.start >= start:
                found.append(piece)
        return [self.take(piece, piece.count) for piece in found]


@final
class Function:
    """One function in one pool.

    Attributes:
        is_remote: local workers run only what no node can.
        is_checked: a kind of node counts only once it is `trusted`.
        is_local: no node may run it; `unfit` has the single nodes and kinds that may not.
        changes_shared: its calls change objects that they share.
        warm: the nodes that have loaded it.
        checks: those in progress, by `Batch.check_key`.
        is_ordered, has_effects: an iterator gives its results in order; its calls write or print.
        timeout_s: the shortest timeout that one of its batches has outlasted.
        unseen_count: calls that an iterable is known to have left.
    """

    def __init__(self, name: str, costs: Costs, is_remote: bool, is_checked: bool) -> None:
        self.name, self.costs, self.is_remote, self.is_checked = name, costs, is_remote, is_checked
        self.queue: Final = Queue()
        self.is_local = self.changes_shared = self.is_ordered = self.has_effects = False
        self.timeout_s = math.inf
        self.unfit: Final[set[str]] = set()
        self.warm: Final[set[str]] = set()
        self.trusted: Final[set[str]] = set()
        self.checks: Final[dict[str, Batch]] = {}
        self.unseen_count = self.conflict_count = self.commit_count = 0

    def suits(self, node: Node, now: float) -> bool:
        """Return whether a node may be given its calls."""
        is_unfit = self.is_local or node.name in self.unfit or node.kind in self.unfit
        return not is_unfit and now >= node.paused_until

    def trusts(self, node: Node) -> bool:
        """Return whether a node's results may be committed."""
        return not self.is_checked or node.kind in self.trusted


@final
class Node:
    """A node as one pool uses it.

    Attributes:
        kind: its platform and Python.
        running: its unanswered batches, of which the first `slots` have started.
        discarded: the numbers of its latest batches that did not count.
        start_s: how long a new worker took to start.
    """

    def __init__(self, name: str, kind: str, slots: int) -> None:
        self.name, self.kind, self.slots = name, kind, slots
        self.running: Final[list[Batch]] = []
        self.discarded: Final[deque[int]] = deque(maxlen=256)
        self.start_s = self.paused_until = 0.0
        self.loss_count = 0

    def is_full(self) -> bool:
        """Return whether each of its slots has a batch."""
        return len(self.running) >= self.slots


@final
class Batch:
    """One task on a node.

    Attributes:
        calls: the chunk, start and count of each run of calls. A count of 0 only loads the function.
        pieces: those that it owns. A check has none, nor has a batch that was taken back.
        sample: the last piece that a local worker runs for this check; `pending_count` have not ended.
        check_key: its node's kind, or its number if it has become a check after it ran.
        awaited_check: without whose outcome it cannot count.
        is_overdue: the program's wait for it has timed out.
        previous: the number of the batch whose state its worker had.
        record: the driver's, if an earlier attempt of the script has run it. Its node then has no name.
    """

    def __init__(
        self, number: int, function: Function, node: Node, calls: list[tuple[Chunk, int, int]]
    ) -> None:
        self.number, self.function, self.node, self.calls = number, function, node, calls
        self.count = sum([count for _, _, count in calls])
        self.pieces: list[Piece] = []
        self.sample: Piece | None = None
        self.record: Any = None
        self.state, self.previous = RUNNING, 0
        self.is_trial = self.is_overlapped = self.is_overdue = self.has_agreed = False
        self.check_key, self.pending_count = node.kind, 1
        self.awaited_check: Batch | None = None
        self.started_at = self.due_at = self.run_s = 0.0

    def reaches(self, chunk: Chunk, start: int) -> bool:
        """Return whether it has a piece of this chunk that begins at `start` or later."""
        return any([piece.chunk is chunk and piece.start >= start for piece in self.pieces])

    def is_check(self) -> bool:
        """Return whether it is to be compared with a local run."""
        return self.function.checks.get(self.check_key) is self


@final
class Wait:
    """A wait of the program that has timed out.

    Args:
        owners, count: it needs so many of the oldest unfinished chunks of these owners.
        is_any: any of their chunks will do instead.

    Attributes:
        until: the scheduler's answer, when it really ends; 0 if no unfinished call has lost time.
        expired_at: when the scheduler first heard of it.
    """

    def __init__(self, owners: set[int], count: int, timeout_s: float, is_any: bool = False) -> None:
        self.owners, self.count, self.timeout_s, self.is_any = owners, count, float(timeout_s), is_any
        self.until, self.expired_at = 0.0, math.inf


@final
class Backlog:
    """Where the unfinished calls of a pool are, and who can run them.

    Args:
        workers: of the real pool.
        limit: how many calls may run at once, 0 for any number.

    Attributes:
        home: pieces that only a local worker may run.
        recorded: those whose batches have a `record`, and wait for their turn.
        local: those that the real pool has, the oldest first.
        batches: all that have not ended, by number.
        source_count: iterables that may have any number of further calls.
        progress_at: when the real pool last finished a piece, or ceased to be idle.
        run_s, cpu_s: of all local calls.
        round_at: when the present round began.
    """

    def __init__(self, workers: int, limit: int) -> None:
        self.workers, self.limit = workers, limit
        self.functions: Final[dict[tuple[str, bool], Function]] = {}
        self.home: Final = Queue()
        self.recorded: Final = Queue()
        self.local: Final[dict[Piece, None]] = {}
        self.batches: Final[dict[int, Batch]] = {}
        self.nodes: Final[dict[str, Node]] = {}
        self.source_count = 0
        self.progress_at = self.round_at = self.run_s = self.cpu_s = 0.0

    def queues(self) -> list[Queue]:
        """Return the queues of all pieces that wait to be run."""
        return [self.home, *[function.queue for function in self.functions.values()]]

    def nodes_for(self, function: Function, now: float) -> list[Node]:
        """Return the nodes that may be given calls of a function."""
        nodes = [node for node in self.nodes.values() if function.suits(node, now)]
        if self.limit and function.is_remote:  # always the same few, which are the fastest
            starts = itertools.accumulate([node.slots for node in nodes], initial=0)
            return [node for node, start in zip(nodes, starts, strict=False) if start < self.limit]
        return nodes

    def pieces_for(self, wait: Wait) -> list[Piece]:
        """Return the unfinished pieces that a wait needs."""
        pieces = [*self.local, *[piece for batch in self.batches.values() for piece in batch.pieces]]
        for queue in self.queues():
            pieces.extend(itertools.islice(queue.pieces, _SEARCHED_MAX))
        pieces = [one for one in pieces if one.chunk.owner in wait.owners]
        numbers = {one.chunk.number for one in pieces if one.chunk.has_left or not wait.is_any}
        wanted = set(sorted(numbers)[: wait.count])
        return [one for one in pieces if one.chunk.number in wanted]

    def remote_count(self) -> int:
        """Return how many batches count towards the limit."""
        owners = [one for one in self.batches.values() if one.pieces]
        return len([one for one in owners if one.state == RUNNING or self.limit == 1])
