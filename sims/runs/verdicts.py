"""Judging the expectations of a scenario by the summaries of its runs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise
from statistics import fmean
from typing import Final, NamedTuple

from sims.lab.measures import measure, undone_jobs
from sims.recording.metrics import value_text
from sims.runs.outcome import Summary
from sims.scenario.claims import Expectation
from sims.scenario.model import Scenario
from sims.scenario.writing import document_of_scenario, with_settings

HOLDS: Final = "holds"
FAILS: Final = "FAILS"
SKIPPED: Final = "skipped"
OTHER_SETTINGS: Final = "the claim is about the scenario as written"


class Verdict(NamedTuple):
    """What came of an expectation.

    Attributes:
        state: "holds", "FAILS", or "skipped" if the runs say nothing about it.
        expected: the expectation as a formula.
        found: the values that were measured, or why there are none.
    """

    state: str
    expected: str
    found: str

    def text(self) -> str:
        """Return the verdict as one line."""
        return f"{self.state:<8}{self.expected}  ({self.found})"


class Variant(NamedTuple):
    """The runs of a scenario under the same settings, one for each seed."""

    settings: Mapping[str, object]
    scenario: Scenario
    rows: list[Summary]


def judge(written: Scenario, runs: Sequence[tuple[Mapping[str, object], Summary]]) -> list[Verdict]:
    """Return a verdict on each expectation of a scenario; on an order, one for each set of other settings.

    Args:
        written: the scenario as its file has it.
        runs: the settings with which it was run, and the summary of that run.
    """
    if not written.expectations and not any(["expect" in settings for settings, _ in runs]):
        return []  # applying the settings again would read the scenario's files again
    variants: dict[str, Variant] = {}
    for settings, row in runs:
        if repr(settings) not in variants:
            variants[repr(settings)] = Variant(settings, with_settings(written, settings), [])
        variants[repr(settings)].rows.append(row)
    # Settings may change the expectations too.
    expecting: dict[Expectation, list[Variant]] = {}
    for variant in variants.values():
        for expectation in dict.fromkeys(variant.scenario.expectations):
            expecting.setdefault(expectation, []).append(variant)
    verdicts: list[Verdict] = []
    for expectation, chosen in expecting.items():
        verdicts += judge_expectation(expectation, written, chosen)
    return verdicts


def judge_expectation(
    expectation: Expectation, written: Scenario, variants: Sequence[Variant]
) -> list[Verdict]:
    """Return the verdicts on one expectation; see `judge`."""
    if expectation.order:
        return _judge_order(expectation, written, variants)
    covered = [variant for variant in variants if _is_covered(variant, written)]
    if not covered:
        return [Verdict(SKIPPED, expectation.text(), OTHER_SETTINGS)]
    return [_judge_bounds(expectation, covered)]


def _judge_bounds(expectation: Expectation, variants: Sequence[Variant]) -> Verdict:
    metric = expectation.metric
    runs = [(variant, row, measure(row, metric)) for variant in variants for row in variant.rows]
    failed = [(variant, row, value) for variant, row, value in runs if not expectation.admits(value)]
    if not failed:
        values = [value for _, _, value in runs if value is not None]
        extremes = dict.fromkeys([value_text(metric, min(values)), value_text(metric, max(values))])
        found = " to ".join(extremes) + (f" in {len(runs)} runs" if len(runs) > 1 else "")
        return Verdict(HOLDS, expectation.text(), found)
    variant, row, value = failed[0]
    # Not rounded, or a value just beyond a bound would look like the bound.
    found = _missing_text([row]) if value is None else f"{value:.12g}"
    if len(runs) > 1:
        place = ", ".join([*_settings_texts(variant.settings), f"seed {row['seed']}"])
        found = f"in {len(failed)} of {len(runs)} runs, first with {place}: {found}"
    return Verdict(FAILS, expectation.text(), found)


def _judge_order(expectation: Expectation, written: Scenario, variants: Sequence[Variant]) -> list[Verdict]:
    key = expectation.setting
    # The other settings -> the place of a value in the order -> its runs.
    groups: dict[str, dict[int, list[Summary]]] = {}
    is_changed = False
    for variant in [variant for variant in variants if key in variant.settings]:
        others = {name: value for name, value in variant.settings.items() if name != key}
        for place, value in enumerate(expectation.order):
            if not _is_same_run(variant.scenario, with_settings(written, {**others, key: value})):
                continue
            if _is_covered(variant, with_settings(written, {key: value})):
                groups.setdefault(", ".join(_settings_texts(others)), {})[place] = variant.rows
            else:
                is_changed = True
    verdicts = [_judge_means(expectation, rows, others) for others, rows in groups.items() if len(rows) > 1]
    reason = OTHER_SETTINGS if is_changed else "it needs runs with several values; use `swarm sim check`"
    return verdicts or [Verdict(SKIPPED, expectation.text(), reason)]


def _judge_means(expectation: Expectation, runs: Mapping[int, list[Summary]], others: str) -> Verdict:
    if min(map(len, runs.values())) < expectation.seeds:
        return Verdict(SKIPPED, expectation.text(), f"it needs {expectation.seeds} seeds")
    means: list[float] = []
    texts: list[str] = []
    for place, rows in sorted(runs.items()):
        values = [value for row in rows if (value := measure(row, expectation.metric)) is not None]
        found = _missing_text(rows)
        if len(values) == len(rows):
            means.append(fmean(values))
            found = value_text(expectation.metric, means[-1])
        texts.append(f"{expectation.order[place]}: {found}")
    is_rising = len(means) == len(runs) and all([lower < higher for lower, higher in pairwise(means)])
    found = ", ".join(texts) + (f"; with {others}" if others else "")
    return Verdict(HOLDS if is_rising else FAILS, expectation.text(), found)


def _is_covered(variant: Variant, written: Scenario) -> bool:
    """Return whether the claim is about a variant."""
    return not variant.scenario.claim.as_written or _is_same_run(variant.scenario, written)


def _is_same_run(first: Scenario, second: Scenario) -> bool:
    """Return whether two scenarios give the same run for the same seed."""
    documents = [document_of_scenario(first), document_of_scenario(second)]
    for document in documents:
        del document["time"]["seed"]
        for name in ("name", "description", "metrics", "output", "claim", "expect"):
            document.pop(name, None)
    return documents[0] == documents[1]


def _missing_text(rows: Sequence[Summary]) -> str:
    undone = undone_jobs(rows)
    return f"no value, {undone}" if undone else "no value"


def _settings_texts(settings: Mapping[str, object]) -> list[str]:
    return [f"{key}={value}" for key, value in settings.items()]
