"""`swarm actors`: list and stop actors and long-lived processes."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import click

from swarm.cli.shared import ask, json_option, mesh_options, print_json, size_text
from swarm.cli.tables import print_table, wide_option
from swarm.cli.text import printable
from swarm.wire.processes import LIST, LIVING, LOST, PREFIX_MIN

_STOPPABLE: Final = (*LIVING, LOST)


@click.group("actors", invoke_without_command=True)
@click.option("--all", "with_ended", is_flag=True, help="Also list those that have ended recently.")
@wide_option
@mesh_options
@json_option
@click.pass_context
def actors_command(
    context: click.Context, with_ended: bool, wide: bool, home: Path | None, mesh: str, as_json: bool
) -> None:
    """List actors and long-lived processes.

    The pid of each is also a job id: `swarm logs PID` shows what it has printed.
    """
    if context.invoked_subcommand is not None:
        context.default_map = {"stop": {"home": home, "mesh": mesh, "as_json": as_json}}
        return
    rows = [row for row in ask(LIST, {}, home, mesh) if with_ended or row["state"] in _STOPPABLE]
    if as_json:
        print_json(rows)
        return
    print_table(
        ("pid", "name", "kind", "class", "state", "node", "cpus", "memory", "restarts", "detached", "reason"),
        [
            (
                row["pid"],
                _full_name(row),
                *[row[key] for key in ("kind", "class", "state", "node")],
                f"{row['cpus']:g}",
                size_text(row["memory_bytes"]) if row["memory_bytes"] else "-",
                f"{row['restarts']}" + (f"/{row['max_restarts']}" if row["max_restarts"] >= 0 else ""),
                "yes" if row["detached"] else "no",
                row["reason"],
            )
            for row in rows
        ],
        drop=("memory", "cpus", "detached", "kind", "restarts", "reason"),
        prose="reason",
        wide=wide,
    )


@actors_command.command("stop")
@click.argument("which", metavar="NAME_OR_PID...", nargs=-1, required=True)
@mesh_options
@json_option
def stop_command(which: tuple[str, ...], home: Path | None, mesh: str, as_json: bool) -> None:
    """Stop actors or processes for good, whatever restarts they have left.

    Name each as the list does, or by the beginning of its pid. Nothing is stopped if one is unknown.
    """
    rows = [row for row in ask(LIST, {}, home, mesh) if row["state"] in _STOPPABLE]
    chosen = {row["pid"]: row for row in [_find(rows, word) for word in which]}
    for pid, row in chosen.items():
        ask("cancel", {"job": pid}, home, mesh)
        if not as_json:
            click.echo(f"{row['kind']} {printable(_full_name(row) or row['class'])} ({pid}) is stopped")
    if as_json:
        print_json([{**row, "state": "killed"} for row in chosen.values()])


def _find(rows: list[dict[str, Any]], word: str) -> dict[str, Any]:
    found = (
        [row for row in rows if word and _full_name(row) == word]
        or [row for row in rows if row["name"] == word]
        or [row for row in rows if len(word) >= PREFIX_MIN and row["pid"].startswith(word.lower())]
    )
    if not found:
        raise click.ClickException(
            f"no living actor or process has the name or pid {word!r}; see `swarm actors`"
        )
    if len(found) > 1:
        pids = ", ".join([row["pid"] for row in found])
        raise click.ClickException(f"{word!r} means {len(found)} of them; give one of the pids {pids}")
    return found[0]


def _full_name(row: dict[str, Any]) -> str:
    return "/".join([part for part in (row["namespace"], row["name"]) if part]) if row["name"] else ""
