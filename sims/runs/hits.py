"""Whether the faults of a run happened, and whether they met its jobs."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import accumulate
from math import inf
from typing import Final

from sims.recording.rows import NEVER
from sims.runs.outcome import Outcome
from sims.scenario.faults import Fault

NO_JOB_HIT: Final = 'the faults met no job; move them, or add `when = "job-progress"` to one'
_CHURNING: Final = ("churn", "churn-trace")
_UNTIL_HEALED: Final = ("partition", "isolate", "block", "deaf")
_UNTIL_THE_END: Final = ("slow", "drift", "lying-disk", "loss", "latency")


def with_hits(outcome: Outcome, triggered_s: Mapping[int, Sequence[float]]) -> Outcome:
    """Return an outcome with the metric `jobs_hit`, and with warnings about faults that missed.

    Args:
        outcome: of a run.
        triggered_s: the number of each fault with `when` -> the times for which it was scheduled.
    """
    scenario = outcome.scenario
    warnings: list[str] = []
    performed: list[tuple[Fault, float]] = []
    for number, fault in enumerate(scenario.faults):
        begins_s = [time_s for time_s in triggered_s.get(number, [fault.at_s]) if time_s <= outcome.seconds]
        if fault.when and len(begins_s) < fault.count:
            warnings.append(
                f"faults[{number + 1}] followed {len(begins_s)} of {fault.count} {fault.when!r} events "
                "before the run ended"
            )
        for begin_s in begins_s:
            performed += [(fault, time_s) for time_s in fault.times(outcome.seconds, begin_s)]
    hit = _count_jobs(outcome, sorted(_spans(outcome, performed)))
    if scenario.faults and outcome.jobs and not hit:
        warnings.append(NO_JOB_HIT)
    counts = dict(outcome.counts)
    if triggered_s or scenario.expectations:  # the summaries of other scenarios keep their columns
        counts["jobs_hit"] = hit
    return replace(outcome, counts=counts, warnings=warnings)


def _spans(outcome: Outcome, performed: Sequence[tuple[Fault, float]]) -> list[tuple[float, float]]:
    """Return from when to when faults were in force. A host that stops for good counts at that moment."""
    heals_s = [time_s for fault, time_s in performed if fault.kind == "heal"]
    spans: list[tuple[float, float]] = []
    for fault, begin_s in performed:
        end_s = begin_s + (fault.for_s or inf)
        if fault.kind in _CHURNING:
            changes_s = [time_s for uptime in outcome.uptimes for time_s in (uptime.begin_s, uptime.end_s)]
            spans += [(time_s, time_s) for time_s in changes_s if begin_s <= time_s <= end_s]
        elif fault.kind in _UNTIL_HEALED:
            spans.append((begin_s, min([end_s, *[time_s for time_s in heals_s if time_s >= begin_s]])))
        else:
            spans.append((begin_s, end_s if fault.for_s or fault.kind in _UNTIL_THE_END else begin_s))
    return spans


def _count_jobs(outcome: Outcome, spans: Sequence[tuple[float, float]]) -> int:
    """Return how many jobs overlap one of the sorted spans. A long trace has many of both."""
    begins_s = [begin_s for begin_s, _ in spans]
    latest_ends_s = list(accumulate([end_s for _, end_s in spans], max))
    count = 0
    for job in outcome.jobs:
        if job.submitted_s == NEVER:
            continue
        begun = bisect_left(begins_s, inf if job.ended_s == NEVER else job.ended_s)
        if begun and latest_ends_s[begun - 1] >= job.submitted_s:
            count += 1
    return count
