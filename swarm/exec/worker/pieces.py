"""The runs of a piece, and how outputs pass between them inside an executor.

The leader cuts its orders into *pieces* (`swarm.scheduler.placement.pieces`). An idle executor gets the first
ready run together with the later runs of its piece, as far as their inputs are here or are made by those
before them. It runs these one after another and reports them together. What lacks an input stays behind, and
leads the rest of the piece once it is ready.
"""

from __future__ import annotations

from swarm.exec.objects.table import ObjectTable
from swarm.exec.worker.runs import Runs
from swarm.exec.worker.states import Run, RunState
from swarm.wire.facts import Output
from swarm.wire.messages import KIND_COMPARISON


def may_share_executor(run: Run) -> bool:
    """Return whether a run may be in the queue of an executor together with others."""
    return run.width == 1 and not (run.is_alone or run.assignment.resources or run.assignment.pin)


def rest_of_piece(first: Run, runs: Runs, table: ObjectTable) -> list[tuple[Run, list[Run]]]:
    """Return the runs that go to an executor behind `first`, each with those that make its missing inputs."""
    rest: list[tuple[Run, list[Run]]] = []
    piece = first.piece
    if piece is None or not may_share_executor(first):
        return rest
    makers = {first.assignment.task: first}
    for order in range(first.order + 1, piece.last + 1):
        run = runs.get(order)
        if run is None or not (run.state is RunState.READY or run.state is RunState.WAITING):
            continue
        if len(rest) + 1 >= piece.most or not _is_like(run, first) or run.assignment.task in makers:
            break
        sources = _sources_of(run, makers, table) if run.missing_count else []
        if sources is not None:
            rest.append((run, sources))
            makers[run.assignment.task] = run
    return rest


def _is_like(run: Run, first: Run) -> bool:
    """Return whether an executor that was reserved for one run may take another."""
    own, other = run.assignment, first.assignment
    is_same = own.job == other.job and own.memory_bytes == other.memory_bytes
    return is_same and run.environment == first.environment and may_share_executor(run)


def _sources_of(run: Run, makers: dict[int, Run], table: ObjectTable) -> list[Run] | None:
    """Return the runs that make all that a waiting one lacks, None unless they are among `makers`."""
    if run.checkpoint is not None:  # whether it counts depends on the digests of the inputs
        return None
    function = run.assignment.function
    sources: dict[int, Run] = {}
    for name in run.names:
        entry = table.find(name)
        if entry is None or run.order not in entry.waiters:
            continue
        maker = makers.get(name[1])
        if maker is None or entry.users[run.order].digest is not None:
            return None
        is_value = maker.assignment.kind != KIND_COMPARISON and name[2] < maker.assignment.output_count
        if not is_value or (function is not None and function.task == name[1]):
            return None
        sources[name[1]] = maker
    return list(sources.values())


def pass_on(maker: Run, outputs: list[Output], sent: dict[int, Run]) -> None:
    """Note the digests of a run's outputs in those that were given behind it to read them."""
    for handle in maker.readers:
        reader = sent.get(handle)
        if reader is None:
            continue
        reader.source_count -= 1
        for position, digest in enumerate(reader.digests):
            ref = reader.assignment.inputs[position]
            if not digest and ref.task == maker.assignment.task:
                reader.digests[position] = outputs[ref.output].digest
