"""The command ``swarm sim``: the simulator as a tool.

``swarm`` finds it through an entry point, and ``python -m sims`` is the same command. Everything heavy is
imported inside the commands, so that help is quick.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import click

if TYPE_CHECKING:
    from sims.runs.outcome import Outcome, Summary
    from sims.runs.sweeping import SweepResult
    from sims.scenario.model import Scenario

FAILED: Final = 1
REFRESH_S: Final = 0.2
"""Drawing a progress bar takes longer than simulating the time between two samples."""
TRACE_CHOICES: Final = ("csv", "jsonl", "chrome")
PLOT_CHOICES: Final = (
    "membership",
    "detection",
    "false-suspicions",
    "traffic",
    "leaders",
    "gantt",
    "makespan",
)
"""As `sims.scenario.parts` has them; repeated, so that help need not import it."""


class OrderedGroup(click.Group):
    """Lists its commands in the order in which people meet them."""

    def list_commands(self, ctx: click.Context) -> list[str]:
        """Return the names of the commands, in the order of the help."""
        return list(self.commands)


@click.group(cls=OrderedGroup, name="sim", short_help="Simulate meshes, and predict what more machines gain.")
def sim_command() -> None:
    """Simulate meshes on a virtual clock.

    FILE is a TOML scenario or the name of a built-in one, which `swarm sim list` shows. The same scenario
    gives the same digest on every machine.
    """


def _seconds(text: str) -> float:
    from swarm.core.durations import duration_s

    return duration_s(text, "it")


def set_options(function: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options that change a scenario."""
    options = [
        click.option(
            "--nodes", type=int, help="Replace the scenario's hosts with this many identical nodes."
        ),
        click.option("--seconds", type=_seconds, metavar="DURATION", help="Simulated time, e.g. 90 or 2h."),
        click.option(
            "--set",
            "settings",
            multiple=True,
            metavar="KEY=VALUE",
            help="Override a scenario key, e.g. gossip.probe_interval_s=0.5. Repeatable.",
        ),
    ]
    for option in reversed(options):
        function = option(function)
    return function


metric_option = click.option(
    "--metric",
    multiple=True,
    metavar="FILE.py:FUNCTION",
    help="Add a function of the outcome as a column. Repeatable.",
)


@sim_command.command("list", short_help="List the built-in scenarios and their claims.")
@click.option("--json", "is_json", is_flag=True, help="Print each scenario as one line of JSON.")
def list_command(is_json: bool) -> int:
    """List the built-in scenarios, each with the claim that `swarm sim check` tests."""
    from shutil import get_terminal_size
    from textwrap import fill

    from sims.scenario.reading import STORED, read_scenario, stored_names

    names = stored_names()
    indent = max(map(len, names)) + 2
    width = max(get_terminal_size().columns, 60) if sys.stdout.isatty() else sys.maxsize
    for name in names:
        path = STORED / f"{name}.toml"
        scenario = read_scenario(path)
        if is_json:
            row = {"name": name, "description": scenario.description, "claim": scenario.claim.text}
            expected = [expectation.text() for expectation in scenario.expectations]
            click.echo(json.dumps({**row, "expect": expected, "file": str(path)}))
        else:
            click.echo(fill(name.ljust(indent) + scenario.claim.text, width, subsequent_indent=" " * indent))
    return 0


