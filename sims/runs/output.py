"""Writing what came of runs, and reading it again.

A folder of a run holds ``scenario.toml`` with copies of the files that it names (all that is needed to run
it again), ``summary.json``, ``series.json.gz`` (everything that plots show), and the trace in the formats
that were asked for (`sims.runs.trace_files`). Files appear whole or not at all. A run that broke an invariant
has no summary and no series.
"""

from __future__ import annotations

import gzip
import json
import zlib
from array import array
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

from sims.recording.rows import Death, Doubt, JobRun, Reign, Sample, Statistic, TaskRun, Uptime
from sims.runs.outcome import Outcome
from sims.runs.trace_files import TRACES
from sims.scenario.model import Scenario, graph_of
from sims.scenario.overrides import Document
from sims.scenario.parts import PLOT_KINDS
from sims.scenario.reading import read_scenario
from sims.scenario.toml_text import toml_text
from sims.scenario.writing import document_of_scenario
from sims.whole_files import OutputError, write_whole
from sims.workload.graph_file import write_graph
from swarm.version import __version__

FORMAT: Final = "swarm-simulation"
VERSION: Final = 1
SCENARIO: Final = "scenario.toml"
SUMMARY: Final = "summary.json"
SERIES: Final = "series.json.gz"
WRITER: Final = "version"
"""In a summary that was written: the version of swarm that ran the scenario."""
PICTURES: Final = ("png", "svg", "pdf")
"""Endings of plots."""

_ROWS: Final[dict[str, Callable[..., Any]]] = {
    "samples": Sample,
    "deaths": Death,
    "doubts": Doubt,
    "reigns": Reign,
    "tasks": TaskRun,
    "jobs": JobRun,
    "uptimes": Uptime,
    "statistics": Statistic,
}

_PLAIN: Final[dict[str, type | tuple[type, ...]]] = {
    "digest": str,
    "events": int,
    "wall_s": (int, float),
    "seconds": (int, float),
    "compiled": bool,
    "hosts": list,
    "bucket_s": (int, float),
    "counts": dict,
    "energies_wh": list,
    "metrics": dict,
}


def save(outcome: Outcome, folder: str | Path) -> None:
    """Write scenario, summary and series of a run into a folder, which is made if it is not there.

    Raises:
        OutputError: a file cannot be written.
    """
    place = Path(folder)
    write_scenario(outcome.scenario, place / SCENARIO)
    summary = {**outcome.summary, WRITER: __version__}
    write_whole(place / SUMMARY, json.dumps(summary, indent=1, ensure_ascii=False) + "\n")
    series = json.dumps(_series_of(outcome), separators=(",", ":")).encode()
    # Without a time stamp equal runs give equal bytes.
    write_whole(place / SERIES, gzip.compress(series, compresslevel=6, mtime=0))


def spare_scenario(folder: str | Path) -> None:
    """Refuse a folder with a scenario that no run has left there: writing a run would replace it.

    Raises:
        OutputError: names the scenario.
    """
    path = Path(folder) / SCENARIO
    left_by_runs = (SUMMARY, *TRACES.values())
    if path.exists() and not any([path.with_name(name).exists() for name in left_by_runs]):
        raise OutputError(
            f"{path}: would be replaced by that of the run; rename it, or choose another folder"
        )


def remove_results(folder: str | Path) -> None:
    """Remove summary, series and plots of an earlier run, so that they are not taken for those of the next.

    Nothing is removed from a folder without a summary: pictures there are somebody else's.

    Raises:
        OutputError: a file cannot be removed.
    """
    if not (Path(folder) / SUMMARY).is_file():
        return
    plots = [f"{kind}.{ending}" for kind in PLOT_KINDS for ending in PICTURES]
    for name in (*plots, SERIES, SUMMARY):
        path = Path(folder) / name
        try:
            path.unlink(missing_ok=True)
        except OSError as error:
            raise OutputError(f"{path}: cannot be removed: {error.strerror or error}") from error


def write_scenario(scenario: Scenario, path: Path) -> None:
    """Write a scenario as TOML, and beside it its task graphs and copies of the other files that it names.

    A claim that is only about the scenario as written is left out, since copies are made to be changed.

    Raises:
        OutputError: a file cannot be read or written, or the network is a graph made in Python.
    """
    if not isinstance(scenario.network_graph, str):
        raise OutputError(f"{path}: a network made in Python cannot be written; give the name of its file")
    document = _document_to_write(scenario)
    _copy_files(scenario, document, path)
    rows = document.get("workload", [])
    for number, workload in enumerate(scenario.workloads):
        if not workload.graph:
            continue
        table = rows if isinstance(rows, dict) else rows[number]
        file = path.with_name(f"{path.stem}-graph{number + 1}.json.gz")
        try:
            file.parent.mkdir(parents=True, exist_ok=True)
        except OSError as error:
            raise OutputError(f"{file.parent}: cannot be made: {error.strerror or error}") from error
        # A copy would do for most, but some files name no graph, and jobs are then called by their place.
        write_graph(graph_of(workload), file)
        table["graph"] = file.name
    write_whole(path, toml_text(document))


