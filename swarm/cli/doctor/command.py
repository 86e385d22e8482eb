"""Finding out what is wrong: doctor."""

from __future__ import annotations

from pathlib import Path

import click

from swarm.cli.shared import Duration, json_option, mesh_options, print_json
from swarm.cli.text import printable

_SIGNS = {"good": "ok", "note": "note", "doubtful": "warning", "wrong": "error"}


@click.command("doctor")
@click.option(
    "--seconds",
    type=Duration(600, least_s=1),
    default=7.0,
    show_default=True,
    help="How long to listen for other nodes.",
)
@click.option("--quiet", is_flag=True, help="Show problems only.")
@mesh_options
@json_option
def doctor_command(seconds: float, quiet: bool, home: Path | None, mesh: str, as_json: bool) -> int:
    """Diagnose network and hardware problems and suggest fixes.

    Checks interfaces, multicast, the ports of other nodes, firewalls, clocks, packet sizes, disks, power and
    heat, whether or not a node runs here. Changes nothing. Exits with 1 if it finds a problem.
    """
    import trio

    from swarm.cli.doctor.judging import PROBLEMS, judge
    from swarm.cli.doctor.probing import examine

    findings = judge(trio.run(examine, home, mesh, seconds))
    problems = [finding for finding in findings if finding.level in PROBLEMS]
    if as_json:
        rows = [
            {"code": item.code, "level": item.level, "text": item.text, "cure": item.cure}
            for item in findings
        ]
        print_json({"problems": len(problems), "findings": rows})
        return 1 if problems else 0
    for item in problems if quiet else findings:
        click.echo(f"{_SIGNS[item.level]:8} {printable(item.text)}")
        if item.cure:
            click.echo(f"{'':8}   fix: {printable(item.cure)}")
    if not problems:
        click.echo("no problems found")
    return 1 if problems else 0