@sim_command.command("run", short_help="Run a scenario once.")
@click.argument("file", required=False)
@set_options
@click.option("--seed", type=int, help="Random seed.")
@click.option("--json", "is_json", is_flag=True, help="Print the result as one line of JSON.")
@click.option("--all", "is_all", is_flag=True, help="Print every metric unrounded, as into a pipe.")
@click.option(
    "--out", type=click.Path(file_okay=False), help="Directory for the summary, series, traces and plots."
)
@click.option("--trace", multiple=True, type=click.Choice(TRACE_CHOICES), help="Write a trace of all events.")
@click.option("--plot", multiple=True, type=click.Choice([*PLOT_CHOICES, "all"]), help="Draw plots (PNG).")
@metric_option
def run_command(
    file: str | None,
    nodes: int | None,
    seconds: float | None,
    seed: int | None,
    settings: tuple[str, ...],
    is_json: bool,
    is_all: bool,
    out: str | None,
    trace: tuple[str, ...],
    plot: tuple[str, ...],
    metric: tuple[str, ...],
) -> int:
    """Run the scenario in FILE, or a default mesh if no file is given.

    The exit code is 1 if an expectation of the scenario fails.
    """
    from sims.runs.metrics import with_metrics
    from sims.runs.output import SCENARIO, remove_results, save, spare_scenario, write_scenario
    from sims.runs.running import InvariantBroken, run
    from sims.runs.trace_files import TraceFiles
    from sims.scenario.writing import with_settings

    written = chosen_scenario(file)
    values = {**base_values(nodes, seconds, seed), **single_values(settings)}
    scenario = with_metrics(with_settings(written, values), metric)
    folder = out or scenario.output.folder
    formats = list(dict.fromkeys([*scenario.output.trace, *trace])) if folder else list(trace)
    plots = _plot_kinds([*(scenario.output.plots if folder else ()), *plot])
    if (formats or plots) and not folder:
        raise click.UsageError("a trace and plots are files; say where with --out DIR")
    if plots:
        from sims.plotting.canvas import new_figure

        new_figure()  # says before the run that matplotlib is missing
    if folder:
        spare_scenario(folder)
    files = TraceFiles(folder, formats) if folder else None
    try:
        with progress(scenario.name, scenario.seconds) as show:
            outcome = run(scenario, sink=files if formats else None, on_progress=show)
        if files is not None:
            remove_results(folder)
            save(outcome, folder)
            files.finish(outcome)
    except InvariantBroken:
        if files is not None:
            remove_results(folder)
            files.finish(None)
            write_scenario(scenario, Path(folder) / SCENARIO)
        raise
    except BaseException:
        if files is not None:
            files.abandon()
        raise
    for kind in plots:
        outcome.plot(kind, Path(folder) / f"{kind}.png")
    _report(outcome, is_json, is_all, folder)
    return _report_claim(written, [(values, outcome.summary)])


@sim_command.command("sweep", short_help="Run a scenario over many values and seeds.")
@click.argument("file", required=False)
@set_options
@click.option("--seeds", default="0..9", show_default=True, help="Seeds, e.g. 0..99 or 1,5,7.")
@click.option(
    "--processes", type=click.IntRange(min=1), help="Number of parallel runs (default: one per core)."
)
@click.option("--out", required=True, type=click.Path(file_okay=False), help="Directory for the results.")
@click.option("--json", "is_json", is_flag=True, help="Print each result as one line of JSON.")
@metric_option
def sweep_command(
    file: str | None,
    nodes: int | None,
    seconds: float | None,
    settings: tuple[str, ...],
    seeds: str,
    processes: int | None,
    out: str,
    is_json: bool,
    metric: tuple[str, ...],
) -> int:
    """Run the scenario in FILE for every combination of values and seeds.

    `--set key=a,b,c` sweeps a key. Finished cases are saved in the output directory, so an interrupted sweep
    resumes where it stopped. The exit code is 1 if a run or an expectation of the scenario fails.
    """
    from sims.runs.metrics import with_metrics
    from sims.runs.sweeping import RESULTS, sweep

    scenario = with_metrics(chosen_scenario(file), metric)
    axes = parse_axes(settings)
    base = base_values(nodes, seconds, None)
    chosen = parse_seeds(seeds)
    with progress_of_cases(scenario.name) as show:
        result = sweep(scenario, axes, chosen, base=base, out=out, processes=processes or 0, on_done=show)
    if is_json:
        for row in result.rows:
            click.echo(json.dumps(row, ensure_ascii=False, default=str))
    else:
        click.echo(
            f"{len(result.rows)} of {result.total} cases ended, {result.resumed} of them before; "
            f"results in {Path(out) / RESULTS}.csv"
        )
    _warn_of_cases(result)
    runs = [({**base, **{key: row[key] for key in axes}}, row) for row in result.rows]
    return max(_report_claim(scenario, runs), _complain_of_cases(result.errors))