def _document_to_write(scenario: Scenario) -> Document:
    document = document_of_scenario(scenario)
    if scenario.claim.as_written:
        del document["claim"]
        document.pop("expect", None)
    return document


def _copy_files(scenario: Scenario, document: Document, path: Path) -> None:
    """Copy the files that a scenario names, task graphs left out, and let its document name the copies."""
    for number, table in enumerate(document.get("faults", [])):
        if "file" in table:
            table["file"] = _copy(table["file"], path, f"fault{number + 1}")
    if scenario.network_graph:
        document["network"]["graph"] = _copy(document["network"]["graph"], path, "network")
    if ":" in scenario.policy.placement:
        document["policy"]["placement"] = _copy_code(scenario.policy.placement, path, "policy")
    if scenario.protocol.is_custom():
        document["protocol"]["name"] = _copy_code(scenario.protocol.name, path, "protocol")
    for number, metric in enumerate(scenario.metrics):
        document["metrics"][number] = _copy_code(metric, path, f"metric{number + 1}")


def _copy_code(named: str, path: Path, what: str) -> str:
    file, _, name = named.rpartition(":")
    return f"{_copy(file, path, what)}:{name}"


def _copy(file: str, path: Path, what: str) -> str:
    """Copy a file to a place beside the scenario at a path; return the name of the copy."""
    copy = path.with_name(f"{path.stem}-{what}{''.join(Path(file).suffixes)}")
    try:
        content = Path(file).read_bytes()
    except OSError as error:
        raise OutputError(f"{file}: cannot be read: {error.strerror or error}") from error
    write_whole(copy, content)
    return copy.name


def scenario_text(scenario: Scenario | None) -> str:
    """Return a scenario as TOML, "" for none.

    Raises:
        TypeError: a graph in it was made in Python.
    """
    return "" if scenario is None else toml_text(_document_to_write(scenario))


def load(folder: str | Path) -> Outcome:
    """Return a run that was written into a folder.

    Raises:
        OutputError: the folder holds none, or its files are damaged.
        ScenarioError: its scenario cannot be read, for example because a file that it names is gone.
    """
    place = Path(folder)
    # Earlier releases wrote none of these.
    series = {
        "uptimes": [],
        "statistics": [],
        "energies_wh": [],
        "metrics": {},
        **_read_series(place / SERIES),
    }
    scenario = read_scenario(place / SCENARIO)
    try:
        values: dict[str, Any] = {name: series[name] for name in _PLAIN}
        for name, kind in _ROWS.items():
            values[name] = [kind(*row) for row in series[name]]
        traffic = {name: array("q", numbers) for name, numbers in series["traffic"].items()}
        outcome = Outcome(scenario=scenario, traffic=traffic, bound_s=series.get("bound_s"), **values)
        _check_plain(outcome)
    except (LookupError, TypeError, ValueError, AttributeError, ArithmeticError) as error:
        raise OutputError(f"{place / SERIES}: is damaged: {type(error).__name__} {error}") from None
    return outcome


def _check_plain(outcome: Outcome) -> None:
    """Raise what is wrong with the values of an outcome, whose types nobody has looked at."""
    for name, kinds in _PLAIN.items():
        value: object = getattr(outcome, name)
        if not isinstance(value, kinds) or (isinstance(value, bool) and name != "compiled"):
            raise TypeError(f"{name} is {value!r}")
    names: Sequence[object] = outcome.hosts
    if [name for name in names if not isinstance(name, str)]:
        raise TypeError(f"hosts are {names!r}")
    if not outcome.bucket_s > 0:
        raise ValueError(f"bucket_s is {outcome.bucket_s}")
    # Whatever else does not fit together shows where it is added up.
    json.dumps(outcome.summary)


def _series_of(outcome: Outcome) -> dict[str, Any]:
    found: dict[str, Any] = {"format": FORMAT, "version": VERSION}
    for name in ("digest", "events", "wall_s", "seconds", "compiled", "bucket_s", "bound_s"):
        found[name] = getattr(outcome, name)
    found["hosts"] = list(outcome.hosts)
    found["counts"] = dict(outcome.counts)
    found["energies_wh"] = list(outcome.energies_wh)
    found["metrics"] = dict(outcome.metrics)
    for name in _ROWS:
        found[name] = [list(row) for row in getattr(outcome, name)]
    found["traffic"] = {name: list(numbers) for name, numbers in outcome.traffic.items()}
    return found


def _read_series(path: Path) -> dict[str, Any]:
    try:
        document: object = json.loads(gzip.decompress(path.read_bytes()))
    except FileNotFoundError:
        raise OutputError(f"{path.parent}: holds no run; {path.name} is not there") from None
    except (OSError, EOFError, ValueError, zlib.error, RecursionError) as error:
        raise OutputError(f"{path}: cannot be read: {error}") from error
    if not isinstance(document, dict) or document.get("format") != FORMAT:
        raise OutputError(f"{path}: is no series of a run")
    if document.get("version") != VERSION:
        raise OutputError(f"{path}: version is {document.get('version')!r}, this program reads {VERSION}")
    return document
