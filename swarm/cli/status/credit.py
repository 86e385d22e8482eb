"""`swarm credit`: what each node has contributed."""

from __future__ import annotations

from pathlib import Path

import click

from swarm.cli.shared import ask, json_option, mesh_options, print_json
from swarm.cli.tables import print_table, wide_option


@click.command("credit")
@wide_option
@mesh_options
@json_option
def credit_command(wide: bool, home: Path | None, mesh: str, as_json: bool) -> None:
    """Show what each node has contributed, the largest total first.

    One core of speed 1.0 earns 200 in a day of successful tasks. RECENT is the average a day, which halves in
    7 idle days.
    """
    nodes = ask("nodes", {}, home, mesh)
    rows = [{key: node[key] for key in ("name", "id", "state")} | node["credit"] for node in nodes]
    rows.sort(key=lambda row: (-row["total"], row["name"]))
    if as_json:
        print_json(rows)
        return
    everybody = sum([row["total"] for row in rows])
    print_table(
        ("name", "id", "state", "runs", "total", "share", "recent"),
        [
            (
                row["name"],
                row["id"][:8],
                row["state"],
                row["runs"],
                _amount_text(row["total"]),
                f"{row['total'] / everybody:.0%}" if everybody else "-",
                _amount_text(row["recent"]),
            )
            for row in rows
        ],
        drop=("id", "state", "runs", "share"),
        wide=wide,
    )


def _amount_text(amount: float) -> str:
    """Return an amount with more decimals while it is small: a second of work earns 0.0023."""
    if 0 < amount < 0.0001:
        return "<0.0001"
    return f"{amount:.4f}" if 0 < amount < 1 else f"{amount:,.2f}"