@sim_command.command("replay", short_help="Repeat a saved run and compare.")
@click.argument("target")
@click.argument("other", required=False)
@click.option("--json", "is_json", is_flag=True, help="Print the result as one line of JSON.")
def replay_command(target: str, other: str | None, is_json: bool) -> int:
    """Repeat the run saved in TARGET (a directory or trace) and report the first difference.

    With OTHER, compare the two traces without running anything.
    """
    from sims.runs.replaying import compare_traces, replay

    if other is not None:
        difference = compare_traces(target, other)
        if is_json:
            click.echo(json.dumps({"is_equal": difference is None, "row": difference and difference.row}))
        else:
            click.echo("equal" if difference is None else f"different at {difference.text()}")
        return 0 if difference is None else FAILED
    with progress(target, None) as show:
        result = replay(target, show)
    if is_json:
        row = None if result.difference is None else result.difference.row
        found = {"is_equal": result.is_equal(), "before": result.before, "now": result.now, "row": row}
        click.echo(json.dumps(found))
    elif result.is_equal():
        rows = f", {result.rows} rows" if result.has_trace else ""
        click.echo(f"equal: digest {result.now}{rows}")
    else:
        click.echo(f"different: {result.digests()}")
        if result.difference is not None:
            click.echo(f"the traces differ at {result.difference.text()}")
        elif result.has_trace:
            click.echo("the rows of the traces are equal; the bytes of some frame differ")
        else:
            click.echo("no trace was written; run with --trace csv to see where")
    return 0 if result.is_equal() else FAILED


@sim_command.command("plot", short_help="Plot saved runs, sweeps, comparisons or scenarios.")
@click.argument("targets", nargs=-1, required=True, metavar="DIR|FILE...")
@click.option(
    "--kind",
    multiple=True,
    type=click.Choice([*PLOT_CHOICES, "all"]),
    help="Plot to draw (default: all). Repeatable.",
)
@click.option(
    "--out", type=click.Path(file_okay=False), help="Output directory (default: DIR if there is only one)."
)
@click.option(
    "--format", "ending", default="png", type=click.Choice(["png", "svg", "pdf"]), show_default=True
)
@click.option(
    "--metric", multiple=True, help="Metric of a sweep to draw (default: the common ones). Repeatable."
)
@click.option("--over", default="", metavar="KEY", help="Swept key on the x axis (default: a numeric one).")
def plot_command(
    targets: tuple[str, ...],
    kind: tuple[str, ...],
    out: str | None,
    ending: str,
    metric: tuple[str, ...],
    over: str,
) -> int:
    """Plot the runs saved in DIR, or run the scenarios in FILE and plot them.

    Several runs share one plot. The directory of a sweep or comparison gives a plot of each metric over the
    swept key, with 95% confidence intervals.
    """
    from sims.plotting import draw
    from sims.plotting.canvas import new_figure
    from sims.runs.output import load
    from sims.runs.running import run
    from sims.runs.sweeping import SWEEP
    from sims.runs.trace_files import TraceFiles

    # A picture of several runs belongs to none of them.
    folder = Path(out or (targets[0] if len(targets) == 1 and Path(targets[0]).is_dir() else "."))
    new_figure()  # both say before the runs that nothing can be drawn or written
    TraceFiles(folder, ()).abandon()
    if any([(Path(target) / SWEEP).is_file() for target in targets]):
        if len(targets) > 1 or set(kind) - {"all", "makespan"}:
            raise click.UsageError("a sweep or comparison is plotted by itself, with --metric and not --kind")
        metrics = [*metric, "makespan_s"] if "makespan" in kind else metric
        click.echo("\n".join(_plot_sweep(Path(targets[0]), metrics, over, folder, ending)))
        return 0
    if metric or over:
        raise click.UsageError(
            "--metric and --over are for the directory of a sweep or comparison; use --kind"
        )
    outcomes = []
    for target in targets:
        if Path(target).is_dir():
            outcomes.append(load(target))
            continue
        scenario = chosen_scenario(target)
        with progress(scenario.name, scenario.seconds) as show:
            outcomes.append(run(scenario, on_progress=show))
    for name in _plot_kinds(kind or ("all",)):
        path = folder / f"{name}.{ending}"
        draw(name, outcomes, path)
        click.echo(str(path))
    return 0


