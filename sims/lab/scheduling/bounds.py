"""Lower bounds on makespans. No schedule gets below them, so a run that does has found a bug."""

from __future__ import annotations

import heapq
import math
from collections.abc import Sequence
from typing import Final

from sims.lab.scheduling.problem import Problem

ROUNDING: Final = 1e-6


def critical_path_s(problem: Problem) -> float:
    """Return the longest path, every task on the worker that runs it fastest, transfers left out."""
    graph = problem.graph
    ends_s = [0.0] * len(graph)
    for task in range(len(graph)):
        fastest_s = min(
            [
                problem.run_s(task, number)
                for number, worker in enumerate(problem.workers)
                if worker.cpus >= graph.cpus[task]
            ]
        )
        ends_s[task] = fastest_s + max([ends_s[parent] for parent in graph.parents(task)], default=0.0)
    return max(ends_s)


def work_bound_s(problem: Problem) -> float:
    """Return the core seconds of the graph over all cores times their speeds: no makespan is below it.

    With factors by task and worker, every task counts with its smallest.
    """
    graph = problem.graph
    power = sum([worker.cpus * worker.speed for worker in problem.workers])
    work_s = 0.0
    for task in range(len(graph)):
        least = min(problem.factors[task]) if problem.factors else 1.0
        work_s += graph.durations_s[task] * graph.cpus[task] * least
    return work_s / power


def shared_bound_s(jobs: Sequence[tuple[float, float]]) -> float:
    """Return the least mean makespan of jobs that share all cores.

    It is that of one machine with their joint speed which always serves the job with the shortest remaining
    processing time (SRPT).

    Args:
        jobs: (time of arrival, :func:`work_bound_s`) of at least one job.
    """
    left_s: list[float] = []
    now = total_s = 0.0
    for arrival_s, work_s in [*sorted(jobs), (math.inf, 0.0)]:
        while left_s and now + left_s[0] <= arrival_s:
            now += heapq.heappop(left_s)
            total_s += now
        if left_s:
            left_s[0] -= arrival_s - now
        now = arrival_s
        heapq.heappush(left_s, work_s)
    return (total_s - sum([arrival_s for arrival_s, _ in jobs])) / len(jobs)


def check_bound(what: str, makespan_s: float, bound_s: float) -> None:
    """Assert that a makespan is possible."""
    is_possible = makespan_s >= bound_s * (1 - ROUNDING) - ROUNDING
    assert is_possible, f"{what} took {makespan_s:g} s, but no schedule takes less than {bound_s:g} s"
