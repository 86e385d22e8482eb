"""Reading a measure from the result of a run, so that what was left undone never counts in its favour."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final, TypeAlias

Result: TypeAlias = Mapping[str, Any]

OF_ALL_JOBS: Final = (
    "makespan_s",
    "makespan_max_s",
    "client_wait_s",
    "bound_s",
    "seconds",
    "runs",
    "runs_lost",
    "recalled",
    "moved_bytes",
    "energy_wh",
)
"""Measures that get smaller when a job fails or is cut off."""
OF_ONE_DEATH: Final = ("first_suspect_s", "first_dead_s", "all_dead_s")
"""Measures of gossip cases, which are -1 for never."""


def measure(result: Result, metric: str) -> float | None:
    """Return a measure of a run; None if it has none, or lacks a job that the measure needs."""
    value = result.get(metric)
    if metric in OF_ONE_DEATH and value == -1:
        return None
    return None if value is None or (metric in OF_ALL_JOBS and undone_jobs([result])) else float(value)


def undone_jobs(results: Sequence[Result]) -> str:
    """Return how many jobs of some runs failed or did not end, as words; "" if all are done."""
    jobs, done, failed = [total(results, key) for key in ("jobs", "jobs_done", "jobs_failed")]
    counts = {"unfinished": jobs - done - failed, "failed": failed}
    return ", ".join([f"{count} of {jobs} jobs {word}" for word, count in counts.items() if count])


def undetected_share(results: Sequence[Result]) -> float:
    """Return the share of deaths that not all nodes saw; detection times leave them out."""
    deaths = total(results, "deaths")
    return 1 - total(results, "deaths_seen_by_all") / deaths if deaths else 0.0


def missed_deaths(results: Sequence[Result], metric: str = "detection_") -> str:
    """Return the share of deaths that a measure may leave out, as words; "" for none."""
    share = undetected_share(results) if metric.startswith("detection_") else 0.0
    return f"{100 * share:.3g} % of deaths not seen by all" if share else ""


def missed_faults(results: Sequence[Result]) -> str:
    """Return how many faults were aimed at a leader while there was none, as words; "" for none."""
    count = total(results, "faults_without_leader")
    return f"{count} {'fault' if count == 1 else 'faults'} found no leader" if count else ""


def total(results: Sequence[Result], key: str) -> int:
    """Return the sum of a counter of summaries; other results have none."""
    return sum([result.get(key, 0) for result in results if "jobs_done" in result])
