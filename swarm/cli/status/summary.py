"""`swarm status`: the state of a node and its mesh."""

from __future__ import annotations

import contextlib
from collections import Counter
from pathlib import Path
from typing import Any, Final

import click

from swarm.cli.shared import ask, json_option, mesh_options, print_json, size_text
from swarm.cli.status.machines import machine_text
from swarm.cli.text import absent_text, state_text
from swarm.client.views.scripts import folded
from swarm.core.errors import SwarmError

JOBS_TIMEOUT_S: Final = 2.0
_ABSENCES: Final = {
    "down": "This machine's node is down; `swarm join` starts it",
    "none": "This machine is a client and runs no node",
}


@click.command("status")
@click.option("--line", "as_line", is_flag=True, help="Print one line, for status bars.")
@mesh_options
@json_option
def status_command(as_line: bool, home: Path | None, mesh: str, as_json: bool) -> None:
    """Show the state of this node and its mesh."""
    from swarm.version import is_compiled

    value = dict(ask("status", {}, home, mesh))
    value.setdefault("compiled", is_compiled())
    absence = "" if mesh else _why_no_node(home)
    if absence:
        value["local_node"] = absence
    if as_json:
        print_json(value)
        return
    members = value.get("members", {})
    states = ", ".join([f"{count} {state_text(state)}" for state, count in members.items() if count])
    counts = value.get("jobs", {})
    if (
        value.get("leader") and not as_line
    ):  # a node itself counts records, and only a leader knows their states
        with contextlib.suppress(SwarmError, TimeoutError):
            rows = ask("jobs", {}, home, mesh, timeout_s=JOBS_TIMEOUT_S)
            counts = Counter([row["state"] for row in folded(rows)])
    jobs = ", ".join([f"{count} {state}" for state, count in counts.items() if count])
    name = value.get("name", "")
    if as_line:
        does = value.get("reason") or "computes"
        head = "this machine's node is down" if absence == "down" else f"{name}: {does}"
        click.echo(f"{head}; nodes: {states}; jobs: {jobs or 'none'}")
        return
    if absence:
        click.echo(f"{_ABSENCES[absence]}. This is the status of node {name}:")
    click.echo(f"node     {name} ({str(value.get('node', ''))[:8]})")
    click.echo(f"leader   {value.get('leader') or 'none elected'}")
    click.echo(f"members  {states}")
    click.echo(f"jobs     {jobs or 'none'}")
    click.echo(f"machine  {machine_text(value)}")
    if value.get("cache_bytes"):
        click.echo(
            f"cache    {size_text(value['cache_bytes'])} of results for reuse; they give way to other work"
        )
    if not value["compiled"]:
        click.echo("build    pure; SWARM_MYPYC=1 or `make wheels` gives a faster one (docs/install.md)")
    if "limits" in value:
        click.echo(f"tasks    {limits_text(value['limits'])}")
    absent = [f"absent   {absent_text(row)}" for row in value.get("absent", [])]
    for line in absent + quorum_lines(value.get("quorum") or {}):
        click.echo(line)
    if value.get("reason"):
        click.echo(f"reason   {value['reason']}")
    for notice in value.get("notices", []):
        click.echo(f"notice   {notice.get('text', '')}")


def _why_no_node(home: Path | None) -> str:
    """Return "down" if the node of a home does not run, "none" if it is a client's, else ""."""
    from swarm.home.directory import Home, running_pid

    place = Home(home)
    if place.mesh.exists():
        return "down" if running_pid(place) is None else ""
    return "none" if place.login.exists() else ""


def limits_text(limits: dict[str, Any]) -> str:
    """Return how tasks on a node are kept within their limits, as `swarm status` says it."""
    if limits["sandbox"] == "none":
        return "not limited"
    level = "isolated" if limits["sandbox"] == "isolated" else "limited"
    if limits["control_groups"]:
        lacking = [
            name for name in ("memory", "cpu", "pids") if name not in limits.get("controllers", [name])
        ]
        rest = (
            f"; {' and '.join(lacking)} only by the watchdog (docs/operations/limits.md)" if lacking else ""
        )
        return f"{level}, held by control groups{rest}"
    if not limits.get("watchdog", True):
        return "memory, CPU and process limits are not enforced on this system; time, disk and output are"
    return (
        f"{level}, held by the watchdog; the node has no control group of its own (docs/operations/limits.md)"
    )


def quorum_lines(quorum: dict[str, Any]) -> list[str]:
    """Return what `swarm status` says of a strict mesh, and of members that do not fit; nothing otherwise."""
    lines: list[str] = []
    if quorum.get("mode") == "strict":
        voters = quorum.get("voters", [])
        names = ", ".join([str(voter) for voter in voters]) or "none known"
        decide = f"; {quorum.get('majority', 0)} decide" if voters else ""
        lines.append(f"quorum   strict, voters {names}{decide} (configuration {quorum.get('version', 0)})")
    if quorum.get("reason"):
        lines.append(f"waiting  {quorum['reason']}")
    if quorum.get("foreign"):
        other = "available" if quorum.get("mode") == "strict" else "strict"
        lines.append(f"ignored  {', '.join(quorum['foreign'])}: set up for {other}, this mesh is not")
    return lines
