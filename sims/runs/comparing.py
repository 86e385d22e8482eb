"""Comparing scenarios, settings and policies on the same seeds, with confidence intervals."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from html import escape
from itertools import product
from pathlib import Path
from typing import Any, Final

from sims.lab.compare import Comparison, write_records
from sims.lab.compare import compare as compare_results
from sims.lab.measures import OF_ALL_JOBS, missed_deaths, total, undone_jobs
from sims.recording.metrics import PROTOCOL
from sims.runs.metrics import column_of, with_metrics
from sims.runs.outcome import Summary
from sims.runs.sweeping import Case, SweepResult, case_key, check_axes, own_metrics, run_cases, seeded_cases
from sims.scenario.model import Scenario
from sims.scenario.parts import MESH
from sims.scenario.policy import IDEAL, PolicySettings
from sims.scenario.source import ScenarioError
from sims.scenario.writing import with_settings
from swarm.core.errors import ConfigError

VARIANT: Final = "variant"
TABLE: Final = "comparison.csv"
USUAL_METRICS: Final = (
    "makespan_s",
    "energy_wh",
    "converged_s",
    "detection_first_mean_s",
    "detection_all_mean_s",
    "false_suspicions",
    "false_deaths",
    "leaderless_s",
    "bytes_per_node_s",
    "packets_per_node_s",
)
"""Compared when no metric is named, those that every run has."""


class Variants(dict[str, Scenario]):
    """Scenarios by name; `settings` has, by the same names, the values that tell them apart."""

    def __init__(self) -> None:
        super().__init__()
        self.settings: dict[str, dict[str, object]] = {}


@dataclass(frozen=True, kw_only=True)
class Compared:
    """What came of a comparison.

    Attributes:
        comparisons: one for each metric and each group of variants that has a baseline of its own.
        result: of the runs; its rows have the name of the variant under `VARIANT`.
    """

    comparisons: list[Comparison]
    result: SweepResult

    def table(self) -> str:
        """Return the comparisons as text."""
        rows = self.result.rows
        notes = [f"All runs used the {rows[0]['model']} model."] if total(rows, "jobs") else []
        if any(row.get("energy_is_estimate") for row in rows):
            notes.append("The watts of named boards are estimates.")
        if total(rows, "jobs_unfinished"):
            notes.append("Unfinished jobs need more time: raise --seconds, and add --set time.end=jobs.")
        return "\n\n".join([*[comparison.table() for comparison in self.comparisons], *notes])

    def records(self) -> list[dict[str, Any]]:
        """Return the rows of all comparisons as flat dicts."""
        return [record for comparison in self.comparisons for record in comparison.records()]

    def _repr_html_(self) -> str:
        return f"<pre>{escape(self.table())}</pre>"


def variants_of(
    scenarios: Sequence[Scenario],
    axes: Mapping[str, Sequence[object]] | None = None,
    base: Mapping[str, object] | None = None,
) -> dict[str, Scenario]:
    """Return scenarios by names that tell them apart: every scenario with every combination of values.

    Args:
        scenarios: to start from.
        axes: names of settings -> the values of each.
        base: settings of all of them, judged together with those of each.

    Raises:
        ScenarioError: two have one name, a setting is unknown, or there are less than two.
    """
    found = Variants()
    chosen: Mapping[str, Sequence[object]] = {} if axes is None else axes
    check_axes(chosen)
    for scenario in scenarios:
        for values in product(*chosen.values()):
            settings = dict(zip(chosen, values, strict=True))
            parts = [scenario.name] if len(scenarios) > 1 or not settings else []
            parts += [f"{key}={value}" for key, value in settings.items()]
            name = " ".join(parts)
            if name in found:
                raise ScenarioError(f"two variants are called {name!r}; give the scenarios different names")
            found[name] = with_settings(scenario, {**(base or {}), **settings})
            found.settings[name] = {"name": scenario.name, **settings} if len(scenarios) > 1 else settings
    if len(found) < 2:
        raise ScenarioError("a comparison needs two variants; name more files, or `--set key=a,b`")
    return found


def compare(
    variants: Mapping[str, Scenario],
    seeds: Sequence[int],
    metrics: Sequence[str] = (),
    *,
    baseline: str = "",
    out: str | Path | None = None,
    processes: int = 0,
    on_done: Callable[[int, int, int], None] | None = None,
) -> Compared:
    """Run variants on the same seeds and compare them pair by pair, all in one model.

    Policies are compared where all else is equal, and other variants on equal workloads. Each such group has
    its own baseline, in the place that `baseline` has in its group.

    Args:
        variants: scenarios by name.
        seeds: of the runs; one says nothing about the spread.
        metrics: names of numbers of summaries, or ``file.py:function``; when left out, the usual ones that
            all runs have, and the scenarios' own.
        baseline: the variant that others are compared with; the first one when left out.
        out, processes, on_done: as for `sims.runs.sweeping.sweep`.

    Raises:
        ScenarioError: variants insist on different models, a run failed, or a metric is not known.
        ConfigError: the baseline is not known.
    """
    if baseline and baseline not in variants:
        raise ConfigError(f"the baseline {baseline!r} is no variant; there are {', '.join(variants)}")
    known = variants.settings if isinstance(variants, Variants) else {}
    swept: dict[str, dict[str, object]] = (
        known if known.keys() == variants.keys() else {name: {VARIANT: name} for name in variants}
    )
    functions = [name for name in metrics if ".py" in name]
    metrics = [column_of(name) for name in metrics]
    cases = seeded_cases(
        [({VARIANT: name, **swept[name]}, with_metrics(one, functions)) for name, one in variants.items()],
        seeds,
    )
    own = own_metrics(cases)
    _check_models(cases)
    axes = {
        key: list({str(one[key]): one[key] for one in swept.values()}.values())
        for key in {key: True for one in swept.values() for key in one}
    }
    about = {"variants": list(variants), "axes": axes, "seeds": list(seeds)}

    def check(row: Summary) -> None:
        for name in metrics:
            if name not in own and not name.startswith(PROTOCOL):  # other runs may have those
                _check_metric(name, [row])

    result = run_cases(cases, out=out, processes=processes, on_done=on_done, about=about, check=check)
    if result.errors:
        settings, seed, error = result.errors[0]
        raise ScenarioError(f"{settings[VARIANT]}, seed {seed}: {error}")
    chosen = list(metrics) or [*usual_metrics(result.rows), *own]
    for name in chosen:
        _check_metric(name, result.rows)
        if name not in own and not any(_is_known(name, [row]) for row in result.rows):
            raise ScenarioError(f"{name} is None in every run; {_cure(name)}")
    compared = Compared(
        comparisons=_comparisons(result.rows, _groups(variants), chosen, baseline), result=result
    )
    if out is not None:
        write_records(compared.records(), Path(out) / TABLE)
    return compared


def _comparisons(
    rows: list[Summary], groups: list[list[str]], metrics: list[str], baseline: str
) -> list[Comparison]:
    place = next((group.index(baseline) for group in groups if baseline in group), 0)
    return [
        compare_results(
            [{name: None, **row} for row in rows if row[VARIANT] in group],
            VARIANT,
            name,
            group[place],
            ("seed",),
        )
        for name in metrics
        for group in groups
    ]


def usual_metrics(rows: Sequence[Summary]) -> list[str]:
    """Return those of `USUAL_METRICS`, and the means of a user's protocol, that apply to all these runs."""
    means = [name for row in rows[:1] for name in row if name.startswith(PROTOCOL) and name.endswith("_mean")]
    return [name for name in (*means, *USUAL_METRICS) if _is_known(name, rows)]


