"""Sweeps: a scenario run with every combination of some values, on every seed, over processes.

A folder of a sweep holds ``sweep.json`` (what was asked for), ``cases/`` with one file for each case that
ended, and ``results.csv`` and ``results.json``. A case is known by everything that decides it, so a sweep
that was interrupted, or is widened, runs only what is missing.
"""

from __future__ import annotations

import csv
import io
import json
import os
import traceback
from collections import Counter
from collections.abc import Callable, Generator, Mapping, Sequence
from concurrent.futures.process import BrokenProcessPool
from contextlib import closing
from dataclasses import dataclass, field, replace
from hashlib import blake2b
from html import escape
from itertools import product
from numbers import Integral, Real
from pathlib import Path
from typing import Any, Final

from sims.csv_cells import as_text
from sims.interrupts import HeldInterrupts, results_as_they_end
from sims.runs.metrics import column_of
from sims.runs.models import in_one_model
from sims.runs.outcome import Summary
from sims.runs.running import run
from sims.scenario.model import Scenario
from sims.scenario.source import ScenarioError
from sims.scenario.writing import document_of_scenario, with_settings
from sims.whole_files import OutputError, write_whole
from sims.workload.graph import TaskGraph
from sims.workload.graph_file import document_of_graph
from swarm.core.errors import SwarmError
from swarm.formats.documents import parse_json
from swarm.formats.text import DATA_SIZE_MAX, read_text
from swarm.version import __version__

CASES: Final = "cases"
SWEEP: Final = "sweep.json"
RESULTS: Final = "results"
WARNINGS: Final = "(warnings)"
"""Where the result of a case carries the warnings of its run, if there are any. Rows do not have it."""

Settings = Mapping[str, object]


@dataclass(frozen=True, kw_only=True)
class Case:
    """One run of a sweep.

    Attributes:
        settings: that tell it from the others, the seed left out.
        scenario: that is run.
        key: a digest of everything that decides it.
    """

    settings: Settings
    scenario: Scenario
    key: str


@dataclass(frozen=True, kw_only=True)
class SweepResult:
    """What came of a sweep.

    Attributes:
        rows: one flat dict for each case that ended: its settings, then its summary.
        errors: (settings, seed, what went wrong) of each case that failed.
        total: cases.
        resumed: of them, those that had ended before.
        warnings: of the runs, each with the number of runs that gave it.
    """

    rows: list[Summary]
    errors: list[tuple[Settings, int, str]] = field(default_factory=list)
    total: int
    resumed: int
    warnings: Mapping[str, int] = field(default_factory=dict)

    def _repr_html_(self) -> str:
        names = list(dict.fromkeys([name for row in self.rows for name in row]))
        head = "".join([f"<th>{escape(name)}</th>" for name in names])
        body = [
            "<tr>" + "".join([f"<td>{escape(str(row.get(name, '')))}</td>" for name in names]) + "</tr>"
            for row in self.rows
        ]
        return f"<table><tr>{head}</tr>{''.join(body)}</table>"


def cases_of(
    scenario: Scenario,
    axes: Mapping[str, Sequence[object]],
    seeds: Sequence[int],
    base: Settings | None = None,
) -> list[Case]:
    """Return every combination of the values with every seed; seeds vary fastest.

    Args:
        scenario: to start from.
        axes: names of settings (see `with_settings`) -> the values of each.
        seeds: of the runs.
        base: settings of all cases; they are judged together with those of each.

    Raises:
        ScenarioError: a name is unknown, or a value is wrong.
    """
    found: list[tuple[Settings, Scenario]] = []
    check_axes(axes)
    for values in product(*axes.values()):
        settings = dict(zip(axes, values, strict=True))
        found.append((settings, with_settings(scenario, {**(base or {}), **settings})))
    return seeded_cases(found, seeds)