def _plot_sweep(source: Path, metrics: Sequence[str], over: str, folder: Path, ending: str) -> list[str]:
    """Draw metrics of the sweep in `source`; return the files."""
    from sims.plotting import draw_sweep
    from sims.runs.comparing import usual_metrics
    from sims.runs.metrics import column_of
    from sims.runs.sweeping import read_own_metrics, read_sweep

    rows, settings = read_sweep(source)
    metrics = [column_of(metric) for metric in metrics] or [*usual_metrics(rows), *read_own_metrics(source)]
    paths = {metric: str(folder / f"{metric}.{ending}") for metric in metrics}
    for metric, path in paths.items():
        draw_sweep(rows, settings, metric, over, path)
    return list(paths.values())


@sim_command.command("compare", short_help="Compare scenarios, settings or policies.")
@click.argument("files", nargs=-1, metavar="[FILE]...")
@set_options
@click.option("--seeds", default="0..9", show_default=True, help="Seeds, e.g. 0..99 or 1,5,7.")
@click.option(
    "--metric",
    multiple=True,
    help="Summary metric or FILE.py:FUNCTION (default: the common ones). Repeatable.",
)
@click.option("--baseline", default="", help="Baseline variant (default: the first).")
@click.option(
    "--processes", type=click.IntRange(min=1), help="Number of parallel runs (default: one per core)."
)
@click.option("--out", type=click.Path(file_okay=False), help="Directory for the results of all runs.")
@click.option("--json", "is_json", is_flag=True, help="Print the result as one line of JSON.")
@click.option("--plot", is_flag=True, help="Also plot each metric into the --out directory.")
def compare_command(
    files: tuple[str, ...],
    nodes: int | None,
    seconds: float | None,
    settings: tuple[str, ...],
    seeds: str,
    metric: tuple[str, ...],
    baseline: str,
    processes: int | None,
    out: str | None,
    is_json: bool,
    plot: bool,
) -> int:
    """Compare scenarios on the same seeds, with 95% confidence intervals.

    `--set key=a,b` compares values of a key, e.g. `--set policy.placement=mesh,heft`. The exit code is 1 if
    an expectation of a scenario fails.
    """
    from sims.plotting.canvas import new_figure
    from sims.runs.comparing import compare, variants_of

    if plot and not out:
        raise click.UsageError("plots are files; say where with --out DIR")
    if plot:
        new_figure()  # says before the runs that matplotlib is missing
    scenarios = [chosen_scenario(file) for file in files or [None]]
    axes, base = parse_axes(settings), base_values(nodes, seconds, None)
    variants = variants_of(scenarios, axes, base)
    with progress_of_cases("compare") as show:
        compared = compare(
            variants,
            parse_seeds(seeds),
            metric,
            baseline=baseline,
            out=out,
            processes=processes or 0,
            on_done=show,
        )
    click.echo(json.dumps(compared.records()) if is_json else compared.table())
    if plot and out:
        metrics = [one.metric for one in compared.comparisons]
        click.echo("\n".join(_plot_sweep(Path(out), metrics, "", Path(out), "png")), err=is_json)
    _warn_of_cases(compared.result)
    code = 0
    for scenario in scenarios:
        rows = [row for row in compared.result.rows if len(scenarios) == 1 or row["name"] == scenario.name]
        runs = [({**base, **{key: row[key] for key in axes}}, row) for row in rows]
        code = max(code, _report_claim(scenario, runs))
    return code