def _check_models(cases: Sequence[Case]) -> None:
    names = {
        MESH if case.scenario.beyond_ideal_model() else case.scenario.policy.model or IDEAL: case.settings[
            VARIANT
        ]
        for case in cases
    }
    if len(names) > 1:
        raise ScenarioError(
            f"{names[IDEAL]} runs in the ideal model and {names[MESH]} on the mesh, so they cannot be "
            f"compared; set policy.model to {MESH!r} for all"
        )


def _groups(variants: Mapping[str, Scenario]) -> list[list[str]]:
    """Return the names of the variants in groups of one size, within which they are compared."""
    by_setting: dict[str, list[str]] = {}
    by_workload: dict[str, list[str]] = {}
    for name, scenario in variants.items():
        by_setting.setdefault(case_key(replace(scenario, policy=PolicySettings(), seed=0)), []).append(name)
        by_workload.setdefault(repr(scenario.workloads), []).append(name)
    for groups in (by_setting, by_workload):
        sizes = {len(group) for group in groups.values()}
        if len(sizes) == 1 and sizes != {1}:
            return list(groups.values())
    return [list(variants)]


def _is_known(metric: str, rows: Sequence[Summary]) -> bool:
    """Return whether all runs have a metric, or lack it only for undone jobs or missed deaths."""
    return all(
        [
            type(row.get(metric)) in (int, float)
            or (metric in OF_ALL_JOBS and undone_jobs([row]) and metric in row)
            or missed_deaths([row], metric)
            for row in rows
        ]
    )


def _check_metric(metric: str, rows: Sequence[Summary]) -> None:
    """Refuse a metric that no run has, or that is no number. A run without a value is only marked."""
    if not any(metric in row for row in rows):
        numbers = {name: True for row in rows for name, one in row.items() if type(one) in (int, float)}
        cure = _cure(metric) if metric == "energy_wh" else f"there are {', '.join(numbers)}"
        raise ScenarioError(f"there is no metric {metric!r}; {cure}")
    for row in rows:
        if (value := row.get(metric)) is not None and type(value) not in (int, float):
            raise ScenarioError(
                f"{metric} is {value!r} for {row[VARIANT]}, seed {row['seed']}; {_cure(metric)}"
            )


def _cure(metric: str) -> str:
    return "give every host a board or busy_watts" if metric == "energy_wh" else "name another metric"