def seeded_cases(variants: Sequence[tuple[Settings, Scenario]], seeds: Sequence[int]) -> list[Case]:
    """Return a case of each variant on each seed, all in one model unless they name theirs."""
    _check_used(variants)
    scenarios = in_one_model([replace(scenario, seed=seed) for _, scenario in variants for seed in seeds])
    return [
        Case(settings=variants[place // len(seeds)][0], scenario=scenario, key=case_key(scenario))
        for place, scenario in enumerate(scenarios)
    ]


def _check_used(variants: Sequence[tuple[Settings, Scenario]]) -> None:
    """Refuse a varied key that every variant's protocol ignores: equal runs would get different labels."""
    for key in dict.fromkeys([key for settings, _ in variants for key in settings]):
        values = dict.fromkeys([str(settings.get(key)) for settings, _ in variants])
        if len(values) > 1 and all(scenario.protocol.ignores(key) for _, scenario in variants):
            name = Path(variants[0][1].protocol.name).name
            raise ScenarioError(
                f"{key} is varied over {', '.join(values)}, but the protocol {name!r} ignores it; "
                "remove it, or change protocol.name"
            )


def check_axes(axes: Mapping[str, Sequence[object]]) -> None:
    """Refuse what cannot be swept as a setting.

    Raises:
        ScenarioError: seeds are given as one.
    """
    if "time.seed" in axes:
        raise ScenarioError("time.seed cannot be swept as a setting; name the seeds (`--seeds 0..9`)")


def case_key(scenario: Scenario) -> str:
    """Return a digest of what decides a run: its values, the files it names, the version of swarm."""
    document = document_of_scenario(scenario)
    for name in ("name", "description", "output", "claim"):
        document.pop(name, None)
    if "expect" in document:
        document["expect"] = True  # they add a metric to the summary, but other bounds need no new run
    digest = blake2b(__version__.encode(), digest_size=12)
    digest.update(json.dumps(document, sort_keys=True, default=_plain).encode())
    for path in _files_of(scenario):
        digest.update(Path(path).read_bytes())
    return digest.hexdigest()


def _plain(value: object) -> object:
    if isinstance(value, TaskGraph):
        return document_of_graph(value)
    raise ScenarioError(f"a sweep cannot tell two {type(value).__name__} apart; give the name of a file")


def _files_of(scenario: Scenario) -> list[str]:
    found = [fault.file for fault in scenario.faults if fault.file]
    found += [load.graph for load in scenario.workloads if load.graph and isinstance(load.graph, str)]
    if scenario.network_graph and isinstance(scenario.network_graph, str):
        found.append(scenario.network_graph)
    named = (scenario.policy.placement, scenario.protocol.name, *scenario.metrics)
    return found + [one.rpartition(":")[0] for one in named if ":" in one]


def sweep(
    scenario: Scenario,
    axes: Mapping[str, Sequence[object]] | None = None,
    seeds: Sequence[int] = (1,),
    *,
    base: Settings | None = None,
    out: str | Path | None = None,
    processes: int = 0,
    on_done: Callable[[int, int, int], None] | None = None,
) -> SweepResult:
    """Run every combination of values on every seed.

    Args:
        scenario: to start from.
        axes: names of settings -> values, as ``{"gossip.probe_interval_s": [0.5, 1, 2]}``.
        seeds: of the runs.
        base: settings of all runs, judged together with those of each.
        out: folder for results; cases that ended there before are not run again. None writes nothing.
        processes: how many runs at once; 0 for as many as there are cores.
        on_done: called with cases done, cases in all, cases that failed, after each one.

    Raises:
        ScenarioError: a name is unknown, or a value is wrong; nothing was run.
        OutputError: the folder cannot be written.
        KeyboardInterrupt: after what has ended was written.
    """
    chosen: Mapping[str, Sequence[object]] = {} if axes is None else axes
    cases = cases_of(scenario, chosen, seeds, base)
    about = _about(scenario, chosen, seeds)
    if base:
        about["base"] = dict(base)
    return run_cases(cases, out=out, processes=processes, on_done=on_done, about=about)


def _about(scenario: Scenario, axes: Mapping[str, Sequence[object]], seeds: Sequence[int]) -> dict[str, Any]:
    return {
        "scenario": scenario.name,
        "axes": {name: list(values) for name, values in axes.items()},
        "seeds": list(seeds),
        "version": __version__,
    }


def run_cases(
    cases: Sequence[Case],
    *,
    out: str | Path | None = None,
    processes: int = 0,
    on_done: Callable[[int, int, int], None] | None = None,
    about: Mapping[str, Any] | None = None,
    check: Callable[[Summary], None] | None = None,
) -> SweepResult:
    """Run cases; see :func:`sweep`.

    Args:
        cases: those with equal keys are run once.
        out, processes, on_done: as there.
        about: written into the folder, for people.
        check: is given the row of each case as soon as it is there; what it raises ends everything.
    """
    folder = None if out is None else Path(out)
    summaries: dict[str, Summary] = {}
    errors: dict[str, str] = {}
    if folder is not None:
        own = own_metrics(cases)
        about = {**(about or {}), **({"metrics": own} if own else {})}
        text = json.dumps(about, indent=1, ensure_ascii=False, default=_json_value)
        write_whole(folder / SWEEP, text + "\n")
        for case in cases:
            ended = _read_case(folder, case.key)
            if ended is not None:
                summaries[case.key] = ended
                if check is not None:
                    check(_row(case, ended))
    waiting = {case.key: case for case in cases if case.key not in summaries}
    total = len(waiting) + len(summaries)
    resumed = len([case for case in cases if case.key in summaries])
    if on_done is not None:
        on_done(len(summaries), total, 0)
    results = _run_all(list(waiting.values()), processes or os.cpu_count() or 1)
    interrupts = HeldInterrupts()
    try:
        for key, summary, error in results:
            with interrupts:  # what counts as ended is also written
                if summary is None:
                    errors[key] = error
                else:
                    summaries[key] = summary
                    if folder is not None:
                        _write_case(folder, waiting[key], summary)
                    if check is not None:
                        check(_row(waiting[key], summary))
                if on_done is not None:
                    on_done(len(summaries) + len(errors), total, len(errors))
            interrupts.let_through()
    finally:
        results.close()
        rows = [_row(case, summaries[case.key]) for case in cases if case.key in summaries]
        if folder is not None:
            _write_results(folder, rows)
    failed = [(case.settings, case.scenario.seed, errors[case.key]) for case in cases if case.key in errors]
    warnings = Counter([text for case in cases for text in summaries.get(case.key, {}).get(WARNINGS, ())])
    return SweepResult(rows=rows, errors=failed, total=len(cases), resumed=resumed, warnings=warnings)


def own_metrics(cases: Sequence[Case]) -> list[str]:
    """Return the columns that users' functions add to the rows of these cases."""
    return list({column_of(name): True for case in cases for name in case.scenario.metrics})


def _row(case: Case, summary: Summary) -> Summary:
    # An equal run may have been called otherwise when it was written.
    row = {**case.settings, **summary, "name": case.scenario.name}
    row.pop(WARNINGS, None)
    return row


def _run_all(cases: Sequence[Case], processes: int) -> Generator[tuple[str, Summary | None, str], None, None]:
    """Yield the key, the summary or None, and the error of each case, as they end."""
    if processes == 1 or len(cases) < 2:
        for case in cases:
            yield (case.key, *_run_case(case.scenario))
        return
    scenarios = [case.scenario for case in cases]
    try:
        with closing(results_as_they_end(_run_case, scenarios, processes)) as results:
            for place, result in results:
                yield (cases[place].key, *result)
    except BrokenProcessPool:
        raise OutputError(
            "a process of the sweep was killed, perhaps for want of memory; run again with fewer --processes"
        ) from None


def _run_case(scenario: Scenario) -> tuple[Summary | None, str]:
    try:
        outcome = run(scenario)
        return outcome.summary | ({WARNINGS: list(outcome.warnings)} if outcome.warnings else {}), ""
    except SwarmError as error:
        return None, str(error)
    except Exception:  # noqa: BLE001 - one broken case must not end the others
        return None, traceback.format_exc()


# Files


def read_sweep(folder: Path) -> tuple[list[Summary], list[str]]:
    """Return the rows in the folder of a sweep or comparison, and the names of the settings that vary.

    Raises:
        ConfigError: a file cannot be read.
        OutputError: the folder holds no results.
    """
    about, rows = [
        parse_json(read_text(path, DATA_SIZE_MAX), str(path))
        for path in (folder / SWEEP, folder / f"{RESULTS}.json")
    ]
    axes = about.get("axes", {"variant": []}) if isinstance(about, dict) else None
    if isinstance(axes, dict) and isinstance(rows, list) and rows:
        if all([isinstance(row, dict) and row.keys() >= {"name", *axes} for row in rows]):
            return rows, list(axes)
    raise OutputError(f"{folder}: {RESULTS}.json has no results of its {SWEEP}; run it again")


def read_own_metrics(folder: Path) -> list[str]:
    """Return the `own_metrics` of a folder that `read_sweep` accepts."""
    about = parse_json(read_text(folder / SWEEP, DATA_SIZE_MAX), str(folder / SWEEP))
    names = about.get("metrics") if isinstance(about, dict) else None
    return [str(name) for name in names] if isinstance(names, list) else []


def _json_value(value: object) -> object:
    """Return what stands in JSON for a value that it does not know: numbers of numpy are numbers too."""
    if isinstance(value, Integral):
        return int(value)
    return float(value) if isinstance(value, Real) else str(value)


def _case_path(folder: Path, key: str) -> Path:
    return folder / CASES / f"{key}.json"


def _write_case(folder: Path, case: Case, summary: Summary) -> None:
    document = {"settings": dict(case.settings), "seed": case.scenario.seed, "summary": summary}
    write_whole(
        _case_path(folder, case.key), json.dumps(document, ensure_ascii=False, default=_json_value) + "\n"
    )


def _read_case(folder: Path, key: str) -> Summary | None:
    """Return the summary of a case that ended before; a file that cannot be understood is as none."""
    try:
        document: object = json.loads(_case_path(folder, key).read_text(encoding="utf-8"))
    except (OSError, ValueError):
        return None
    summary = document.get("summary") if isinstance(document, dict) else None
    return summary if isinstance(summary, dict) else None


def _write_results(folder: Path, rows: Sequence[Summary]) -> None:
    names = list(dict.fromkeys([name for row in rows for name in row]))
    text = io.StringIO()
    writer = csv.DictWriter(text, names, lineterminator="\n")
    writer.writeheader()
    writer.writerows([as_text(row) for row in rows])
    write_whole(folder / f"{RESULTS}.csv", text.getvalue())
    write_whole(
        folder / f"{RESULTS}.json", json.dumps(rows, indent=0, ensure_ascii=False, default=_json_value) + "\n"
    )