@sim_command.command("check", short_help="Check the claims of scenarios, with their controls.")
@click.argument("files", nargs=-1, metavar="[FILE]...")
@click.option("--seeds", default="0..9", show_default=True, help="Seeds, e.g. 0..99 or 1,5,7.")
@click.option(
    "--processes", type=click.IntRange(min=1), help="Number of parallel runs (default: one per core)."
)
@click.option("--json", "is_json", is_flag=True, help="Print each verdict as one line of JSON.")
def check_command(files: tuple[str, ...], seeds: str, processes: int | None, is_json: bool) -> int:
    """Check the claim of each FILE, or of all built-in scenarios, which takes minutes.

    Every expectation must hold, and at least one must fail under the scenario's control, if it has one.
    Otherwise the exit code is 1.
    """
    from sims.runs.checking import check
    from sims.runs.verdicts import FAILS
    from sims.scenario.reading import STORED, stored_names

    chosen = parse_seeds(seeds)
    paths = files or [str(STORED / f"{name}.toml") for name in stored_names()]
    code = 0
    for scenario in [chosen_scenario(path) for path in paths]:
        with progress_of_cases(scenario.name) as show:
            verdicts = check(scenario, chosen, processes=processes or 0, on_done=show)
        if not is_json:
            click.echo(_claim_title(scenario))
        for verdict in verdicts:
            row = {"name": scenario.name, **verdict._asdict()}
            click.echo(json.dumps(row, ensure_ascii=False) if is_json else f"  {verdict.text()}")
            code = FAILED if verdict.state == FAILS else code
    return code


@sim_command.command("shrink", short_help="Reduce a failing case.")
@click.argument("target", metavar="FILE|SEED")
@click.option("--profile", default="soak", show_default=True, help="Soak profile that the seed belongs to.")
@click.option(
    "--runs", type=click.IntRange(min=1), default=400, show_default=True, help="Maximum number of runs."
)
@click.option(
    "--out", type=click.Path(dir_okay=False), help="Write the reduced case to this file (default: print it)."
)
def shrink_command(target: str, profile: str, runs: int, out: str | None) -> int:
    """Reduce a failing scenario, soak SEED or saved soak case (JSON) to a minimal one."""
    from sims.runs.output import scenario_text, write_scenario
    from sims.runs.shrinking import read_trial, shrink_scenario, shrink_trial
    from sims.runs.trace_files import TraceFiles
    from sims.whole_files import write_whole

    if out is not None:
        TraceFiles(Path(out).parent, ()).abandon()  # says before the runs that nothing can be written
    if target.isdecimal() or target.endswith(".json"):
        found = shrink_trial(read_trial(target, profile), runs)
    else:
        found = shrink_scenario(chosen_scenario(target), runs_max=runs)
    if not found.what:
        click.echo(f"swarm: {target} breaks nothing", err=True)
        return FAILED
    click.echo(f"{found.what}\n{found.before} faults and jobs before, {found.after} now", err=True)
    if out is None:
        click.echo(found.text or scenario_text(found.scenario), nl=False)
    elif found.scenario is not None:
        write_scenario(found.scenario, Path(out))
    else:
        write_whole(Path(out), found.text)
    return 0


