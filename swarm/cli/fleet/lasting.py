"""Scheduled and lasting commands: cron add, list, remove; service run, ps, stop."""

from __future__ import annotations

import shlex
import shutil
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click

from swarm.cli.shared import (
    C,
    Duration,
    complain,
    connect,
    json_option,
    mesh_options,
    print_json,
    size_option,
)
from swarm.cli.tables import print_table, wide_option

if TYPE_CHECKING:
    from swarm.client.mesh import Mesh
    from swarm.fleet.commands import Command

COMPARED_MAX = 64
YEAR_S = 366 * 86_400


def command_options(command: C) -> C:
    """Add the options that say where and how COMMAND runs; see :func:`_read_command`."""
    options = [
        click.option(
            "--tag",
            multiple=True,
            metavar="KEY[=VALUE]",
            help="Run only on nodes with this tag, such as node=attic. Repeatable.",
        ),
        click.option("--cpus", type=click.FloatRange(min=0), help="CPU cores to reserve (default: none)."),
        size_option("--memory", "Memory to reserve and not to exceed, e.g. 500M."),
        click.option(
            "--env", multiple=True, metavar="KEY=VALUE", help="Set an environment variable. Repeatable."
        ),
        click.option(
            "--with",
            "shared",
            multiple=True,
            type=click.Path(path_type=Path),
            metavar="FILE",
            help="Send this file or directory too, besides those that COMMAND names. Repeatable.",
        ),
        mesh_options,
        json_option,
        click.argument("command", metavar="-- COMMAND...", nargs=-1, type=click.UNPROCESSED),
    ]
    for option in reversed(options):
        command = option(command)
    return command


def _read_command(name: str, given: dict[str, Any]) -> tuple[Command, dict[str, Any]]:
    """Return the command, and the options of the process that runs it."""
    from swarm.fleet.commands import Command
    from swarm.folders import LastingFolder
    from swarm.registry.records import BadService, check_id

    try:
        check_id(name)
    except BadService:
        raise click.UsageError(
            f"{name!r} is not a valid name; write 1 to 30 characters, no spaces, ':', '/' or a leading '.'"
        ) from None
    if not given["command"] or not given["command"][0]:
        raise click.UsageError("name a command after --, for example: -- sh -c 'date >> dates'")
    program = given["command"][0]
    # A line of a crontab in quotes would fail only when it is due, with nobody watching.
    if len(given["command"]) == 1 and " " in program and not shutil.which(program):
        raise click.UsageError(f"no shell splits the command, so write: -- sh -c {shlex.quote(program)}")
    for word in [word for word in given["env"] if word.find("=") < 1]:
        raise click.UsageError(f"--env {word!r} is not of the form KEY=VALUE")
    variables = dict([word.partition("=")[::2] for word in given["env"]])
    options = {"tags": list(given["tag"]), "cpus": given["cpus"], "memory": given["memory"]}
    command = Command(list(given["command"]), variables, LastingFolder())
    return command, {key: value for key, value in options.items() if value}


def _add_files(
    opened: Mesh, name: str, command: Command, options: dict[str, Any], given: dict[str, Any]
) -> None:
    """Add the files of a command to its options, unless they would replace those of another that runs."""
    from swarm.fleet import schedules, services
    from swarm.fleet.commands import TAKES_FILES, living
    from swarm.fleet.sent_files import digest_at
    from swarm.trees.selection import Selection, mentions_of

    selection = Selection()
    for path in given["shared"]:
        selection.add(path)
    selection.add_mentioned(mentions_of(command.argv, given["env"]))
    if selection.files:
        names = sorted(selection.files, key=lambda one: one.count("/"))[:COMPARED_MAX]
        digests = {f"{command.folder.name}/{one}": digest_at(selection.files[one]) for one in names}
        for row in [*living(opened, services.NAMESPACE), *living(opened, schedules.NAMESPACE)]:
            for path, digest in row["meta"].get("files", {}).items():
                if digests.get(path, digest) != digest and row["name"] != name:
                    raise click.UsageError(
                        f"{row['name']!r} uses another {path.partition('/')[2]!r} in your lasting folder; "
                        f"rename the file, or end {row['name']!r} first"
                    )
        tags = [*options.get("tags", ()), TAKES_FILES]
        options.update(environment=selection.environment(), meta={"files": digests}, tags=tags)
    for line in selection.report():
        complain(line)


def _print_rows(rows: list[dict[str, Any]], columns: tuple[str, ...], wide: bool, as_json: bool) -> None:
    if as_json:
        print_json(rows)
    else:
        cells = [[row[column] for column in columns] for row in rows]
        print_table(columns, cells, drop=("command",), prose="status", wide=wide)


