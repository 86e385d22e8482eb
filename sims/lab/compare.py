"""Comparison of settings (policies, parameters of gossip) that were run on the same seeds.

Results are flat dicts, one for each run, as `sims.lab.scheduling.cases.run_case` and the sweeps of scenarios
return them. Two settings are compared pair by pair: on each combination of the other keys (graph, cluster,
seed …) one result of each.
"""

from __future__ import annotations

import csv
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import fmean
from typing import Any, Final

from sims.csv_cells import as_text
from sims.lab.measures import (
    Result,
    measure,
    missed_deaths,
    missed_faults,
    total,
    undetected_share,
    undone_jobs,
)
from sims.lab.statistics import CONFIDENCE, Interval, geometric_ratio, paired_difference
from swarm.core.errors import ConfigError

PAIR_KEYS: Final = (
    "graph",
    "graph_seed",
    "cluster",
    "bandwidth_mib_s",
    "network",
    "imode",
    "least_gap_s",
    "delay_s",
    "heterogeneity",
    "nodes",
    "starved",
    "input_s",
    "seed",
)
"""Keys of cases that two runs of a pair have in common."""
TIE: Final = 1e-9
"""Values that differ by no more than this share of them are equal."""


@dataclass(frozen=True, kw_only=True)
class ComparedRow:
    """One setting beside the baseline.

    Attributes:
        name: of the setting.
        runs: pairs compared.
        mean: of the metric; None when a run has no value.
        ratio: geometric mean of metric / baseline's; None when a value is 0 or less.
        difference: mean of metric - baseline's; None, as the ratio, when either has no mean.
        lower, equal, higher: pairs in which the metric was so, beside that of the baseline.
        objection: why there is no verdict, "" if there is one.
        note: what its runs left undone.
        jobs_unfinished, jobs_failed: in all its runs.
    """

    name: str
    runs: int
    mean: float | None
    ratio: Interval | None = None
    difference: Interval | None = None
    lower: int = 0
    equal: int = 0
    higher: int = 0
    objection: str = ""
    note: str = ""
    jobs_unfinished: int = 0
    jobs_failed: int = 0

    def verdict(self) -> str:
        """Return "lower", "higher" or "no difference" by the interval, or else the `objection`."""
        if self.objection or self.difference is None:
            return self.objection
        interval, neutral = (self.difference, 0.0) if self.ratio is None else (self.ratio, 1.0)
        if not interval.excludes(neutral):
            return "no difference"
        return "lower" if interval.value < neutral else "higher"


@dataclass(frozen=True, kw_only=True)
class Comparison:
    """The settings of one key beside one of them.

    Attributes:
        metric: what was compared.
        by: the key whose values are the settings.
        baseline: the setting that the others are compared with.
        confidence: of the intervals.
        rows: one for each setting, in order of first appearance.
    """

    metric: str
    by: str
    baseline: str
    confidence: float
    rows: Sequence[ComparedRow]

    def records(self) -> list[dict[str, Any]]:
        """Return the rows as flat dicts, for tables and plots; what does not exist is None."""
        return [
            {
                self.by: row.name,
                "metric": self.metric,
                "baseline": self.baseline,
                "runs": row.runs,
                "mean": row.mean,
                **_interval_fields("ratio", row.ratio),
                **_interval_fields("difference", row.difference),
                "lower": row.lower,
                "equal": row.equal,
                "higher": row.higher,
                "verdict": row.verdict(),
                "jobs_unfinished": row.jobs_unfinished,
                "jobs_failed": row.jobs_failed,
                "note": row.note,
            }
            for row in self.rows
        ]

    def table(self) -> str:
        """Return the comparison as text, one line for each setting."""
        percent = f"{self.confidence * 100:g} %"
        head = [self.by, "runs", f"mean {self.metric}", f"ratio [{percent}]", "lower/equal/higher", "verdict"]
        lines = [head]
        for row in self.rows:
            is_baseline = row.name == self.baseline
            verdict = "too few runs" if row.runs < 2 and not row.objection else row.verdict()
            lines.append(
                [
                    row.name,
                    str(row.runs),
                    "-" if row.mean is None else f"{row.mean:.4g}",
                    "-" if row.ratio is None else str(row.ratio),
                    "-" if is_baseline or row.difference is None else f"{row.lower}/{row.equal}/{row.higher}",
                    ("baseline" if is_baseline else verdict) + (f" ({row.note})" if row.note else ""),
                ]
            )
        widths = [max([len(line[column]) for line in lines]) for column in range(len(head))]
        return "\n".join(
            [
                "  ".join([cell.ljust(width) for cell, width in zip(line, widths, strict=True)]).rstrip()
                for line in lines
            ]
        )

    def write(self, path: str | Path) -> None:
        """Write the rows as CSV, or as JSON when the name ends so.

        Raises:
            ConfigError: the file cannot be written.
        """
        write_records(self.records(), path)


