"""Finding out what is wrong: doctor."""

from __future__ import annotations

import sys
from dataclasses import asdict
from pathlib import Path
from typing import Any

import click

from swarm.cli.node.daemons import chosen_daemons, own_daemon, with_headings
from swarm.cli.shared import Duration, ask, json_option, mesh_options, print_json
from swarm.cli.text import printable

_SIGNS = {"good": "ok", "note": "note", "doubtful": "warning", "wrong": "error"}
_TRIAL_S = 180.0
_REMOTE_SPARE_S = 120.0
"""For a slow board to start the doctor, and for its probes."""
_FACTS = ("name", "version", "platform", "arch", "python", "slots")


@click.command("doctor")
@click.option(
    "--seconds",
    type=Duration(600, least_s=1),
    default=7.0,
    show_default=True,
    help="How long to listen for other nodes.",
)
@click.option("--quiet", is_flag=True, help="Show problems only.")
@click.option("--work", is_flag=True, help="Try a small script, map and pool on each node instead.")
@click.option(
    "--on",
    "names",
    multiple=True,
    metavar="NODE",
    help="Diagnose on this node, or with --work try only it. Repeatable.",
)
@click.option(
    "--timeout", type=Duration(86_400, least_s=1), help="With --work: time limit per trial (default: 3m)."
)
@mesh_options
@json_option
def doctor_command(
    seconds: float,
    quiet: bool,
    work: bool,
    names: tuple[str, ...],
    timeout: float | None,
    home: Path | None,
    mesh: str,
    as_json: bool,
) -> int:
    """Diagnose network and hardware problems and suggest fixes.

    Checks interfaces, multicast, the ports of other nodes, firewalls, clocks, packet sizes, disks, power and
    heat, whether or not a node runs here. Changes nothing. Exits with 1 if it finds a problem.

    With --work it compares the results of each node with this computer's, and says what the node can take.
    """
    if work:
        return _try_work(names, timeout or _TRIAL_S, quiet, home, mesh, as_json)
    if timeout:
        raise click.UsageError("--timeout needs --work")
    daemons = chosen_daemons(names, home, mesh) if names else [own_daemon(home)]
    problem_count = 0
    for node in with_headings(daemons, as_json):
        if node.is_local:
            report = _examine(home, mesh, seconds)
        else:
            report = node.ask("doctor", {"seconds": seconds}, seconds + _REMOTE_SPARE_S)
        problem_count += report["problems"]
        if as_json:
            print_json(report)
        else:
            _print(report, quiet)
    return 1 if problem_count else 0


def _examine(home: Path | None, mesh: str, seconds: float) -> dict[str, Any]:
    """Return the report of this machine, with the problems first."""
    import trio

    from swarm.cli.doctor.absent import absent_findings
    from swarm.cli.doctor.judging import PROBLEMS, judge
    from swarm.cli.doctor.probing import examine

    evidence = trio.run(examine, home, mesh, seconds)
    findings = [*judge(evidence), *absent_findings(evidence, home, mesh)]
    findings.sort(key=lambda finding: -list(_SIGNS).index(finding.level))
    problem_count = sum(finding.level in PROBLEMS for finding in findings)
    return {"problems": problem_count, "findings": list(map(asdict, findings))}


def _print(report: dict[str, Any], quiet: bool) -> None:
    for item in report["findings"][: report["problems"] if quiet else None]:
        click.echo(f"{_SIGNS[item['level']]:8} {printable(item['text'])}")
        if item["cure"]:
            click.echo(f"{'':8}   fix: {printable(item['cure'])}")
    if not report["problems"]:
        click.echo("no problems found")


def _try_work(
    names: tuple[str, ...], timeout_s: float, quiet: bool, home: Path | None, mesh: str, as_json: bool
) -> int:
    from swarm.cli.doctor.work import OK, PROBLEMS, Trials
    from swarm.home.directory import Home, default_home, ready_id

    nodes, client = _chosen(ask("nodes", {}, home, mesh), names), _this_computer()
    home = (home or default_home()).absolute()
    runner = Trials({"SWARM_HOME": str(home), "SWARM_MESH": mesh}, timeout_s, ready_id(Home(home)))
    rows, statuses = list[dict[str, Any]](), list[str]()
    if not as_json:
        click.echo(_described(client))
    for node, trials in zip(nodes, runner.on_each(nodes), strict=True):
        rows.append(
            {**{key: node.get(key) for key in _FACTS}, "trials": [trial._asdict() for trial in trials]}
        )
        statuses += [trial.status for trial in trials]
        if (shown := [trial for trial in trials if trial.status in PROBLEMS or not quiet]) and not as_json:
            click.echo(_described(rows[-1]))
            for trial in shown:
                click.echo(
                    f"  {trial.work:16} {trial.status:12} {printable(trial.reason) or f'{trial.seconds} s'}"
                )
    problems = sum(map(statuses.count, PROBLEMS))
    if as_json:
        print_json({"problems": problems or int(OK not in statuses), "client": client, "nodes": rows})
    elif not problems:
        click.echo("no problems found" if OK in statuses else "no node takes work; see `swarm nodes`")
    return 1 if problems or OK not in statuses else 0


def _chosen(nodes: list[dict[str, Any]], names: tuple[str, ...]) -> list[dict[str, Any]]:
    for name in sorted({*names} - {node["name"] for node in nodes}):
        raise click.UsageError(f"no node is called {name!r}; `swarm nodes` lists them")
    chosen = [node for node in nodes if (node["name"] in names if names else node["state"] != "left")]
    return sorted(chosen, key=lambda one: one["name"])


def _this_computer() -> dict[str, Any]:
    import platform

    from swarm import __version__

    return {
        "name": "this computer",
        "version": __version__,
        "platform": sys.platform,
        "arch": platform.machine(),
        "python": f"{sys.version_info.major}.{sys.version_info.minor}",
    }


def _described(facts: dict[str, Any]) -> str:
    known = {key: value or "?" for key, value in facts.items()}
    return printable("{name}: swarm {version}, {platform} {arch}, Python {python}".format_map(known))
