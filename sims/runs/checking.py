"""Checking the whole claim of a scenario: its bounds, its orders and its control, over several seeds."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from sims.runs.sweeping import Case, SweepResult, run_cases, seeded_cases
from sims.runs.verdicts import FAILS, HOLDS, Variant, Verdict, judge_expectation
from sims.scenario.claims import Expectation
from sims.scenario.model import Scenario
from sims.scenario.source import ScenarioError
from sims.scenario.writing import with_settings
from swarm.core.errors import SwarmError

CONTROL: Final = "the claim fails with "
"""How the verdict on the control begins."""


def check(
    scenario: Scenario,
    seeds: Sequence[int] = range(10),
    *,
    processes: int = 0,
    on_done: Callable[[int, int, int], None] | None = None,
) -> list[Verdict]:
    """Run all that the claim of a scenario needs, and judge it.

    Args:
        scenario: with at least one expectation.
        seeds: of the runs.
        processes, on_done: as for `sweep`.

    Returns:
        A verdict for each expectation, with `state` "holds" or "FAILS", and with `expected` and `found` as
        texts. If there is a control, a last verdict holds if some expectation fails under the control.

    Raises:
        ScenarioError: the scenario expects nothing, or there is no seed.
        SwarmError: a run failed.
    """
    if not scenario.expectations:
        raise ScenarioError(f"{scenario.name} has no claim to check; add an [[expect]] table")
    if not seeds:
        raise ScenarioError("a check needs at least one seed")
    needed = max([expectation.seeds for expectation in scenario.expectations])
    if len(seeds) < needed:
        raise ScenarioError(f"{scenario.name} needs {needed} seeds for an order; name 0..{needed - 1}")
    run_all = partial(run_cases, processes=processes, on_done=on_done)
    verdicts = _verdicts(scenario, seeds, run_all)
    if control := scenario.claim.control:
        controlled = _verdicts(with_settings(scenario, control), seeds, run_all)
        failed = [f"{verdict.expected}: {verdict.found}" for verdict in controlled if verdict.state == FAILS]
        expected = CONTROL + ", ".join([f"{key}={value}" for key, value in control.items()])
        found = "; ".join(failed) or "every expectation still holds"
        verdicts.append(Verdict(HOLDS if failed else FAILS, expected, found))
    return verdicts


def _verdicts(
    scenario: Scenario, seeds: Sequence[int], run_all: Callable[[Sequence[Case]], SweepResult]
) -> list[Verdict]:
    needed = {
        expectation: [(settings, with_settings(scenario, settings)) for settings in _settings_of(expectation)]
        for expectation in scenario.expectations
    }
    # Equal cases are run once, so all bounds share their runs.
    result = run_all([case for variants in needed.values() for case in seeded_cases(variants, seeds)])
    if result.errors:
        _, seed, error = result.errors[0]
        raise SwarmError(f"{scenario.name}, seed {seed}: {error}")
    rows = iter(result.rows)
    verdicts: list[Verdict] = []
    for expectation, variants in needed.items():
        ran = [Variant(settings, changed, [next(rows) for _ in seeds]) for settings, changed in variants]
        verdicts += judge_expectation(expectation, scenario, ran)
    return verdicts


def _settings_of(expectation: Expectation) -> list[Mapping[str, object]]:
    return [{expectation.setting: value} for value in expectation.order] or [{}]
