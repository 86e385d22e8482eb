"""`swarm results`: show or save the results of a job."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click

from swarm.cli.jobs.follow import ASK_TIMEOUT_S
from swarm.cli.jobs.result_files import fetch_results, load_result, output_option, save_results, text_of
from swarm.cli.shared import (
    connect,
    json_option,
    mesh_options,
    print_json,
    to_json,
)


@click.command("results")
@click.argument("identity", metavar="ID")
@output_option
@mesh_options
@json_option
def results_command(identity: str, output: Path | None, home: Path | None, mesh: str, as_json: bool) -> None:
    """Show or save the results of a job."""
    with connect(home, mesh, "swarm results") as opened:
        state, rows = fetch_results(opened, identity, ASK_TIMEOUT_S)
    if output is not None:
        save_results(rows, output)
    if not rows and not as_json:
        click.echo(f"swarm: job {identity} {_WHY_NO_RESULTS[state].format(identity)}", err=True)
    if as_json:
        print_json({"job": identity, "state": state, "results": [_described(row) for row in rows]})
    elif output is None:
        for row in rows:
            click.echo(f"{row['name']}: {text_of(load_result(row))}")
    else:
        click.echo(f"{len(rows)} results are in {output}")


_WHY_NO_RESULTS = {
    "running": "has no results yet; `swarm attach {}` waits for its end",
    "failed": "has failed without results; `swarm job {}` says why",
    "cancelled": "was cancelled before it had results",
    "done": "is done and has no results",
}


def _described(row: dict[str, Any]) -> dict[str, object]:
    return {
        "task": row["task"],
        "output": row["output"],
        "name": row["name"],
        "size": row["size"],
        "value": to_json(load_result(row)),
    }
