"""Asserts the invariants that `swarm.pools.core.scheduler` numbers."""

# ruff: noqa: SLF001 - an audit reads the whole state

from __future__ import annotations

from collections import defaultdict

from swarm.pools.core.scheduler import Scheduler
from swarm.pools.core.state import COMMITTING, ENDED, RUNNING, Backlog, Chunk, Piece


def check_scheduler(scheduler: Scheduler) -> None:
    """Raise AssertionError unless the state agrees with I1, I2, I3 and I6. It walks all open calls."""
    shelved = [piece for batch in scheduler.replays.values() for piece in batch.pieces]
    unmatched = [piece for pieces in scheduler.unmatched.values() for piece in pieces]
    check_calls(scheduler.backlog, shelved + unmatched, scheduler.open_count)
    check_batches(scheduler.backlog)
    if scheduler.is_serial and any(piece.check is None for piece in scheduler.backlog.local):
        assert scheduler._is_recalled or scheduler._must_recall, "I6"


def check_calls(backlog: Backlog, others: list[Piece], open_count: int) -> None:
    """Assert that the backlog and some other pieces have each call of so many open chunks once."""
    pieces = [*others, *backlog.local, *[piece for one in backlog.batches.values() for piece in one.pieces]]
    for queue in [backlog.home, *[one.queue for one in backlog.functions.values()]]:
        orders = [one.order() for one in queue.pieces]
        assert orders == sorted(orders), "a queue is in the program's order"
        assert queue.count == sum([one.count for one in queue.pieces]), "a queue counts its calls"
        pieces += queue.pieces
    spans: defaultdict[Chunk, list[tuple[int, int]]] = defaultdict(list)
    for piece in pieces:
        if piece.start < piece.chunk.end:  # else it was running when an earlier call failed
            spans[piece.chunk].append((piece.start, piece.start + piece.count))
    assert len(spans) == open_count, "I1: a chunk is lost, or was delivered early"
    for chunk, some in spans.items():
        position = chunk.frontier
        for start, end in sorted(some + [(at, one[0]) for at, one in chunk.ahead.items() if at < chunk.end]):
            assert position == start < end, "I1: a call is lost, or in two places"
            position = end
        assert position == chunk.size, "I1: the last calls of a chunk are lost"
    for piece in backlog.local:
        assert piece.chunk.is_independent or piece.start == piece.chunk.frontier, "I3"


def check_batches(backlog: Backlog) -> None:
    """Assert that only batches that may count are committed, and that nodes and checks know theirs."""
    for batch in backlog.batches.values():
        assert batch.state != ENDED, "an ended batch is forgotten"
        assert (batch.state == RUNNING) == (batch in batch.node.running), "a running batch has a slot"
        assert not (batch.is_trial and batch.pieces), "a trial owns no call"
        if batch.state == COMMITTING and batch.record is None:
            assert batch.function.trusts(batch.node), "I2: its kind of node is not checked"
            assert all([one.start == one.chunk.frontier for one in batch.pieces]), "I2: it is not its turn"
    known = [one for node in backlog.nodes.values() for one in node.running]
    known += [one for function in backlog.functions.values() for one in function.checks.values()]
    assert all([one.number in backlog.batches for one in known]), "an ended batch holds no slot or check"