@sim_command.command("predict", short_help="Predict the time of a job or program on other machines.")
@click.argument("target", default="", metavar="[JOB|SCRIPT|DIR]")
@click.option(
    "--add",
    multiple=True,
    metavar="[Nx]MACHINE",
    help="Add zero2, pi3, pi4 or pi5 boards, copies of a node, or e.g. 2xspeed=0.5,cores=4. Repeatable.",
)
@click.option("--remove", multiple=True, metavar="NAME|all", help="Remove a node, or all others. Repeatable.")
@click.option("--link", metavar="RATE", help="Rate of the link that the nodes share, e.g. 40Mbit.")
@click.option("--round-trip", type=_seconds, metavar="DURATION", help="Round trip of the link, e.g. 10ms.")
@click.option("--plot", type=click.Path(dir_okay=False), help="Plot time against machines (PNG, SVG or PDF).")
@click.option("--out", type=click.Path(file_okay=False), help="Write the scenario and workload here.")
@click.option("--json", "is_json", is_flag=True, help="Print the result as one line of JSON.")
@click.option("--home", type=click.Path(file_okay=False), help="Node home directory (default: SWARM_HOME).")
@click.option("--mesh", metavar="INVITATION", help="The mesh that ran the job (default: SWARM_MESH).")
def predict_command(
    target: str,
    add: tuple[str, ...],
    remove: tuple[str, ...],
    link: str | None,
    round_trip: float | None,
    plot: str | None,
    out: str | None,
    is_json: bool,
    home: str | None,
    mesh: str | None,
) -> int:
    """Predict how long the last run of `swarm python` would take on other machines.

    That run needs no mesh. Or name a finished JOB, a SCRIPT that ran lately, or a DIR that --out has written.
    A speed of 1 is a core of the machine that submitted the work.
    """
    from dataclasses import replace

    from sims.plotting.canvas import new_figure, save_figure
    from sims.prediction.machines import ROUND_TRIP_MAX_S, link_rate
    from sims.prediction.report import draw_report, report_lines, report_of
    from sims.prediction.study import load_study, write_study
    from sims.scenario.boards import BOARDS

    for count in [one for one in add if one.rstrip("x").isdecimal() and target.lower() in BOARDS]:
        raise click.UsageError(f"--add {count} {target}: write it as {count.rstrip('x')}x{target}")
    if round_trip is not None and round_trip > ROUND_TRIP_MAX_S:
        raise click.UsageError(
            f"--round-trip is {round_trip:g} s, over {ROUND_TRIP_MAX_S} s; write it as 10ms"
        )
    figure = new_figure() if plot else None  # says before the runs that matplotlib is missing
    study = load_study(target, {key: one for key, one in (("SWARM_HOME", home), ("SWARM_MESH", mesh)) if one})
    machines = study.machines.changed(add, remove)
    if link is not None:
        study, machines = replace(study, is_link_known=True), replace(machines, bytes_per_s=link_rate(link))
    if round_trip is not None:
        machines = replace(machines, round_trip_s=round_trip)
    if out:
        write_study(study, machines, Path(out))
    report = report_of(study, machines, bool(plot))
    click.echo(json.dumps(report, ensure_ascii=False) if is_json else "\n".join(report_lines(report)))
    if plot:
        draw_report(figure, report)
        save_figure(figure, Path(plot))
    return 0


@sim_command.command("keys", short_help="List the keys of a scenario's table, or the metrics.")
@click.argument("name", metavar="TABLE")
def keys_command(name: str) -> int:
    """List the keys of a TABLE of scenario files, such as mesh.hosts, with their defaults and meanings.

    The table `metrics` defines the numbers that a run reports.
    """
    from sims.scenario.reference import NAMES, table

    if name not in NAMES:
        raise click.UsageError(f"there is no table {name!r}; use one of {', '.join(NAMES)}")
    click.echo(table(name))
    return 0


def chosen_scenario(file: str | None) -> Scenario:
    """Return the scenario of a file, or the default one. Warn of a file that sets nothing.

    Raises:
        ScenarioError: the file is wrong.
    """
    from sims.scenario.model import Scenario
    from sims.scenario.reading import read_scenario

    if file is None:
        return Scenario()
    scenario = read_scenario(file)
    if scenario == Scenario():
        defaults = f"{scenario.nodes} nodes for {scenario.seconds:g} s, without jobs or faults"
        _warn(f"{file} is empty or sets only defaults: {defaults}")
    return scenario