def _stop(namespace: str, names: tuple[str, ...], listing: str, verb: str, given: dict[str, Any]) -> None:
    from swarm.fleet.commands import stop

    with connect(given["home"], given["mesh"], listing) as opened:
        stop(opened, namespace, names, listing)
    if given["as_json"]:
        print_json({verb: names})
    else:
        click.echo("\n".join([f"{name} is {verb}" for name in names]))


@click.group("cron")
def cron_command() -> None:
    """Run commands on a schedule, on any node that is up."""


@cron_command.command("add")
@click.argument("name")
@click.argument("expression")
@click.option("--time-zone", default="UTC", show_default=True, metavar="ZONE", help="E.g. Europe/Madrid.")
@click.option(
    "--late",
    type=Duration(YEAR_S, 1),
    default="10m",
    show_default=True,
    help="How late a run may still start, if no node was available at its time.",
)
@click.option("--timeout", type=Duration(YEAR_S), default=0.0, help="Time limit per run, e.g. 90s or 1h30m.")
@command_options
def add_command(
    name: str, expression: str, time_zone: str, late: float, timeout: float, **given: Any
) -> None:
    """Run COMMAND at the times of a cron EXPRESSION, such as '30 2 * * *' or @hourly.

    Runs do not overlap, and start in your lasting folder on the node. The schedule moves to another node if
    its own is lost.
    """
    from swarm.fleet.schedules import add, schedule_of

    schedule = schedule_of(expression, time_zone, late)
    command, options = _read_command(name, given)
    with connect(given["home"], given["mesh"], "swarm cron") as opened:
        _add_files(opened, name, command, options, given)
        now = time.time()
        pid = add(opened, name, schedule, time_zone, command, timeout or None, options)
    first = schedule.text(schedule.after(now) or now)
    if given["as_json"]:
        print_json({"name": name, "pid": pid, "next": first})
    else:
        click.echo(f"{name} first runs at {first}; `swarm logs {pid}` shows its output")


@cron_command.command("list")
@wide_option
@mesh_options
@json_option
def list_command(wide: bool, home: Path | None, mesh: str, as_json: bool) -> None:
    """List the schedules, with their next and last runs."""
    from swarm.fleet.commands import living, status_of
    from swarm.fleet.schedules import NAMESPACE

    with connect(home, mesh, "swarm cron") as opened:
        rows = [
            {
                **{key: row[key] for key in ("name", "pid", "node")},
                **row["meta"],
                "status": status_of(opened, row),
            }
            for row in living(opened, NAMESPACE)
        ]
    _print_rows(rows, ("name", "pid", "schedule", "node", "command", "status"), wide, as_json)


@cron_command.command("remove")
@click.argument("names", metavar="NAME...", nargs=-1, required=True)
@mesh_options
@json_option
def remove_command(names: tuple[str, ...], **given: Any) -> None:
    """Remove schedules, and kill their runs in progress."""
    from swarm.fleet.schedules import NAMESPACE

    _stop(NAMESPACE, names, "swarm cron list", "removed", given)


@click.command("run")
@click.argument("name")
@click.option("--each", is_flag=True, help="Run a copy on each node, including those that join later.")
@click.option(
    "--port",
    type=click.IntRange(0, 65535),
    help="Publish this port and pass it to COMMAND as $PORT; 0 picks a free one.",
)
@click.option(
    "--delay", type=Duration(YEAR_S), default="5s", show_default=True, help="Pause before each restart."
)
@command_options
def run_command(name: str, each: bool, port: int | None, delay: float, **given: Any) -> None:
    """Keep COMMAND running, and publish it as the service NAME.

    It runs in your lasting folder on the node, restarts whenever it ends, and moves to another node if its
    own is lost.
    """
    from swarm.fleet.services import Service, run

    command, options = _read_command(name, given)
    with connect(given["home"], given["mesh"], "swarm service") as opened:
        _add_files(opened, name, command, options, given)
        pid = run(opened, Service(name, command, port, max(delay, 0.1), options), each)
    if given["as_json"]:
        print_json({"name": name, "pid": pid})
    else:
        click.echo(f"{name} is starting; `swarm service ps` shows where")


@click.command("ps")
@wide_option
@mesh_options
@json_option
def ps_command(wide: bool, home: Path | None, mesh: str, as_json: bool) -> None:
    """List the services of `swarm service run`, one line per copy. `swarm logs PID` shows the output."""
    from swarm.fleet.services import list_copies

    with connect(home, mesh, "swarm service") as opened:
        rows = list_copies(opened)
    _print_rows(rows, ("name", "pid", "node", "address", "command", "status"), wide, as_json)


@click.command("stop")
@click.argument("names", metavar="NAME...", nargs=-1, required=True)
@mesh_options
@json_option
def stop_command(names: tuple[str, ...], **given: Any) -> None:
    """Kill services of `swarm service run` on all nodes. Their files are kept."""
    from swarm.fleet.services import NAMESPACE

    _stop(NAMESPACE, names, "swarm service ps", "stopped", given)