def write_records(records: Sequence[dict[str, Any]], path: str | Path) -> None:
    """Write the records of comparisons; see :meth:`Comparison.write`."""
    try:
        if str(path).endswith(".json"):
            Path(path).write_text(json.dumps(records, indent=1) + "\n", encoding="utf-8")
            return
        with Path(path).open("w", newline="", encoding="utf-8") as file:
            writer = csv.DictWriter(file, list(records[0]))
            writer.writeheader()
            writer.writerows([as_text(record) for record in records])
    except OSError as error:
        raise ConfigError(f"{path}: cannot be written: {error}") from error


def compare(
    results: Sequence[Mapping[str, Any]],
    by: str = "policy",
    metric: str = "makespan_s",
    baseline: str = "",
    pair_by: Sequence[str] = PAIR_KEYS,
    confidence: float = CONFIDENCE,
) -> Comparison:
    """Compare settings pair by pair.

    Args:
        results: of the runs.
        by: the key whose values are compared.
        metric: the key of what is measured.
        baseline: the setting to compare with; the first one when left out.
        pair_by: keys that two results of a pair have in common; those that no result has are left out.
        confidence: of the intervals.

    Raises:
        ConfigError: a key that results lack, an unknown baseline, two results of one pair, or a setting that
            was not run where the others were; says which.
    """
    if not results:
        raise ConfigError("there are no results to compare")
    for number, result in enumerate(results):
        for key in (by, metric):
            if key not in result:
                raise ConfigError(f"result {number} has no {key!r}; it has {', '.join(result)}")
    keys = [key for key in pair_by if any([key in result for result in results])]
    found: dict[str, dict[tuple[str, ...], Result]] = {}
    for result in results:
        place = tuple([str(result.get(key)) for key in keys])
        own = found.setdefault(str(result[by]), {})
        if place in own:
            raise ConfigError(
                f"{by} {result[by]} was run twice with {_named(keys, place)}; add a key to pair_by"
            )
        own[place] = result
    base_name = baseline or next(iter(found))
    if base_name not in found:
        raise ConfigError(f"the baseline {base_name!r} was not run; there are {', '.join(found)}")
    base = found[base_name]
    rows: list[ComparedRow] = []
    for name, own in found.items():
        for place in (*base, *own):
            if place not in own or place not in base:
                lacking = name if place not in own else base_name
                raise ConfigError(f"{by} {lacking} was not run with {_named(keys, place)}")
        rows.append(
            _judged_row(name, [own[place] for place in base], list(base.values()), metric, confidence)
        )
    return Comparison(metric=metric, by=by, baseline=base_name, confidence=confidence, rows=rows)


def _judged_row(
    name: str, own: list[Result], base: list[Result], metric: str, confidence: float
) -> ComparedRow:
    """Return the row of a setting, without a verdict where its runs and the baseline's did unequal work."""
    values, base_values = [
        [value for one in runs if (value := measure(one, metric)) is not None] for runs in (own, base)
    ]
    notes = [undone_jobs(own), missed_deaths(own, metric), missed_faults(own)]
    if len(values) < len(own):
        row = ComparedRow(name=name, runs=len(own), mean=None, objection="incomplete")
    elif len(base_values) < len(base):
        row = ComparedRow(name=name, runs=len(own), mean=fmean(values), objection="baseline incomplete")
    else:
        row = _row(name, values, base_values, confidence)
    if metric.startswith("detection_"):
        missed, base_missed = undetected_share(own), undetected_share(base)
        if missed > base_missed and row.verdict() != "higher":
            row = replace(row, objection="incomplete")
        elif missed < base_missed and row.verdict() != "lower":
            row = replace(row, objection="baseline incomplete")
    if [one.get("model") for one in own] != [one.get("model") for one in base]:
        row = replace(row, objection="other model")
    failed = total(own, "jobs_failed")
    unfinished = total(own, "jobs") - total(own, "jobs_done") - failed
    return replace(row, note=", ".join(filter(None, notes)), jobs_unfinished=unfinished, jobs_failed=failed)


def _row(name: str, values: list[float], base: list[float], confidence: float) -> ComparedRow:
    has_ratio = min([*values, *base]) > 0
    lower = equal = 0
    for value, other in zip(values, base, strict=True):
        if abs(value - other) <= TIE * max(abs(value), abs(other)):
            equal += 1
        elif value < other:
            lower += 1
    return ComparedRow(
        name=name,
        runs=len(values),
        mean=fmean(values),
        ratio=geometric_ratio(values, base, confidence) if has_ratio else None,
        difference=paired_difference(values, base, confidence),
        lower=lower,
        equal=equal,
        higher=len(values) - lower - equal,
    )


def _named(keys: Sequence[str], place: tuple[str, ...]) -> str:
    return ", ".join([f"{key} {value}" for key, value in zip(keys, place, strict=True)]) or "no key"


def _interval_fields(name: str, interval: Interval | None) -> dict[str, float | None]:
    """Return an estimate and its ends; one pair says nothing about those."""
    low, high = (interval.low, interval.high) if interval is not None and interval.runs > 1 else (None, None)
    return {name: None if interval is None else interval.value, f"{name}_low": low, f"{name}_high": high}