def single_values(settings: Sequence[str]) -> dict[str, object]:
    """Return the values of `--set` for one run.

    Raises:
        click.UsageError: a text is wrong, or has several values.
    """
    values: dict[str, object] = {}
    for text in settings:
        key, alternatives = parse_axis(text)
        if len(alternatives) != 1:
            raise click.UsageError(f"--set {text}: one value is run; `swarm sim sweep` runs several")
        values[key] = alternatives[0]
    return values


def base_values(nodes: int | None, seconds: float | None, seed: int | None) -> dict[str, object]:
    """Return the settings that options of their own give, by their names."""
    values: dict[str, object] = {}
    for key, value in (("mesh.nodes", nodes), ("time.seconds", seconds), ("time.seed", seed)):
        if value is not None:
            values[key] = value
    return values


def parse_axis(text: str) -> tuple[str, list[object]]:
    """Return the key and the values of ``key=a,b,c``; values are TOML, or texts without quotes.

    Raises:
        click.UsageError: there is no key or no value.
    """
    import tomllib

    key, mark, values = text.partition("=")
    if not mark or not key.strip() or not values.strip():
        raise click.UsageError(f"--set {text!r}: write key=value or key=value,value")
    try:
        found: list[object] = tomllib.loads(f"v = [{values}]")["v"]
    except ValueError:
        found = [_plain_value(part.strip()) for part in values.split(",")]
    return key.strip(), found


def parse_axes(texts: Sequence[str]) -> dict[str, list[object]]:
    """Return keys and their values; see :func:`parse_axis`.

    Raises:
        click.UsageError: a text is wrong, or a key is given twice.
    """
    found: dict[str, list[object]] = {}
    for text in texts:
        key, values = parse_axis(text)
        if key in found:
            raise click.UsageError(f"--set {key} is given twice; write all values as {key}=value,value")
        found[key] = values
    return found


def _plain_value(text: str) -> object:
    import tomllib

    try:
        return tomllib.loads(f"v = {text}")["v"]
    except ValueError:
        return text


def parse_seeds(text: str) -> list[int]:
    """Return the seeds of ``0..99``, ``1,5,7``, or both mixed.

    Raises:
        click.UsageError: the text names no seeds.
    """
    found: dict[int, bool] = {}
    for part in text.split(","):
        first, mark, last = part.strip().partition("..")
        if not first.isdecimal() or (mark and not last.isdecimal()):
            raise click.UsageError(f"--seeds {text!r}: write seeds as 0..99 or 1,5,7")
        end = int(last) if mark else int(first)
        if end < int(first) or end - int(first) >= 10_000_000:
            raise click.UsageError(f"--seeds {text!r}: {part.strip()} is no range of seeds")
        for seed in range(int(first), end + 1):
            found[seed] = True
    return list(found)


def _plot_kinds(kinds: Sequence[str]) -> list[str]:
    return list(PLOT_CHOICES) if "all" in kinds else list(dict.fromkeys(kinds))


def _complain_of_cases(errors: Sequence[tuple[Any, int, str]]) -> int:
    for settings, seed, error in errors:
        about = ", ".join([f"{key}={value}" for key, value in settings.items()])
        click.echo(f"swarm: {about + ', ' if about else ''}seed {seed}: {error}", err=True)
    return FAILED if errors else 0


# What people see


def _warn(text: str) -> None:
    click.echo(f"swarm: warning: {text}", err=True)


def _warn_of_cases(result: SweepResult) -> None:
    for text, count in result.warnings.items():
        _warn(f"in {count} of {result.total} runs, {text}")


