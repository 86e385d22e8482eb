"""Finding out what is wrong: doctor."""

from __future__ import annotations

import sys
from dataclasses import asdict
from pathlib import Path
from typing import Any

import click

from swarm.cli.shared import Duration, ask, json_option, mesh_options, print_json
from swarm.cli.text import printable

_SIGNS = {"good": "ok", "note": "note", "doubtful": "warning", "wrong": "error"}
_TRIAL_S = 180.0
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
@click.option("--on", "names", multiple=True, metavar="NODE", help="With --work: only this node. Repeatable.")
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
    if names or timeout:
        raise click.UsageError("--on and --timeout need --work")
    import trio

    from swarm.cli.doctor.judging import PROBLEMS, judge
    from swarm.cli.doctor.probing import examine

    findings = judge(trio.run(examine, home, mesh, seconds))
    problems = [finding for finding in findings if finding.level in PROBLEMS]
    if as_json:
        print_json({"problems": len(problems), "findings": list(map(asdict, findings))})
        return 1 if problems else 0
    for item in problems if quiet else findings:
        click.echo(f"{_SIGNS[item.level]:8} {printable(item.text)}")
        if item.cure:
            click.echo(f"{'':8}   fix: {printable(item.cure)}")
    if not problems:
        click.echo("no problems found")
    return 1 if problems else 0


def _try_work(
    names: tuple[str, ...], timeout_s: float, quiet: bool, home: Path | None, mesh: str, as_json: bool
) -> int:
    from swarm.cli.doctor.work import OK, PROBLEMS, Trials
    from swarm.home.directory import Home, default_home, read_json_file

    nodes, client = _chosen(ask("nodes", {}, home, mesh), names), _this_computer()
    home = (home or default_home()).absolute()
    own_id = str((read_json_file(Home(home).ready) or {}).get("id", ""))
    runner = Trials({"SWARM_HOME": str(home), "SWARM_MESH": mesh}, timeout_s, own_id)
    rows, statuses = list[dict[str, Any]](), list[str]()
    if not as_json:
        click.echo(_described(client))
    for node, trials in zip(nodes, runner.on_each(nodes), strict=True):
        rows.append({**{key: node.get(key) for key in _FACTS}, "trials": [one._asdict() for one in trials]})
        statuses += [one.status for one in trials]
        if (shown := [one for one in trials if one.status in PROBLEMS or not quiet]) and not as_json:
            click.echo(_described(rows[-1]))
            for one in shown:
                click.echo(f"  {one.work:16} {one.status:12} {printable(one.reason) or f'{one.seconds} s'}")
    problems = sum(map(statuses.count, PROBLEMS))
    if as_json:
        print_json({"problems": problems or int(OK not in statuses), "client": client, "nodes": rows})
    elif not problems:
        click.echo("no problems found" if OK in statuses else "no node takes work; see `swarm nodes`")
    return 1 if problems or OK not in statuses else 0


def _chosen(nodes: list[dict[str, Any]], names: tuple[str, ...]) -> list[dict[str, Any]]:
    for name in sorted({*names} - {one["name"] for one in nodes}):
        raise click.UsageError(f"no node is called {name!r}; `swarm nodes` lists them")
    chosen = [one for one in nodes if (one["name"] in names if names else one["state"] != "left")]
    return sorted(chosen, key=lambda one: one["name"])


def _this_computer() -> dict[str, Any]:
    import platform

    from swarm import __version__

    python = f"{sys.version_info.major}.{sys.version_info.minor}"
    return dict(
        zip(_FACTS, ("this computer", __version__, sys.platform, platform.machine(), python), strict=False)
    )


def _described(facts: dict[str, Any]) -> str:
    known = {key: value or "?" for key, value in facts.items()}
    return printable("{name}: swarm {version}, {platform} {arch}, Python {python}".format_map(known))
