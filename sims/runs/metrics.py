"""Users' metrics: functions of an `Outcome`, named as ``file.py:function``, that add to its summary."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from sims.lab.user_code import UserCodeError, checked_number, load_name, traceback_text
from sims.runs.outcome import Outcome
from sims.scenario.model import Scenario
from sims.scenario.source import ScenarioError


def column_of(metric: str) -> str:
    """Return what a metric is called in summaries: a function by its own name."""
    return metric.rpartition(":")[2]


def with_metrics(scenario: Scenario, functions: Sequence[str]) -> Scenario:
    """Return a scenario that has these functions too; raises ScenarioError if one cannot be loaded."""
    for name in [one for one in functions if ":" not in one]:
        raise ScenarioError(
            f"metric {name!r} is not of the form 'file.py:function'; leave it out if it is in the summary, "
            "which a run or sweep records whole"
        )
    named = [str(Path(one).absolute()) for one in functions]
    return replace(scenario, metrics=tuple(dict.fromkeys([*scenario.metrics, *named]))) if named else scenario


def measured(outcome: Outcome) -> Outcome:
    """Return an outcome with the values of its scenario's metrics.

    Raises:
        UserCodeError: a function fails, returns neither a number nor None, or has a name that is taken.
    """
    for metric in outcome.scenario.metrics:
        name = column_of(metric)
        place = f"metric {name}, seed {outcome.scenario.seed}"
        if name in (*outcome.summary, "variant", "version"):
            raise UserCodeError(f"{place}: there is a column of this name already; rename the function")
        function: Any = load_name(metric)
        try:
            value = function(outcome)
        except (Exception, SystemExit) as error:
            raise UserCodeError(f"{place}: it failed\n{traceback_text(error)}") from error
        number = None if value is None else checked_number(value, f"{place}: its result")
        outcome = replace(outcome, metrics={**outcome.metrics, name: number})
    return outcome