def _report_claim(written: Scenario, runs: Sequence[tuple[Mapping[str, object], Summary]]) -> int:
    """Print the verdicts on stderr, so that stdout has only results; return the exit code."""
    from sims.runs.verdicts import FAILS, OTHER_SETTINGS, SKIPPED, judge

    verdicts = judge(written, runs)
    if not verdicts:
        return 0
    states = {verdict.state for verdict in verdicts}
    if states == {SKIPPED} and OTHER_SETTINGS in [verdict.found for verdict in verdicts]:
        click.echo(f"{written.name}: not checked with these settings; {OTHER_SETTINGS}", err=True)
        return 0
    click.echo(_claim_title(written), err=True)
    for verdict in verdicts:
        click.echo(f"  {verdict.text()}", err=True)
    return FAILED if FAILS in states else 0


def _claim_title(scenario: Scenario) -> str:
    return f"{scenario.name} claims: {scenario.claim.text}".rstrip()


def _report(outcome: Outcome, is_json: bool, is_all: bool, folder: str) -> None:
    from sims.lab.measures import missed_deaths, missed_faults, undone_jobs
    from sims.runs.overview import overview_lines

    summary = outcome.summary
    for warning in outcome.warnings:
        _warn(warning)
    if is_json:
        click.echo(json.dumps(summary, ensure_ascii=False))
        return
    for line in overview_lines(outcome) if sys.stdout.isatty() and not is_all else summary_lines(summary):
        click.echo(line)
    if undone := undone_jobs([summary]):
        click.echo(f"no makespan: {undone}")
    if missed := missed_deaths([summary]):
        click.echo(f"detection times are incomplete: {missed}")
    if missed := missed_faults([summary]):
        click.echo(f"{missed}: move the fault later, or let your protocol emit LeaderChanged")
    if folder:
        click.echo(f"written into {folder}")


def summary_lines(summary: Summary) -> list[str]:
    """Return a summary as lines for people; what did not happen is left out."""
    known = [(name, value) for name, value in summary.items() if value is not None]
    width = max([len(name) for name, _ in known])
    return [f"{name.ljust(width)}  {value}" for name, value in known]


@contextmanager
def progress(what: str, seconds: float | None) -> Iterator[Callable[[float], None]]:
    """Give a function that shows the virtual time of a run, on a terminal."""
    if not sys.stderr.isatty():
        yield lambda *_: None
        return
    with _bar(f"{what} (virtual seconds)", seconds) as update:
        yield update


@contextmanager
def progress_of_cases(what: str) -> Iterator[Callable[[int, int, int], None]]:
    """Give a function that shows how many cases of a sweep are done, on a terminal."""
    if not sys.stderr.isatty():
        yield lambda *_: None
        return
    with _bar(f"{what} (cases)", None) as update:

        def show(done: int, total: int, failed: int) -> None:
            update(done, total, f"{what}: {failed} failed" if failed else "")

        yield show


@contextmanager
def _bar(what: str, total: float | None) -> Iterator[Callable[..., None]]:
    from rich.console import Console
    from rich.progress import BarColumn, MofNCompleteColumn, Progress, TextColumn, TimeRemainingColumn

    columns = (
        TextColumn("{task.description}", markup=False),
        BarColumn(),
        MofNCompleteColumn(),
        TimeRemainingColumn(),
    )
    # No thread refreshes it: the processes of a sweep are forked from this one.
    with Progress(*columns, console=Console(stderr=True), auto_refresh=False, transient=True) as bar:
        task = bar.add_task(what, total=total)
        due_s = 0.0

        def update(done: float, of: float | None = None, description: str = "") -> None:
            nonlocal due_s
            bar.update(task, completed=int(done), total=total if of is None else of)
            if description:
                bar.update(task, description=description)
            # A finished case may be the last news for a long time, so it is always drawn.
            if of is not None or bar.get_time() >= due_s:
                bar.refresh()
                due_s = bar.get_time() + REFRESH_S

        yield update
